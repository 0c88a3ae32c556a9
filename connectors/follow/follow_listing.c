#include "connectors/follow/follow_listing.h"

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"

enum {
    COUNTER_DIGITS_MAX = 5,
    UNIX_TIME_DIGITS = 10,
};

static const char DIGITS[] = "0123456789";

/* Formats that cannot be read are listed too, so that such a file is reported and not skipped. */
static const char *const EXTENSIONS[] = {".gz", ".zst", ".xz", ".bz2", ".lz4", ".zip", ".Z"};

static size_t stem_size_of(const char *name)
{
    const char *dot = strrchr(name, '.');

    for (size_t i = 0; dot != NULL && i < COUNT_OF(EXTENSIONS); i++) {
        if (strcmp(dot, EXTENSIONS[i]) == 0) {
            return (size_t)(dot - name);
        }
    }
    return strlen(name);
}

/* True if the stem is the name of the live file, followed by a number or a date. */
static bool has_rotated_name(const char *name, size_t stem_size, const char *path)
{
    size_t at = strlen(path) + 1;

    return stem_size > at && strncmp(name, path, at - 1) == 0 &&
           strchr(".-_", name[at - 1]) != NULL && strspn(name + at, DIGITS) > 0 &&
           at + strspn(name + at, "0123456789.-_:TZ") >= stem_size;
}

static void add_entry(struct follow_listing *l, const char *name, struct follow_entry entry)
{
    const uint64_t identity[] = {hash_xxh3(bytes_text(name)), entry.stat.inode};
    const uint64_t state[] = {identity[0], identity[1], entry.stat.size, entry.stat.modified_ns};

    entry.name = xmemdup(name, strlen(name) + 1);
    *ARRAY_PUSH(l->entries, l->total) = entry;
    l->count += entry.kind == FOLLOW_TEMPORARY ? 0 : 1;
    l->names_hash += hash_words(identity, COUNT_OF(identity));
    l->sizes_hash += hash_words(state, COUNT_OF(state));
}

/* The live file may have a second name, for example if `path` is a symbolic link. */
static void add_rotated(void *listing, const char *name, const struct follow_stat *stat)
{
    struct follow_listing *l = listing;
    const struct follow_files *files = l->log->files;
    struct follow_entry entry = {.stem_size = stem_size_of(name), .stat = *stat};
    const char *dot = strrchr(name, '.');

    if (dot != NULL && strcmp(dot, ".tmp") == 0) {
        entry.kind = FOLLOW_TEMPORARY;
        entry.stem_size = (size_t)(dot - name);
    }
    if (!(files->has_pattern || has_rotated_name(name, entry.stem_size, files->path)) ||
            strcmp(name, files->path) == 0 ||
            (l->total > 0 && l->entries[0].kind == FOLLOW_LIVE &&
                    l->entries[0].stat.inode == stat->inode)) {
        return;
    }
    for (size_t at = 0; at < entry.stem_size; at += MAX(strspn(name + at, DIGITS), 1)) {
        entry.counter_at = isdigit((uint8_t)name[at]) ? at : entry.counter_at;
    }
    if (isdigit((uint8_t)name[entry.counter_at])) {
        entry.counter = MIN(strtoll(name + entry.counter_at, NULL, 10), INT64_MAX - 1);
    }
    add_entry(l, name, entry);
}

static int read_entries(struct follow_listing *l, const struct follow_log *log, struct error *err)
{
    const struct follow_files *files = log->files;
    struct follow_entry live = {.stem_size = strlen(files->path), .kind = FOLLOW_LIVE};
    int rc = files->stat_path(files->context, &live.stat, err);

    *l = (struct follow_listing){.log = log};
    if (rc == 0) {
        add_entry(l, files->path, live);
    }
    return rc == 0 || rc == ERR_NOT_FOUND ? files->list(files->context, add_rotated, l, err) : rc;
}

/* Returns true if the compressed file holds the beginning of the other file, or nothing yet. */
static bool is_copy_of(const struct follow_log *log, const char *compressed, const char *original)
{
    struct follow_file copy;
    struct follow_file file;
    bool is_copy;

    if (follow_file_open(log, original, false, &file, NULL) != 0) {
        return false;
    }
    is_copy = follow_file_open(log, compressed, false, &copy, NULL) != 0 || copy.head == 0 ||
              copy.head == file.head;
    follow_file_close(log, &copy);
    follow_file_close(log, &file);
    return is_copy;
}

