/* The log of decided epochs, which records the cut that became each epoch.
 *
 * Epochs are numbered from 1 without gaps, and the cut of an epoch never changes. A cut is
 * identified by its leader, the leader's generation, and the number of the attempt. As long as one
 * leader commits without a failure, epoch and attempt rise together, so a whole range of epochs is
 * encoded as one line:
 *
 *   FIRST LAST LEADER GENERATION ATTEMPT       attempt of the first epoch
 *
 * The log thus grows with the number of interruptions, not with time. The oldest of more
 * than COMMIT_RANGES_MAX ranges is dropped. */
#pragma once

#include "base/bytes.h"
#include "base/writer.h"
#include "shuffle/wire/wire.h"

enum {
    COMMIT_RANGES_MAX = 512,
    /* The size of the longest line: five numbers, each with 20 digits and a separator. */
    COMMIT_RANGE_BYTES = 5 * 21,
};

/* Consecutive epochs that one leader has decided. `attempt` belongs to the epoch `first`. */
struct commit_range {
    uint64_t first;
    uint64_t last;
    uint64_t leader;
    uint64_t generation;
    uint64_t attempt;
};

/* A log that is initialised to zero is empty. */
struct commit_log {
    /* In ascending order of `last`. */
    struct commit_range ranges[COMMIT_RANGES_MAX];
    size_t count;
};

/* Returns the number by which programs and streams identify a cut. It is never 0. */
uint64_t commit_cut_id(uint64_t leader, uint64_t generation, uint64_t attempt);

/* Returns the latest decided epoch, or 0 if there is none. */
uint64_t commit_log_head(const struct commit_log *log);

/* Appends an epoch, which must be higher than all others. */
void commit_log_add(struct commit_log *log, uint64_t epoch, uint64_t leader, uint64_t generation,
        uint64_t attempt);

/* Returns the outcome of the cut that was proposed for `epoch`. It is unknown if the epoch is not
 * decided yet, or if its range has been dropped. */
enum shuffle_outcome_code commit_log_find(
        const struct commit_log *log, uint64_t epoch, uint64_t cut_id);

/* Returns whether `log` contains all of `prefix`. It is enough to compare the latest epoch of
 * `prefix`; if `log` has dropped that epoch's range, nothing contradicts it. */
bool commit_log_extends(const struct commit_log *log, const struct commit_log *prefix);

/* Returns whether both logs know that epoch, with the same cut. */
bool commit_log_shares(const struct commit_log *a, const struct commit_log *b, uint64_t epoch);

/* Encodes the ranges from the index `first` on. */
void commit_log_write(const struct commit_log *log, size_t first, struct writer *w);

/* Adds the ranges of another node's log. Returns false, and changes nothing, if `text` is
 * malformed. */
bool commit_log_merge(struct commit_log *log, struct bytes text);
