/* The choice of a stage's main fault.
 *
 * One fault usually has several symptoms. A full disk detaches a sink, which frees its partition,
 * which makes the sources wait. The main fault is therefore the first of these that applies:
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
 *   failing   a peer has crashed and was not replaced, or keeps crashing
 *   failing   a program reports an error, a named source has crashed, or records have been set
 *             aside
 *   behind    a batch has been waiting for more than MONITOR_BEHIND_MS
 *
 * A stage waits only while a program needs it, so a finished job has no fault. */
#pragma once

#include "node/monitor/stages/view.h"

enum {
    MONITOR_BEHIND_MS = 10000,
};

/* The faults in ascending order of precedence. */
enum monitor_fault {
    FAULT_NONE,
    FAULT_UNKNOWN_BACKLOG,
    FAULT_BEHIND,
    FAULT_SOURCE,
    FAULT_LEFT_BEHIND,
    FAULT_ERROR,
    FAULT_CRASH,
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

struct stage_fault {
    enum monitor_fault kind;
    const struct monitor_sink *sink; /* NULL if no particular sink is at fault. */
    bool has_sink; /* A sink of the stage is running. */
};

struct stage_fault stage_fault_find(const struct monitor_stage *stage);

/* Returns the fault of one sink. `has_sink` is true if any sink of the stage is running. */
enum monitor_fault stage_fault_of_sink(
        const struct monitor_stage *stage, const struct monitor_sink *sink, bool has_sink);

static inline bool stage_fault_stalls(struct stage_fault fault)
{
    return fault.kind >= FAULT_NO_WORKER;
}
