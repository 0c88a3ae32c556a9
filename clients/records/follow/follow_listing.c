#include "clients/records/follow/follow_listing.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"

enum {
    COUNTER_DIGITS_MAX = 5,
};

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

static bool consists_of(struct bytes text, const char *characters)
{
    return strspn((const char *)text.data, characters) >= text.size;
}

/* Returns the number or date in the name of a rotated file, or no bytes for any other name. */
static struct bytes suffix_of(struct bytes stem, const char *path)
{
    struct bytes suffix;

    if (stem.size < strlen(path) + 2 || !bytes_starts_with(stem, bytes_text(path)) ||
            strchr(".-_", stem.data[strlen(path)]) == NULL) {
        return bytes_text("");
    }
    suffix = bytes_skip(stem, strlen(path) + 1);
    return consists_of(bytes_of(suffix.data, 1), "0123456789") &&
                           consists_of(suffix, "0123456789.-_:TZ")
                   ? suffix
                   : bytes_text("");
}

static void add_entry(struct follow_listing *l, const char *name, struct follow_entry entry)
{
    const uint64_t identity[] = {hash_xxh3(bytes_text(name)), entry.stat.inode};
    const uint64_t state[] = {identity[0], identity[1], entry.stat.size, entry.stat.modified_ns};

    entry.name = memcpy(xmalloc(strlen(name) + 1), name, strlen(name) + 1);
    l->entries = array_grow(l->entries, l->count, sizeof(entry));
    l->entries[l->count++] = entry;
    l->names_hash += hash_words(identity, COUNT_OF(identity));
    l->sizes_hash += hash_words(state, COUNT_OF(state));
}

/* The live file may have a second name, for example if `path` is a symbolic link. */
static void add_rotated(void *listing, const char *name, const struct follow_stat *stat)
{
    struct follow_listing *l = listing;
    const struct follow_files *files = l->log->files;
    struct follow_entry entry = {
            .stem_size = stem_size_of(name), .stat = *stat, .counter = FOLLOW_NO_COUNTER};
    struct bytes suffix = suffix_of(bytes_of(name, entry.stem_size), files->path);
    uint64_t number;

    if ((suffix.size == 0 && !files->has_pattern) || strcmp(name, files->path) == 0 ||
            (l->count > 0 && l->entries[0].is_live && l->entries[0].stat.inode == stat->inode)) {
        return;
    }
    if (suffix.size <= COUNTER_DIGITS_MAX && bytes_to_u64(suffix, &number)) {
        entry.counter = (int64_t)number;
    }
    add_entry(l, name, entry);
}

static int read_entries(struct follow_listing *l, const struct follow_log *log, struct error *err)
{
    const struct follow_files *files = log->files;
    struct follow_entry live = {.rank = UINT64_MAX, .is_live = true};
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

    if (follow_file_open(log, original, &file, NULL) != 0) {
        return false;
    }
    is_copy = follow_file_open(log, compressed, &copy, NULL) != 0 || copy.head == 0 ||
              copy.head == file.head;
    follow_file_close(log, &copy);
    follow_file_close(log, &file);
    return is_copy;
}

static bool is_being_compressed(const struct follow_listing *l, const struct follow_entry *entry)
{
    for (size_t i = 0; entry->name[entry->stem_size] != '\0' && i < l->count; i++) {
        if (bytes_equal_text(bytes_of(entry->name, entry->stem_size), l->entries[i].name)) {
            return is_copy_of(l->log, entry->name, l->entries[i].name);
        }
    }
    return false;
}

static int compare_entries(const void *a, const void *b)
{
    const struct follow_entry *left = a;
    const struct follow_entry *right = b;

    if (left->rank != right->rank) {
        return left->rank < right->rank ? -1 : 1;
    }
    if (left->counter != right->counter) {
        return left->counter > right->counter ? -1 : 1;
    }
    return bytes_compare(
            bytes_of(left->name, left->stem_size), bytes_of(right->name, right->stem_size));
}

static void sort_entries(struct follow_listing *l)
{
    size_t counters = 0;
    size_t dates = 0;

    for (size_t i = 0; i < l->count; i++) {
        if (!l->entries[i].is_live) {
            *(l->entries[i].counter == FOLLOW_NO_COUNTER ? &dates : &counters) += 1;
        }
    }
    l->is_ordered_by_name = !l->log->files->has_pattern && (counters == 0 || dates == 0);
    for (size_t i = 0; !l->is_ordered_by_name && i < l->count; i++) {
        if (!l->entries[i].is_live) {
            l->entries[i].rank = l->entries[i].stat.modified_ns;
        }
    }
    if (l->count > 0) {
        qsort(l->entries, l->count, sizeof(l->entries[0]), compare_entries);
    }
}

int follow_listing_read(struct follow_listing *l, const struct follow_log *log, struct error *err)
{
    int rc = read_entries(l, log, err);

    for (size_t i = l->count; i-- > 0;) {
        if (is_being_compressed(l, &l->entries[i])) {
            free(l->entries[i].name);
            l->entries[i] = l->entries[--l->count];
        }
    }
    sort_entries(l);
    return rc;
}

void follow_listing_close(struct follow_listing *l)
{
    for (size_t i = 0; i < l->count; i++) {
        free(l->entries[i].name);
    }
    free(l->entries);
    *l = (struct follow_listing){.count = 0};
}

int follow_listing_check(const struct follow_listing *l, struct error *err)
{
    struct follow_listing now;
    int rc = read_entries(&now, l->log, err);

    if (rc == 0 && now.names_hash != l->names_hash) {
        rc = error_set(err, ERR_IO, "the files beside %.300s are being renamed all the time",
                l->log->files->path);
    }
    follow_listing_close(&now);
    return rc;
}
