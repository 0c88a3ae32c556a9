#include "connectors/follow/send_follow_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "connectors/follow/follow_watch.h"
#include "connectors/formats/magic.h"
#include "connectors/formats/text.h"
#include "connectors/input/input_file_posix.h"

enum {
    BLOCK_BYTES = 64 << 10,
    MAGIC_BYTES = 4096, /* This much of a file is examined for a foreign format. */
    HOLE_BYTES_MIN = 4, /* Text in UTF-32 can begin with three NULs. */
};

struct open_file {
    const struct send_follow *owner;
    int fd;
    char name[ROWS_NAME_BYTES];
    /* For a compressed file, the latest block of its content. `block` is NULL for other files. */
    struct input_file decoder;
    uint8_t *block;
    uint64_t block_offset;
    size_t block_size;
    bool is_at_end;
    /* The file was empty or incomplete when it was opened, so its format is unknown. Every read
     * then returns no bytes and the result of that first attempt. */
    bool is_unchecked;
    int first_rc;
    struct error first_error;
};

static struct follow_stat convert(const struct stat *st)
{
    const uint64_t identity[] = {st->st_dev, st->st_ino};

    return (struct follow_stat){.inode = hash_words(identity, COUNT_OF(identity)) | 1,
            .size = (uint64_t)st->st_size,
            .modified_ns =
                    (uint64_t)st->st_mtim.tv_sec * 1000000000 + (uint64_t)st->st_mtim.tv_nsec,
            .is_deleted = st->st_nlink == 0};
}

static int refuse(const char *name, int error, struct error *err)
{
    return error_set_system(
            err, error == ENOENT ? ERR_NOT_FOUND : ERR_IO, error, "cannot read %.300s", name);
}

/* --- the directory --- */

/* Returns a pattern for the names that begin with `path`. The caller frees it. */
static char *pattern_of(const char *path)
{
    char *pattern = xmalloc(2 * strlen(path) + sizeof("?*"));
    char *at = pattern;

    for (; *path != '\0'; path++) {
        if (strchr("*?[\\", *path) != NULL) {
            *at++ = '\\';
        }
        *at++ = *path;
    }
    memcpy(at, "?*", sizeof("?*"));
    return pattern;
}

static int is_serious(const char *path, int error)
{
    (void)path;
    return error != ENOENT && error != ENOTDIR;
}

static int list_matches(
        const char *pattern, follow_add_function *add, void *listing, struct error *err)
{
    glob_t found = {0};
    int rc = glob(pattern, GLOB_NOSORT, is_serious, &found);

    for (size_t i = 0; rc == 0 && i < found.gl_pathc; i++) {
        struct stat st;

        if (stat(found.gl_pathv[i], &st) == 0 && S_ISREG(st.st_mode)) {
            const struct follow_stat converted = convert(&st);

            add(listing, found.gl_pathv[i], &converted);
        }
    }
    rc = rc == 0 || rc == GLOB_NOMATCH ? 0
                                       : error_set(err, ERR_IO,
                                                 "cannot list the rotated files %.300s; check the "
                                                 "directory's permissions",
                                                 pattern);
    globfree(&found);
    return rc;
}

static int list_files(void *context, follow_add_function *add, void *listing, struct error *err)
{
    static const char *const endings[] = {"", ".gz", ".zst"};
    const struct send_follow *s = context;
    size_t capacity = strlen(s->files.path) + sizeof(".zst");
    char *pattern = s->files.is_dated ? xmalloc(capacity) : pattern_of(s->files.path);
    int rc = s->files.has_pattern ? 0 : list_matches(pattern, add, listing, err);

    for (size_t i = 0; rc == 0 && s->files.is_dated && i < COUNT_OF(endings); i++) {
        (void)snprintf(pattern, capacity, "%s%s", s->files.path, endings[i]);
        rc = list_matches(pattern, add, listing, err);
    }
    free(pattern);
    return rc == 0 && s->input->options->rotated != NULL
                   ? list_matches(s->input->options->rotated, add, listing, err)
                   : rc;
}

