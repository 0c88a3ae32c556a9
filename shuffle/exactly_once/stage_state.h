/* The state of an exactly-once stage on this node. Its job (job.h) is stored here and not in the
 * sink, because parts of it outlive the sink. */
#pragma once

#include "base/stopwatch.h"
#include "shuffle/exactly_once/tables/name_list.h"
#include "shuffle/wire/job_names.h"

enum {
    SHUFFLE_JOB_TITLE_BYTES = 96,
};

/* The progress of a job, saved when the worker of a fixed partition detaches before the end. */
struct shuffle_suspended_run {
    uint64_t ended; /* The number of ended sources, without the job's `named_count`. */
    uint32_t want;
    uint32_t partitions;
    uint64_t until_ms; /* A worker that attaches before this time continues the run. */
};

/* What a node knows about a stage's sources without the cluster's table of unfinished sources,
 * which may overflow (job.h). */
struct shuffle_job_watch {
    /* The epoch of the latest sink's placement, or 0 if the watch has yet to begin. */
    uint64_t placement_epoch;
    /* The latest epoch that the cluster's table had dropped when the watch began. */
    uint64_t unseen_epoch;
    /* The sources that were unfinished while no sink was here, and have not finished here since. */
    struct shuffle_names interrupted;
};

/* When the sink of a listed job has arrived, relative to the end of its sources.
 *
 *   UNKNOWN ─┬─► IN_TIME ──► SERVED
 *            ├─► LATE
 *            └─► AFTER_END
 */
enum shuffle_job_arrival {
    SHUFFLE_ARRIVAL_UNKNOWN,
    SHUFFLE_ARRIVAL_IN_TIME, /* The sink has found a source that had not ended. */
    SHUFFLE_ARRIVAL_SERVED, /* It has then seen all sources end. */
    SHUFFLE_ARRIVAL_LATE, /* The job has just ended on other nodes (served_lists.h). */
    SHUFFLE_ARRIVAL_AFTER_END, /* Only a directory that has taken part in the job may succeed. */
};

struct shuffle_job {
    /* Written by job.c. */

    /* The number of sources that the sink waits for, or 0 if its input never ends. */
    uint32_t want;
    /* The epoch of the sink's first placement, or 0. An eviction does not change it. */
    uint64_t first_epoch;

    /* The sources that the sink has listed, or NULL if it gave only their number. */
    struct shuffle_job_names *listed;
    size_t missing_count; /* The number of listed sources that have not ended. */
    bool is_list_reported; /* The current states in `listed` have been sent to the sink. */
    enum shuffle_job_arrival arrival;
    uint64_t list_hash;
    char title[SHUFFLE_JOB_TITLE_BYTES]; /* The first listed names, for messages about the job. */
    bool seemed_finished; /* All listed sources appeared to have ended when the sink attached. */
    /* After an eviction, the stage stays reserved for this job until this time. */
    uint64_t turn_until_ms;

    /* How many sources have finished or failed, excluding those in `named_count`. */
    uint64_t ended_count;
    /* The part of `ended_count` that finished successfully while the current sink was attached. */
    uint64_t finished_count;
    /* If set, named sources are counted from the cluster's table of source names instead of from
     * their streams. `named_count` is the number that ended after the epoch `names_since`. */
    bool counts_names;
    uint64_t names_since;
    uint64_t named_count;

    /* Some running sources may not have opened a stream to the sink yet (shuffle_job_on_commit). */
    bool may_lack_sources;
    /* A source may still have been running when the previous sink left. */
    bool had_running_source;
    /* All programs of the sink have been told of a lost source. */
    bool has_reported_loss;

    /* Other sinks were running the listed job before this sink knew the states of its sources. */
    bool is_joining;

    /* The sink's node is shutting down, and other sinks continue the unfinished job. */
    bool is_left_unfinished;

    /* Set by shuffle_job_review(). `awaits_name` means that a named source has yet to finish.
     * `has_forgotten_name` means that the name of an unfinished source has been removed. */
    bool awaits_name;
    bool has_forgotten_name;
    bool has_recent_loss; /* An unnamed source that began after `first_epoch` was lost. */
    /* The sources that this node knows to be lost. The entries have the same format as in the table
     * of unfinished sources (shuffle/exactly_once/tables/unfinished.h). */
    struct shuffle_names lost_sources;
    struct shuffle_job_watch watch;

    struct stopwatch evicted; /* Measures the time since the latest sink was evicted. */
    /* NULL, or an array with an entry for each fixed partition. */
    struct shuffle_suspended_run *suspended_runs;
};

/* Timers that decide when this node requests a commit of the stage. Written by demand.c. */
struct shuffle_stage_demand {
    uint64_t cut_ms; /* when the stage's latest committed cut began */
    uint64_t committed_bytes; /* The stage's `bytes_in` at the latest commit. */
    uint64_t committed_ms; /* When the latest commit was decided. */
    /* The delay before the next commit. It grows with the bytes in the previous commit. */
    uint64_t load_pause_ms;
    struct stopwatch pending; /* Starts when the first records after the latest commit arrive. */
    uint64_t requested_ms; /* when a commit of this stage was last requested */
    uint64_t repeat_ms; /* The delay before the request is repeated, or 0 if none is pending. */
    uint64_t announce_ms; /* when the leader is next told that records are waiting */
    uint64_t overlapped_cut; /* The latest cut during which the next cut was already requested. */
};

/* What the exactly-once layer keeps for each stage. */
struct shuffle_stage_commit {
    struct shuffle_job job;
    struct shuffle_stage_demand demand;
    /* How often the stage's local sinks have been slow to sync their records. A quick commit resets
     * the count. Written by throttle.c. */
    uint64_t slow_marks;
};
