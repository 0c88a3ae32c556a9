/* Links of the simulated network: each element has its effect, and no other. */
#include "tests/sim/expect.h"

enum {
    DATAGRAMS = 100000,
    BYTES = 1000, /* of each */
    DELAY_US = 2000,
};

static const struct world_link quick = {.delay_us = 200, .jitter_us = 300};

/* Counts for many datagrams that were sent a millisecond apart. */
struct fates {
    size_t lost;
    size_t bursts; /* of losses */
    size_t doubled;
    size_t overtaken; /* by one that was sent later */
    uint64_t least_us;
    uint64_t most_us;
    uint64_t sum_us; /* of their delays */
};

/* No node is up, so only the test uses the link. */
static struct world *two_held(const struct world_link *link)
{
    struct world *w = world_open(&(struct world_options){.nodes = 2, .seed = 1, .link = *link});

    world_hold(w, 1);
    world_hold(w, 2);
    return w;
}

static void add_fate(struct fates *f, uint64_t sent_us, uint64_t due_us)
{
    uint64_t took_us = due_us - sent_us;

    f->least_us = took_us < f->least_us ? took_us : f->least_us;
    f->most_us = took_us > f->most_us ? took_us : f->most_us;
    f->sum_us += took_us;
}

static struct fates send_many(const struct world_link *link, size_t size)
{
    struct world *w = two_held(link);
    struct fates f = {.least_us = UINT64_MAX};
    uint64_t latest_us = 0;
    bool was_lost = false;

    for (size_t i = 0; i < DATAGRAMS; i++) {
        uint64_t due_us;
        uint64_t again_us;
        bool is_lost = !world_plan_delivery(w, 1, 2, size, &due_us, &again_us);

        f.lost += is_lost ? 1 : 0;
        f.bursts += is_lost && !was_lost ? 1 : 0;
        was_lost = is_lost;
        if (!is_lost) {
            f.doubled += again_us != 0 ? 1 : 0;
            f.overtaken += due_us < latest_us ? 1 : 0;
            latest_us = due_us > latest_us ? due_us : latest_us;
            add_fate(&f, w->now_us, due_us);
        }
        world_run(w, 1);
    }
    world_free(w);
    return f;
}

TEST(a_plain_link_delays_and_does_nothing_else)
{
    struct fates f = send_many(&(struct world_link){.delay_us = DELAY_US}, BYTES);

    assert_int_equal(f.lost, 0);
    assert_int_equal(f.doubled, 0);
    assert_int_equal(f.overtaken, 0);
    assert_int_equal(f.least_us, DELAY_US);
    assert_int_equal(f.most_us, DELAY_US);
}

TEST(jitter_is_even_and_reorders)
{
    struct fates f =
            send_many(&(struct world_link){.delay_us = DELAY_US, .jitter_us = 10000}, BYTES);

    assert_in_range(f.least_us, DELAY_US, DELAY_US + 10);
    assert_in_range(f.most_us, DELAY_US + 9990, DELAY_US + 10000);
    assert_in_range(f.sum_us / DATAGRAMS, DELAY_US + 4950, DELAY_US + 5050);
    assert_true(f.overtaken > DATAGRAMS / 2);
}

TEST(independent_losses_have_the_given_rate)
{
    struct fates f = send_many(&(struct world_link){.loss = 0.3}, BYTES);

    assert_in_range(f.lost, 29000, 31000);
    /* A run of them is 1 / (1 - 0.3) long. */
    assert_in_range(f.lost * 100 / f.bursts, 138, 148);
}

TEST(bursts_have_the_given_mean_length)
{
    struct fates f = send_many(&(struct world_link){.loss = 0.1, .burst = 20.0}, BYTES);

    assert_in_range(f.lost, 8500, 11500);
    assert_in_range(f.lost / f.bursts, 17, 23);
}

TEST(the_given_share_is_doubled)
{
    struct fates f = send_many(&(struct world_link){.doubled = 0.2}, BYTES);

    assert_int_equal(f.lost, 0);
    assert_in_range(f.doubled, 19000, 21000);
}

TEST(the_given_share_is_delayed_by_the_given_time)
{
    struct fates f = send_many(
            &(struct world_link){.delay_us = DELAY_US, .reordered = 0.25, .reorder_us = 5500},
            BYTES);

    assert_int_equal(f.most_us, DELAY_US + 5500);
    assert_in_range((f.sum_us - (uint64_t)DATAGRAMS * DELAY_US) / 5500, 24000, 26000);
    assert_true(f.overtaken > DATAGRAMS / 2); /* five by each */
}

TEST(datagrams_above_the_maximum_are_lost)
{
    const struct world_link link = {.datagram_max_bytes = BYTES};

    assert_int_equal(send_many(&link, BYTES).lost, 0);
    assert_int_equal(send_many(&link, BYTES + 1).lost, DATAGRAMS);
}

TEST(datagrams_queue_for_their_bandwidth)
{
    /* Half of the 1,000 bytes per millisecond fit. */
    const struct world_link half = {.datagram_bytes_per_s = 500000, .queue_bytes = 10000};
    const struct world_link enough = {.datagram_bytes_per_s = 1000000};
    struct fates f = send_many(&half, BYTES);

    assert_in_range(f.lost, DATAGRAMS / 2 - 100, DATAGRAMS / 2 + 100);
    assert_in_range(f.most_us, 18000, 20000); /* ten datagrams wait */
    f = send_many(&enough, BYTES);
    assert_int_equal(f.lost, 0);
    assert_int_equal(f.most_us, 1000);
}

