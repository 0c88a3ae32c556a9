/* The history of the last 64 checkpoint attempts, with their outcomes and the time of each step.
 *
 * An entry is added when this node leads an attempt, takes part in it, or waits for its outcome;
 * `weft info --checkpoints` prints these entries. An outcome that the node has restored from disk
 * or learned from another node also gets an entry. Such an entry is not printed, and serves only to
 * answer other nodes' requests for that outcome.
 *
 * An attempt of a Weft leader is identified by (leader, generation, epoch) and its outcome never
 * changes once it is recorded. LaminarDB leaders reuse epochs, so their attempts are identified by
 * the attempt number as well.
 *
 * A new entry replaces the oldest one that is not running. */
#pragma once

#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "shuffle/wire/wire.h"

enum {
    CHECKPOINT_HISTORY_MAX = 64,
    /* The size of the longest reason, including its NUL. */
    CHECKPOINT_REASON_BYTES = SHUFFLE_REASON_BYTES,
    /* The most members that one list of an entry can name. */
    CHECKPOINT_NAMED_MAX = 64,
    /* The most failed epochs that are reported for one member. */
    CHECKPOINT_FAILED_MAX = 8,
};

/* The steps of an attempt, in order. Their times are microseconds since this node saw the
 * Prepare. */
enum checkpoint_step {
    CHECKPOINT_MARKED,
    CHECKPOINT_ALIGNED,
    CHECKPOINT_WRITTEN,
    CHECKPOINT_ACKED,
    /* Only the leader records this step. */
    CHECKPOINT_DECIDED,
    /* The outcome has reached this node. */
    CHECKPOINT_KNOWN,
    CHECKPOINT_STEPS,
};

/* Returns the step's name in JSON, such as "marked". */
const char *checkpoint_step_name(enum checkpoint_step step);

/* An outcome as it is stored on disk. */
struct checkpoint_decision {
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
    bool is_committed;
};

struct checkpoint_entry {
    uint64_t leader;
    uint64_t generation;
    uint64_t epoch;
    uint64_t attempt;
    /* A LaminarDB server led the attempt, and `attempt` is the version of its KV entry. */
    bool is_laminar;
    /* `weft info --checkpoints` prints this entry. */
    bool is_listed;
    uint64_t checkpoint_id;
    /* The attempt has not ended, so `outcome` is not set yet. */
    bool is_running;
    enum shuffle_outcome_code outcome;
    /* Why the attempt did not commit. It is empty if the attempt did. */
    char reason[CHECKPOINT_REASON_BYTES];
    /* The members that caused the abort. */
    uint64_t missing[CHECKPOINT_NAMED_MAX];
    size_t missing_count;
    /* The first members of the attempt. `members_count` counts all members, so it may exceed the
     * length of the array. */
    uint64_t members[CHECKPOINT_NAMED_MAX];
    size_t members_count;
    /* The members that were suspended, and so took no part. */
    uint64_t excluded[CHECKPOINT_NAMED_MAX];
    size_t excluded_count;
    /* The most bytes that this node had to hold back because they arrived after a MARK. */
    uint64_t parked_bytes;
    /* The member whose ack or refusal arrived last, or 0 if that is unknown. */
    uint64_t last;
    /* When this node saw the Prepare, on the caller's clock. */
    uint64_t prepared_us;
    bool has_step[CHECKPOINT_STEPS];
    uint64_t step_us[CHECKPOINT_STEPS];
};

struct checkpoint_history {
    struct checkpoint_entry entries[CHECKPOINT_HISTORY_MAX];
    /* Indexes into `entries`, newest first. */
    uint8_t order[CHECKPOINT_HISTORY_MAX];
    /* The number of entries in use. */
    size_t used;
    /* The number of entries that have `is_listed` set. */
    size_t count;
};

void checkpoint_history_init(struct checkpoint_history *h);

/* Adds a running entry, which the caller fills in. */
struct checkpoint_entry *checkpoint_history_add(struct checkpoint_history *h, bool is_listed);

/* Returns a listed entry by age, where 0 is the latest. */
const struct checkpoint_entry *checkpoint_history_at(
        const struct checkpoint_history *h, size_t age);

/* Returns the entry of that attempt, or NULL. An `attempt` of 0 matches any attempt of a Weft
 * leader. */
struct checkpoint_entry *checkpoint_history_find(struct checkpoint_history *h, uint64_t leader,
        uint64_t generation, uint64_t epoch, uint64_t attempt);

/* Returns whether the attempt was committed or aborted. `e` may be NULL. */
bool checkpoint_entry_is_decided(const struct checkpoint_entry *e);

/* Records the time of a step. Further calls for the same step are ignored. */
void checkpoint_entry_record_step(
        struct checkpoint_entry *e, enum checkpoint_step step, uint64_t now_us);

/* --- reasons --- */

/* Appends a clause to a reason such as "node 2 is not done: barrier of node 3; no answer from node
 * 4". A reason that does not fit is truncated and ends with "...". */
void checkpoint_reason_add(char reason[static CHECKPOINT_REASON_BYTES], const char *format, ...)
        __attribute__((format(printf, 2, 3)));
void checkpoint_reason_add_list(
        char reason[static CHECKPOINT_REASON_BYTES], const char *format, va_list arguments);

/* Appends `words`, such as "no answer from", and up to eight node ids. */
void checkpoint_reason_add_nodes(char reason[static CHECKPOINT_REASON_BYTES], const char *words,
        const uint64_t *ids, size_t count);

/* Copies a text from a record, dropping its control characters. A text that is not UTF-8 becomes
 * empty. */
void checkpoint_reason_copy(char reason[static CHECKPOINT_REASON_BYTES], struct bytes text);
