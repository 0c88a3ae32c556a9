/* Networks that drop IP fragments: datagrams above 1,472 bytes are lost. */
#include <stdio.h>
#include <string.h>

#include "tests/sim/experiments/experiment.h"

enum {
    PACKET_BYTES = 1472, /* of UDP payload, with an MTU of 1,500 */
    KEYS = 120, /* of VALUE_BYTES each: the most that a node may have */
    VALUE_BYTES = 8000,
};

/* Text that hardly compresses. */
static void fill(struct prng *chance, char value[static VALUE_BYTES + 1])
{
    for (size_t i = 0; i < VALUE_BYTES; i++) {
        value[i] = (char)('!' + prng_below(chance, 90));
    }
    value[VALUE_BYTES] = '\0';
}

static void write_a_full_state(struct trial *t, struct world *w, uint64_t node)
{
    char value[VALUE_BYTES + 1];
    char key[16];

    for (size_t i = 0; i < KEYS; i++) {
        (void)snprintf(key, sizeof(key), "key-%zu", i);
        fill(trial_chance(t), value);
        world_set(w, node, key, value);
    }
}

/* A node joins while another one has as many keys as it may have. */
static void run(struct trial *t, double refused)
{
    uint64_t last = trial_row(t)->nodes;
    struct world *w =
            trial_world(t, &(struct world_options){.link = {.delay_us = 1000,
                                                           .jitter_us = 29000,
                                                           .loss = trial_row(t)->loss,
                                                           .refused = refused,
                                                           .datagram_max_bytes = PACKET_BYTES}});
    uint64_t start_ms;

    (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "the cluster forms");
    world_apply(w, last, WORLD_KILL);
    write_a_full_state(t, w, 2);
    start_ms = world_now_ms(w);
    world_restart(w, last, false);
    if (trial_within(t, w, world_agrees, 0, SETTLING_MS, "all nodes know the new one") &&
            trial_within(t, w, world_converged, 0, SETTLING_MS, "the new node has all keys")) {
        trial_measure(t, trial_intervals(w, world_now_ms(w) - start_ms));
    }
    trial_end(t, w);
}

static void run_packets(struct trial *t)
{
    run(t, 0.0);
}

static void run_packets_alone(struct trial *t)
{
    run(t, 1.0);
}

static const struct experiment_row rows_of_packets[] = {
        {NULL, 3, 0, 0, 20, 4, false},
        {NULL, 30, 0, 0, 20, 2, false},
        {NULL, 200, 0, 0, 20, 1, true},
        {NULL, 10, 0.1, 0, 60, 2, false},
};

const struct experiment packet_experiments[] = {
        {.name = "packets",
                .promise = "P1",
                .claim = "a node that joins learns 1 MiB of keys where "
                         "fragments "
                         "are dropped",
                .unit = "intervals",
                .share = 1,
                .run = run_packets,
                EXPERIMENT_ROWS(rows_of_packets)},
        {.name = "packets-alone",
                .promise = "P1",
                .claim = "and where no TCP connection is let through either",
                .unit = "intervals",
                .share = 1,
                .run = run_packets_alone,
                EXPERIMENT_ROWS(rows_of_packets)},
        {.name = NULL},
};