/* --- with nodes ------------------------------------------------------------------ */

static struct world *cluster(size_t nodes, uint64_t seed)
{
    return agreed(&(struct world_options){.nodes = nodes, .seed = seed, .link = quick});
}

static uint64_t datagrams_in(struct world *w, uint64_t node)
{
    return world_node(w, node)->gossip.counters.received_packets;
}

TEST(a_cut_is_one_way)
{
    struct world *w = cluster(2, 2);
    uint64_t heard_by_1;
    uint64_t heard_by_2;

    world_set_cut(w, 1, 2, true);
    assert_true(world_is_cut_between(w, 1, 2));
    assert_false(world_is_cut_between(w, 2, 1));
    world_run(w, 100);
    heard_by_1 = datagrams_in(w, 1);
    heard_by_2 = datagrams_in(w, 2);
    world_run(w, 10000);
    assert_true(datagrams_in(w, 1) > heard_by_1 + 5);
    assert_int_equal(datagrams_in(w, 2), heard_by_2);
    world_set_cut(w, 1, 2, false);
    world_run(w, 1000);
    assert_true(datagrams_in(w, 2) > heard_by_2);
    world_free(w);
}

TEST(setting_a_link_keeps_its_cut)
{
    struct world *w = cluster(2, 3);

    world_set_cut(w, 1, 2, true);
    world_set_link(w, 1, 2, &quick);
    assert_true(world_is_cut(w, 1));
    assert_true(world_within(w, world_agrees_down, 1, 20000));
    world_set_cut(w, 1, 2, false);
    assert_false(world_is_cut(w, 1));
    assert_true(world_within(w, world_agrees, 0, 20000));
    world_free(w);
}

TEST(a_partition_splits_and_heals)
{
    struct world *w = cluster(5, 4);

    world_partition(w, 2);
    world_run(w, 20000);
    assert_true(world_is_live(w, 1, 2));
    assert_false(world_is_live(w, 1, 3));
    assert_true(world_is_live(w, 5, 3));
    assert_false(world_is_live(w, 5, 2));
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 20000));
    world_free(w);
}

static void send_whole_messages(struct node_options *options)
{
    options->gossip.is_plain = true;
}

TEST(large_datagrams_vanish_and_small_ones_do_not)
{
    const struct world_link link = {.delay_us = 200, .jitter_us = 300, .datagram_max_bytes = 1400};
    char value[8000] = {0};
    struct world *w;

    w = world_open(&(struct world_options){.nodes = 2,
            .seed = 5,
            .link = link,
            .node_template = harness_settings(500, send_whole_messages)});
    assert_true(world_within(w, world_agrees, 0, 30000));
    for (size_t i = 0; i + 1 < sizeof(value); i++) { /* does not compress */
        value[i] = (char)('!' + prng_below(world_rng(w), 90));
    }
    world_set(w, 1, "long", value);
    world_run(w, 10000);
    assert_null(world_get(w, 2, 1, "long"));
    assert_true(world_is_live(w, 2, 1));
    world_set_links(w, &quick);
    world_run(w, 5000);
    assert_non_null(world_get(w, 2, 1, "long"));
    world_free(w);
}

static size_t stream(struct world *w, uint64_t records, size_t record_bytes)
{
    (void)world_sink(w, &(struct world_sink_options){.node = 2, .stage = "words", .sources = 1});
    return world_source(w, &(struct world_source_options){.node = 1,
                                   .stage = "words",
                                   .sinks = 1,
                                   .records = records,
                                   .record_bytes = record_bytes});
}

TEST(tcp_cut_lets_gossip_pass)
{
    struct world *w = cluster(2, 8);
    size_t source;

    world_isolate_tcp(w, 2);
    assert_true(world_is_tcp_cut_between(w, 1, 2));
    assert_false(world_is_cut_between(w, 1, 2));
    source = stream(w, 100, 16);
    world_run(w, 20000);
    assert_true(world_agrees(w, 0));
    assert_int_equal(world_program(w, source)->taken, 0);
    world_rejoin(w, 2);
    assert_false(world_is_cut(w, 2));
    expect_exit(w, source, WORLD_DONE, 30000);
    world_free(w);
}

TEST(a_connection_is_as_fast_as_its_link)
{
    struct world_link slow = quick;
    struct world *w = cluster(2, 6);
    uint64_t began_ms;
    size_t source;

    slow.bytes_per_s = 100000;
    world_set_link(w, 1, 2, &slow);
    source = stream(w, 1000, 1000); /* a megabyte */
    began_ms = world_now_ms(w);
    expect_exit(w, source, WORLD_DONE, 60000);
    assert_in_range(world_now_ms(w) - began_ms, 9500, 14000);
    world_free(w);
}

TEST(connects_are_refused_and_tried_again)
{
    struct world_link refusing = quick;
    struct world *w = cluster(2, 7);
    size_t source;

    refusing.refused = 1.0;
    world_set_links(w, &refusing);
    world_break(w, 1, 2);
    source = stream(w, 100, 16);
    world_run(w, 5000);
    assert_int_equal(world_program(w, source)->taken, 0);
    world_set_links(w, &quick);
    assert_true(world_within(w, world_program_has_ended, source, 30000));
    world_free(w);
}
