#include "connectors/follow/follow_search.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>

#include "base/macros.h"

enum {
    COMPRESSED_BYTES_MIN = 9, /* Even a file without content is compressed to this many bytes. */
    COMPRESSORS_MAX = 16, /* Only the newest files can still be in the course of compression. */
};

/* A copy can be a little older than the last write to its original. */
static bool is_recent(const struct follow_entry *entry, const struct follow_place *place)
{
    return entry->kind == FOLLOW_LIVE || entry->stat.modified_ns + 5000000000 >= place->modified_ns;
}

/* Returns how many of two bytes at an offset exist. */
static size_t probe(const struct follow_log *log, const struct follow_file *file, uint64_t offset)
{
    uint8_t bytes[2];
    size_t size;

    return log->files->read(file->handle, offset, bytes, sizeof(bytes), &size, NULL) == 0 ? size
                                                                                          : 0;
}

static bool has_size(const struct follow_listing *l, size_t index, uint64_t size)
{
    struct follow_file file;
    bool has = follow_listing_open(l, index, &file, NULL) == 0 && size > 0 &&
               probe(l->log, &file, size - 1) == 1;

    follow_file_close(l->log, &file);
    return has;
}

static uint64_t head_at(const struct follow_listing *l, size_t index)
{
    struct follow_file file;
    uint64_t head = follow_listing_open(l, index, &file, NULL) == 0 ? file.head : 0;

    follow_file_close(l->log, &file);
    return head;
}

/* --- the file of a place --- */

/* A place within a banner lies in every file of the log, so the best of these matches wins. */
enum match {
    NO_MATCH,
    EARLIER,
    LATER,
    SAME_TIME,
    UNCHANGED
};

/* Some compressors keep only the microseconds of a time. A compression or a late line can make
 * the previous file look later than the place, so that file is recognized by its size. */
static enum match rate(const struct follow_listing *l, size_t index, const struct follow_file *file,
        const struct follow_place *place, uint64_t previous_size)
{
    bool is_same_time = file->stat.modified_ns / 1000 == place->modified_ns / 1000;

    if (follow_file_contains(l->log, file, place, NULL) != 1) {
        return NO_MATCH;
    }
    if (is_same_time && probe(l->log, file, place->offset) == 0) {
        return UNCHANGED;
    }
    if (!file->is_live && place->offset <= FOLLOW_BANNER_BYTES &&
            has_size(l, index, previous_size) &&
            !(index > 0 && has_size(l, index - 1, previous_size))) {
        return EARLIER;
    }
    if (is_same_time) {
        return SAME_TIME;
    }
    return file->stat.modified_ns < place->modified_ns ? EARLIER : LATER;
}

/* Opens the file that holds a place. Returns its index, or the listing's `total`. */
static size_t find_place(const struct follow_listing *l, const struct follow_place *place,
        uint64_t previous_size, struct follow_file *found)
{
    enum match best = NO_MATCH;
    size_t index = l->total;

    *found = (struct follow_file){.handle = NULL};
    for (size_t i = 0; place->head != 0 && i < l->total; i++) {
        struct follow_file file;
        enum match match;

        if (!is_recent(&l->entries[i], place) || follow_listing_open(l, i, &file, NULL) != 0) {
            continue;
        }
        match = rate(l, i, &file, place, previous_size);
        if (match > best ||
                (match == best && best != NO_MATCH && (best != LATER || found->is_live))) {
            follow_file_close(l->log, found);
            *found = file;
            best = match;
            index = i;
        } else {
            follow_file_close(l->log, &file);
        }
    }
    return index;
}

/* Returns the newest rotated file that matches the follower's file as far as it goes, or `total`.
 * Nobody is still copying a file that is deleted. */
static size_t find_partial_copy(const struct follow_listing *l, const struct follow_end *end)
{
    for (size_t i = l->count; end->start.size > 0 && !end->stat.is_deleted && i-- > 0;) {
        uint8_t start[FOLLOW_BANNER_BYTES];
        struct follow_file file;
        size_t size;
        bool is_copy;

        if (l->entries[i].kind == FOLLOW_LIVE || !is_recent(&l->entries[i], &end->place) ||
                follow_listing_open(l, i, &file, NULL) != 0) {
            continue;
        }
        is_copy = l->log->files->read(
                          file.handle, file.begin, start, end->start.size, &size, NULL) == 0 &&
                  size > 0 && memcmp(start, end->start.data, size) == 0 &&
                  follow_file_contains(l->log, &file, &end->place, NULL) != 1;
        follow_file_close(l->log, &file);
        if (is_copy) {
            return i;
        }
    }
    return l->total;
}