/* A path is a pattern if it has a wildcard after its longest part that exists. */
static bool is_pattern(const char *path)
{
    char *part = xmalloc_check(strdup(path));
    struct stat st;
    size_t size;

    while (part[0] != '\0' && lstat(part, &st) != 0) {
        char *slash = strrchr(part, '/');

        *(slash == NULL ? part : slash) = '\0';
    }
    size = strlen(part);
    free(part);
    return strpbrk(path + size, "*?[") != NULL;
}

static int stat_path(void *context, struct follow_stat *result, struct error *err)
{
    const char *path = ((const struct send_follow *)context)->files.path;
    struct stat st;

    if (stat(path, &st) != 0) {
        return refuse(path, errno, err);
    }
    if (!S_ISREG(st.st_mode)) {
        return error_set(
                err, ERR_INVALID, "cannot follow %.300s, which is not a regular file", path);
    }
    *result = convert(&st);
    return 0;
}

static void print_report(void *context, enum follow_level level, const char *text)
{
    struct send_follow *s = context;
    uint64_t hash = hash_xxh3(bytes_text(text));

    if (hash != s->wait_hash) {
        s->input->print(s->input->context, level != FOLLOW_NOTICE, text);
    }
    s->wait_hash = level == FOLLOW_WAIT ? hash : 0;
    if (level >= FOLLOW_WAIT && s->has_started) {
        weft_source_report(s->input->source,
                level == FOLLOW_LOSS ? WEFT_STATUS_LOSING : WEFT_STATUS_WAITING, text);
    }
}

/* --- one file --- */

static int read_plain(const struct open_file *file, uint64_t offset, uint8_t *to, size_t capacity,
        size_t *size, struct error *err)
{
    ssize_t got = 1;

    for (*size = 0; *size < capacity && got > 0; *size += (size_t)got) {
        got = pread(file->fd, to + *size, capacity - *size, (off_t)(offset + *size));
        if (got < 0) {
            return refuse(file->name, errno, err);
        }
    }
    return 0;
}

static int read_next_block(struct open_file *file, struct error *err)
{
    struct pollfd stop = {.fd = file->owner->stop_fd, .events = POLLIN};
    int rc;

    if (poll(&stop, 1, 0) > 0) {
        return error_set(err, ERR_IO, "interrupted");
    }
    file->block_offset += file->block_size;
    rc = input_file_read(&file->decoder, file->block, BLOCK_BYTES, &file->block_size, err);
    file->is_at_end = rc == INPUT_FILE_END;
    return rc < 0 ? rc : 0;
}

static int read_compressed(struct open_file *file, uint64_t offset, uint8_t *to, size_t capacity,
        size_t *size, struct error *err)
{
    int rc = 0;

    if (offset < file->block_offset) {
        file->block_offset = file->block_size = 0;
        file->is_at_end = false;
        rc = input_file_rewind(&file->decoder, err);
    }
    for (*size = 0; rc == 0 && *size < capacity && !file->is_at_end;) {
        uint64_t at = offset + *size - file->block_offset;

        if (at < file->block_size) {
            size_t part = MIN(file->block_size - (size_t)at, capacity - *size);

            memcpy(to + *size, file->block + at, part);
            *size += part;
        } else {
            rc = read_next_block(file, err);
        }
    }
    return rc;
}

static int read_file(void *handle, uint64_t offset, uint8_t *to, size_t capacity, size_t *size,
        struct error *err)
{
    struct open_file *file = handle;

    if (file->is_unchecked) {
        *size = 0;
        return error_set(err, file->first_rc, "%s", file->first_error.text);
    }
    return file->block == NULL ? read_plain(file, offset, to, capacity, size, err)
                               : read_compressed(file, offset, to, capacity, size, err);
}

static void close_file(void *handle)
{
    struct open_file *file = handle;

    input_file_close(&file->decoder);
    (void)close(file->fd);
    free(file->block);
    free(file);
}

/* Refuses to begin following a binary file. Damage in a log that is already being followed must
 * not stop its later lines. */
