/* Failure detection: dead nodes are detected quickly (P2), and live nodes are not
 * declared dead (P3). */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/experiments/experiment.h"

enum {
    VICTIMS = 3, /* of one trial in a large cluster */
    HASTY_INTERVALS = 6, /* no silence is taken for a death everywhere sooner */
    ABSENCES = 20, /* of one trial */
    MINUTE_MS = 60000,
    HOUR_MS = 60 * MINUTE_MS,
    HASTE_MS = 5 * MINUTE_MS,
};

static void claim_no_false_deaths(struct trial *t, struct world *w)
{
    (void)trial_claim(t, world_false_deaths(w) == 0, "%zu were found dead that were alive",
            world_false_deaths(w));
}

/* --- detection ----------------------------------------------------------------- */

/* A way to lose a node, and to bring it back. */
struct strike {
    void (*strikes)(struct world *w, uint64_t node);
    void (*mends)(struct world *w, uint64_t node);
    bool goes_on; /* and runs its failure detector */
    bool closes_ports; /* its system refuses connections, which proves its death */
};

static void measure_death(
        struct trial *t, struct world *w, uint64_t victim, const struct strike *strike)
{
    uint64_t start_ms = world_now_ms(w);
    double took;

    if (trial_within(t, w, world_agrees_down, victim, MINUTE_MS, "every survivor finds it dead")) {
        took = trial_intervals(w, world_now_ms(w) - start_ms);
        trial_measure(t, took);
        (void)trial_claim(t, strike->closes_ports || took > HASTY_INTERVALS,
                "a silence of %.1f intervals was a death to all", took);
    }
}

static bool is_alone(struct world *w, uint64_t node)
{
    return gossip_live_count(&world_node(w, node)->gossip) == 0;
}

/* All nodes but the first, which is the seed, in turn. A node that has just returned has
 * few heartbeats, so its next death takes up to three intervals longer. Hence the pauses
 * between two deaths. */
static void run_deaths(struct trial *t, const struct strike *strike)
{
    struct world *w = trial_settled(t, NULL);
    uint64_t victims = trial_row(t)->nodes > 5 ? VICTIMS : 1;

    for (uint64_t victim = 2; victim < 2 + victims; victim++) {
        strike->strikes(w, victim);
        measure_death(t, w, victim, strike);
        /* the victim has declared others dead, too */
        world_run_intervals(w, 5);
        (void)trial_claim(t, !strike->goes_on || is_alone(w, victim),
                "the isolated node still has live members");
        strike->mends(w, victim);
        (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "the victim is back");
        world_run_intervals(w, 20 + prng_below(trial_chance(t), 9));
    }
    claim_no_false_deaths(t, w);
    trial_end(t, w);
}

static void kill_process(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_KILL);
}

static void restart(struct world *w, uint64_t node)
{
    world_restart(w, node, false);
}

static void run_crashes(struct trial *t)
{
    run_deaths(t, &(struct strike){kill_process, restart, false, true});
}

static void run_one_way_loss(struct trial *t)
{
    run_deaths(t, &(struct strike){world_isolate, world_rejoin, true, false});
}

static void run_stops(struct trial *t)
{
    run_deaths(t, &(struct strike){harness_pause, harness_resume, false, false});
}

static const struct experiment_row rows_of_deaths[] = {
        {NULL, 3, 0, 0, 12, 6, false},
        {NULL, 10, 0, 0, 12, 4, false},
        {NULL, 30, 0, 0, 12, 3, false},
        {NULL, 100, 0, 0, 12, 1, false},
        {NULL, 3, 0.1, 0, 12, 6, false},
        {NULL, 10, 0.1, 0, 12, 4, false},
        {NULL, 30, 0.1, 0, 12, 3, false},
        {NULL, 100, 0.1, 0, 12, 2, true},
};

