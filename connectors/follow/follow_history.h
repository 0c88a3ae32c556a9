/* Fingerprints of the files that a follower has passed, by which it recognizes their copies.
 *
 * The history is not stored. A follower that starts rebuilds it from the older files that still
 * exist. When it is full, the oldest fingerprint is dropped. */
#pragma once

#include "connectors/follow/follow_file.h"

enum {
    FOLLOW_HISTORY_MAX = 1024,
};

struct follow_fingerprint {
    struct bytes start; /* Up to FOLLOW_BANNER_BYTES from the beginning of the content. */
    struct follow_place end; /* If `is_partial` is set, this is only the end of `start`. */
    uint64_t inode;
    bool is_partial;
    bool is_presumed; /* Only its place in a listing shows that the file was passed. */
    uint8_t *memory; /* The history's own copy of `start`. */
};

/* A struct that is all zeros is empty. */
struct follow_history {
    struct follow_fingerprint *files;
    size_t count;
};

/* Copies the fingerprint and its `start`. */
void follow_history_add(struct follow_history *h, struct follow_fingerprint file);

/* Adds a file that this command has not read, as far as `size`, or all of it if that is 0. */
void follow_history_presume(struct follow_history *h, const struct follow_log *log,
        const struct follow_file *file, uint64_t size);

void follow_history_close(struct follow_history *h);
