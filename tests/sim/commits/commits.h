/* Exactly-once stages under random faults.
 *
 * Each stage has sources with keys and one or more `recv --commit-to`, on nodes of its own choice.
 * A service manager restarts the programs that have exited. Half of the stages also have a named
 * source, which is restarted on any node when it has failed, and occasionally too early. check.c
 * and agreement.c check the records and the epochs throughout the run. One more stage runs a series
 * of jobs (listed_jobs.h), unless the nodes have little memory.
 *
 *   struct commits c;
 *
 *   commits_begin(&c, w);
 *   commits_run(&c, 10000);
 *   commits_calm(&c);
 *   commits_run(&c, 10000);
 *   commits_end(&c);
 *   world_free(w);
 *   recvs_close(&c.all);
 *
 * Nodes that world_hold has kept from starting join the cluster later. */
#pragma once

#include "tests/sim/commits/lasting.h"
#include "tests/sim/commits/listed_jobs.h"
#include "tests/sim/commits/progress.h"

enum {
    COMMITS_STAGES_MAX = 3,
};

struct commits_stage {
    const char *name;
    bool has_sink[WORLD_SMALL_NODES + 1]; /* by node; the operator changes it */
    size_t placements[WORLD_SMALL_NODES + 1]; /* sinks of a node that has any */
    bool has_source[WORLD_SMALL_NODES + 1]; /* at some time */
    uint64_t sources; /* at one time, without names */
    /* one that continues; no records: none */
    struct world_source_options import;
    size_t imports; /* the latest program of that name, plus 1 */
    struct progress progress;
    bool is_watched;
};

struct commits {
    struct world *w;
    struct recvs all;
    struct trouble trouble;
    struct commits_stage stages[COMMITS_STAGES_MAX];
    size_t stages_count;
    struct listed_jobs jobs;
    /* Set this after commits_begin to add operator_change to the faults. */
    bool changes_members;
    struct lasting_counts counts;
    uint64_t gap_ms; /* longest between two epochs of a watched stage */
};

/* With a data_dir, and without a limit for the streams that would hide a fault. A
 * connection that is silent for 4 s is lost. */
struct node_options commits_settings(uint32_t expect, uint64_t align_timeout_ms);

/* Sets the least max_frame. The manual allows 17 MiB with that, of which 12 MiB are
 * reserved. */
void commits_limit_memory(struct node_options *settings, size_t memory_budget_bytes);

/* A condition for world_within: all running nodes have stored the first epoch. Until then, a
 * fault can delay the first epoch for as long as it lasts. */
bool commits_have_begun(struct world *w, uint64_t unused);

/* Starts the programs, and returns when an epoch is decided. The world has the settings
 * above, valid until commits_end. */
void commits_begin(struct commits *c, struct world *w);

/* Causes random faults of nodes, links, disks and programs. */
void commits_run(struct commits *c, uint64_t ms);

/* Each of the remaining functions first ends all faults and starts all nodes. */

/* Checks that each stage commits about once a second (progress.h), first without any fault, and
 * then during a fault in which the stage has no part. */
void commits_calm(struct commits *c);

/* Performs operator_shrink or operator_recover, and checks that commits resume afterwards. */
void commits_perform(struct commits *c, void (*procedure)(struct trouble *t));

/* Checks that commits resume without any program being restarted. Then each source must reach the
 * end of its input and each file must get its final name, first while only a majority of the voters
 * is running, and then with all nodes. The present job must end too. */
void commits_end(struct commits *c);
