#include "connectors/pipe/dead_letters_posix.h"

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/hash.h"
#include "base/macros.h"
#include "connectors/pipe/pipe_files.h"
#include "connectors/send/replay_posix.h"

enum {
    READ_BYTES = 32 << 10,
};

/* Each CSV file begins with a header, and its quoted fields may contain line ends. An edited file
 * may lack the terminator of its last row. */
static uint64_t count_records(
        const struct dead_letters *d, const struct pipe_failed_file *file, bool is_csv)
{
    int fd = openat(d->fd, file->path, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    uint64_t headers = is_csv ? 1 : 0;
    char data[READ_BYTES];
    bool is_quoted = false;
    bool is_in_row = false;
    uint64_t rows = 0;
    ssize_t size;

    while (fd >= 0 && (size = read(fd, data, sizeof(data))) > 0) {
        for (ssize_t i = 0; i < size; i++) {
            rows += !is_in_row;
            is_quoted ^= is_csv && data[i] == '"';
            is_in_row = is_quoted || data[i] != d->terminator;
        }
    }
    descriptor_close(&fd);
    return rows > headers ? rows - headers : file->status.size > 0;
}

uint64_t dead_letters_count(struct dead_letters *d)
{
    struct directory directory = directory_posix(d->fd, "");
    struct pipe_failed failed = pipe_files_list_failed(&directory, d->stage);
    uint64_t hash = 0;

    for (size_t i = 0; i < failed.count; i++) {
        const struct pipe_failed_file *file = &failed.files[i];
        const uint64_t parts[] = {
                hash_xxh3(bytes_text(file->path)), file->status.size, file->status.changed_ns};

        hash += hash_words(parts, COUNT_OF(parts));
    }
    if (hash != d->listing_hash) {
        bool is_csv = faccessat(d->fd, REPLAY_HAS_HEADER, F_OK, 0) == 0;

        d->listing_hash = hash;
        d->records = 0;
        for (size_t i = 0; i < failed.count; i++) {
            d->records += count_records(d, &failed.files[i], is_csv);
        }
    }
    free(failed.files);
    return d->records;
}
