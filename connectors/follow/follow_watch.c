#include "connectors/follow/follow_watch.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/text/format.h"

enum {
    CHECK_MS = 1000,
    MATCHES_MS = 3000, /* The time between two looks at the older files of a pattern. */
};

void follow_watch_report(const struct follow *f, enum follow_level level, const char *format, ...)
{
    struct error text;
    va_list arguments;

    va_start(arguments, format);
    (void)vsnprintf(text.text, sizeof(text.text), format, arguments);
    va_end(arguments);
    f->log.files->report(f->log.files->context, level, text.text);
}

void follow_watch_skipped(struct follow *f)
{
    uint64_t total = f->bad_lines + f->rows->skipped;
    uint64_t count = total - f->watch.reported_lines;
    char texts[2][FORMAT_TEXT_BYTES];

    if (count > 0) {
        follow_watch_report(f, FOLLOW_LOSS, "skipped %s line%s (%s since the start)%s%s",
                format_count(count, texts[0]), count == 1 ? "" : "s", format_count(total, texts[1]),
                f->latest_bad.text[0] == '\0' ? " that exceeded the size limit"
                : count == 1                  ? ": "
                                              : "; the latest: ",
                f->latest_bad.text);
    }
    f->watch.reported_lines = total;
    f->latest_bad.text[0] = '\0';
}

void follow_watch_previous(struct follow *f)
{
    const struct follow_files *files = f->log.files;
    struct follow_stat stat;
    uint64_t late = 0;
    uint8_t buffer[4096];
    size_t size;
    char count[FORMAT_TEXT_BYTES];

    if (f->previous.file.handle == NULL) {
        return;
    }
    files->stat(f->previous.file.handle, &stat);
    while (files->read(f->previous.file.handle, f->previous.size + late, buffer, sizeof(buffer),
                   &size, NULL) == 0 &&
            size > 0) {
        late += size;
    }
    if (late > 0) {
        follow_watch_report(f, FOLLOW_LOSS,
                "gap: %s bytes were appended to the previous file of %.200s after byte %" PRIu64
                ", too late to be sent; make the program reopen its log after each rotation%s",
                format_count(late, count), files->path, f->previous.size,
                files->has_pattern ? ", and note that each log needs its own follower" : "");
        f->previous.size += late;
    }
    if (stat.is_deleted || stat.is_compressed) {
        follow_file_close(&f->log, &f->previous.file);
    }
}

/* True if a passed file has grown since the listing `before`, other than by being compressed. */
static bool has_grown(
        const struct follow_listing *before, const struct follow_listing *l, size_t index)
{
    const struct follow_entry *now = &l->entries[index];

    for (size_t i = 0; i < before->count; i++) {
        const struct follow_entry *then = &before->entries[(index + i) % before->count];
        struct follow_file file;

        if (then->stat.inode != now->stat.inode) {
            continue;
        }
        if (!then->is_passed || now->stat.size <= then->stat.size ||
                strcmp(then->name, now->name) != 0 ||
                follow_listing_open(l, index, &file, NULL) != 0) {
            return false;
        }
        follow_file_close(l->log, &file);
        return !file.stat.is_compressed;
    }
    return false;
}

/* An inode can be reused, so the content must agree too. */
static bool is_in_history(const struct follow *f, const struct follow_listing *l, size_t index)
{
    bool is_known = false;

    for (size_t i = 0; !is_known && i < f->history.count; i++) {
        const struct follow_fingerprint *passed = &f->history.files[i];
        struct follow_file file;

        if (passed->inode == l->entries[index].stat.inode &&
                follow_listing_open(l, index, &file, NULL) == 0) {
            is_known = follow_file_contains(l->log, &file, &passed->end, NULL) == 1;
            follow_file_close(l->log, &file);
        }
    }
    return is_known;
}