static int check_text(struct open_file *file, struct error *err)
{
    struct text text = {.verdict = TEXT_UNDECIDED};
    uint8_t *sample;
    size_t size;
    int rc;

    if (file->owner->has_position || !send_input_are_checked(file->owner->input->options)) {
        return 0;
    }
    sample = xmalloc(TEXT_SAMPLE_BYTES);
    rc = read_plain(file, 0, sample, TEXT_SAMPLE_BYTES, &size, err);
    if (rc == 0 && text_examine(&text, bytes_of(sample, size), true) == TEXT_IS_WIDE) {
        rc = error_set(err, ERR_INVALID, "%.300s %s", file->name, wide_text_problem(&text.wide));
    } else if (text.verdict == TEXT_IS_BINARY) {
        rc = error_set(err, ERR_INVALID, "%.300s " TEXT_REFUSAL "; " TEXT_REMEDY, file->name);
    }
    free(sample);
    return rc;
}

/* True if the file begins with the NUL bytes that are left over from a truncation. */
static bool begins_with_hole(struct bytes begin)
{
    static const uint8_t zeros[HOLE_BYTES_MIN];

    return memcmp(begin.data, zeros, MIN(begin.size, sizeof(zeros))) == 0;
}

/* Returns a message that continues the file's name, or NULL if the file may consist of lines. */
static const char *find_foreign_format(struct bytes begin, const struct record_key_options *keys)
{
    const char *format = magic_find(begin, false, keys);
    struct wide_text wide = {0};

    if (format != NULL) {
        return format;
    }
    wide_text_examine(&wide, begin);
    return wide_text_problem(&wide);
}

/* Sets up the decompression of a rotated file, and refuses a format that does not consist of
 * lines. */
static int check_format(struct open_file *file, bool is_live, struct error *err)
{
    const struct send_input_options *options = file->owner->input->options;
    /* A first line that merely does not look like JSON or CSV is a bad line like any other. */
    bool has_any_first_line =
            options->skips_bad ||
            (file->owner->has_position && options->rows.keys.kind == RECORD_KEY_JSON);
    const char *format;
    uint8_t begin[MAGIC_BYTES];
    size_t size;
    int rc = read_plain(file, 0, begin, sizeof(begin), &size, err);

    if (rc == 0 && size > 0 && decompress_detect(bytes_of(begin, size), true) != COMPRESSION_NONE) {
        if (is_live) {
            return error_set(err, ERR_INVALID,
                    "cannot follow %.300s, which is compressed; send it without --follow",
                    file->name);
        }
        input_file_init(&file->decoder, file->fd, file->name, true);
        file->block = xmalloc(BLOCK_BYTES);
        file->first_rc = read_compressed(file, 0, begin, sizeof(begin), &size, &file->first_error);
    }
    file->is_unchecked = size == 0 || file->first_rc != 0;
    if (rc != 0 || file->is_unchecked || begins_with_hole(bytes_of(begin, size))) {
        return rc;
    }
    format = find_foreign_format(
            bytes_of(begin, size), has_any_first_line ? NULL : &options->rows.keys);
    if (send_input_are_checked(options) && format != NULL) {
        return error_set(err, ERR_INVALID, "%.300s %s", file->name, format);
    }
    return is_live ? check_text(file, err) : 0;
}

static int open_file(void *context, const char *name, void **handle, struct error *err)
{
    const struct send_follow *s = context;
    int fd = open(name, O_RDONLY | O_CLOEXEC | O_NONBLOCK | O_NOCTTY);
    struct open_file *file;
    int rc;

    if (fd < 0) {
        return refuse(name, errno, err);
    }
    file = xmalloc(sizeof(*file));
    *file = (struct open_file){.owner = s, .fd = fd};
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    rc = check_format(file, strcmp(name, s->files.path) == 0, err);
    if (rc != 0) {
        close_file(file);
        return rc;
    }
    *handle = file;
    return 0;
}

static void stat_file(void *handle, struct follow_stat *result)
{
    const struct open_file *file = handle;
    struct stat st = {0};

    (void)fstat(file->fd, &st); /* If this fails, so does the next read. */
    *result = convert(&st);
    result->is_compressed = file->block != NULL;
}

/* --- the source --- */

int send_follow_open(
        struct send_follow *s, struct send_input *input, int stop_fd, struct error *err)
{
    const struct send_input_options *options = input->options;
    bool is_dated = is_pattern(options->paths[0]);

