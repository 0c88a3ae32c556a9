/* Finds out where a log continues after a place: in a file that holds the place, or in the next
 * file. The same search follows a restart, a rotation, a truncation and a replacement.
 *
 * A search can fail or leave a doubt merely because a rotation is half done, so the caller repeats
 * it for a while. Every message says what the user can do. */
#pragma once

#include "connectors/follow/follow_listing.h"

/* What is known about the file that the follower has read. */
struct follow_end {
    struct follow_place place;
    struct follow_place previous; /* A place in the file before it, or zeros. */
    uint64_t previous_size;
    uint64_t begun_ns; /* The file's earliest known modification time. */
    struct follow_stat stat; /* Zeros unless the file is open. */
    struct bytes start; /* Its first bytes, if they were read. */
    const struct follow_history *history;
    bool was_live; /* The open file was the live file, so it is not a copy. */
    bool is_original; /* It is known in some other way not to be a copy of the live file. */
    bool accepts_gap; /* A missing file is a loss, and not an error. */
};

enum follow_finding {
    FOLLOW_FOUND_NOTHING,
    FOLLOW_FOUND_SAME, /* The file holds the place, and takes over from the follower's file. */
    FOLLOW_FOUND_NEXT, /* It is the first file with a record after the follower's file. */
};

struct follow_found {
    struct follow_file file;
    bool is_lost; /* No listed file is the follower's file. */
    /* A later search may do better. After an error, that can take as long as a compression. */
    bool is_doubtful;
    struct error loss; /* Unless it is empty, this must be reported on moving to the file. */
    struct error warning; /* The same for a copy that was skipped, which is not a loss. */
};

/* Returns enum follow_finding, or an error. It may correct the order of the listing. */
int follow_search(struct follow_listing *l, const struct follow_end *end,
        struct follow_found *found, struct error *err);

/* Opens the file that was left at `size` before the entry `own`, if it still exists. */
void follow_search_previous(const struct follow_listing *l, size_t own, uint64_t head,
        uint64_t size, struct follow_file *found);

/* Finds the next file of a backlog in the listing of an earlier search, so that the cost of a file
 * does not depend on the size of the directory. Returns false if a full search is needed, because
 * a file has changed or anything is in doubt. */
bool follow_search_backlog(
        const struct follow_listing *l, const struct follow_end *end, struct follow_found *found);
