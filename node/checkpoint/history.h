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
    CHECKPOINT_NAMED_MAX = 64, /* members in one list of an entry */
    CHECKPOINT_FAILED_MAX = 8, /* failed epochs that are reported of a member */
};

/* In this order; times are microseconds since Prepare was seen here. */
enum checkpoint_step {
    CHECKPOINT_MARKED,
    CHECKPOINT_ALIGNED,
    CHECKPOINT_WRITTEN,
    CHECKPOINT_ACKED,
    CHECKPOINT_DECIDED, /* at the leader only */
    CHECKPOINT_KNOWN, /* the outcome reached this node */
    CHECKPOINT_STEPS,
};

/* The step's name in JSON: "marked". */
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
    bool is_laminar; /* a LaminarDB leader's; `attempt` is its key's version */
    bool is_listed; /* `weft info --checkpoints` prints it */
    uint64_t checkpoint_id;
    bool is_running; /* `outcome` is not set yet */
    enum shuffle_outcome_code outcome;
    char reason[CHECKPOINT_REASON_BYTES]; /* empty when committed */
    uint64_t missing[CHECKPOINT_NAMED_MAX]; /* members that caused the abort */
    size_t missing_count;
    uint64_t members[CHECKPOINT_NAMED_MAX]; /* the first of them */
    size_t members_count; /* all of them: may exceed the array */
    uint64_t excluded[CHECKPOINT_NAMED_MAX]; /* suspended members */
    size_t excluded_count;
    uint64_t parked_bytes; /* the most that waited behind MARKs here */
    uint64_t last; /* member whose ack or refusal came last; 0 = unknown */
    uint64_t prepared_us; /* the caller's clock when Prepare was seen */
    bool has_step[CHECKPOINT_STEPS];
    uint64_t step_us[CHECKPOINT_STEPS];
};

struct checkpoint_history {
    struct checkpoint_entry entries[CHECKPOINT_HISTORY_MAX];
    uint8_t order[CHECKPOINT_HISTORY_MAX]; /* of `entries`, newest first */
    size_t used;
    size_t count; /* listed entries */
};

void checkpoint_history_init(struct checkpoint_history *h);

/* A running entry for that attempt. */
struct checkpoint_entry *checkpoint_history_add(struct checkpoint_history *h, bool is_listed);

/* Listed entries by age: 0 is the latest. */
const struct checkpoint_entry *checkpoint_history_at(
        const struct checkpoint_history *h, size_t age);

/* NULL when there is none. Attempt 0: any of a Weft leader. */
struct checkpoint_entry *checkpoint_history_find(struct checkpoint_history *h, uint64_t leader,
        uint64_t generation, uint64_t epoch, uint64_t attempt);

/* Committed or aborted. `e` may be NULL. */
bool checkpoint_entry_is_decided(const struct checkpoint_entry *e);

/* Records the time of a step, once. */
void checkpoint_entry_step(struct checkpoint_entry *e, enum checkpoint_step step, uint64_t now_us);

/* --- reasons: "node 2 is not done: barrier of node 3; no answer from node 4".
 * A text that does not fit ends with "...". --- */

/* Appends a clause. */
void checkpoint_reason_add(char reason[static CHECKPOINT_REASON_BYTES], const char *format, ...)
        __attribute__((format(printf, 2, 3)));
void checkpoint_reason_add_list(
        char reason[static CHECKPOINT_REASON_BYTES], const char *format, va_list arguments);

/* Appends "no answer from" and up to eight nodes by id. */
void checkpoint_reason_add_nodes(char reason[static CHECKPOINT_REASON_BYTES], const char *words,
        const uint64_t *ids, size_t count);

/* Copies a text from a record without its control characters; one that is not
 * UTF-8 becomes empty. */
void checkpoint_reason_copy(char reason[static CHECKPOINT_REASON_BYTES], struct bytes text);
