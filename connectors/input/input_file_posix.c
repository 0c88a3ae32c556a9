#include "connectors/input/input_file_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/macros.h"
#include "base/xmalloc.h"

enum {
    BUFFER_BYTES = 128 << 10,
    /* Bounds the time of a preview if a file has much data but little content. */
    PEEK_READS_MAX = 64,
};

/* Returns 0 for anything but a regular file. */
static int64_t size_of(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISREG(st.st_mode) ? st.st_size : 0;
}

void input_file_init(struct input_file *f, int fd, const char *name, bool decompresses)
{
    *f = (struct input_file){.fd = fd,
            .name = name,
            .compression = decompresses ? COMPRESSION_UNDECIDED : COMPRESSION_NONE,
            .opened_bytes = size_of(fd),
            .peek_offset = -1};
}

void input_file_close(struct input_file *f)
{
    decompress_close(&f->decompress);
    free(f->buffer);
    *f = (struct input_file){.fd = -1};
}

int input_file_rewind(struct input_file *f, struct error *err)
{
    const struct input_file old = *f;

    input_file_close(f);
    input_file_init(f, old.fd, old.name, old.compression != COMPRESSION_NONE);
    f->opened_bytes = old.opened_bytes;
    return lseek(f->fd, 0, SEEK_SET) == 0
                   ? 0
                   : error_set(err, ERR_IO, "cannot read %s: %s", f->name, strerror(errno));
}

bool input_file_is_pending(const struct input_file *f)
{
    return f->is_pending || f->is_at_end;
}

/* Appends the bytes of one read to `w`. The end is remembered, because a terminal reports it
 * only once. */
static int read_once(struct input_file *f, struct writer *w, struct error *err)
{
    uint8_t *to = w->data + w->size;
    size_t room = w->capacity - w->size;
    ssize_t got;

    if (input_file_is_pending(f)) {
        return 0;
    }
    got = f->peek_offset < 0 ? read(f->fd, to, room)
                             : pread(f->fd, to, room, (off_t)f->peek_offset);
    if (got < 0) {
        return errno == EINTR || errno == EAGAIN
                       ? 0
                       : error_set(err, ERR_IO, "cannot read %s: %s", f->name, strerror(errno));
    }
    /* A log that is rotated by copying and truncating ends in the middle of a line. */
    if (got == 0 && size_of(f->fd) < f->opened_bytes) {
        return error_set(err, ERR_IO,
                "%s was truncated while it was being read, so a part of it was not sent", f->name);
    }
    f->peek_offset += f->peek_offset < 0 ? 0 : got;
    f->is_at_end = got == 0;
    w->size += (size_t)got;
    return 0;
}

static int refill(struct input_file *f, struct error *err)
{
    struct writer w = writer_of(f->buffer, BUFFER_BYTES);
    int rc;

    memmove(f->buffer, f->unconsumed.data, f->unconsumed.size);
    w.size = f->unconsumed.size;
    rc = read_once(f, &w, err);
    f->unconsumed = bytes_of(f->buffer, w.size);
    return rc;
}

static int read_compressed(struct input_file *f, struct writer *output, struct error *err)
{
    int rc = input_file_is_pending(f) ? 0 : refill(f, err);

    if (rc != 0) {
        return rc;
    }
    rc = decompress_run(&f->decompress, &f->unconsumed, f->is_at_end, output, err);
    f->is_pending = rc != DECOMPRESS_NEEDS_INPUT;
    if (rc < 0) {
        return error_prefix(err, rc, "%s ", f->name);
    }
    return rc == DECOMPRESS_END ? INPUT_FILE_END : INPUT_FILE_MORE;
}

/* Reads into the caller's buffer, and moves the bytes out again if they are not text. */
static int read_undecided(struct input_file *f, struct writer *output, struct error *err)
{
    struct writer first = writer_of(output->data, MIN(output->capacity, BUFFER_BYTES));
    int rc;

    writer_put(&first, bytes_of(f->head, f->head_size));
    rc = read_once(f, &first, err);
    if (rc != 0) {
        return rc;
    }
    f->compression = decompress_detect(writer_bytes(&first), f->is_at_end);
    if (f->compression == COMPRESSION_NONE) {
        output->size = first.size;
        return first.size == 0 ? INPUT_FILE_END : INPUT_FILE_MORE;
    }
    if (f->compression == COMPRESSION_UNDECIDED) {
        assert(first.size < sizeof(f->head));
        memcpy(f->head, first.data, first.size);
        f->head_size = first.size;
        return INPUT_FILE_MORE;
    }
    decompress_init(&f->decompress, f->compression);
    f->buffer = xmalloc(BUFFER_BYTES);
    memcpy(f->buffer, first.data, first.size);
    f->unconsumed = bytes_of(f->buffer, first.size);
    f->is_pending = true;
    return read_compressed(f, output, err);
}

static int read_into(struct input_file *f, struct writer *output, struct error *err)
{
    if (f->compression == COMPRESSION_NONE) {
        int rc = read_once(f, output, err);

        return rc == 0 && f->is_at_end ? INPUT_FILE_END : rc;
    }
    return f->compression == COMPRESSION_UNDECIDED ? read_undecided(f, output, err)
                                                   : read_compressed(f, output, err);
}

int input_file_read(
        struct input_file *f, uint8_t *to, size_t capacity, size_t *size, struct error *err)
{
    struct writer output = writer_of(to, capacity);
    int rc;

    assert(capacity >= DECOMPRESS_MAGIC_BYTES);
    rc = read_into(f, &output, err);
    *size = output.size;
    return rc;
}

int input_file_refuse(
        const char *name, enum compression compression, const char *problem, struct error *err)
{
    if (compression == COMPRESSION_GZIP || compression == COMPRESSION_ZSTD) {
        return error_set(err, ERR_INVALID, "%.250s is a %s file whose content %s", name,
                decompress_name(compression), problem);
    }
    return error_set(err, ERR_INVALID, "%.300s %s", name, problem);
}

/* --- previews --- */

static struct input_file_preview peek_at(int fd, bool decompresses, struct writer output)
{
    struct input_file_preview preview = {0};
    struct input_file f;
    int rc = INPUT_FILE_MORE;

    input_file_init(&f, fd, "", decompresses);
    f.peek_offset = lseek(fd, 0, SEEK_CUR);
    for (int i = 0; i < PEEK_READS_MAX && f.peek_offset >= 0 && rc == INPUT_FILE_MORE &&
                    output.size < output.capacity;
            i++) {
        rc = read_into(&f, &output, NULL);
    }
    preview.size = output.size;
    preview.is_complete = rc == INPUT_FILE_END;
    preview.compression = f.compression;
    input_file_close(&f);
    return preview;
}

/* A named pipe is not even opened, because its writer would notice. */
struct input_file_preview input_file_peek(
        const char *path, bool decompresses, uint8_t *to, size_t capacity)
{
    struct input_file_preview preview = {0};
    bool is_stdin = strcmp(path, "-") == 0;
    struct stat st;
    int fd;

    assert(capacity >= DECOMPRESS_MAGIC_BYTES);
    if ((is_stdin ? fstat(STDIN_FILENO, &st) : stat(path, &st)) != 0 || !S_ISREG(st.st_mode)) {
        return preview;
    }
    fd = is_stdin ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd >= 0) {
        preview = peek_at(fd, decompresses, writer_of(to, capacity));
        (void)close(fd);
    }
    return preview;
}
