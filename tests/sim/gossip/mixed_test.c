/* Clusters of mixed protocol versions: docs/internals/gossip.md, "Versions".
 *
 * An old node (chitchat before 0.12) is simulated by a Weft node on v0 behind a
 * network that drops V1 to it. Old nodes and newer chitchat nodes lack the key
 * that identifies a Weft node. */
#include "base/macros.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    LONG_MINUTES = 11, /* longer than the ten minutes of a refusal */
    UPGRADES = 1,
};

enum kind {
    OLD, /* chitchat 0.10 */
    NEW, /* chitchat 0.13 that opens in V0 */
    WEFT_V0,
    WEFT_V1,
    WEFT_AUTO,
    KINDS,
};

/* Takes effect at the next start. */
static void be(struct world *w, uint64_t node, enum kind kind)
{
    static const enum gossip_protocol PROTOCOLS[KINDS] = {[OLD] = GOSSIP_PROTOCOL_V0,
            [NEW] = GOSSIP_PROTOCOL_V0,
            [WEFT_V0] = GOSSIP_PROTOCOL_V0,
            [WEFT_V1] = GOSSIP_PROTOCOL_V1,
            [WEFT_AUTO] = GOSSIP_PROTOCOL_AUTO};

    world_set_protocol(w, node, PROTOCOLS[kind], kind != OLD);
    world_set_plain(w, node, kind < WEFT_V0);
}

/* For a stopped node. Removes the key that only Weft nodes have, before other
 * nodes can read it. */
static void start(struct world *w, uint64_t node, enum kind kind)
{
    be(w, node, kind);
    world_restart(w, node, false);
    if (kind < WEFT_V0) {
        world_delete(w, node, "weft:protocol");
    }
    world_set(w, node, "key", "value");
}

static void replace(struct world *w, uint64_t node, enum kind kind)
{
    world_apply(w, node, WORLD_KILL);
    start(w, node, kind);
}

/* No member is removed in these tests, however often nodes restart. */
static void with_room(struct node_options *options)
{
    options->gossip.members_max = 200;
}

/* `kinds` is indexed by node; the first one is at 0. */
static struct world *mixed(const enum kind *kinds, size_t nodes, double loss, uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = nodes,
            .seed = seed,
            .seeds = 1,
            .link = {.loss = loss, .doubled = 0.02, .delay_us = 1000, .jitter_us = 29000},
            .node_template = harness_settings(500, with_room)});

    for (uint64_t node = 1; node <= nodes; node++) {
        world_hold(w, node);
    }
    for (uint64_t node = 1; node <= nodes; node++) {
        start(w, node, kinds[node - 1]);
        world_run(w, prng_below(world_rng(w), 2 * 500 / nodes));
    }
    return w;
}

static const enum kind EVERY_KIND[] = {
        OLD, NEW, WEFT_V0, WEFT_V1, WEFT_AUTO, OLD, NEW, WEFT_V0, WEFT_V1, WEFT_AUTO, WEFT_AUTO};

enum {
    EVERY_KIND_COUNT = COUNT_OF(EVERY_KIND),
    MINUTE_MS = 60000,
};

/* Only nodes on `v1` sent V1 to old nodes: in the early rounds after their start, and then no more
 * than three times in ten minutes to each address. */
static void assert_few_unanswered_v1_syns(struct world *w, const enum kind *kinds, size_t nodes)
{
    uint64_t holds = 1 + world_now_ms(w) / GOSSIP_FALLBACK_MS;

    for (uint64_t from = 1; from <= nodes; from++) {
        for (uint64_t to = 1; to <= nodes; to++) {
            size_t unread = world_dropped_v1(w, from, to);

            assert_true(unread == 0 || kinds[from - 1] == WEFT_V1);
            /* The network duplicates some datagrams. */
            assert_true(unread <= GOSSIP_EARLY_ROUNDS + 2 * GOSSIP_MISSES_MAX * holds);
        }
    }
}

static uint64_t syns_sent(struct world *w, uint64_t node, enum gossip_version version)
{
    return world_node(w, node)->gossip.counters.sent_syns[version];
}

TEST(nodes_of_every_protocol_see_each_other_live)
{
    struct world *w = mixed(EVERY_KIND, EVERY_KIND_COUNT, 0.0, 140);

    assert_true(world_within(w, world_agrees, 0, 10000));
    assert_true(world_within(w, world_converged, 0, 5000));
    for (uint64_t node = 1; node <= EVERY_KIND_COUNT; node++) {
        enum kind kind = EVERY_KIND[node - 1];

        assert_int_equal(syns_sent(w, node, GOSSIP_V1) > 0, kind == WEFT_V1 || kind == WEFT_AUTO);
    }
    world_free(w);
}

