/* A stage with fixed partitions under random faults.
 *
 * The stage `orders` has up to PARTITIONS_MAX partitions, a named source that resumes on any node,
 * and a source without a name. A service manager restarts each worker that has exited, with the
 * partition's current directory, and sometimes on another node. The stage `events` has no
 * partitions, and shows whether a missing partition delays other stages.
 *
 * Besides the faults of trouble.h, workers and sources are killed and paused, and rivals are
 * started: workers with an empty directory, with an earlier copy of a directory, with another
 * number of partitions, or without a partition. A rival whose directory happens to be current may
 * take over, and the former holder's directory then becomes stale. check_partitions.c, check.c and
 * agreement.c check the run throughout.
 *
 *   struct partitions p;
 *
 *   partitions_begin(&p, w);
 *   partitions_run(&p, 10000);
 *   partitions_interrupt(&p);
 *   partitions_end(&p);
 *   world_free(w);
 *   recvs_close(&p.all); */
#pragma once

#include "tests/sim/commits/lasting.h"

enum {
    PARTITIONS_MAX = 5,
    /* A stage commits within this time once all its partitions are held. */
    PARTITIONS_RESUME_MS = 1000,
};

struct partitions {
    struct world *w;
    struct recvs all;
    struct trouble trouble;
    uint32_t count;
    /* Set this after partitions_begin to add operator_change to the faults. */
    bool changes_members;
    struct lasting_counts counts;

    /* The directory that the service manager uses for each partition. */
    struct world_recv *workers[PARTITIONS_MAX];
    struct world_recv *events_worker;
    /* The latest program of each source, or NULL. */
    struct world_program *import;
    struct world_program *feed;
    struct world_program *events;
    struct world_source_options import_options;
};

/* Starts the programs, and returns when all partitions are held. The world must have the settings
 * of commits_settings. */
void partitions_begin(struct partitions *p, struct world *w);

/* Causes random faults of nodes, links, disks and programs, and starts rivals. */
void partitions_run(struct partitions *p, uint64_t ms);

/* Ends all faults, and stops one worker. If it stays away for some seconds, checks that its stage reports the missing
 * partition and that the other stage keeps its throughput. Then restarts the worker on any node,
 * and returns the milliseconds from the moment when all partitions are held to the next commit. */
uint64_t partitions_interrupt(struct partitions *p);

/* Ends all faults, and checks that each source reaches the end of its input, that each file gets
 * its final name, and that workers of the wrong kind have been refused. */
void partitions_end(struct partitions *p);
