/* Exactly-once stages while sources, sinks, nodes, hosts, connections and disks fail at random
 * (P14), while the members of the cluster change as well (P15), and with fixed partitions (P17).
 * The simulator checks each file, epoch and vote throughout the run. Each trial ends with faults
 * that last, during which commits must continue (lasting.h). P14 and P15 include jobs that list their
 * sources (listed_jobs.h). */
#include "tests/sim/commits/commits.h"
#include "tests/sim/commits/partitions.h"
#include "tests/sim/experiments/experiment.h"

enum {
    ALIGN_MS = 3000,
    STORE_US = 20000,
    SHORT_IDLE_MS = 100,
    /* The partitioned runs have no listed jobs, so those events come last. */
    FIRST_LISTED = LASTING_EVENTS + PRESENCE_EVENTS,
};

static const char *const event_names[FIRST_LISTED + LISTED_EVENTS] = {
        [LASTING_SLOW_NODE] = "times one node's disk was slow",
        [LASTING_SLOW_NODES] = "times all nodes' disks were slow",
        [LASTING_SLOW_SINK] = "times one sink's disk was slow",
        [LASTING_SLOW_SINKS] = "times all sinks' disks were slow",
        [LASTING_ONE_WAY_SPLIT] = "splits with one-way links",
        [LASTING_TWO_WAY_SPLIT] = "splits without one-way links",
        [LASTING_SEED_REPLACED] = "replacements of all seeds",
        [LASTING_EXPECT_TOO_LOW] = "replacements with too low an expect",
        [LASTING_TORN_ENTRY] = "torn entries of the journal",
        [LASTING_CHECKED_SLOW_DISKS] = "checks of progress with slow disks",
        [LASTING_CHECKED_SPLIT] = "checks of progress during a split",
        [LASTING_CHECKED_SEEDS] = "checks of progress after a replacement",
        [LASTING_EVENTS + PRESENCE_STEPPED_ASIDE] = "times an idle node stepped aside",
        [LASTING_EVENTS + PRESENCE_RETURNED] = "times such a node returned",
        [LASTING_EVENTS + PRESENCE_ELECTION] = "elections while a node was aside",
        [LASTING_EVENTS + PRESENCE_NEW_VOTERS] = "changes of the voters while a node was aside",
        [LASTING_EVENTS + PRESENCE_SPLIT] = "requests to step aside or return during a split",
        [FIRST_LISTED + LISTED_JOB_ENDED] = "listed jobs that all their sinks ended",
        [FIRST_LISTED + LISTED_PARTITIONED_JOB_ENDED] = "such jobs with fixed partitions",
        [FIRST_LISTED + LISTED_LATE_SINK] = "sinks that started after a listed source had finished",
        [FIRST_LISTED + LISTED_LATE_SOURCE] =
                "listed sources that started after a sink had attached",
        [FIRST_LISTED + LISTED_SINK_RESTARTED] = "restarts of failed sinks of jobs",
        [FIRST_LISTED + LISTED_SOURCE_RESTARTED] = "restarts of failed listed sources",
        [FIRST_LISTED + LISTED_BESIDE_OTHER_SOURCE] = "jobs that ended beside another source",
        [FIRST_LISTED + LISTED_BESIDE_OTHER_JOB] = "jobs that overlapped with another job",
        [FIRST_LISTED + LISTED_EMPTY_RERUN] = "reruns that finished without a new record",
        [FIRST_LISTED + LISTED_LONGER_RERUN] = "reruns that finished with new records",
        [FIRST_LISTED + LISTED_FAILED_RERUN] = "reruns that failed",
};

/* Half of the clusters set `expect` to their initial size, and half limit the number of voters. In
 * half of them, idle nodes step aside much sooner than usual, so that they do so more often. */
static struct node_options any_settings(struct trial *t, uint64_t initial)
{
    static const uint32_t limits[] = {1, 3, 5, 5};
    struct prng *chance = trial_chance(t);
    struct node_options settings =
            commits_settings(prng_below(chance, 2) == 0 ? (uint32_t)initial : 0, ALIGN_MS);

    settings.voters_max = limits[prng_below(chance, 4)];
    settings.is_cluster_new = false;
    settings.idle_ms = prng_below(chance, 2) == 0 ? SHORT_IDLE_MS : 0;
    return settings;
}

/* Every third cluster has one more node, which has no disk (diskless.h). */
static struct world_options options_of(struct trial *t, const struct node_options *settings)
{
    size_t diskless = prng_below(trial_chance(t), 3) == 0 ? 1 : 0;

    return (struct world_options){.nodes = trial_row(t)->nodes + diskless,
            .diskless_nodes = diskless,
            .link = {.delay_us = 200, .jitter_us = 300, .loss = trial_row(t)->loss},
            .has_disk = true,
            .store_us = STORE_US,
            .node_template = settings};
}