/* --- the order --- */

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* Compares two stems, and the numbers in them as numbers. If `is_shape` is set, all numbers are
 * equal. */
static int compare_stems(const struct follow_entry *a, const struct follow_entry *b, bool is_shape)
{
    size_t i = 0;
    size_t k = 0;
    int order = 0;

    while (order == 0 && i < a->stem_size && k < b->stem_size) {
        if (!isdigit((uint8_t)a->name[i]) || !isdigit((uint8_t)b->name[k])) {
            order = compare_numbers((uint8_t)a->name[i++], (uint8_t)b->name[k++]);
            continue;
        }
        if (!is_shape) {
            order = compare_numbers(
                    strtoull(a->name + i, NULL, 10), strtoull(b->name + k, NULL, 10));
        }
        if (i == a->counter_at && MIN(a->counter, b->counter) < 0) {
            order = -order;
        }
        i += strspn(a->name + i, DIGITS);
        k += strspn(b->name + k, DIGITS);
    }
    return order != 0 ? order : compare_numbers(a->stem_size - i, b->stem_size - k);
}

static int compare_names(const void *left, const void *right)
{
    const struct follow_entry *a = left;
    const struct follow_entry *b = right;
    int order = a->kind != b->kind ? compare_numbers(a->kind, b->kind) : compare_stems(a, b, false);

    return order != 0 ? order : strcmp(b->name, a->name); /* The compressed form comes first. */
}

static int compare_times(const void *left, const void *right)
{
    const struct follow_entry *a = left;
    const struct follow_entry *b = right;
    int order = compare_numbers(a->stat.modified_ns, b->stat.modified_ns);

    return order != 0 ? order : compare_names(a, b);
}

/* True for a Unix time, and for a year that is followed by a month. */
static bool begins_date(const char *text)
{
    size_t digits = strspn(text, DIGITS);

    if (digits < 4 || strncmp(text, "20", 2) != 0) {
        return digits >= UNIX_TIME_DIGITS && text[0] == '1';
    }
    return digits == 4 ? text[4] != '\0' && isdigit((uint8_t)text[5])
                       : digits > 6 && text[4] <= '1';
}

static bool is_written_later(const struct follow_entry *a, const struct follow_entry *b)
{
    return !follow_entry_is_compressed(a) && !follow_entry_is_compressed(b) &&
           a->stat.modified_ns > b->stat.modified_ns;
}

/* True if the counter runs in a circle, as it does for the logs of Java's garbage collector. */
static bool has_wrapped(const struct follow_listing *l, size_t count)
{
    size_t descents = 0;

    for (size_t i = 1; i < count; i++) {
        descents += is_written_later(&l->entries[i - 1], &l->entries[i]) ? 1 : 0;
    }
    return count > 2 && descents == 1 && is_written_later(&l->entries[0], &l->entries[count - 1]) &&
           (l->log->files->has_pattern || l->entries[0].counter == 0);
}

/* Returns the date as the number YYYYMMDDHH if its hour can occur twice in local time, or else 0. */
static uint64_t night_hour(const char *date)
{
    uint64_t hour = 0;
    int digits = 0;

    for (; *date != '\0' && digits <= 10; date++) {
        if (isdigit((uint8_t)*date) && ++digits <= 10) {
            hour = 10 * hour + (uint64_t)(*date - '0');
        }
    }
    return digits > 10 && hour >= 2000000000 && hour % 100 >= 1 && hour % 100 <= 3 ? hour : 0;
}

/* An hour is repeated when daylight saving time ends, so times decide within such an hour. */
static void sort_night_hours(struct follow_listing *l, size_t count, size_t date_at)
{
    for (size_t first = 0, end = 0; first < count; first = MAX(end, first + 1)) {
        uint64_t hour =
                night_hour(l->entries[first].name + MIN(date_at, l->entries[first].stem_size));

        for (end = first;
                hour != 0 && end < count && !follow_entry_is_compressed(&l->entries[end]) &&
                night_hour(l->entries[end].name + MIN(date_at, l->entries[end].stem_size)) ==
                        hour;) {
            end++;
        }
        qsort(l->entries + first, end - first, sizeof(l->entries[0]), compare_times);
    }
}

