/* The files of a log at one moment, from the oldest to the newest.
 *
 * Without a pattern, a rotated file is named like the live file, followed by a dot, a dash or an
 * underscore, by a number or a date, and perhaps by the extension of a compressor. Such files are
 * ordered by their names: a number of up to five digits is a counter, which is higher for older
 * files, and anything else is a date. Files that match the user's pattern, and a mixture of
 * counters and dates, are ordered by their modification times. The live file always comes last. */
#pragma once

#include "clients/records/follow/follow_file.h"

enum {
    FOLLOW_NO_COUNTER = -1,
};

struct follow_entry {
    char *name;
    size_t stem_size; /* The length of the name without the extension of a compressor. */
    struct follow_stat stat;
    int64_t counter; /* Or FOLLOW_NO_COUNTER. */
    uint64_t rank; /* Files are ordered by this number first. */
    bool is_live;
};

struct follow_listing {
    const struct follow_log *log;
    struct follow_entry *entries;
    size_t count;
    bool is_ordered_by_name;
    uint64_t names_hash; /* This changes whenever a file is added, removed or renamed. */
    uint64_t sizes_hash; /* This also changes whenever a file is modified. */
};

/* Lists the files. A file that is still being compressed is listed only in its uncompressed form.
 * The listing must be closed, even after an error. */
int follow_listing_read(struct follow_listing *l, const struct follow_log *log, struct error *err);
void follow_listing_close(struct follow_listing *l);

/* Fails if files have been added, removed or renamed since the listing was read. A rotation takes
 * several steps, so anything that was concluded from the listing may then be wrong. */
int follow_listing_check(const struct follow_listing *l, struct error *err);