/* With loss, a question or its answer may have to be repeated. */
static const struct experiment_row rows_of_crashes[] = {
        {NULL, 3, 0, 0, 2, 6, false},
        {NULL, 10, 0, 0, 2, 4, false},
        {NULL, 30, 0, 0, 2.5, 3, false},
        {NULL, 100, 0, 0, 3, 1, false},
        {NULL, 3, 0.1, 0, 3, 6, false},
        {NULL, 10, 0.1, 0, 3, 4, false},
        {NULL, 30, 0.1, 0, 3, 3, false},
        {NULL, 100, 0.1, 0, 4, 2, true},
};

/* --- accuracy -------------------------------------------------------------------- */

static void run_hour(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);

    world_run(w, trial_row(t)->ms);
    trial_measure(t, (double)world_false_deaths(w));
    claim_no_false_deaths(t, w);
    trial_end(t, w);
}

static const struct experiment_row rows_of_hours[] = {
        {"an hour", 3, 0.3, HOUR_MS, 0, 2, false},
        {"10 min", 10, 0, HOUR_MS / 6, 0, 2, false},
        {"10 min", 10, 0.1, HOUR_MS / 6, 0, 2, false},
        {"10 min", 10, 0.3, HOUR_MS / 6, 0, 2, false},
        {"an hour", 10, 0, HOUR_MS, 0, 2, true},
        {"an hour", 10, 0.1, HOUR_MS, 0, 2, true},
        {"an hour", 50, 0.3, HOUR_MS, 0, 1, true},
};

/* A short pause causes no false death. */
static void run_short_pauses(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);
    uint64_t interval_ms = world_interval_ms(w);

    for (size_t i = 0; i < 10; i++) {
        uint64_t node = trial_any_node(t);

        world_apply(w, node, WORLD_PAUSE);
        world_run(w, 5 * interval_ms);
        (void)trial_claim(
                t, world_agrees_up(w, node), "a pause of five intervals was taken for a death");
        world_apply(w, node, WORLD_RESUME);
        world_run(w, 10 * interval_ms);
    }
    (void)trial_claim(t, world_agrees(w, 0), "a node is not back");
    claim_no_false_deaths(t, w);
    trial_end(t, w);
}

static const struct experiment_row rows_of_naps[] = {
        {"5 intervals", 2, 0, 0, 0, 6, false},
        {"5 intervals", 3, 0, 0, 0, 6, false},
        {"5 intervals", 5, 0, 0, 0, 6, false},
        {"5 intervals", 10, 0, 0, 0, 4, false},
        {"5 intervals", 50, 0, 0, 0, 1, false},
};

/* A pause of the host pauses all nodes. */
static void run_common_sleep(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);

    for (uint64_t node = 1; node <= trial_row(t)->nodes; node++) {
        world_apply(w, node, WORLD_PAUSE);
    }
    world_run(w, trial_row(t)->ms);
    for (uint64_t node = 1; node <= trial_row(t)->nodes; node++) {
        world_apply(w, node, WORLD_RESUME);
    }
    world_run(w, 30 * world_interval_ms(w));
    (void)trial_claim(t, world_false_deaths(w) == 0, "%zu were found dead after all had slept",
            world_false_deaths(w));
    trial_end(t, w);
}

static const struct experiment_row rows_of_sleep[] = {
        {"10 s, all at once", 3, 0, 10000, 0, 6, false},
        {"5 min, all at once", 10, 0, 5 * MINUTE_MS, 0, 4, false},
        {"1 h, all at once", 30, 0, 60 * MINUTE_MS, 0, 2, false},
};

/* After a pause of any length, a node declares no other node dead. */
static void run_late_observer(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);

    world_apply(w, 2, WORLD_PAUSE);
    world_run(w, trial_row(t)->ms);
    (void)trial_claim(t, world_agrees_down(w, 2), "a node that is away for so long counts as live");
    world_apply(w, 2, WORLD_RESUME);
    (void)trial_within(t, w, world_agrees, 0, 10 * world_interval_ms(w), "the paused node is back");
    claim_no_false_deaths(t, w);
    trial_end(t, w);
}

