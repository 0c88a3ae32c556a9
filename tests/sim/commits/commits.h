/* Committing stages under random faults: each has sources with keys, and one or several
 * `recv --commit-to`, on nodes of its own. A service manager starts them again when they
 * have ended. tests/sim/commits/check.c checks the records meanwhile.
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
 * Names. Half of the stages also have a source with a name. The test starts it again on any
 * node when it has failed, and now and then too early.
 *
 * Progress. In a calm period no fault is active, or one that no watched stage has a part
 * in. Then the records of each watched stage are committed about every second
 * (tests/sim/commits/progress.h).
 *
 * The end. After the faults each source must end, and each file must get its final name.
 * This must also happen while only a majority of the voters is running. */
#pragma once

#include "tests/sim/commits/progress.h"
#include "tests/sim/trouble.h"

enum {
    COMMITS_STAGES_MAX = 3,
};

struct commits_stage {
    const char *name;
    bool has_sink[WORLD_SMALL_NODES + 1]; /* by node; the operator changes it */
    size_t places[WORLD_SMALL_NODES + 1]; /* sinks of a node that has any */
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
    uint64_t gap_ms; /* longest between two epochs of a watched stage */
};

/* With a data_dir, and without a limit for the streams that would hide a fault. A
 * connection that is silent for 4 s is lost. */
struct node_options commits_settings(
        uint32_t expect, uint64_t align_timeout_ms);

/* Sets the least max_frame. The manual allows 17 MiB with that, of which 12 MiB are
 * reserved. */
void commits_limit_memory(
        struct node_options *settings, size_t memory_budget_bytes);

/* A condition for world_within: all disks have the first epoch. Without `expect`, two
 * nodes that know of none would each begin to count. */
bool commits_have_begun(struct world *w, uint64_t unused);

/* Starts the programs, and returns when an epoch is decided. The world has the settings
 * above, valid until commits_end. */
void commits_begin(struct commits *c, struct world *w);
void commits_run(struct commits *c, uint64_t ms);
void commits_calm(struct commits *c);
void commits_end(struct commits *c);
