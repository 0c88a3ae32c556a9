#include "clients/c/exactly_once/files/batch_file_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/writer.h"
#include "shuffle/wire/record.h"

enum {
    FIRST_READ_BYTES = 4 << 10, /* The first read is short, because it may serve only the header. */
    READ_BYTES = 128 << 10, /* A block of this size stays in the processor's cache. */
    LENGTH_BYTES = 4,
};

static const uint8_t MAGIC[] = {0x89, 'W', 'B', 1};

void batch_files_head(size_t header_bytes, uint8_t head[static BATCH_HEAD_BYTES])
{
    struct writer w = writer_of(head, BATCH_HEAD_BYTES);

    writer_put(&w, bytes_of(MAGIC, sizeof(MAGIC)));
    writer_u32le(&w, (uint32_t)header_bytes);
}

/* Reads until `size` bytes are buffered. Returns 1, or 0 if the file ends first. A read for a large
 * record stops after the next length, so that little has to be moved to the buffer's front. */
static int fill(struct batch_file *f, size_t size, struct error *err)
{
    while (byte_queue_size(&f->in) < size) {
        size_t block = f->offset == 0 ? FIRST_READ_BYTES : READ_BYTES;
        size_t wanted = MAX(size + LENGTH_BYTES, block) - byte_queue_size(&f->in);
        uint8_t *room = byte_queue_reserve(&f->in, wanted);
        ssize_t got;

        if (room == NULL) {
            return error_set(err, ERR_FULL, "%s", CLIENT_NO_MEMORY);
        }
        got = pread(f->fd, room, wanted, f->offset);
        if (got == 0) {
            return 0;
        }
        if (got > 0) {
            f->in.end += (size_t)got;
            f->offset += got;
        } else if (errno != EINTR) {
            return error_set_system(err, ERR_IO, errno, "cannot read %s", f->path);
        }
    }
    return 1;
}

static int fail_format(const struct batch_file *f, struct error *err)
{
    return error_set(err, ERR_INVALID,
            "%s is damaged or is not a batch file; move it away, or choose another directory",
            f->path);
}

/* Reads a length and that many bytes, which may be at most `max`. Returns 1, or 0 at the end of the
 * file. */
static int read_part(struct batch_file *f, size_t max, struct bytes *part, struct error *err)
{
    size_t size;
    int rc = byte_queue_size(&f->in) >= LENGTH_BYTES ? 1 : fill(f, LENGTH_BYTES, err);

    *part = bytes_of("", 0);
    if (rc != 1) {
        return rc < 0 || f->in.start == f->in.end ? rc : fail_format(f, err);
    }
    size = shuffle_record_u32(f->in.data + f->in.start);
    if (size > max) {
        return fail_format(f, err);
    }
    if (byte_queue_size(&f->in) < LENGTH_BYTES + size &&
            (rc = fill(f, LENGTH_BYTES + size, err)) != 1) {
        return rc < 0 ? rc : fail_format(f, err);
    }
    *part = bytes_of(f->in.data + f->in.start + LENGTH_BYTES, size);
    f->in.start += LENGTH_BYTES + size;
    return 1;
}

static int read_header(struct batch_file *f, struct error *err)
{
    struct bytes header;
    char *text;
    int rc = fill(f, sizeof(MAGIC), err);

    if (rc < 0) {
        return rc;
    }
    if (rc == 0 || memcmp(f->in.data + f->in.start, MAGIC, sizeof(MAGIC)) != 0) {
        return fail_format(f, err);
    }
    f->in.start += sizeof(MAGIC);
    rc = read_part(f, BATCH_HEADER_MAX, &header, err);
    if (rc != 1) {
        return rc < 0 ? rc : fail_format(f, err);
    }
    text = realloc(f->header, header.size + 1);
    if (text == NULL) {
        return error_set(err, ERR_FULL, "%s", CLIENT_NO_MEMORY);
    }
    memcpy(text, header.data, header.size);
    text[header.size] = '\0';
    f->header = text;
    f->header_size = header.size;
    return 0;
}

int batch_file_open(struct batch_file *f, int parent, const char *name, struct error *err)
{
    int rc;

    batch_file_release(f);
    f->fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (f->fd < 0 && errno == ENOENT) {
        return error_set(err, ERR_NOT_FOUND, "%s was already processed and removed", f->path);
    }
    if (f->fd < 0) {
        return error_set_system(err, ERR_IO, errno, "cannot open %s", f->path);
    }
    rc = read_header(f, err);
    if (rc != 0) {
        batch_file_release(f);
    }
    return rc;
}

void batch_file_release(struct batch_file *f)
{
    descriptor_close(&f->fd);
    f->offset = 0;
    f->in.start = f->in.end;
}

void batch_file_close(struct batch_file *f)
{
    batch_file_release(f);
    byte_queue_close(&f->in);
    free(f->header);
    f->header = NULL;
}

int batch_file_record(struct batch_file *f, struct bytes *record, struct error *err)
{
    return f->fd < 0 ? 0 : read_part(f, SHUFFLE_BODY_MAX, record, err);
}

int batch_file_take(struct batch_file *f, struct bytes *records, struct error *err)
{
    struct bytes first;
    uint32_t count;
    size_t further;
    int rc = batch_file_record(f, &first, err);

    if (rc != 1) {
        return rc;
    }
    further = shuffle_records_prefix(
            byte_queue_peek(&f->in), SHUFFLE_FORMAT_WHOLE, UINT32_MAX, UINT64_MAX, &count);
    f->in.start += further;
    *records = bytes_of(first.data - LENGTH_BYTES, LENGTH_BYTES + first.size + further);
    return 1;
}