/* Chooses the order of the first `count` entries, which are sorted by name. */
static void choose_order(struct follow_listing *l, size_t count)
{
    const struct follow_entry *first = &l->entries[0];
    const struct follow_entry *last = &l->entries[count - 1];
    const char *counter = first->name + first->counter_at;
    size_t same = 0;
    size_t at = 0;

    for (size_t i = 1; i < count; i++) {
        if (compare_stems(first, &l->entries[i], true) != 0) {
            return;
        }
    }
    while (same < first->stem_size && first->name[same] == last->name[same]) {
        same++;
    }
    /* A number that the live file's name has too, such as a container's id, is not a date. */
    while (!l->log->files->is_dated && at < same && first->name[at] == l->log->files->path[at]) {
        at++;
    }
    for (; at <= same; at += MAX(strspn(first->name + at, DIGITS), 1)) {
        if (begins_date(first->name + at)) {
            l->order = FOLLOW_BY_DATE;
            sort_night_hours(l, count, at);
            return;
        }
    }
    /* A number with a leading zero may be an hour, and scattered numbers may be process ids. */
    if (same >= first->counter_at && !has_wrapped(l, count) &&
            strspn(counter, DIGITS) <= COUNTER_DIGITS_MAX &&
            (l->log->files->has_pattern
                            ? count > 1 && (counter[0] != '0' || !isdigit((uint8_t)counter[1])) &&
                                      last->counter - first->counter <= 2 * (int64_t)count
                            : first->counter_at == strlen(l->log->files->path) + 1)) {
        l->order = FOLLOW_BY_COUNTER;
    }
}

/* Each pair of neighbours votes. A compressed file counts as older than an uncompressed one. Without
 * evidence, a counter alone is higher for older files, and a number after a date for newer files. */
static bool counts_down(const struct follow_listing *l, size_t count)
{
    bool is_usual_to_count_up = l->log->files->has_pattern || l->order == FOLLOW_BY_DATE;
    int64_t votes = 0;

    for (size_t i = 1; i < count; i++) {
        const struct follow_entry *a = &l->entries[i - 1];
        const struct follow_entry *b = &l->entries[i];
        int order = compare_numbers(follow_entry_is_compressed(b), follow_entry_is_compressed(a));

        if (strncmp(a->name, b->name, a->counter_at) == 0) {
            votes += order > 0 || (order < 0 && is_usual_to_count_up)
                             ? order
                             : compare_numbers(a->stat.modified_ns, b->stat.modified_ns);
        }
    }
    if (l->order == FOLLOW_BY_COUNTER) {
        return votes >= 0;
    }
    /* Only a number from 1 that is not padded can be a counter, and not a part of the date. */
    return votes > 0 && l->entries[0].counter == 1 &&
           l->entries[0].name[l->entries[0].counter_at] == '1';
}

void follow_listing_reverse(struct follow_listing *l)
{
    size_t count = 0;

    for (; count < l->count && l->entries[count].kind == FOLLOW_ROTATED; count++) {
        l->entries[count].counter = -l->entries[count].counter;
    }
    qsort(l->entries, count, sizeof(l->entries[0]), compare_names);
}

/* Drops each compressed file whose original still exists, and each file that is listed twice. */
static void drop_duplicates(struct follow_listing *l)
{
    size_t kept = 0;

    for (size_t i = 0; i < l->total; i++) {
        const struct follow_entry *e = &l->entries[i];

        if (i + 1 < l->count &&
                (strcmp(e->name, e[1].name) == 0 ||
                        (bytes_equal_text(bytes_of(e->name, e->stem_size), e[1].name) &&
                                is_copy_of(l->log, e->name, e[1].name)))) {
            free(e->name);
        } else {
            l->entries[kept++] = *e;
        }
    }
    l->count -= l->total - kept;
    l->total = kept;
}

