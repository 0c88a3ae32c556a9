/* When a full queue drops its retransmissions, TCP pauses one connection while the others continue.
 * A short pause must cause no rollback, and a lasting one must still count as a broken link. */
#include "commit/state/links.h"
#include "commit/state/participants.h"
#include "sim/internal.h"
#include "tests/repeat.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/expect.h"

TEST_SET(extended);

enum {
    NODES = 3,
    STEP_MS = 10,
    SHORT_PAUSE_MS = 2500,
    LONG_PAUSE_MS = 20000,
    HEAVY_US = 2000, /* At this pace, a source offers more than its uplink carries. */
    LIGHT_US = 500000,
};

struct story {
    struct node_options settings;
    struct world *w;
    struct recvs all;
    /* The connection that node `from` has opened to node `to` pauses. */
    uint64_t from;
    uint64_t to;
};

/* Six consecutive seeds choose each of the connections once. */
static void begin(struct story *s, uint64_t seed, uint64_t pace_us, size_t record_bytes)
{
    s->from = 1 + seed % NODES;
    s->to = 1 + (s->from + seed / NODES % 2) % NODES;
    s->settings = commits_settings(NODES, 8000);
    s->settings.streams.window_bytes = 256 << 10;
    s->settings.streams.peer_timeout_ms = s->settings.pool.peer_timeout_ms = 30000;
    s->w = agreed(&(struct world_options){.nodes = NODES,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 300},
            .uplink = {.bytes_per_s = 500000, .queue_us = 70000},
            .buffer_bytes = 4 << 20,
            .has_disk = true,
            .store_us = 1000,
            .node_template = &s->settings});
    recvs_open(&s->all, s->w);
    for (uint64_t node = 1; node <= NODES; node++) {
        (void)world_recv(s->w, node, "rows");
        (void)world_checked_source(s->w, &(struct world_source_options){.node = node,
                                                 .stage = "rows",
                                                 .sinks = NODES,
                                                 .record_bytes = record_bytes,
                                                 .pace_us = pace_us,
                                                 .keys = 1000});
    }
    world_run(s->w, 6000 + world_random(s->w, 2000));
}

static void end(struct story *s)
{
    world_free(s->w);
    recvs_close(&s->all);
}

/* Holds back whatever the connection sends from now on, and returns its sending endpoint. */
static const struct world_endpoint *pause_connection(struct story *s, uint64_t ms)
{
    uint32_t link = shuffle_pool_link_to(&world_node(s->w, s->from)->pool, s->to);
    struct world_endpoint *sender = world_node_at(s->w, s->from)->ends;

    while (sender->link != link) {
        sender = sender->next;
    }
    sender->due_us = s->w->now_us + 1000 * ms;
    return sender;
}

static bool suspects(struct world *w, uint64_t node, uint64_t other)
{
    const struct commit *c = &world_node(w, node)->commit;

    return commit_links_is_unreachable(c, other) || commit_participants_is_silent(c, other);
}

static bool is_link_suspected_within(struct story *s, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += STEP_MS) {
        world_run(s->w, STEP_MS);
        if (suspects(s->w, s->from, s->to) || suspects(s->w, s->to, s->from)) {
            return true;
        }
    }
    return false;
}

TEST(short_pause_on_a_full_link_causes_no_rollback)
{
    for (struct seeds seeds = seeds_from(1, 6); seeds_next(&seeds);) {
        const struct world_endpoint *sender;
        struct story s;
        uint64_t epoch;

        begin(&s, seeds.seed, HEAVY_US, 4000);
        sender = pause_connection(&s, SHORT_PAUSE_MS);
        assert_false(is_link_suspected_within(&s, SHORT_PAUSE_MS - STEP_MS));
        assert_true(byte_queue_size(&sender->outbound) > sender->unsent_bytes);
        epoch = s.all.agreement.epoch;
        assert_false(is_link_suspected_within(&s, 5000));
        assert_true(s.all.agreement.epoch > epoch);
        for (uint64_t node = 1; node <= NODES; node++) {
            assert_int_equal(world_node(s.w, node)->streams.last_sink_number, 1);
        }
        end(&s);
    }
}

static bool has_detour(struct world *w, uint64_t node)
{
    const struct commit_placement *placement =
            commit_find_placement(&world_node(w, node)->commit, bytes_text("rows"));

    return placement != NULL && shuffle_wire_sinks_count(&placement->sinks) < NODES;
}

static void expect_detour_within(uint64_t ms, uint64_t pace_us, size_t record_bytes)
{
    for (struct seeds seeds = seeds_from(1, 6); seeds_next(&seeds);) {
        struct story s;

        begin(&s, seeds.seed, pace_us, record_bytes);
        assert_false(has_detour(s.w, s.from));
        (void)pause_connection(&s, LONG_PAUSE_MS);
        assert_true(world_within(s.w, has_detour, s.from, ms));
        end(&s);
    }
}

TEST(lasting_pause_on_a_full_link_moves_the_keys)
{
    expect_detour_within(8000, HEAVY_US, 4000);
}

TEST(lasting_pause_without_load_moves_the_keys_sooner)
{
    expect_detour_within(3500, LIGHT_US, 100);
}
