/* The gossip traffic of an idle cluster, including what encryption, UDP and IPv4 would add.
 *
 * The nodes do not really encrypt. Encrypting nodes repeat their first exchange with each member
 * (gossip/sealing.h), so the traffic of a large cluster would need minutes to settle. */
#include "tests/sim/experiments/experiment.h"

enum {
    HEADER_BYTES = GOSSIP_ENVELOPE_BYTES + 8 + 20,
    QUIET_INTERVALS = 10, /* The time between the last change and the measurement. */
};

/* The short window of the failure detector saves memory, and does not affect the traffic. */
static void tune(struct node_options *o)
{
    o->keys = NULL;
    o->gossip.phi.window = 16;
}

/* Returns the kilobytes that the average node has sent so far. */
static double sent_kilobytes(const struct world *w)
{
    struct world_traffic all = world_traffic(w, 0);

    return (double)(all.bytes + all.packets * HEADER_BYTES) / 1000.0 / (double)w->options.nodes;
}

static void run_idle(struct trial *t)
{
    const struct world_options options = {.is_aged = true,
            .link = {.delay_us = 200, .jitter_us = 300},
            .node_template = harness_settings(500, tune)};
    struct world *w = trial_world(t, &options);
    uint64_t ms = trial_row(t)->ms;

    if (trial_within(t, w, world_agrees, 0, SETTLING_MS, "the cluster forms")) {
        double before;

        world_run_intervals(w, QUIET_INTERVALS);
        before = sent_kilobytes(w);
        world_run(w, ms);
        trial_measure(t, (sent_kilobytes(w) - before) * 1000.0 / (double)ms);
        (void)trial_claim(t, world_agrees(w, 0), "the idle cluster has lost a member");
    }
    world_free(w);
}

static const struct experiment_row rows_of_idle[] = {
        {NULL, 10, 0, 5000, 0, 1, false},
        {NULL, 100, 0, 5000, 11, 1, true},
};

const struct experiment traffic_experiments[] = {
        {.name = "idle-traffic",
                .promise = "P7",
                .claim = "an idle node among 100 sends about 10 kB/s, also after a month",
                .unit = "kB/s",
                .share = 1,
                .run = run_idle,
                EXPERIMENT_ROWS(rows_of_idle)},
        {.name = NULL},
};
