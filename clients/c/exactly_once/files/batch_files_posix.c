#include "clients/c/exactly_once/files/batch_files_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/array.h"
#include "base/files/descriptor_posix.h"
#include "base/files/listing_posix.h"
#include "base/writer.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"
#include "shuffle/wire/record.h"

enum {
    FIRST_READ_BYTES = 4 << 10, /* The first read is short, because it may serve only the header. */
    READ_BYTES = 128 << 10, /* A block of this size stays in the processor's cache. */
    LENGTH_BYTES = 4,
};

static const uint8_t MAGIC[] = {0x89, 'W', 'B', 1};

/* --- one file --- */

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

/* Closes the file, but keeps its header, and the buffer for the next file. */
static void release_file(struct batch_file *f)
{
    descriptor_close(&f->fd);
    f->offset = 0;
    f->in.start = f->in.end;
}

int batch_file_open(struct batch_file *f, int parent, const char *name, struct error *err)
{
    int rc;

    release_file(f);
    f->fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_CLOEXEC);
    if (f->fd < 0 && errno == ENOENT) {
        return error_set(err, ERR_NOT_FOUND, "%s was already processed and removed", f->path);
    }
    if (f->fd < 0) {
        return error_set_system(err, ERR_IO, errno, "cannot open %s", f->path);
    }
    rc = read_header(f, err);
    if (rc != 0) {
        release_file(f);
    }
    return rc;
}