/* Returns the index of the follower's file, or `total`. Opens `same` if reading must continue in
 * another file that holds the place. */
static size_t find_end(
        const struct follow_listing *l, const struct follow_end *end, struct follow_file *same)
{
    struct follow_listing placed = *l;
    size_t index = follow_listing_find(l, end->stat.inode);
    bool is_temporary;

    if (index < l->count) {
        return index;
    }
    is_temporary = index < l->total;
    placed.total = end->stat.inode != 0 ? l->count : l->total;
    index = find_place(&placed, &end->place, end->previous_size, same);
    if (index == placed.total || (is_temporary && same->is_live)) {
        follow_file_close(l->log, same);
        return find_partial_copy(l, end);
    }
    /* The program may still write to the open file, so that is kept if the other has no more. */
    if (is_temporary || (end->stat.inode != 0 && !same->is_live &&
                                probe(l->log, same, end->place.offset) == 0)) {
        follow_file_close(l->log, same);
    }
    return index;
}

/* Several files can have the same head, so the nearest older file wins. If times decide the order,
 * a late line or a compression can also have moved the file after the follower's file. */
void follow_search_previous(const struct follow_listing *l, size_t own, uint64_t head,
        uint64_t size, struct follow_file *found)
{
    for (size_t step = 1; head != 0 && step < l->total; step++) {
        size_t i = step <= own ? own - step : step;

        if ((i < own || l->order == FOLLOW_BY_TIME) &&
                follow_listing_open(l, i, found, NULL) == 0 && found->head == head &&
                probe(l->log, found, size - 1) > 0) {
            return;
        }
        follow_file_close(l->log, found);
    }
}

/* --- files that were already sent --- */

/* True if an entry is named as a further rotation would name it. Such a file may well repeat the few
 * lines of an earlier file. */
static bool is_named_in_turn(const struct follow_listing *l, size_t own, size_t index)
{
    const char *name = l->entries[index].name;
    size_t last = strlen(name) - 1;

    return l->order != FOLLOW_BY_TIME ||
           (own < l->count && !follow_entry_is_compressed(&l->entries[index]) &&
                   strlen(l->entries[own].name) == last + 1 &&
                   (isdigit((uint8_t)name[last]) || l->entries[own].name[last] == name[last]));
}

/* True if a file that begins with `start` holds nothing but the content of a passed file. Unless it
 * is named in turn, it may be short, or a copy that is not complete yet. */
static bool is_copy(const struct follow_log *log, const struct follow_file *file,
        struct bytes start, bool is_in_turn, const struct follow_fingerprint *passed)
{
    if (!bytes_starts_with(passed->start, start) ||
            (is_in_turn && passed->end.offset <= FOLLOW_BANNER_BYTES)) {
        return false;
    }
    return follow_file_contains(log, file, &passed->end, NULL) == 1
                   ? passed->is_partial || probe(log, file, passed->end.offset) == 0
                   : !is_in_turn && probe(log, file, passed->end.offset - 1) == 0;
}

/* True if the file is a passed file that a late line or a compression has made look newer. */
static bool has_returned(const struct follow_listing *l, const struct follow_end *end,
        const struct follow_file *file, const struct follow_fingerprint *passed)
{
    bool is_long = passed->end.offset > FOLLOW_BANNER_BYTES;
    /* A new file can begin with all of a short file by chance. */
    int signs = (l->order == FOLLOW_BY_TIME) + (file->head == end->previous.head) +
                (file->stat.inode == passed->inode);

    return l->order != FOLLOW_BY_COUNTER && end->place.head != 0 && (is_long || signs >= 2) &&
           !bytes_starts_with(end->start, passed->start) &&
           follow_file_contains(l->log, file, &passed->end, NULL) == 1;
}