/* A pattern may match several live logs although their names do not show it. */
static void watch_matches(struct follow *f)
{
    struct follow_listing l;
    int rc = follow_listing_read(&l, &f->log, NULL);
    size_t own = follow_listing_find(&l, f->reading.file.stat.inode);

    for (size_t i = 0; rc == 0 && own < l.count && i < l.count; i++) {
        struct follow_entry *e = &l.entries[i];

        e->is_passed = i < own || (i > own && l.order == FOLLOW_BY_TIME && is_in_history(f, &l, i));
        if (e->is_passed &&
                (f->previous.file.handle == NULL || e->stat.inode != f->previous.file.stat.inode) &&
                has_grown(&f->watch.matches, &l, i)) {
            follow_watch_report(f, FOLLOW_LOSS,
                    "gap: the new lines of %.200s are not sent, because it is an older "
                    "match of the pattern; each log needs its own follower",
                    e->name);
        }
    }
    follow_listing_close(&f->watch.matches);
    f->watch.matches = l;
}

/* A program that buffers its output may leave a short line incomplete for any length of time. */
static bool has_endless_line(struct follow *f)
{
    const struct follow_reading *r = &f->reading;
    struct bytes rest = input_unread(&f->rows->input);
    uint64_t progress = r->file.stat.inode + r->offset - rest.size;
    bool is_live = r->file.handle != NULL && r->file.stat.inode == f->live.inode;
    uint64_t size = is_live ? rest.size : f->live.size;

    if (f->watch.progress != progress || f->watch.rest_bytes == 0) {
        f->watch.progress = progress;
        f->watch.rest_bytes = size;
        return false;
    }
    return size > f->watch.rest_bytes || size > FOLLOW_BANNER_BYTES ||
           (is_live && (memchr(rest.data, '\n', rest.size) != NULL ||
                               memchr(rest.data, '\r', rest.size) != NULL));
}

/* Returns what keeps the follower from reading the live file, or NULL. */
static const char *find_obstacle(struct follow *f, uint64_t now_ms)
{
    struct follow_stat stat = {.is_deleted = false};

    if (f->searching.failing_ms != 0) {
        return f->searching.failure.text;
    }
    if (f->reading.has_successor && now_ms < f->read_ms + FOLLOW_TROUBLE_MS) {
        return "a program still writes to the rotated file; make it reopen its log";
    }
    if (f->state != FOLLOW_READING && f->state != FOLLOW_FINISHED) {
        return NULL;
    }
    if (f->reading.file.handle != NULL) {
        f->log.files->stat(f->reading.file.handle, &stat);
    }
    if (f->live.inode == 0) {
        return "it does not exist; check its name, or make the program reopen its log";
    }
    if (stat.is_deleted && now_ms < f->read_ms + FOLLOW_WAIT_MS) {
        return "the program writes to a deleted file; make it reopen its log";
    }
    return has_endless_line(f) ? "its last line does not end; look for an open quote, or for lines "
                                 "that end with a carriage return alone"
                               : NULL;
}

void follow_watch_check(struct follow *f, uint64_t now_ms)
{
    const char *obstacle;

    if (f->log.files->has_pattern && f->reading.file.handle != NULL &&
            now_ms >= f->watch.matches_due_ms) {
        f->watch.matches_due_ms = now_ms + MATCHES_MS;
        watch_matches(f);
    }
    if (now_ms < f->watch.check_ms) {
        return;
    }
    f->watch.check_ms = now_ms + CHECK_MS;
    follow_watch_skipped(f);
    follow_watch_previous(f);
    obstacle = find_obstacle(f, now_ms);
    if (obstacle == NULL || f->watch.waiting_ms == 0 || f->watch.begun_ns != f->reading.begun_ns) {
        f->watch.begun_ns = f->reading.begun_ns;
        f->watch.waiting_ms = obstacle == NULL ? 0 : now_ms;
    } else if (now_ms >= f->watch.waiting_ms + FOLLOW_WAIT_MS) {
        follow_watch_report(
                f, FOLLOW_WAIT, "waiting for %.200s: %.280s", f->log.files->path, obstacle);
    }
}