int follow_listing_read(struct follow_listing *l, const struct follow_log *log, struct error *err)
{
    int rc = read_entries(l, log, err);
    size_t rotated;

    if (l->count == 0) {
        return rc;
    }
    qsort(l->entries, l->total, sizeof(l->entries[0]), compare_names);
    drop_duplicates(l);
    rotated = l->count - (l->entries[l->count - 1].kind == FOLLOW_LIVE ? 1 : 0);
    if (rotated == 0) {
        return rc;
    }
    choose_order(l, rotated);
    if (l->order == FOLLOW_BY_TIME) {
        qsort(l->entries, rotated, sizeof(l->entries[0]), compare_times);
    } else if (!log->files->is_dated && counts_down(l, rotated)) {
        follow_listing_reverse(l);
    }
    if (log->files->is_dated && !follow_entry_is_compressed(&l->entries[l->count - 1])) {
        l->entries[l->count - 1].kind = FOLLOW_LIVE;
    }
    return rc;
}

size_t follow_listing_find(const struct follow_listing *l, uint64_t inode)
{
    size_t index = 0;

    while (index < l->total && l->entries[index].stat.inode != inode) {
        index++;
    }
    return index;
}

int follow_listing_open(
        const struct follow_listing *l, size_t index, struct follow_file *file, struct error *err)
{
    const struct follow_entry *entry = &l->entries[index];

    return follow_file_open(l->log, entry->name, entry->kind == FOLLOW_LIVE, file, err);
}

void follow_listing_close(struct follow_listing *l)
{
    for (size_t i = 0; i < l->total; i++) {
        free(l->entries[i].name);
    }
    free(l->entries);
    *l = (struct follow_listing){.count = 0};
}

bool follow_listing_is_current(const struct follow_listing *l)
{
    struct follow_listing now;
    bool is_current = read_entries(&now, l->log, NULL) == 0 && now.names_hash == l->names_hash;

    follow_listing_close(&now);
    return is_current;
}

/* --- several logs --- */

static bool is_calendar_word(const char *word)
{
    static const char words[] =
            " mon tue wed thu fri sat sun jan feb mar apr may jun jul aug sep oct nov dec am pm ";
    char wanted[6] = " ";
    size_t size = 0;

    for (; size < 3 && isalpha((uint8_t)word[size]); size++) {
        wanted[size + 1] = (char)tolower((uint8_t)word[size]);
    }
    wanted[size + 1] = ' ';
    return strstr(words, wanted) != NULL;
}

/* True if two names differ only in words, as access-1.log and error-1.log do. A rotation changes a
 * number, a weekday or a month, or appends something to the name. */
static bool differ_in_words(const struct follow_entry *a, const struct follow_entry *b)
{
    size_t from = 0;
    size_t tail = 0;
    size_t size = MIN(a->stem_size, b->stem_size);

    if (strncmp(a->name, b->name, size) == 0) {
        return false;
    }
    for (size_t i = 0; a->name[i] == b->name[i]; i++) {
        from = isalnum((uint8_t)a->name[i]) ? from : i + 1;
    }
    for (size_t i = 1; i <= size - from && a->name[a->stem_size - i] == b->name[b->stem_size - i];
            i++) {
        tail = isalnum((uint8_t)a->name[a->stem_size - i]) ? tail : i;
    }
    return from + strcspn(a->name + from, DIGITS) >= a->stem_size - tail &&
           from + strcspn(b->name + from, DIGITS) >= b->stem_size - tail &&
           !(is_calendar_word(a->name + from) && is_calendar_word(b->name + from));
}

/* Rotated files without any number may have arbitrary names, and so may a copy. */
int follow_listing_check_names(const struct follow_listing *l, struct error *err)
{
    const struct follow_files *files = l->log->files;
    const struct follow_entry *newest = NULL;

    for (size_t i = l->count; files->has_pattern && i-- > 0;) {
        const struct follow_entry *e = &l->entries[i];
        const char *number = e->name + e->counter_at;

        if (!files->is_dated && (e->kind == FOLLOW_LIVE || !isdigit((uint8_t)*number) ||
                                        strchr(number, '/') != NULL)) {
            continue;
        }
        newest = newest == NULL ? e : newest;
        if (differ_in_words(e, newest) && !is_copy_of(l->log, newest->name, e->name) &&
                !is_copy_of(l->log, e->name, newest->name)) {
            return error_set(err, ERR_INVALID,
                    "the pattern matches several logs, such as %.150s and %.150s; "
                    "each log needs its own follower, with its own --name",
                    e->name, newest->name);
        }
    }
    return 0;
}
