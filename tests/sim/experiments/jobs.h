/* Runs trials in child processes, in parallel. The output of a child goes to a file,
 * which is shown if the trial fails. */
#pragma once

#include "tests/sim/experiments/trial.h"

enum {
    JOBS_MAX = 64,
    JOB_SAMPLES_MAX = 4096, /* of one trial; more are ignored */
    JOB_TEXT_BYTES = 512,
};

struct job {
    const struct experiment *experiment;
    const struct experiment_row *row;
    struct trial_options options;
};

/* The result of a job; valid until the next call. */
struct job_result {
    struct job job;
    bool has_held;
    char why[JOB_TEXT_BYTES]; /* of the first failure */
    char *output; /* its output if it failed, else NULL */
    const double *samples;
    size_t samples_count;
    const uint64_t *counts; /* How often each event of the experiment has happened. */
    double seconds;
};

struct job_slot;

struct jobs {
    struct job_slot *slots;
    size_t size;
    size_t running;
};

void jobs_init(struct jobs *j, size_t size);
/* Kills the running jobs. */
void jobs_close(struct jobs *j);

bool jobs_are_free(const struct jobs *j);
void jobs_start(struct jobs *j, const struct job *job);

/* Waits for the next result; false: no job runs, or a signal arrived. */
bool jobs_next(struct jobs *j, struct job_result *result);