/* True if the open file of an entry must not be sent. A later file begins with `banner`, so that
 * content does not show a copy. */
static bool was_passed(const struct follow_listing *l, const struct follow_end *end, size_t index,
        struct follow_found *found, struct bytes banner)
{
    const struct follow_file *file = &found->file;
    const struct follow_fingerprint own = {.start = end->start, .end = end->place};
    bool is_in_turn = is_named_in_turn(l, follow_listing_find(l, end->stat.inode), index);
    uint8_t memory[FOLLOW_BANNER_BYTES];
    struct bytes start = follow_file_start(l->log, file, memory);

    if ((file->is_live && !l->log->files->is_dated) || bytes_starts_with(banner, start)) {
        return false;
    }
    for (size_t i = 0; i < end->history->count; i++) {
        const struct follow_fingerprint *passed = &end->history->files[i];

        /* The direction of a counter may have been misjudged at the start. */
        if (passed->end.head != file->head ||
                (passed->is_presumed && l->order == FOLLOW_BY_COUNTER)) {
            continue;
        }
        if (is_copy(l->log, file, start, is_in_turn, passed)) {
            return true;
        }
        if (bytes_starts_with(start, passed->start) && has_returned(l, end, file, passed)) {
            if (file->head != end->previous.head) {
                (void)error_set(
                        &found->loss, 0, "gap: %.300s has grown too late to be sent", file->name);
            }
            return true;
        }
    }
    return is_copy(l->log, file, start, is_in_turn, &own);
}

/* --- the next file --- */

/* Returns the first file that may follow a file that is gone. */
static size_t first_after_lost(const struct follow_listing *l, const struct follow_end *end)
{
    struct follow_listing placed = *l;
    struct follow_file file;
    size_t older = l->count;
    size_t index;

    /* The newest dated file is an old one if the follower's file was deleted. */
    if (older > 0 && l->entries[older - 1].kind == FOLLOW_LIVE &&
            !(l->log->files->is_dated && end->place.head != 0)) {
        older--;
    }
    placed.total = l->count;
    index = find_place(&placed, &end->previous, 0, &file);
    follow_file_close(l->log, &file);
    /* Before the first file, a new file may match the previous one merely by its banner. */
    if (index < older && end->previous.head != end->place.head &&
            (end->previous_size > 0 || file.stat.is_compressed ||
                    file.stat.modified_ns <= end->place.modified_ns)) {
        return index + 1;
    }
    for (index = 0;
            index < older && l->entries[index].stat.modified_ns <= end->place.modified_ns;) {
        index++;
    }
    return index;
}

static bool is_previous(const struct follow_end *end, uint64_t head)
{
    return head != 0 && head == end->previous.head && end->place.head != 0 &&
           head != end->place.head;
}

/* Opens the first file with new records from `index` on, and advances `index` to it. */
static int open_new_file(const struct follow_listing *l, const struct follow_end *end,
        struct bytes banner, size_t *index, struct follow_found *found, struct error *err)
{
    for (; *index < l->count; ++*index) {
        const struct follow_entry *entry = &l->entries[*index];
        int rc;

        if (follow_entry_is_compressed(entry) && entry->stat.size < COMPRESSED_BYTES_MIN) {
            found->is_doubtful = true;
            (void)error_set(&found->loss, 0, "gap: %.300s was never written", entry->name);
            continue;
        }
        rc = follow_listing_open(l, *index, &found->file, err);
        if (rc != 0) {
            found->is_doubtful = found->file.stat.is_compressed;
            return rc;
        }
        if (found->file.head != 0) {
            if (!was_passed(l, end, *index, found, banner)) {
                return FOLLOW_FOUND_NEXT;
            }
            (void)error_set(&found->warning, 0, "skipping %.300s, which repeats an earlier file",
                    entry->name);
        }
        follow_file_close(l->log, &found->file);
    }
    return FOLLOW_FOUND_NOTHING;
}

