#include "connectors/follow/follow_history.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/xmalloc.h"

void follow_history_add(struct follow_history *h, struct follow_fingerprint file)
{
    if (h->files == NULL) {
        h->files = xcalloc(FOLLOW_HISTORY_MAX, sizeof(file));
    } else if (h->count == FOLLOW_HISTORY_MAX) {
        free(h->files[0].memory);
        array_remove(h->files, &h->count, 0, 1, sizeof(*h->files));
    }
    file.memory = memcpy(xmalloc(file.start.size + 1), file.start.data, file.start.size);
    file.start.data = file.memory;
    h->files[h->count++] = file;
}

void follow_history_presume(struct follow_history *h, const struct follow_log *log,
        const struct follow_file *file, uint64_t size)
{
    uint8_t memory[FOLLOW_BANNER_BYTES];
    struct follow_window window;
    struct follow_fingerprint print = {.start = follow_file_start(log, file, memory),
            .end = {.head = file->head, .offset = size > 0 ? size : file->stat.size},
            .inode = file->stat.inode,
            .is_presumed = true};

    if (size == 0 && file->stat.is_compressed) {
        print.end.offset = file->begin + print.start.size;
        print.is_partial = print.start.size == sizeof(memory);
    }
    if (follow_file_read_window(log, file, print.end.offset, &window, NULL) == 1) {
        print.start.size = (size_t)MIN(print.start.size, print.end.offset - file->begin);
        print.end.window = follow_window_hash(&window);
        follow_history_add(h, print);
    }
}

void follow_history_close(struct follow_history *h)
{
    for (size_t i = 0; i < h->count; i++) {
        free(h->files[i].memory);
    }
    free(h->files);
    *h = (struct follow_history){.count = 0};
}
