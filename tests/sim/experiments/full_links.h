/* The network, the checks and the faults of the experiments on full links.
 *
 * A few *senders* send to all nodes as fast as their uplinks allow. A trial begins with a *calm
 * phase*, in which those uplinks must be full, and no node may hold anything against another. One
 * fault then strikes a connection that has a backlog. The links are slow and the windows are small,
 * so that little data has to be simulated. A violation aborts the trial. */
#pragma once

#include "tests/sim/experiments/experiment.h"

enum {
    FULL_SENDERS_MAX = 4,
    FULL_LIMIT_MS = 90000, /* The limit for waits that have no promised duration. */
};

enum full_fault {
    FULL_KILL,
    FULL_LOSE,
    FULL_PAUSE,
    FULL_CUT,
    FULL_TCP_CUT,
    FULL_FAULTS,
};

/* The names of the faults, followed by those of the delays in delays.h. */
extern const char *const full_fault_names[];

struct full_links {
    struct trial *t;
    struct world *w;
    struct node_options settings;
    uint64_t nodes;
    uint64_t senders[FULL_SENDERS_MAX];
    size_t senders_count;
    size_t record_bytes;
    /* The experiment may set this to drive or check its programs while time passes. */
    void (*on_step)(struct full_links *f);

    bool allows_suspicion; /* The experiment sets this while nodes may misjudge each other. */

    enum full_fault fault;
    uint64_t victim; /* This is 0 until the fault. */
    uint64_t witness; /* The other end of the connection. A cut keeps it from hearing the victim. */
};

typedef bool full_condition(struct full_links *f);

/* Creates nodes that have not started yet. A large record occupies an uplink for two seconds. */
void full_links_open(struct full_links *f, struct trial *t, bool has_large_records);

/* Lets time pass. Until the fault, these also check that no node suspects another. */
void full_links_run(struct full_links *f, uint64_t ms);
/* Fails unless the condition holds within `ms`, and returns the time that it took. */
uint64_t full_links_await(
        struct full_links *f, full_condition *holds, uint64_t ms, const char *what);

/* Waits until the nodes agree on their members. */
void full_links_settle(struct full_links *f);

/* Runs for the row's duration and until the condition holds. Checks that the uplinks were full. */
void full_links_run_calm(struct full_links *f, full_condition *holds, const char *what);

/* Strikes a connection that has a backlog. */
void full_links_begin_fault(struct full_links *f);
/* Strikes the victim, or its link to the witness. */
void full_links_strike(struct full_links *f, uint64_t victim, uint64_t witness);
/* Repairs the network, and resumes or restarts the victim. */
void full_links_end_fault(struct full_links *f);

static inline bool full_links_is_crash(const struct full_links *f)
{
    return f->fault == FULL_KILL || f->fault == FULL_LOSE;
}

static inline bool full_links_is_cut(const struct full_links *f)
{
    return f->fault == FULL_CUT || f->fault == FULL_TCP_CUT;
}