/* The first new file shows whether the files that were skipped before it merely hold a banner. */
static int open_successor(const struct follow_listing *l, const struct follow_end *end,
        size_t *index, struct follow_found *found, struct error *err)
{
    uint8_t memory[FOLLOW_BANNER_BYTES];
    struct bytes banner = bytes_text("");
    size_t first = *index;
    int rc = open_new_file(l, end, banner, index, found, err);

    if (rc != FOLLOW_FOUND_NEXT || found->warning.text[0] == '\0') {
        return rc;
    }
    banner = follow_file_start(l->log, &found->file, memory);
    follow_file_close(l->log, &found->file);
    found->warning.text[0] = '\0';
    *index = first;
    return open_new_file(l, end, banner, index, found, err);
}

/* A file that waits for its compression under a temporary name may come before the next file. */
static void check_temporary(
        const struct follow_listing *l, const struct follow_end *end, struct follow_found *found)
{
    for (size_t t = l->count; t < l->total; t++) {
        uint64_t head = is_recent(&l->entries[t], &end->place) ? head_at(l, t) : 0;
        bool is_placed = head == 0;

        for (size_t i = l->count - MIN(l->count, COMPRESSORS_MAX); !is_placed && i < l->count;
                i++) {
            is_placed = l->entries[i].kind != FOLLOW_LIVE &&
                        l->entries[i].stat.modified_ns >= l->entries[t].stat.modified_ns &&
                        head_at(l, i) == head;
        }
        /* Files with a banner have the same head, so the head cannot show a file's place. */
        found->is_doubtful |= !is_placed || (head == end->place.head && head == found->file.head);
        if (!is_placed && l->entries[t].stat.inode != end->stat.inode &&
                head != end->previous.head && head != end->place.head && head != found->file.head) {
            (void)error_set(&found->loss, 0,
                    "gap: %.300s is not sent, because it has kept its temporary name",
                    l->entries[t].name);
        }
    }
}

/* Counters change by one from file to file. If they decrease, they do so down to 1 or 0. */
static int check_counters(const struct follow_listing *l, const struct follow_end *end, size_t from,
        size_t to, struct follow_found *found, struct error *err)
{
    for (size_t i = from; l->order == FOLLOW_BY_COUNTER && i < to; i++) {
        const struct follow_entry *older = &l->entries[i];
        const struct follow_entry *newer = &l->entries[i + 1];

        if (older->counter + 1 >= newer->counter) {
            continue;
        }
        (void)error_set(&found->loss, 0,
                "the file with the number %" PRId64 " is missing between %.150s and %.150s",
                (int64_t)imaxabs(older->counter + 1), older->name, newer->name);
        if (!end->accepts_gap && !l->log->files->has_pattern) {
            return error_set(err, ERR_NOT_FOUND,
                    "%.400s; put it back, or add --accept-gap to continue without its lines",
                    found->loss.text);
        }
        found->is_doubtful = true;
    }
    return 0;
}

/* If the next file begins with all of the follower's file, that is either a banner or a copy, such
 * as the one that `copytruncate` is making of the live file. */
static int check_twins(const struct follow_listing *l, const struct follow_end *end, size_t from,
        struct follow_found *found, struct error *err)
{
    if (end->was_live || l->log->files->is_dated || found->file.head != end->place.head) {
        return 0;
    }
    if (follow_file_contains(l->log, &found->file, &end->place, NULL) != 1) {
        return follow_file_has_same_head(l->log, &found->file, NULL) == 1
                       ? 0
                       : error_set(err, ERR_IO, "%.300s is being truncated all the time",
                                 found->file.name);
    }
    if (end->is_original && end->place.offset <= FOLLOW_BANNER_BYTES) {
        found->is_doubtful |= found->file.is_live;
        return 0;
    }
    return error_set(err, ERR_INVALID,
            "cannot tell %.150s and %.150s apart, because they have the same content up to the "
            "position; remove a file that is a copy, or else use another --name, which starts at "
            "the beginning of the live file",
            l->entries[from].name, found->file.name);
}

/* Notes that the end of the follower's file, or files after it, may have been missed. */
static void note_lost_file(const struct follow_end *end, struct follow_found *found)
{
    found->is_doubtful |= found->is_lost && (found->file.is_live || !end->stat.is_deleted);
    (void)error_set(&found->loss, 0,
            "possible gap: the previous file was %s, so lines before those of %.300s may have been "
            "missed; %s",
            end->stat.inode == 0 ? "truncated" : "deleted or moved away", found->file.name,
            end->stat.inode == 0 ? "rotate it by renaming instead"
                                 : "keep more rotated files, or name their place with --rotated");
}

