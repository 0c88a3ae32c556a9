/* Experiments: Weft's guarantees, measured in simulated clusters.
 *
 * An experiment has a claim and rows: the sizes and conditions that it runs with. A trial
 * is one row with one seed. It creates simulated clusters, causes faults, and reports
 * samples and failures:
 *
 *   static void run_crashes(struct trial *t)
 *   {
 *       struct world *w = trial_world(t, NULL);
 *
 *       world_apply(w, 2, WORLD_LOSE);
 *       if (trial_within(t, w, world_agrees_down, 2, 9000, "a death")) {
 *           trial_measure(t, ...);
 *       }
 *       trial_end(t, w);
 *   }
 *
 * `weft-sim` runs each row with many seeds, each trial in its own process. A violated
 * invariant ends the process and counts as a failure. A row holds if no trial failed and
 * the samples are within its bound. Equal seeds give equal trials.
 *
 * The guarantees are numbered: P1 convergence, P2 detection, P3 no false death,
 * P4 healing, P5 versions that never decrease, P6 records that are acknowledged or
 * reported as lost, P8 a checkpoint that is a cut, P9 one that ends in time, P11 leaving
 * without loss, P13 a new leader after a failure, P14 each record in one committed file,
 * P15 the same while nodes are added, removed, replaced or emptied, P17 all records of a key in
 * the directory of its fixed partition, P18 the records of a group between the right barriers,
 * P27 the messages of peers in order, with every gap reported, P28 peers that align barriers
 * and leave without a hang or a loss. */
#pragma once

#include "tests/sim/harness.h"

enum {
    SETTLING_MS = 120000, /* for a cluster to agree on its members */
    EXPERIMENT_EVENTS_MAX = 32,
    /* A row with this many trials holds only if each of the experiment's events has happened. */
    EXPERIMENT_THOROUGH_TRIALS = 100,
};

/* Fields without a meaning for the experiment are 0. */
struct experiment_row {
    const char *what; /* the condition in a few words; may be NULL */
    size_t nodes;
    double loss; /* of each datagram, 0 to 1 */
    uint64_t ms; /* duration of a fault or load */
    double bound; /* of the samples; 0: none */
    unsigned trials; /* number of seeds */
    bool is_slow; /* takes minutes: not part of --quick */
};

struct trial;

struct experiment {
    const char *name; /* on the command line */
    const char *promise; /* the guarantee: "P1" */
    const char *claim; /* a sentence */
    const char *unit; /* of the samples */
    double share; /* of the samples that must be within the bound; 1: all */
    void (*run)(struct trial *t);
    /* The names of the faults and checks that its trials count, if any. */
    const char *const *events;
    size_t events_count;
    const struct experiment_row *rows;
    size_t rows_count;
};

/* Both fields of the table. */
#define EXPERIMENT_ROWS(table) .rows = (table), .rows_count = sizeof(table) / sizeof((table)[0])

/* Each list ends with an experiment without a name. */
extern const struct experiment key_experiments[]; /* P1, P5 */
extern const struct experiment failure_experiments[]; /* P2, P3 */
extern const struct experiment partition_experiments[]; /* P4 */
extern const struct experiment churn_experiments[];
extern const struct experiment record_experiments[]; /* P6, P11 */
extern const struct experiment checkpoint_experiments[]; /* P8, P9, P13 */
extern const struct experiment commit_experiments[]; /* P14, P15, P17 */
extern const struct experiment group_experiments[]; /* P18 */
extern const struct experiment peer_experiments[]; /* P27, P28 */
extern const struct experiment full_stage_experiments[]; /* P9 and P14 on full links */
extern const struct experiment full_mesh_experiments[]; /* P18 and P27 on full links */
extern const struct experiment packet_experiments[]; /* no IP fragments */
extern const struct experiment traffic_experiments[];

/* --- within a trial --- */

const struct experiment_row *trial_row(const struct trial *t);

/* A random number generator for the experiment. */
struct prng *trial_chance(struct trial *t);

/* A new world. `nodes`, `seed` and `link` are set if they are 0 in `options`: to the size
 * of the row, the seed of the trial, and a link with the loss of the row, a delay of 1 to
 * 30 ms and 2 % duplicates. `node_template` is by default changed by trial_often. */
struct world *trial_world(struct trial *t, const struct world_options *options);

/* Makes a checkpoint every ten seconds. */
void trial_often(struct node_options *o);

/* The same, 20 intervals after all nodes agree on the members. Up to 100 nodes have
 * streams. */
struct world *trial_settled(struct trial *t, const struct world_options *options);

/* A random node of the row. */
uint64_t trial_any_node(struct trial *t);

/* Ends all faults. Fails the trial unless all nodes then agree on members and keys, commit
 * a checkpoint, and deliver records. */
void trial_heal(struct trial *t, struct world *w);
/* The same; also frees the world. */
void trial_end(struct trial *t, struct world *w);

/* Reports a sample. */
void trial_measure(struct trial *t, double value);

/* Reports how often the experiment's event with this index has happened. */
void trial_count(struct trial *t, size_t event, uint64_t count);

/* Fails the trial with this sentence if `is_so` is false. Returns `is_so`. */
bool trial_claim(struct trial *t, bool is_so, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* world_within, as a claim. */
bool trial_within(struct trial *t, struct world *w, world_condition *claim, uint64_t about,
        uint64_t ms, const char *what);

/* Converts milliseconds into gossip intervals of this world. */
double trial_intervals(const struct world *w, uint64_t ms);