TEST(mixed_protocols_stay_live_for_eleven_minutes)
{
    static const double LOSSES[] = {0.3, 0.1, 0.0};

    for (size_t k = 0; k < (repeat_is_long() ? 3 : 1); k++) {
        struct world *w = mixed(EVERY_KIND, EVERY_KIND_COUNT, LOSSES[k], 1400 + k);

        assert_true(world_within(w, world_agrees, 0, MINUTE_MS));
        world_reset_false_deaths(w);
        for (uint64_t i = 0; i < 6 * LONG_MINUTES; i++) {
            world_probe(w, 1 + i % EVERY_KIND_COUNT);
            world_run(w, 10000);
        }
        print_message("loss %.1f: a write took p99 %.1f s\n", LOSSES[k],
                (double)world_probe_ms(w, 0.99) / 1000.0);
        assert_int_equal(world_false_deaths(w), 0);
        assert_true(world_probe_ms(w, 0.99) <= (LOSSES[k] > 0.2 ? 8 : 4) * world_interval_ms(w));
        assert_few_unanswered_v1_syns(w, EVERY_KIND, EVERY_KIND_COUNT);
        world_free(w);
    }
}

/* Runs six nodes with random faults of every kind, all derived from the
 * seed. */
static struct world *run_random_faults(const enum kind *kinds, uint64_t seed)
{
    struct world *w = mixed(kinds, 6, 0.1, seed);

    world_run(w, 20000);
    world_delete(w, 1, "key");
    replace(w, 5, kinds[4]);
    world_run(w, 20000);
    world_apply(w, 4, WORLD_KILL);
    world_set(w, 2, "key", "another");
    world_run(w, 20000);
    world_isolate(w, 1);
    world_run(w, 15000);
    world_rejoin(w, 1);
    replace(w, 1, kinds[0]);
    world_run(w, MINUTE_MS);
    return w;
}

/* The clusters send equal datagrams at all times. */
TEST(one_auto_node_among_old_ones_sends_the_same_bytes_as_v0)
{
    for (uint64_t place = 1; place <= 6; place++) {
        uint64_t prints[2];

        for (size_t k = 0; k < 2; k++) {
            enum kind kinds[6] = {OLD, OLD, OLD, OLD, OLD, OLD};
            struct world *w;

            kinds[place - 1] = k == 0 ? WEFT_V0 : WEFT_AUTO;
            w = run_random_faults(kinds, 1260 + place);
            prints[k] = world_fingerprint(w);
            assert_true(place == 4 || syns_sent(w, place, GOSSIP_V0) > 100);
            world_free(w);
        }
        assert_true(prints[0] == prints[1]);
    }
}

TEST(several_auto_nodes_send_v1_to_each_other_and_v0_to_old_ones)
{
    const enum kind kinds[6] = {OLD, WEFT_AUTO, WEFT_AUTO, OLD, WEFT_AUTO, OLD};
    struct world *w = run_random_faults(kinds, 1261);

    for (uint64_t from = 1; from <= 6; from++) {
        for (uint64_t to = 1; to <= 6; to++) {
            assert_int_equal(world_dropped_v1(w, from, to), 0);
        }
    }
    assert_true(syns_sent(w, 2, GOSSIP_V0) > 100);
    assert_true(syns_sent(w, 2, GOSSIP_V1) > 100);
    world_free(w);
}

/* Upgrades, and some downgrades. */
TEST(cluster_converges_after_any_replacement)
{
    for (uint64_t seed = 0; seed < repeated(UPGRADES); seed++) {
        enum kind kinds[7] = {OLD, OLD, OLD, OLD, OLD, OLD, OLD};
        struct world *w = mixed(kinds, 7, 0.1, 1410 + seed);
        struct prng *chance = world_rng(w);

        for (int i = 0; i < 30; i++) {
            uint64_t node = 1 + prng_below(chance, 7);

            replace(w, node, (enum kind)prng_below(chance, KINDS));
            world_run(w, 1 + prng_below(chance, 8000));
        }
        world_heal(w);
        assert_true(world_within(w, world_agrees, 0, 20000));
        assert_true(world_within(w, world_converged, 0, 5000));
        world_free(w);
    }
}

/* The new node knows no other, so only our own Syns can find it. */
TEST(older_program_at_an_address_is_live_soon)
{
    static const enum kind KINDS_OF_PEERS[] = {WEFT_V0, WEFT_V1, WEFT_AUTO};

    for (size_t i = 0; i < 3; i++) {
        enum kind kinds[2] = {WEFT_AUTO, KINDS_OF_PEERS[i]};
        struct world *w = mixed(kinds, 2, 0.0, 1411 + i);

        assert_true(world_within(w, world_agrees, 0, 10000));
        world_run_intervals(w, 5);
        assert_true(syns_sent(w, 1, GOSSIP_V1) > 0);
        world_apply(w, 2, WORLD_LOSE); /* A refused connection would add probes. */
        world_run_intervals(w, 1);
        world_set_seed(w, 2, 2);
        start(w, 2, OLD);
        world_run_intervals(w, 5);
        assert_true(world_knows(w, 1, 2));
        /* and one duplicated */
        assert_true(world_dropped_v1(w, 1, 2) <= 3 + 1);
        world_free(w);
    }
}
