/* The state of a stage's job on this node. It belongs to the stage, because parts of it outlive the
 * sink. shuffle/data_path/job.h has the rules.
 *
 * An at-most-once sink has no job, but uses the same counts to find the end of its input. */
#pragma once

#include "base/stopwatch.h"
#include "shuffle/tables/name_list.h"
#include "shuffle/wire/job_names.h"

enum {
    SHUFFLE_JOB_TITLE_BYTES = 96,
};

/* The saved progress of a partition's worker that was detached before its job ended. */
struct shuffle_suspended_run {
    uint64_t ended; /* How many sources had ended, excluding those in `named_count`. */
    uint32_t want;
    uint32_t partitions;
    uint64_t until_ms; /* A worker that attaches before this time continues the run. */
};

struct shuffle_job {
    /* Written by job.c. */

    /* The number of sources that the sink waits for, or 0 if its input never ends. */
    uint32_t want;
    /* The epoch of the sink's first placement, or 0. An eviction does not change it. */
    uint64_t first_epoch;

    /* The sources that the sink has listed, or NULL if it counts its sources. */
    struct shuffle_job_names *listed;
    size_t missing_count; /* The listed sources that have not ended. */
    bool is_list_reported; /* The current states in `listed` have been sent to the sink. */
    uint64_t list_hash;
    char title[SHUFFLE_JOB_TITLE_BYTES]; /* The first listed names, for messages about the job. */
    bool seemed_finished; /* All listed sources appeared to have ended when the sink attached. */
    /* After an eviction, the stage stays reserved for this job until this time. */
    uint64_t turn_until_ms;

    /* How many sources have finished or failed, excluding those in `named_count`. */
    uint64_t ended_count;
    /* How many of the sources in `ended_count` the current sink has seen finish. */
    uint64_t finished_count;
    /* If set, named sources are counted from the cluster's table of source names instead of from
     * their streams. `named_count` is the number that ended after the epoch `names_since`. */
    bool counts_names;
    uint64_t names_since;
    uint64_t named_count;

    /* Sources may be running that have no stream to the sink yet (shuffle_job_on_commit). */
    bool may_lack_sources;
    /* The previous sink left while a source may have been running. */
    bool had_running_source;
    /* All programs of the sink have been told of a lost source. */
    bool has_reported_loss;

    /* The sink's node is shutting down, and other sinks continue the unfinished job. */
    bool is_left_unfinished;

    /* Whether shuffle_job_review() last found an unfinished source whose name is still in use, and
     * one whose name was forgotten. */
    bool awaits_name;
    bool has_forgotten_name;
    bool has_recent_loss; /* An unnamed source that began after `first_epoch` was lost. */
    /* The sources whose loss a sink of this node has seen. The entries have the same format as the
     * table of unfinished sources (shuffle/tables/unfinished.h). */
    struct shuffle_names lost_sources;

    struct stopwatch evicted; /* Runs from the eviction of a sink until the next sink attaches. */
    /* NULL, or an array with an entry for each fixed partition. */
    struct shuffle_suspended_run *suspended_runs;
};
