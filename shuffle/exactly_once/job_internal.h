/* What job.c, which decides how a job ends, shares with job_explain.c. */
#pragma once

#include "shuffle/exactly_once/job.h"

enum {
    SHUFFLE_JOB_NAMES_TEXT_BYTES = 400,
};

/* A summary of a job's unfinished sources. Each pointer is one example of that kind of source, or
 * NULL. An `awaited` source has a name and may still finish. */
struct shuffle_job_survey {
    const struct shuffle_name *awaited;
    const struct shuffle_name *forgotten;
    const struct shuffle_name *unnamed;
    uint64_t recent_count; /* How many unnamed sources began since the sink was first placed. */
};

/* Summarizes the job's unfinished sources. The result is empty if the sink has an open stream, or
 * is shutting down without finishing the job. */
struct shuffle_job_survey shuffle_job_survey(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Returns the listed source that has the same stage and name as `entry`, or NULL. */
struct shuffle_job_name *shuffle_job_find_listed(
        const struct shuffle_stage *stage, const struct shuffle_name *entry);