    *s = (struct send_follow){.input = input, .stop_fd = stop_fd};
    s->files = (struct follow_files){.path = options->paths[0],
            .has_pattern = options->rotated != NULL || is_dated,
            .is_dated = is_dated,
            .context = s,
            .list = list_files,
            .stat_path = stat_path,
            .open = open_file,
            .stat = stat_file,
            .read = read_file,
            .close = close_file,
            .report = print_report};
    return follow_init(&s->follow, &s->files, &input->rows,
            (struct follow_options){options->skips_bad, options->accepts_gap, options->joins_lines},
            err);
}

void send_follow_close(struct send_follow *s)
{
    follow_watch_skipped(&s->follow);
    follow_close(&s->follow);
    free(s->header);
}

int send_follow_begin(struct send_follow *s, struct error *err)
{
    struct weft_source *source = s->input->source;
    struct weft_record position;
    uint64_t skip;

    if (weft_source_position(source, &position, &skip) != WEFT_OK) {
        return error_set(err, ERR_IO, "%s", weft_source_error(source));
    }
    s->has_started = true;
    s->has_position = position.size > 0;
    return follow_resume(&s->follow, bytes_of(position.data, position.size), skip,
            weft_source_record_max(source), err);
}

/* The header waits for a record, because a source that resumes at the end of one file must be free
 * to send the header of the next. */
static void keep_header(struct send_follow *s, struct bytes header)
{
    free(s->header);
    s->header = memcpy(xmalloc(header.size + 1), header.data, header.size);
    s->header_size = header.size;
}

/* Returns false if the source has already sent another header. */
static bool send_header(struct send_follow *s)
{
    struct bytes header = bytes_of(s->header, s->header_size);

    if (s->input->records == 0) {
        s->sent_header_hash = hash_xxh3(header);
        send_input_put_header(s->input, header);
    } else if (hash_xxh3(header) != s->sent_header_hash) {
        return false;
    }
    free(s->header);
    s->header = NULL;
    return true;
}

/* Sets `status` to the follower's result. Returns what send_follow_send returns. */
static int send_next(struct send_follow *s, uint64_t now_ms, int *status, struct error *err)
{
    struct row row;

    *status = follow_next(&s->follow, now_ms, s->committed == s->input->records, &row, err);
    if (*status == FOLLOW_HEADER) {
        keep_header(s, row.record.body);
    }
    if (*status != FOLLOW_RECORD) {
        return *status < 0 ? *status : 0;
    }
    if (s->header != NULL && !send_header(s)) {
        return SEND_FOLLOW_OTHER_HEADER;
    }
    return send_input_put_row(s->input, &row, err);
}

/* A later position would replace one that has not been sent yet. The caller advances the source
 * between two calls, which sends the position that FOLLOW_POSITION demands. */
int send_follow_send(struct send_follow *s, struct error *err)
{
    struct send_input *input = s->input;
    uint64_t now_ms = client_now_ms();
    uint64_t records = input->records;
    uint8_t memory[FOLLOW_POSITION_BYTES];
    struct bytes position;
    int status = FOLLOW_RECORD;
    int rc = 0;

    while (rc == 0 && (status == FOLLOW_RECORD || status == FOLLOW_HEADER) &&
            weft_source_is_ready(input->source)) {
        if (input->format == WEFT_WHOLE && follow_is_streaming(&s->follow)) {
            send_input_put_lines(input);
        }
        if (weft_source_is_ready(input->source)) {
            rc = send_next(s, now_ms, &status, err);
        }
    }
    s->is_idle = status == FOLLOW_IDLE;
    weft_source_hurry(input->source, follow_wants_commit(&s->follow));
    if (rc != 0) {
        return rc;
    }
    if (status == FOLLOW_POSITION || input->records > records) {
        position = follow_position(&s->follow, memory);
        if (position.size > 0) {
            s->has_position = true;
            (void)weft_source_put_position(input->source, position.data, position.size);
        }
    }
    return 0;
}

int send_follow_wait_ms(const struct send_follow *s, int timeout_ms)
{
    int wait_ms = s->is_idle ? follow_wait_ms(&s->follow, client_now_ms()) : 0;

    if (!weft_source_is_ready(s->input->source)) {
        return timeout_ms;
    }
    return timeout_ms >= 0 && timeout_ms < wait_ms ? timeout_ms : wait_ms;
}
