/* The diagnosis of a stage: its state, and one sentence about the cause of a fault.
 *
 * One fault usually has several symptoms. A full disk detaches a sink, which frees its partition,
 * which makes the sources wait. The diagnosis therefore takes the first of these that applies:
 *
 *   stalled   a running program cannot write to its disk
 *   stalled   batches are stranded on a node that is dead or has left
 *   stalled   batches are stranded in the directory of a program that has gone
 *   stalled   the stage is waiting, and a program has exited with an error or cannot use its
 *             database
 *   stalled   the stage is waiting, and a partition is missing
 *   stalled   the last sink of the stage was on a node that has died
 *   stalled   the stage has been waiting for some seconds, and the directory of a sink is full
 *   stalled   the stage has been waiting for some seconds, for any other reason
 *   stalled   no PostgreSQL worker is running, and the backlog in the database is unknown
 *   failing   a peer keeps crashing
 *   failing   a program reports an error, a named source has crashed, or records have been set
 *             aside
 *   behind    a batch has been waiting for more than PIPELINE_BEHIND_MS
 *
 * A few failing keys change no state, so that they cannot hide a worse fault. They are a cause.
 * The same holds for a full connection, and for a peer that is slow or unresponsive.
 *
 * A stage waits only while a program needs it, so a finished job is idle and not stalled. If
 * the last holder of a partition is dead, the job may or may not have finished, so the stage keeps
 * its state but has a cause, which says that the backlog is unknown. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

#define PIPELINE_KEPT_OUT "is kept out, because the stage belongs to other tables in PostgreSQL"

enum {
    PIPELINE_BEHIND_MS = 10000,
};

enum pipeline_state {
    PIPELINE_IDLE,
    PIPELINE_OK,
    PIPELINE_BEHIND,
    PIPELINE_FAILING,
    PIPELINE_STALLED,
};

const char *pipeline_state_name(enum pipeline_state state);

/* Returns true for the states behind, failing and stalled. */
bool pipeline_state_is_fault(enum pipeline_state state);

/* The faults in ascending order of precedence. */
enum pipeline_fault {
    FAULT_NONE,
    FAULT_UNKNOWN_BACKLOG,
    FAULT_BEHIND,
    FAULT_SOURCE,
    FAULT_LEFT_BEHIND,
    FAULT_ERROR,
    FAULT_CRASH_LOOP,
    FAULT_NO_WORKER, /* This fault and all later ones stall the stage. */
    FAULT_WAIT,
    FAULT_FULL,
    FAULT_LAST_SINK,
    FAULT_MISSING,
    FAULT_DETACHED,
    FAULT_ABANDONED,
    FAULT_STRANDED,
    FAULT_DISK,
};

/* Returns the fault of one sink. `has_sink` is true if any sink of the stage is running. */
enum pipeline_fault pipeline_fault_of(
        const struct pipeline_stage *stage, const struct pipeline_sink *sink, bool has_sink);

/* Writes, for example, "1 key is failing: ada, with KeyError". Returns false if no key is failing. */
bool pipeline_describe_failing_keys(
        const struct pipeline_stage *stage, char text[static PIPELINE_CAUSE_BYTES]);

bool pipeline_is_stalled(const struct pipeline_stage *stage);

struct pipeline_diagnosis {
    enum pipeline_state state;
    enum pipeline_fault fault; /* The fault with the highest precedence. */
    bool has_sink; /* A sink of the stage is running. */
    uint64_t node; /* The node at fault, or 0. */
    char cause[PIPELINE_CAUSE_BYTES]; /* Empty if there is nothing to report. */
};

void pipeline_diagnose(const struct node *n, const struct pipeline_view *view,
        const struct pipeline_stage *stage, struct pipeline_diagnosis *result);
