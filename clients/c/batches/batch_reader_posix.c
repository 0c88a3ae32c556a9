/* The public functions that read the files of a batch, independently of their batches. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "api/client_posix.h"
#include "clients/c/exactly_once/files/batch_files_posix.h"
#include "clients/c/weft.h"
#include "shuffle/wire/csv_columns.h"

struct weft_batch_file {
    struct batch_file file; /* It is not open if weft_batch_file_open has failed. */
    struct error error;
};

struct weft_batch_file *weft_batch_file_open(const char *path)
{
    struct weft_batch_file *f = calloc(1, sizeof(*f));

    if (f != NULL) {
        f->file.fd = -1;
        (void)snprintf(f->file.path, sizeof(f->file.path), "%s", path);
        (void)batch_file_open(&f->file, AT_FDCWD, path, &f->error);
    }
    return f;
}

void weft_batch_file_close(struct weft_batch_file *f)
{
    if (f != NULL) {
        batch_file_close(&f->file);
        free(f);
    }
}

const char *weft_batch_file_error(const struct weft_batch_file *f)
{
    return f == NULL ? CLIENT_NO_MEMORY : f->error.text;
}

static int fail_file(const struct weft_batch_file *f)
{
    errno = f == NULL ? ENOMEM : EIO;
    return WEFT_ERROR;
}

int weft_batch_file_header(const struct weft_batch_file *f, struct weft_record *header)
{
    if (f == NULL || f->file.fd < 0) {
        return fail_file(f);
    }
    *header = (struct weft_record){f->file.header, f->file.header_size};
    return WEFT_OK;
}

int weft_batch_file_take(struct weft_batch_file *f, const void **records, size_t *size)
{
    struct bytes found;
    int rc = f == NULL || f->file.fd < 0 ? ERR_IO : batch_file_take(&f->file, &found, &f->error);

    if (rc != 1) {
        return rc == 0 ? WEFT_END : fail_file(f);
    }
    *records = found.data;
    *size = found.size;
    return WEFT_OK;
}

int weft_headers_equal(struct weft_record a, struct weft_record b)
{
    return shuffle_columns_equal(bytes_of(a.data, a.size), bytes_of(b.data, b.size));
}