void batch_file_close(struct batch_file *f)
{
    release_file(f);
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

/* --- names --- */

static int fail_batch_file(
        const struct batch_files *f, const char *action, const char *name, struct error *err)
{
    return error_set_system(err, ERR_IO, errno, "cannot %s %.300s%s%s", action, f->path,
            *name == '\0' ? "" : "/", name);
}

static struct commit_file file_of_batch(const struct batch_files *f, const struct batch_name *name)
{
    struct commit_file file = {.epoch = name->epoch, .node = name->node};

    memcpy(file.stage, f->stage, strlen(f->stage) + 1);
    return file;
}

void batch_files_name(
        const struct batch_files *f, size_t index, char name[static COMMIT_NAME_BYTES])
{
    struct commit_file file = file_of_batch(f, &f->names[index]);

    commit_files_final_name(&file, name);
}

/* --- life cycle --- */

int batch_files_open(struct batch_files *f, const char *path, const char *stage, struct error *err)
{
    *f = (struct batch_files){.path = path, .stage = stage, .file = {.fd = -1}};
    f->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return f->fd < 0 ? fail_batch_file(f, "open the directory", "", err) : 0;
}

void batch_files_close(struct batch_files *f)
{
    batch_file_close(&f->file);
    descriptor_close(&f->fd);
    free(f->names);
    *f = BATCH_FILES_CLOSED;
}

/* --- the directory --- */

static int compare_batches(const void *a, const void *b)
{
    const struct batch_name *x = a;
    const struct batch_name *y = b;

    return x->epoch != y->epoch ? (x->epoch < y->epoch ? -1 : 1)
           : x->node != y->node ? (x->node < y->node ? -1 : 1)
                                : 0;
}

static bool add_name(struct batch_files *f, struct batch_name name)
{
    if (f->names_count == f->names_capacity) {
        size_t capacity = 2 * f->names_capacity + 16;
        void *grown = realloc(f->names, capacity * sizeof(*f->names));

        if (grown == NULL) {
            return false;
        }
        f->names = grown;
        f->names_capacity = capacity;
    }
    f->names[f->names_count++] = name;
    return true;
}

int batch_files_list(struct batch_files *f, uint64_t epoch, struct error *err)
{
    size_t known = f->names_count;
    struct batch_name latest = known > 0 ? f->names[known - 1] : (struct batch_name){0};
    struct listing list = listing_open(f->fd);
    struct commit_file file;
    int rc = 0;

    while (rc == 0 && listing_next(&list)) {
        if (commit_files_parse_final(&file, bytes_text(f->stage), list.name)) {
            struct batch_name found = {file.epoch, file.node};

            if (compare_batches(&found, &latest) > 0 && found.epoch <= epoch &&
                    !add_name(f, found)) {
                rc = error_set(err, ERR_FULL, "%s", CLIENT_NO_MEMORY);
            }
        }
    }
    if (!listing_close(&list)) {
        rc = fail_batch_file(f, "list", "", err);
    }
    if (rc != 0) {
        f->names_count = known;
    } else if (f->names_count > known) {
        qsort(f->names + known, f->names_count - known, sizeof(*f->names), compare_batches);
    }
    return rc;
}

/* Renaming a file sets its change time, so that is the time of its commit. */
static void add_usage(struct batch_usage *usage, uint64_t epoch, const struct stat *file)
{
    uint64_t committed_ms =
            (uint64_t)file->st_ctim.tv_sec * 1000 + (uint64_t)file->st_ctim.tv_nsec / 1000000;

    if (usage->files++ == 0) {
        usage->oldest_epoch = epoch;
        usage->oldest_unix_ms = committed_ms;
    }
    usage->bytes += (uint64_t)file->st_size;
}

static int measure(const char *path, const char *stage, uint64_t after, uint64_t ready,
        struct batch_usage *usage, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    struct batch_files f;
    struct stat file;
    size_t readable = 0;
    int rc = batch_files_open(&f, path, stage, err);

    *usage = (struct batch_usage){.bytes = 0};
    rc = rc == 0 ? batch_files_list(&f, UINT64_MAX, err) : rc;
    for (size_t i = 0; i < f.names_count; i++) {
        batch_files_name(&f, i, name);
        if (f.names[i].epoch > after && fstatat(f.fd, name, &file, 0) == 0) {
            add_usage(usage, f.names[i].epoch, &file);
        }
        readable += f.names[i].epoch <= ready;
    }
    if (readable > 0) {
        batch_files_name(&f, (readable - 1) / 2, usage->middle);
    }
    batch_files_close(&f);
    return rc;
}

int batch_files_measure(const char *path, const char *stage, uint64_t ready,
        struct batch_usage *usage, struct error *err)
{
    return measure(path, stage, 0, ready, usage, err);
}

bool batch_files_measure_after(
        const char *path, const char *stage, uint64_t after, struct batch_usage *usage)
{
    return measure(path, stage, after, 0, usage, NULL) == 0;
}

int batch_files_check_gap(const struct batch_files *f, uint64_t after, struct error *err)
{
    char name[EPOCH_MARKER_NAME_BYTES];
    struct commit_file removed;

    if (!epoch_marker_read(f->fd, bytes_text(f->stage), EPOCH_MARKER_REMOVED, &removed)) {
        return fail_batch_file(f, "list", "", err);
    }
    if (after >= removed.epoch) {
        return 0;
    }
    epoch_marker_name(&removed, EPOCH_MARKER_REMOVED, name);
    return error_set(err, ERR_INVALID,
            "batches up to %" PRIu64
            " were already processed and removed, but the program asks for those after %" PRIu64
            "; if its database was restored, send the missing records again, and to continue, "
            "delete %.150s/%s",
            removed.epoch, after, f->path, name);
}

int batch_files_unlink(struct batch_files *f, uint64_t epoch, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    struct commit_file last;
    size_t count = 0;

    while (count < f->names_count && f->names[count].epoch <= epoch) {
        count++;
    }
    if (count == 0) {
        return 0;
    }
    /* Advance the marker before removing files, so that a crash cannot hide a removal. */
    last = file_of_batch(f, &f->names[count - 1]);
    epoch_marker_advance(f->fd, PRIVATE_FILE_MODE, EPOCH_MARKER_REMOVED, &f->removed, &last);
    f->removed = last;
    f->needs_sync = true;
    for (size_t i = 0; i < count; i++) {
        batch_files_name(f, i, name);
        if (unlinkat(f->fd, name, 0) != 0 && errno != ENOENT) {
            return fail_batch_file(f, "remove", name, err);
        }
    }
    if (count >= f->names_first) {
        release_file(&f->file);
    }
    f->names_first = count < f->names_first ? f->names_first - count : 0;
    array_remove(f->names, &f->names_count, 0, count, sizeof(*f->names));
    return 0;
}

int batch_files_sync(struct batch_files *f, struct error *err)
{
    if (f->needs_sync && fsync(f->fd) != 0 && errno != EINVAL) {
        return fail_batch_file(f, "sync", "", err);
    }
    f->needs_sync = false;
    return 0;
}

int batch_files_remove(struct batch_files *f, uint64_t epoch, struct error *err)
{
    int rc = batch_files_unlink(f, epoch, err);

    return rc == 0 ? batch_files_sync(f, err) : rc;
}

/* --- reading --- */

void batch_files_rewind(struct batch_files *f)
{
    release_file(&f->file);
    f->names_first = 0;
}

static int open_known(
        const struct batch_files *f, size_t index, struct batch_file *file, struct error *err)
{
    char name[COMMIT_NAME_BYTES];

    batch_files_name(f, index, name);
    (void)snprintf(file->path, sizeof(file->path), "%.260s/%s", f->path, name);
    return batch_file_open(file, f->fd, name, err);
}

/* The listing omits later files, because a file that precedes them may still be unfinished. */
int batch_files_next(struct batch_files *f, uint64_t *epoch, struct error *err)
{
    int rc;

    if (f->names_first == f->names_count && f->listed_epoch < *epoch) {
        rc = batch_files_list(f, *epoch, err);
        if (rc != 0) {
            return rc;
        }
        f->listed_epoch = *epoch;
    }
    if (f->names_first == f->names_count || f->names[f->names_first].epoch > *epoch) {
        return 0;
    }
    rc = open_known(f, f->names_first, &f->file, err);
    if (rc != 0) {
        return rc;
    }
    *epoch = f->names[f->names_first++].epoch;
    return 1;
}

uint64_t batch_files_same_header_until(const struct batch_files *f, uint64_t until)
{
    const struct bytes header = bytes_of(f->file.header, f->file.header_size);
    uint64_t epoch = f->names[f->names_first - 1].epoch;
    struct batch_file other = {.fd = -1};

    for (size_t i = f->names_first; i < f->names_count && f->names[i].epoch <= until; i++) {
        if (open_known(f, i, &other, NULL) != 0 ||
                !bytes_equal(header, bytes_of(other.header, other.header_size))) {
            break;
        }
        epoch = f->names[i].epoch;
    }
    batch_file_close(&other);
    return epoch;
}
