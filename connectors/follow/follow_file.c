#include "connectors/follow/follow_file.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/text/json_walk.h"
#include "base/xmalloc.h"

enum {
    READ_BYTES = 16 << 10,
};

/* The search for the end of a file's first record. It counts lines instead of parsing them, so that
 * a malformed first record identifies its file too. Blank lines identify nothing. */
struct head {
    struct hash_stream *hash;
    uint8_t terminator;
    uint64_t begin;
    uint64_t size;
    uint64_t lines_to_skip;
    unsigned lines_wanted; /* The lines with content that are still missing. */
    bool has_content; /* The current line is not blank. */
    bool has_begun_last; /* There are bytes after the header. */
};

static bool is_complete(const struct head *h)
{
    return h->lines_wanted == 0 || h->size == FOLLOW_HEAD_BYTES_MAX;
}

static void add_byte(struct head *h, uint8_t byte)
{
    h->size++;
    if (h->lines_to_skip > 0) {
        h->lines_to_skip -= byte == '\n' ? 1 : 0;
        return;
    }
    h->has_begun_last = h->lines_wanted == 1;
    if (byte == h->terminator) {
        h->lines_wanted -= h->has_content ? 1 : 0;
        h->has_content = false;
    } else if (byte != '\r') {
        h->has_content = true;
    }
}

static void add_bytes(struct head *h, struct bytes next)
{
    size_t used = 0;

    while (h->size == 0 && h->terminator != '\0' && next.size > 0 && next.data[0] == '\0') {
        next = bytes_skip(next, 1);
        h->begin++;
    }
    while (used < next.size && !is_complete(h)) {
        add_byte(h, next.data[used++]);
    }
    hash_stream_add(h->hash, bytes_of(next.data, used));
}

/* Sets the fields `begin` and `head`. */
static int read_head(const struct follow_log *log, struct follow_file *file, struct error *err)
{
    struct head h = {.hash = xmalloc_check(hash_stream_open()),
            .terminator = rows_terminator(log->rows),
            .lines_to_skip = log->rows->lines_to_skip,
            .lines_wanted = record_key_has_header(&log->rows->keys) ? 2 : 1};
    uint8_t buffer[READ_BYTES];
    size_t size = sizeof(buffer);
    int rc = 0;

    while (rc == 0 && size == sizeof(buffer) && !is_complete(&h)) {
        rc = log->files->read(file->handle, h.begin + h.size, buffer, sizeof(buffer), &size, err);
        add_bytes(&h, bytes_of(buffer, rc == 0 ? size : 0));
    }
    file->begin = h.begin;
    file->is_unended = !is_complete(&h);
    file->head = is_complete(&h) || (!file->is_live && h.has_begun_last)
                         ? hash_stream_value(h.hash) | 1
                         : 0;
    hash_stream_close(h.hash);
    return rc;
}

int follow_file_open(const struct follow_log *log, const char *name, bool is_live,
        struct follow_file *file, struct error *err)
{
    const struct follow_files *files = log->files;
    int rc;

    *file = (struct follow_file){.is_live = is_live};
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    rc = files->open(files->context, name, &file->handle, err);
    if (rc == 0) {
        files->stat(file->handle, &file->stat);
        rc = read_head(log, file, err);
    }
    if (rc != 0) {
        follow_file_close(log, file);
    }
    return rc;
}

void follow_file_close(const struct follow_log *log, struct follow_file *file)
{
    if (file->handle != NULL) {
        log->files->close(file->handle);
    }
    file->handle = NULL;
}

struct bytes follow_file_start(const struct follow_log *log, const struct follow_file *file,
        uint8_t memory[static FOLLOW_BANNER_BYTES])
{
    size_t size;
    int rc = log->files->read(file->handle, file->begin, memory, FOLLOW_BANNER_BYTES, &size, NULL);

    return bytes_of(memory, rc == 0 ? size : 0);
}

int follow_file_read_window(const struct follow_log *log, const struct follow_file *file,
        uint64_t offset, struct follow_window *window, struct error *err)
{
    size_t wanted;
    int rc;

    window->size = 0;
    if (offset <= file->begin) {
        return offset == file->begin;
    }
    wanted = (size_t)MIN(offset - file->begin, sizeof(window->data));
    rc = log->files->read(file->handle, offset - wanted, window->data, wanted, &window->size, err);
    return rc != 0 ? rc : window->size == wanted;
}

int follow_file_contains(const struct follow_log *log, const struct follow_file *file,
        const struct follow_place *place, struct error *err)
{
    struct follow_window window;
    int rc;

    if (place->head == 0 || file->head != place->head) {
        return 0;
    }
    rc = follow_file_read_window(log, file, place->offset, &window, err);
    return rc != 1 ? rc : follow_window_hash(&window) == place->window;
}

int follow_file_has_same_head(
        const struct follow_log *log, const struct follow_file *file, struct error *err)
{
    struct follow_file now = *file;
    int rc = read_head(log, &now, err);

    return rc != 0 ? rc : now.head == file->head && now.begin == file->begin;
}

/* --- lines that a rotation has cut --- */

static bool is_object(struct bytes text)
{
    text = bytes_skip(text, bytes_has_bom(text) ? BYTES_BOM_SIZE : 0);
    return json_walk_check_object(text).fault == JSON_WALK_VALID;
}

/* The two parts must form one object. If the line does not end in the next file either, it is
 * enough that neither part is an object by itself. */
bool follow_file_continues_object(
        const struct follow_log *log, const struct follow_file *next, const struct input *in)
{
    struct bytes rest = input_unread(in);
    uint8_t *line = memcpy(xmalloc(rest.size + 1), rest.data, rest.size);
    const uint8_t *end = NULL;
    size_t size = rest.size;
    bool continues;

    for (size_t got = 1; end == NULL && got > 0 && size <= in->line_max; size += got) {
        line = xrealloc(line, size + FOLLOW_BANNER_BYTES);
        if (log->files->read(next->handle, next->begin + size - rest.size, line + size,
                    FOLLOW_BANNER_BYTES, &got, NULL) != 0) {
            break;
        }
        end = memchr(line + size, in->terminator, got);
    }
    continues = end != NULL ? is_object(bytes_of(line, (size_t)(end - line)))
                            : !is_object(rest) &&
                                      !is_object(bytes_of(line + rest.size, size - rest.size));
    free(line);
    return continues;
}

/* --- the history --- */

void follow_history_add(struct follow_history *h, struct follow_fingerprint file)
{
    if (h->count == FOLLOW_HISTORY_MAX) {
        free(h->files[0].memory);
        array_remove(h->files, &h->count, 0, 1, sizeof(*h->files));
    }
    file.memory = memcpy(xmalloc(file.start.size + 1), file.start.data, file.start.size);
    file.start.data = file.memory;
    *ARRAY_PUSH(h->files, h->count) = file;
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
