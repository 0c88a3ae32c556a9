/* The file `commits` of a commit core under test. */
#pragma once

#include <stdlib.h>

#include "base/xmalloc.h"
#include "commit/tables/journal.h"

/* A zeroed struct stands for a missing file. */
struct stored_file {
    uint8_t *data;
    size_t size;
};

static inline struct bytes stored_file_bytes(const struct stored_file *file)
{
    return bytes_of(file->data, file->size);
}

static inline void stored_file_remove(struct stored_file *file)
{
    free(file->data);
    *file = (struct stored_file){.data = NULL};
}

static inline void stored_file_write(struct stored_file *file, const struct commit_write *write)
{
    if (write->offset == 0) {
        free(file->data);
        *file = (struct stored_file){xcalloc(1, write->file_bytes), write->file_bytes};
    }
    if (file->data == NULL || write->offset + write->data.size > file->size) {
        abort();
    }
    memcpy(file->data + write->offset, write->data.data, write->data.size);
}
