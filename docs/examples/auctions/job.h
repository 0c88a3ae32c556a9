/* The job's main loop.
 *
 * The copies restore the committed snapshot, and work in rounds of two shuffles. From time to time,
 * they commit a new snapshot together with its results. When a copy wants to join or to stop, they
 * commit at once, and begin a new attempt with the new members. After a failure, they begin a new
 * attempt without that commit, and so repeat the work since the last snapshot. */
#pragma once

#include "group.h"
#include "state.h"

struct job {
    uint64_t rate; /* Rows per second, or 0 for no limit. */
    uint64_t copies; /* So many copies must be present before the first of them begins to work. */
    bool follows;

    struct group group;
    struct store store;
    struct state state;

    struct snapshot head; /* The snapshot from which this copy has last continued. */
    struct snapshot next; /* The snapshot that will contain the work since then. */
    uint64_t save_ms; /* How long the last snapshot of this attempt has taken. */
    bool has_unsaved_rows;
    bool has_worked;
    uint64_t started_at_ms;
    size_t reported_copies; /* The number of copies in the last message about a wait for more. */

    const char *awaited_path; /* This copy's file that holds back the watermark, or NULL. */
    uint64_t report_at_ms; /* When to name that file. */

    double tokens; /* The number of rows that the rate allows at present. */
    uint64_t refilled_at_ms;
};

/* Runs until the job is complete or this copy has to leave, and returns whether it is complete. */
bool job_run(struct job *job);
