/* Finds the file that contains a place, and the file that comes after it.
 *
 * A search can fail merely because a rotation is half done, so the caller repeats it for a while
 * before it gives up. Every message says what the user can do. */
#pragma once

#include "clients/records/follow/follow_listing.h"

/* Opens the only file that contains the place. Returns 1, 0 if there is no such file, or an error.
 * After 0, `err` describes a file that could not be read, or is empty. */
int follow_search_place(const struct follow_listing *l, const struct follow_place *place,
        struct follow_file *found, struct error *err);

/* Opens the only file that has this head. Returns false if there is none, or more than one. */
bool follow_search_head(const struct follow_listing *l, uint64_t head, struct follow_file *found);

/* The end of the file that the follower has read. */
struct follow_end {
    struct follow_place place;
    uint64_t inode; /* 0 unless the file is open. */
    bool was_truncated; /* No file contains the place, but an incomplete copy may exist. */
    bool accepts_gap; /* A missing file is a warning, and not an error. */
};

/* Opens the first file after the end that contains a record. If the end is in no file, that is the
 * first file that was modified later, or else the live file.
 *
 * Returns 1, 0 if there is no such file yet, or an error. After 1, `warning` is either empty, or
 * must be reported when the follower moves to that file. */
int follow_search_next(const struct follow_listing *l, const struct follow_end *end,
        struct follow_file *next, struct error *warning, struct error *err);
