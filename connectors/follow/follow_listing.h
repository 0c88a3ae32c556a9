/* The files of a log at one moment, from the oldest to the newest.
 *
 * Without a pattern, a rotated file is named like the live file, followed by a dot, a dash or an
 * underscore, by a number or a date, and perhaps by the extension of a compressor.
 *
 * Copying or compressing a file changes its time, so files are ordered by the numbers in their
 * names if those are a counter, or a date that begins with the year. The times then decide only in
 * which direction a counter runs. Any other names are ordered by time. The live file comes last. */
#pragma once

#include "connectors/follow/follow_file.h"

struct follow_entry {
    char *name;
    size_t stem_size; /* The length of the name without the extension of a compressor. */
    size_t counter_at; /* The offset of the last number in the name. */
    int64_t counter; /* That number. It is negated if higher numbers mean older files. */
    struct follow_stat stat;
    bool is_passed; /* follow_watch.c sets this for a file that the follower will not read. */
    enum {
        FOLLOW_ROTATED,
        FOLLOW_LIVE,
        FOLLOW_TEMPORARY, /* Its name ends with ".tmp", and does not show its place. */
    } kind;
};

struct follow_listing {
    const struct follow_log *log;
    struct follow_entry *entries;
    size_t count; /* The rotated files and the live file. */
    size_t total; /* This also includes the temporary files, which follow the others. */
    enum {
        FOLLOW_BY_TIME,
        FOLLOW_BY_DATE,
        FOLLOW_BY_COUNTER
    } order;
    uint64_t names_hash; /* This changes whenever a file is added, removed or renamed. */
    uint64_t sizes_hash; /* This also changes whenever a file is modified. */
};

static inline bool follow_entry_is_compressed(const struct follow_entry *entry)
{
    return entry->name[entry->stem_size] != '\0';
}

/* True if a file that was opened by the entry's name is still as it was listed. */
static inline bool follow_entry_is_unchanged(
        const struct follow_entry *entry, const struct follow_file *file)
{
    return entry->stat.inode == file->stat.inode && entry->stat.size == file->stat.size &&
           entry->stat.modified_ns == file->stat.modified_ns;
}

/* Lists the files. A file that is still being compressed is listed only in its uncompressed form.
 * The listing must be closed, even after an error. */
int follow_listing_read(struct follow_listing *l, const struct follow_log *log, struct error *err);
void follow_listing_close(struct follow_listing *l);

/* Fails if the names show that a pattern matches the files of several logs. */
int follow_listing_check_names(const struct follow_listing *l, struct error *err);

/* Makes the counters run in the other direction. */
void follow_listing_reverse(struct follow_listing *l);

/* Returns the index of the first entry with this inode, or `total`. */
size_t follow_listing_find(const struct follow_listing *l, uint64_t inode);

int follow_listing_open(
        const struct follow_listing *l, size_t index, struct follow_file *file, struct error *err);

/* Returns false if files have been added, removed or renamed since the listing was read. A rotation
 * takes several steps, so anything that was concluded from the listing may then be wrong. */
bool follow_listing_is_current(const struct follow_listing *l);