static const struct experiment_row rows_of_late_observers[] = {
        {"a minute", 2, 0, MINUTE_MS, 0, 6, false},
        {"a minute", 3, 0, MINUTE_MS, 0, 6, false},
        {"a minute", 10, 0, MINUTE_MS, 0, 4, false},
};

/* --- reports after a pause --------------------------------------------------- */

/* Room for all processes of all nodes. */
static void many_lives(struct node_options *o)
{
    o->gossip.members_max = 1000;
}

/* Pauses one node for about the detection time. Returns whether it was declared dead.
 * The node may learn this afterwards and continue with another generation. */
static bool run_absence(struct trial *t, struct world *w, uint64_t node)
{
    uint64_t interval_ms = world_interval_ms(w);
    uint64_t away_ms = prng_below(trial_chance(t), 12 * interval_ms);
    size_t before = world_late_reports(w, node);
    bool was_declared_dead;
    size_t done;

    world_apply(w, node, WORLD_PAUSE);
    world_run(w, away_ms);
    was_declared_dead = world_was_declared_dead(w, node);
    world_apply(w, node, WORLD_RESUME);
    world_run_intervals(w, 4);
    done = world_late_reports(w, node) - before;
    was_declared_dead = was_declared_dead || world_was_declared_dead(w, node);
    (void)trial_claim(t, done <= (away_ms > 5 * interval_ms ? 1 : 0),
            "away for %d ms, a node was done of it %zu times", (int)away_ms, done);
    (void)trial_claim(t, done == 1 || !was_declared_dead,
            "away for %d ms, a node was found dead and not done of it", (int)away_ms);
    return was_declared_dead;
}

/* Pauses of random length at random moments. A node that was declared dead meanwhile
 * receives a report in time. Up to five intervals it needs none. */
static void run_absences(struct trial *t)
{
    struct world *w = trial_settled(
            t, &(struct world_options){.node_template = harness_settings(500, many_lives)});
    size_t convictions = 0;

    for (size_t i = 0; i < ABSENCES; i++) {
        uint64_t node = trial_any_node(t);

        convictions += run_absence(t, w, node) ? 1 : 0;
        world_apply(w, node, WORLD_KILL);
        world_restart(w, node, false);
        (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "all nodes agree on the members");
        world_run(w, 10000 + prng_below(trial_chance(t), 1000));
    }
    trial_measure(t, (double)convictions);
    (void)trial_claim(t, convictions > 0, "no node was declared dead, so nothing was tested");
    trial_end(t, w);
}

static const struct experiment_row rows_of_absences[] = {
        {"up to 12 intervals", 2, 0, 0, 0, 3, false},
        {"up to 12 intervals", 3, 0, 0, 0, 3, false},
        {"up to 12 intervals", 5, 0, 0, 0, 3, false},
        {"up to 12 intervals", 10, 0, 0, 0, 2, false},
};

/* --- the measure itself ------------------------------------------------------------ */

static void be_rash(struct node_options *o)
{
    o->gossip.phi.threshold = 2.0;
}

static void be_hasty(struct node_options *o)
{
    o->gossip.phi.threshold = 3.0;
}

static void be_brisk(struct node_options *o)
{
    o->gossip.phi.threshold = 4.0;
}

/* phi 2 declares live nodes dead under loss, and phi 8 does not. */
static void run_low_phi(struct trial *t)
{
    static void (*const tunes[])(struct node_options * o) = {
            [2] = be_rash, [3] = be_hasty, [4] = be_brisk, [8] = trial_often};
    int phi = atoi(trial_row(t)->what + strlen("phi "));
    struct world *w = trial_world(
            t, &(struct world_options){.node_template = harness_settings(500, tunes[phi])});
    size_t deaths;

    (void)world_within(w, world_agrees, 0, SETTLING_MS);
    world_reset_false_deaths(w);
    world_run(w, trial_row(t)->ms);
    deaths = world_false_deaths(w);
    trial_measure(t, (double)deaths * (double)HOUR_MS / (double)trial_row(t)->ms);
    (void)trial_claim(t, phi != 2 || deaths > 0,
            "phi 2 caused no false death under 30 %% loss: is the counter "
            "broken?");
    (void)trial_claim(t, phi != 8 || deaths == 0, "%zu were found dead that were alive", deaths);
    trial_end(t, w);
}

