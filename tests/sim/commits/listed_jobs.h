/* A series of jobs that list their sources, on one stage of a cluster with random faults.
 *
 * The sinks and the sources of each job start at random times, and are restarted when they fail.
 * Finished names are run again, with the same input or a longer one, and some of these reruns fail.
 * Another source, which no job lists, sends to the same stage. The next job begins, with new names,
 * when all listed sources and all sinks have succeeded. Most runs without fixed partitions have two
 * such series, whose jobs overlap and must take turns.
 *
 * The caller causes the faults of nodes and programs. world_check_listed_job checks each success. */
#pragma once

#include "tests/sim/commits/operator.h"

#define LISTED_STAGE "listed"

enum {
    LISTED_NAMES_MAX = 3,
    LISTED_SINKS_MAX = 3,
    LISTED_SERIES_MAX = 2,
};

/* What a run counts, to show that its checks apply. */
enum listed_event {
    LISTED_JOB_ENDED,
    LISTED_PARTITIONED_JOB_ENDED,
    LISTED_LATE_SINK,
    LISTED_LATE_SOURCE,
    LISTED_SINK_RESTARTED,
    LISTED_SOURCE_RESTARTED,
    LISTED_BESIDE_OTHER_SOURCE,
    LISTED_BESIDE_OTHER_JOB,
    LISTED_EMPTY_RERUN,
    LISTED_LONGER_RERUN,
    LISTED_FAILED_RERUN,
    LISTED_EVENTS,
};

struct listed_source {
    char name[WORLD_STAGE_BYTES];
    uint64_t records;
    const struct world_program *program; /* The latest run, or NULL before the first. */
};

/* The present job of a series. The next job uses the same directories. */
struct listed_job {
    struct listed_source sources[LISTED_NAMES_MAX];
    size_t sources_count;
    uint64_t reruns_left;
    struct world_recv **sinks; /* A part of the array in struct listed_jobs. */
    bool has_started[LISTED_SINKS_MAX]; /* The sink has been started for the present job. */
    size_t sinks_count;
    bool has_ended;
};

/* A struct that is all zeros runs no jobs. */
struct listed_jobs {
    struct trouble *t;
    unsigned number; /* The number of the latest job, which is part of its names. */
    struct listed_job series[LISTED_SERIES_MAX];
    size_t series_count;
    struct world_recv *sinks[LISTED_SERIES_MAX * LISTED_SINKS_MAX];
    size_t sinks_count;
    struct listed_source other; /* It has a chosen name, a generated name or none. */
    uint64_t counts[LISTED_EVENTS];
};

/* True for the stage of the jobs. */
static inline bool listed_jobs_own(const char *stage)
{
    return strcmp(stage, LISTED_STAGE) == 0;
}

/* Chooses the sinks and the first job, but starts no program. */
void listed_jobs_begin(struct listed_jobs *jobs, struct trouble *t);

/* Runs the world for this time, and starts programs meanwhile. */
void listed_jobs_run(struct listed_jobs *jobs, struct world *w, uint64_t ms);

/* Checks that the present jobs end in a cluster without faults, although no running program is
 * restarted. Then sinks without a list must receive the rest of the other source's records. */
void listed_jobs_end(struct listed_jobs *jobs);
