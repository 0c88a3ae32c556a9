#include "clients/records/follow/follow_search.h"

#include <inttypes.h>

/* A program may still write to a rotated file shortly after it has written to the next file. */
static const uint64_t LATE_WRITE_NS = 5000000000;

static int refuse_twins(const char *one, const char *other, struct error *err)
{
    return error_set(err, ERR_INVALID,
            "cannot tell %.150s and %.150s apart, because they have the same content up to the "
            "position; remove a file that is a copy, or else use another --name, which starts at "
            "the beginning of the live file",
            one, other);
}

/* Like follow_search_place, but also returns the index of the file. */
static int find_place(const struct follow_listing *l, const struct follow_place *place,
        struct follow_file *found, size_t *index, struct error *err)
{
    *found = (struct follow_file){.handle = NULL};
    err->text[0] = '\0';
    for (size_t i = 0; place->head != 0 && i < l->count; i++) {
        struct follow_file file;

        if (follow_file_open(l->log, l->entries[i].name, &file, err) != 0 ||
                follow_file_contains(l->log, &file, place, err) != 1) {
            follow_file_close(l->log, &file);
        } else if (found->handle != NULL) {
            follow_file_close(l->log, &file);
            follow_file_close(l->log, found);
            return refuse_twins(found->name, file.name, err);
        } else {
            *found = file;
            *index = i;
        }
    }
    return found->handle != NULL;
}

int follow_search_place(const struct follow_listing *l, const struct follow_place *place,
        struct follow_file *found, struct error *err)
{
    size_t index;
    int rc = find_place(l, place, found, &index, err);
    struct error changed;

    if (rc == 0 && follow_listing_check(l, &changed) != 0) {
        *err = changed;
        return ERR_IO;
    }
    return rc;
}

bool follow_search_head(const struct follow_listing *l, uint64_t head, struct follow_file *found)
{
    size_t count = 0;

    *found = (struct follow_file){.handle = NULL};
    for (size_t i = 0; head != 0 && i < l->count; i++) {
        struct follow_file file;

        if (follow_file_open(l->log, l->entries[i].name, &file, NULL) == 0 && file.head == head &&
                count++ == 0) {
            *found = file;
        } else {
            follow_file_close(l->log, &file);
        }
    }
    if (count > 1) {
        follow_file_close(l->log, found);
    }
    return count == 1;
}

/* --- the next file --- */

/* Sets `index` to the file in which the end lies, or to the number of files if there is none. */
static int find_end(const struct follow_listing *l, const struct follow_end *end, size_t *index,
        struct error *err)
{
    struct follow_file file;
    int rc;

    for (*index = 0; *index < l->count; ++*index) {
        if (l->entries[*index].stat.inode == end->inode) {
            return 0;
        }
    }
    rc = find_place(l, &end->place, &file, index, err);
    follow_file_close(l->log, &file);
    return rc < 0 ? rc : 0;
}

/* Opens the first file with a record that follows the file at `from`, and sets `index`. */
static int open_successor(const struct follow_listing *l, const struct follow_end *end, size_t from,
        struct follow_file *next, size_t *index, struct error *err)
{
    bool is_lost = from == l->count;
    bool expects_copy = is_lost && end->was_truncated;

    for (*index = is_lost ? 0 : from + 1; *index < l->count; ++*index) {
        const struct follow_entry *entry = &l->entries[*index];
        int rc;

        if (is_lost && !entry->is_live && entry->stat.modified_ns <= end->place.modified_ns) {
            continue;
        }
        rc = follow_file_open(l->log, entry->name, next, err);
        if (rc != 0) {
            return rc;
        }
        if (expects_copy && !entry->is_live && next->head == end->place.head) {
            expects_copy = false;
        } else if (next->head != 0) {
            return 1;
        }
        follow_file_close(l->log, next);
    }
    return 0;
}

/* Counters decrease by one from file to file, down to 1 or 0. */
static int check_counters(const struct follow_listing *l, const struct follow_end *end, size_t from,
        size_t to, struct error *warning, struct error *err)
{
    for (size_t i = from; i < to && l->entries[i].counter != FOLLOW_NO_COUNTER; i++) {
        const struct follow_entry *older = &l->entries[i];
        const struct follow_entry *newer = &l->entries[i + 1];

        if (older->counter > newer->counter + 1) {
            (void)error_set(warning, 0,
                    "the file with the number %" PRId64 " is missing between %.150s and %.150s",
                    older->counter - 1, older->name, newer->name);
            return end->accepts_gap ? 0
                                    : error_set(err, ERR_NOT_FOUND,
                                              "%.400s; put it back, or add --accept-gap to "
                                              "continue without its lines",
                                              warning->text);
        }
    }
    return 0;
}

/* Some programs count upwards, or write dates with the day first. */
static int check_times(const struct follow_listing *l, size_t from, size_t to,
        struct error *warning, struct error *err)
{
    static const char advice[] = "if the names do not show the order of the files, list the files "
                                 "with --rotated, which orders them by time";
    const struct follow_entry *last = &l->entries[from];
    const struct follow_entry *next = &l->entries[to];

    if (!next->is_live && next->stat.modified_ns + LATE_WRITE_NS < last->stat.modified_ns) {
        return error_set(err, ERR_INVALID,
                "%.150s seems to follow %.150s, but was modified earlier; %s", next->name,
                last->name, advice);
    }
    for (size_t i = 0; i < from; i++) {
        if (l->entries[i].stat.modified_ns > last->stat.modified_ns + LATE_WRITE_NS) {
            (void)error_set(warning, 0,
                    "%.150s is not sent, although it was modified after %.150s; %s",
                    l->entries[i].name, last->name, advice);
        }
    }
    return 0;
}

/* While `copytruncate` is copying, the file after the copy is the file that is being copied. */
static int check_successor(const struct follow_listing *l, const struct follow_end *end,
        size_t from, size_t to, const struct follow_file *next, struct error *warning,
        struct error *err)
{
    int rc;

    if (from == l->count) {
        if (end->inode != 0) {
            (void)error_set(warning, 0,
                    "the previous file was deleted or moved away, so any file between it and "
                    "%.300s may have been missed; --rotated tells where rotated files go",
                    next->name);
        }
        return 0;
    }
    rc = follow_file_contains(l->log, next, &end->place, err);
    if (rc != 0) {
        return rc < 0 ? rc : refuse_twins(l->entries[from].name, next->name, err);
    }
    if (!l->is_ordered_by_name) {
        return 0;
    }
    rc = check_times(l, from, to, warning, err);
    return rc != 0 ? rc : check_counters(l, end, from, to, warning, err);
}

int follow_search_next(const struct follow_listing *l, const struct follow_end *end,
        struct follow_file *next, struct error *warning, struct error *err)
{
    size_t from;
    size_t to = 0;
    int rc = find_end(l, end, &from, err);

    *next = (struct follow_file){.handle = NULL};
    warning->text[0] = '\0';
    if (rc == 0) {
        rc = open_successor(l, end, from, next, &to, err);
    }
    if (rc != 1) {
        return rc;
    }
    rc = check_successor(l, end, from, to, next, warning, err);
    if (rc == 0) {
        rc = follow_listing_check(l, err);
    }
    if (rc != 0) {
        follow_file_close(l->log, next);
    }
    return rc == 0 ? 1 : rc;
}
