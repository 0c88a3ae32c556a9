#include "connectors/pipe/dead_letters_posix.h"

#include <fcntl.h>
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

/* One pass over the files. */
struct pass {
    const struct dead_letters *letters;
    bool is_csv; /* Each file begins with a header, and a quoted field may contain line ends. */
    uint64_t sum;
};

static void add_hash(void *context, const char *name, const struct file_status *file)
{
    struct pass *pass = context;
    const uint64_t parts[] = {hash_xxh3(bytes_text(name)), file->size, file->changed_ns};

    pass->sum += hash_words(parts, COUNT_OF(parts));
}

/* An edited file may lack the terminator of its last row. */
static uint64_t count_rows(const struct pass *pass, int fd)
{
    char data[READ_BYTES];
    bool is_quoted = false;
    bool is_in_row = false;
    uint64_t rows = 0;
    ssize_t size;

    while ((size = read(fd, data, sizeof(data))) > 0) {
        for (ssize_t i = 0; i < size; i++) {
            rows += !is_in_row;
            is_quoted ^= pass->is_csv && data[i] == '"';
            is_in_row = is_quoted || data[i] != pass->letters->terminator;
        }
    }
    return rows;
}

static void add_records(void *context, const char *name, const struct file_status *file)
{
    struct pass *pass = context;
    int fd = openat(pass->letters->fd, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    uint64_t rows = fd >= 0 ? count_rows(pass, fd) : 0;
    uint64_t headers = pass->is_csv ? 1 : 0;

    pass->sum += rows > headers ? rows - headers : file->size > 0;
    descriptor_close(&fd);
}

uint64_t dead_letters_count(void *context)
{
    struct dead_letters *d = context;
    struct directory directory = directory_posix(d->fd, "");
    struct pass listing = {.letters = d};
    struct pass count = {.letters = d};

    pipe_files_visit_failed(&directory, d->stage, add_hash, &listing);
    if (listing.sum != d->listing_hash) {
        count.is_csv = faccessat(d->fd, REPLAY_HAS_HEADER, F_OK, 0) == 0;
        pipe_files_visit_failed(&directory, d->stage, add_records, &count);
        d->listing_hash = listing.sum;
        d->records = count.sum;
    }
    return d->records;
}