/* A late line or a copy can make the times suggest the wrong direction. The previous file then comes
 * after the follower's file, or a file that was written later comes before it. */
static bool is_order_wrong(
        const struct follow_listing *l, const struct follow_end *end, size_t from)
{
    const struct follow_entry *own = &l->entries[from];
    bool is_unusual = own->counter > 0 && !l->log->files->has_pattern;

    if (l->order != FOLLOW_BY_COUNTER || own->kind == FOLLOW_LIVE || l->log->files->is_dated ||
            (from > 0 && end->previous.head != 0 && head_at(l, from - 1) == end->previous.head)) {
        return false;
    }
    if (is_unusual && end->previous.head == 0 && end->is_original && !end->was_live &&
            !follow_entry_is_compressed(own) && own->stat.modified_ns != end->begun_ns) {
        return true; /* The time of a finished file has changed, so the files were copied. */
    }
    if (is_unusual && from > 0 && !follow_entry_is_compressed(own - 1) &&
            own[-1].stat.modified_ns > end->begun_ns) {
        return true;
    }
    return from + 1 < l->count && own[1].kind == FOLLOW_ROTATED &&
           is_previous(end, head_at(l, from + 1)) &&
           (end->previous_size == 0 || has_size(l, from + 1, end->previous_size));
}

static int search(struct follow_listing *l, const struct follow_end *end,
        struct follow_found *found, struct error *err)
{
    size_t from = find_end(l, end, &found->file);
    size_t to;
    int rc;

    if (found->file.handle != NULL) {
        return FOLLOW_FOUND_SAME;
    }
    if (from < l->count && is_order_wrong(l, end, from)) {
        follow_listing_reverse(l);
        from = find_end(l, end, &found->file);
        follow_file_close(l->log, &found->file);
    }
    found->is_lost = from >= l->count;
    to = found->is_lost ? first_after_lost(l, end) : from + 1;
    rc = open_successor(l, end, &to, found, err);
    if (rc != FOLLOW_FOUND_NEXT) {
        return rc;
    }
    if (end->place.head != 0 && (found->is_lost || end->stat.inode == 0)) {
        note_lost_file(end, found);
    }
    if (!found->is_lost && ((rc = check_twins(l, end, from, found, err)) != 0 ||
                                   (rc = check_counters(l, end, from, to, found, err)) != 0)) {
        return rc;
    }
    found->is_doubtful |= found->file.is_unended && !found->file.stat.is_compressed;
    check_temporary(l, end, found);
    return FOLLOW_FOUND_NEXT;
}

int follow_search(struct follow_listing *l, const struct follow_end *end,
        struct follow_found *found, struct error *err)
{
    int rc;

    *found = (struct follow_found){.is_lost = false};
    rc = follow_listing_check_names(l, err);
    rc = rc == 0 ? search(l, end, found, err) : rc;
    if ((rc != FOLLOW_FOUND_NOTHING || found->is_lost) && !follow_listing_is_current(l)) {
        found->is_doubtful = true;
        rc = error_set(err, ERR_IO, "the files beside %.300s are being renamed all the time",
                l->log->files->path);
    }
    if (rc < 0) {
        follow_file_close(l->log, &found->file);
    }
    return rc;
}

bool follow_search_backlog(
        const struct follow_listing *l, const struct follow_end *end, struct follow_found *found)
{
    size_t from = follow_listing_find(l, end->stat.inode);
    struct follow_file *file = &found->file;

    for (size_t to = from + 1; l->total == l->count && to < l->count && file->head == 0; to++) {
        if (follow_listing_open(l, to, file, NULL) != 0 || file->is_live ||
                !follow_entry_is_unchanged(&l->entries[to], file)) {
            break;
        }
        if (!file->is_unended && !is_order_wrong(l, end, from) &&
                !was_passed(l, end, to, found, bytes_text("")) &&
                check_twins(l, end, from, found, NULL) == 0 &&
                check_counters(l, end, from, to, found, NULL) == 0 && !found->is_doubtful) {
            return true;
        }
        follow_file_close(l->log, file);
    }
    follow_file_close(l->log, file);
    return false;
}
