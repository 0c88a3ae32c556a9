/* Outcomes of the last 64 checkpoint attempts, and the time of each step.
 *
 * An entry is added when this node leads an attempt, takes part in it, or waits for
 * its outcome; `weft info --checkpoints` prints these. An outcome that the node
 * restored from disk or learned from another node has an entry too. It is not
 * printed, and answers requests about that attempt.
 *
 * An attempt of a Weft leader is identified by (leader, generation, epoch) and has
 * one outcome: the first that is recorded. LaminarDB leaders reuse epochs, so theirs
 * are found by attempt number as well.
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
    CHECKPOINT_REASON_BYTES = SHUFFLE_REASON_BYTES, /* with its NUL */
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
    CHECKPOINT_DECIDED, /* at the leader only */
    CHECKPOINT_KNOWN, /* the outcome reached this node */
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
    bool is_listed; /* `weft info --checkpoints` prints it */
    uint64_t checkpoint_id;
    bool is_running; /* `outcome` is not set yet */
    enum shuffle_outcome_code outcome;
    char reason[CHECKPOINT_REASON_BYTES]; /* empty when committed */
    uint64_t missing[CHECKPOINT_NAMED_MAX]; /* members that caused the abort */
    size_t missing_count;
    /* The first members of the attempt. `members_count` counts all, and may exceed the array. */
    uint64_t members[CHECKPOINT_NAMED_MAX];
    size_t members_count;
    uint64_t excluded[CHECKPOINT_NAMED_MAX]; /* suspended members */
    size_t excluded_count;
    /* The most bytes that this node had to hold back because they arrived after a MARK. */
    uint64_t parked_bytes;
    /* The member whose ack or refusal arrived last, or 0 if that is unknown. */
    uint64_t last;
    uint64_t prepared_us; /* the caller's clock when Prepare was seen */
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

/* Records the time of a step, once. */
void checkpoint_entry_record_step(
        struct checkpoint_entry *e, enum checkpoint_step step, uint64_t now_us);

/* --- reasons: "node 2 is not done: barrier of node 3; no answer from node 4".
 * A text that does not fit ends with "...". --- */

/* Appends a clause. */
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