static void check_lasting_faults(struct trial *t, struct trouble *trouble,
        struct lasting_counts *counts, bool has_partitions)
{
    if (trouble->nodes > 1) {
        lasting_check(trouble, counts, has_partitions, trial_row(t)->loss);
    }
    for (size_t i = 0; i < LASTING_EVENTS; i++) {
        trial_count(t, i, counts->of[i]);
    }
    for (size_t i = 0; i < PRESENCE_EVENTS; i++) {
        trial_count(t, LASTING_EVENTS + i, recvs_of(trouble->w)->presence.counts[i]);
    }
}

static void end(struct trial *t, struct commits *c)
{
    commits_end(c);
    for (size_t i = 0; i < LISTED_EVENTS; i++) {
        trial_count(t, FIRST_LISTED + i, c->jobs.counts[i]);
    }
    check_lasting_faults(t, &c->trouble, &c->counts, false);
    trial_heal(t, c->w);
    recvs_check_end(&c->all);
    world_free(c->w);
    recvs_close(&c->all);
}

static void run_faults(struct trial *t)
{
    struct node_options settings = any_settings(t, trial_row(t)->nodes);
    struct world_options options = options_of(t, &settings);
    struct commits c;

    commits_begin(&c, trial_settled(t, &options));
    commits_run(&c, trial_row(t)->ms);
    end(t, &c);
}

/* The cluster starts with some of the row's nodes, and grows to all of them. It has up to three
 * zones. */
static void run_members(struct trial *t)
{
    const struct experiment_row *row = trial_row(t);
    uint64_t initial = trial_any_node(t);
    uint64_t procedure = prng_below(trial_chance(t), 3);
    struct node_options settings = any_settings(t, initial);
    struct world_options options = options_of(t, &settings);
    struct world *w;
    struct commits c;

    options.zones = prng_below(trial_chance(t), 4);
    w = trial_world(t, &options);
    for (uint64_t i = 0, first = trial_any_node(t); i < row->nodes - initial; i++) {
        world_hold(w, 1 + (first + i) % row->nodes);
    }
    commits_begin(&c, w);
    c.changes_members = true;
    commits_run(&c, row->ms / 2);
    if (procedure > 0) {
        commits_perform(&c, procedure == 1 ? operator_shrink : operator_recover);
    }
    commits_run(&c, row->ms / 2);
    end(t, &c);
}

/* The sample is the time until a stage commits again, once its missing partition is held. */
static void run_partitions(struct trial *t)
{
    const struct experiment_row *row = trial_row(t);
    struct node_options settings = any_settings(t, row->nodes);
    struct world_options options = options_of(t, &settings);
    struct partitions p;

    partitions_begin(&p, trial_world(t, &options));
    p.changes_members = prng_below(trial_chance(t), 3) == 0;
    partitions_run(&p, row->ms);
    trial_measure(t, (double)partitions_interrupt(&p));
    partitions_end(&p);
    check_lasting_faults(t, &p.trouble, &p.counts, true);
    recvs_check_end(&p.all);
    world_free(p.w);
    recvs_close(&p.all);
}

static const struct experiment_row partition_rows[] = {
        {"15 s of faults", 3, 0, 15000, PARTITIONS_RESUME_MS, 30, false},
        {"40 s of faults", 5, 0.1, 40000, PARTITIONS_RESUME_MS, 10, false},
};

static const struct experiment_row rows[] = {
        {"20 s of faults", 3, 0, 20000, 0, 20, false},
        {"20 s of faults", 5, 0.1, 20000, 0, 20, false},
        {"10 s of faults", 7, 0, 10000, 0, 10, false},
        {"a minute of faults", 7, 0, 60000, 0, 10, true},
};

const struct experiment commit_experiments[] = {
        {.name = "files",
                .promise = "P14",
                .claim = "each record of an exactly-once stage is in one file, "
                         "in order, and commits resume after any fault",
                .run = run_faults,
                .events = event_names,
                .events_count = FIRST_LISTED + LISTED_EVENTS,
                EXPERIMENT_ROWS(rows)},
        {.name = "voters",
                .promise = "P15",
                .claim = "records stay exactly-once while nodes are added, "
                         "removed, emptied and given up",
                .run = run_members,
                .events = event_names,
                .events_count = FIRST_LISTED + LISTED_EVENTS,
                EXPERIMENT_ROWS(rows)},
        {.name = "partitions",
                .promise = "P17",
                .claim = "all records of a key reach the same directory in order, "
                         "and commits resume within a second once all partitions are held",
                .unit = "ms",
                .share = 1,
                .run = run_partitions,
                .events = event_names,
                .events_count = FIRST_LISTED,
                EXPERIMENT_ROWS(partition_rows)},
        {.name = NULL},
};
