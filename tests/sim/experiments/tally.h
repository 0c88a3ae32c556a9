/* The results of all trials of one row, as text and JSON. */
#pragma once

#include "tests/sim/experiments/jobs.h"

struct tally {
    const struct experiment *experiment;
    const struct experiment_row *row;
    size_t row_number; /* of its experiment, from 1 */
    size_t started;
    size_t done;
    size_t failed;
    uint64_t *failed_seeds; /* The seed of each failed trial. */
    /* of the first failure, or else of the largest sample */
    uint64_t worst_seed;
    char why[JOB_TEXT_BYTES];
    char *output; /* of this trial */
    double largest; /* sample */
    double *samples; /* sorted by tally_sort */
    size_t samples_count;
    size_t samples_capacity;
    uint64_t counts[EXPERIMENT_EVENTS_MAX]; /* The totals of the trials that ran to the end. */
    double seconds; /* of work */
};

void tally_close(struct tally *t);
void tally_add(struct tally *t, const struct job_result *result);
void tally_sort(struct tally *t);

/* Percentile of the sorted samples: the least one that is not below this share of them;
 * 0 without samples. */
double tally_at(const struct tally *t, double share);

/* No trial failed, the samples are within the bound, and a thorough run has seen every event. Needs
 * sorted samples. */
bool tally_has_held(const struct tally *t);

/* The table: its head, and a row, with a replay command for each failed trial. */
void tally_print_head(FILE *to);
void tally_print(const struct tally *t, FILE *to);

/* A row as one line of JSON, for curves.py. */
void tally_print_json(const struct tally *t, FILE *to);