static const struct experiment_row rows_of_haste[] = {
        {"phi 2", 3, 0.3, HASTE_MS, 0, 2, false},
        {"phi 2", 10, 0.3, HASTE_MS, 0, 2, false},
        {"phi 2", 30, 0.3, HASTE_MS, 0, 2, true},
        {"phi 3", 3, 0.3, HASTE_MS, 0, 2, false},
        {"phi 3", 10, 0.3, HASTE_MS, 0, 2, false},
        {"phi 3", 30, 0.3, HASTE_MS, 0, 2, true},
        {"phi 4", 3, 0.3, HASTE_MS, 0, 2, false},
        {"phi 4", 10, 0.3, HASTE_MS, 0, 2, false},
        {"phi 4", 30, 0.3, HASTE_MS, 0, 2, true},
        {"phi 8", 3, 0.3, HASTE_MS, 0, 2, false},
        {"phi 8", 10, 0.3, HASTE_MS, 0, 2, false},
        {"phi 8", 30, 0.3, HASTE_MS, 0, 2, false},
};

const struct experiment failure_experiments[] = {
        {.name = "crash",
                .promise = "P2",
                .claim = "a node whose process was killed is dead on every "
                         "survivor within 2 intervals, or 4 with many nodes "
                         "and loss",
                .unit = "intervals",
                .share = 1.0,
                .run = run_crashes,
                EXPERIMENT_ROWS(rows_of_crashes)},
        {.name = "blackhole",
                .promise = "P2",
                .claim = "one whose packets all vanish is dead on every "
                         "survivor within 12 intervals, and so are the "
                         "others to it",
                .unit = "intervals",
                .share = 1.0,
                .run = run_one_way_loss,
                EXPERIMENT_ROWS(rows_of_deaths)},
        {.name = "stop",
                .promise = "P2",
                .claim = "so is one that is stopped and answers nothing",
                .unit = "intervals",
                .share = 1.0,
                .run = run_stops,
                EXPERIMENT_ROWS(rows_of_deaths)},
        {.name = "accuracy",
                .promise = "P3",
                .claim = "no live node is declared dead in an hour, despite "
                         "loss",
                .unit = "false deaths",
                .share = 1.0,
                .run = run_hour,
                EXPERIMENT_ROWS(rows_of_hours)},
        {.name = "nap",
                .promise = "P3",
                .claim = "a pause of five intervals is no death",
                .run = run_short_pauses,
                EXPERIMENT_ROWS(rows_of_naps)},
        {.name = "sleep",
                .promise = "P3",
                .claim = "a simultaneous pause of all nodes causes no death",
                .run = run_common_sleep,
                EXPERIMENT_ROWS(rows_of_sleep)},
        {.name = "late",
                .promise = "P3",
                .claim = "after a long pause a node declares no other dead",
                .run = run_late_observer,
                EXPERIMENT_ROWS(rows_of_late_observers)},
        {.name = "done",
                .promise = "P3",
                .claim = "a node that was declared dead during a pause is told",
                .unit = "deaths",
                .share = 1.0,
                .run = run_absences,
                EXPERIMENT_ROWS(rows_of_absences)},
        {.name = "haste",
                .promise = "P3",
                .claim = "phi 2 declares live nodes dead, and phi 8 does not",
                .unit = "deaths an hour",
                .share = 1.0,
                .run = run_low_phi,
                EXPERIMENT_ROWS(rows_of_haste)},
        {.name = NULL},
};
