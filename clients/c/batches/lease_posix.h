/* The lease under which the worker of a partition hands batches to its program.
 *
 * A worker may lose its partition without noticing, because it was paused or cut off, and its
 * successor may have a copy of the same batches. The program therefore receives a batch only within
 * LEASE_MS of evidence that no other worker holds the partition:
 *
 *   - a grant, counted from the time at which the sink attached;
 *   - a commit, counted from the time at which the sink returned its mark;
 *   - a probe, which runs only while the program is waiting for a batch that is ready. It requests
 *     a new epoch, which proves that the node's knowledge is current, and then asks the node who
 *     holds the partition.
 *
 * The cluster needs longer than LEASE_MS to give up on a silent worker, and any other loss closes
 * the sink, which revokes the lease. The partition of a detached sink is free and could be granted
 * at any moment, so each of its batches needs a probe.
 *
 * Gaps. While the partition is free, another worker may come, process batches and go again. Before
 * its next batch, the program then reads its stored number again, and skips the batches up to it.
 *
 * Times are milliseconds of lease_now_ms. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>

#include "clients/c/exactly_once/files/commit_files.h"

enum {
    LEASE_MS = 500,
};

/* Either thread may use the last three fields directly. */
struct lease {
    pthread_mutex_t *mutex; /* The sink's mutex, which makes each function below one step. */
    _Atomic uint64_t until_ms;
    bool is_single; /* The lease is valid for one batch. */
    _Atomic uint64_t gaps; /* Counts the periods in which another worker may have had batches. */
    atomic_bool is_wanted; /* The program was refused a batch, or asks without taking one. */
    atomic_bool is_busy; /* The program is processing a batch. */
};

/* Reads a clock that keeps running while the machine is suspended. */
uint64_t lease_now_ms(void);

/* --- for the program --- */

/* Returns whether the program may take a batch. It has read its stored number after `gaps` gaps. */
bool lease_admit(struct lease *l, uint64_t gaps);

/* --- for the sink's thread --- */

/* The attached sink held its partition at this time. */
void lease_extend(struct lease *l, uint64_t held_ms);

/* Nobody holds the partition now. */
void lease_allow_one(struct lease *l);

void lease_revoke(struct lease *l);
bool lease_needs_probe(const struct lease *l);

/* --- probes --- */

enum lease_verdict {
    LEASE_PENDING,
    LEASE_CONFIRMED,
    LEASE_OUTDATED, /* Another directory has received records of the partition. */
    LEASE_NO_NODE,
};

struct lease_question {
    const char *socket; /* NULL for the default path */
    struct bytes stage;
    struct commit_partition partition;
    uint64_t holder; /* The node that should hold the partition, or 0 if it should be free. */
    uint64_t latest; /* The epoch of the directory's latest commit. */
};

/* A zeroed struct is a probe that has not begun. */
struct lease_probe {
    uint64_t epoch; /* The epoch that the running round awaits, or 0. */
    uint64_t began_ms;
    uint64_t request_ms; /* The time at which the epoch is requested again. */
    bool is_repeated;
};

/* Advances the probe, and waits only briefly for the node's answers. */
enum lease_verdict lease_probe_step(struct lease_probe *p, const struct lease_question *question);

/* Returns the time until the next step. */
uint64_t lease_probe_pause_ms(const struct lease_probe *p);
