/* Which sinks the sources of a plain stage use, and when that changes. */
#include "tests/repeat.h"
#include "tests/sim/words.h"

TEST_SET(extended);

enum {
    NODES = 4,
    DISTANT_NODES_MAX = 12,
    DELAY_MS = 5,
    SEEDS = 20,
    MINUTE_MS = 60000,
};

static struct world *cluster(uint64_t seed, uint64_t nodes)
{
    struct world *w = world_open(&(struct world_options){
            .nodes = nodes, .seed = seed, .link = {.delay_us = DELAY_MS * 1000}});

    assert_true(world_within(w, world_agrees, 0, 60000));
    world_run(w, 5000);
    return w;
}

/* The sinks that the only source of that node uses. */
static size_t count_sinks(struct world *w, uint64_t node)
{
    const struct shuffle_source *s = world_node(w, node)->streams.sources;

    return s != NULL && s->state == SHUFFLE_SOURCE_RUNNING ? s->placement.sinks_count : 0;
}

static bool has_two_sinks(struct world *w, uint64_t node)
{
    return count_sinks(w, node) == 2;
}

static uint64_t first_record_ms(struct world *w, uint64_t node)
{
    size_t source = source_at(w, node, 1, 10000);
    uint64_t start_ms = world_now_ms(w);

    while (world_program(w, source)->state != WORLD_RUNNING) {
        assert_true(world_now_ms(w) < start_ms + MINUTE_MS);
        world_run(w, 1);
    }
    return world_now_ms(w) - start_ms;
}

static uint64_t attempts_of(struct world *w, uint64_t leader)
{
    return world_node(w, leader)->checkpoint.attempts;
}

TEST(sources_that_start_with_their_sinks_share_all)
{
    for (struct seeds s = seeds_from(1, abridged(4, SEEDS)); seeds_next(&s);) {
        struct world *w = cluster(s.seed, 3);

        for (uint64_t node = 1; node <= 3; node++) {
            (void)sink_at(w, node);
            (void)source_at(w, node, 1, 10000);
        }
        world_run(w, 10000);
        for (uint64_t node = 1; node <= 3; node++) {
            assert_int_equal(count_sinks(w, node), 3);
        }
        world_free(w);
    }
}

/* The first one also connects the nodes. */
TEST(first_record_takes_a_few_round_trips)
{
    struct world *w = cluster(1, NODES);

    (void)sink_at(w, 2);
    world_run(w, 5000);
    assert_in_range(first_record_ms(w, 3), 1, 16 * DELAY_MS);
    assert_in_range(first_record_ms(w, 3), 1, 3 * DELAY_MS);
    assert_in_range(first_record_ms(w, 4), 1, 12 * DELAY_MS);
    assert_int_equal(attempts_of(w, 1), 0);
    world_free(w);
}

TEST(source_does_not_wait_for_a_killed_leader)
{
    struct world *w = cluster(1, NODES);

    (void)sink_at(w, 2);
    world_run(w, 5000);
    world_apply(w, 1, WORLD_KILL);
    assert_in_range(first_record_ms(w, 3), 1, 20 * DELAY_MS);
    world_free(w);
}

/* Its system sends no resets. Only the first source waits. */
TEST(source_waits_two_seconds_for_a_lost_leader)
{
    struct world *w = cluster(1, NODES);

    (void)sink_at(w, 2);
    world_run(w, 5000);
    world_apply(w, 1, WORLD_LOSE);
    assert_in_range(first_record_ms(w, 3), 500, 2100);
    world_end_source(w, world_programs(w) - 1);
    world_run(w, 200);
    assert_in_range(first_record_ms(w, 3), 1, 20 * DELAY_MS);
    world_free(w);
}

/* Until its node is declared dead, it could come back. */
TEST(source_uses_the_other_sinks_when_one_is_dead)
{
    struct world *w = cluster(1, NODES);

    (void)sink_at(w, 2);
    (void)sink_at(w, 4);
    world_run(w, 5000);
    (void)source_at(w, 1, 1, 10000);
    world_run(w, 1000);
    assert_int_equal(count_sinks(w, 1), 2);
    world_apply(w, 4, WORLD_LOSE);
    while (world_node(w, 2)->gossip.members.count > 0 &&
            gossip_live_count(&world_node(w, 2)->gossip) == 3) {
        world_run(w, 20);
    }
    world_run(w, 1000);
    assert_int_equal(count_sinks(w, 1), 2); /* it waits for node 4 */
    assert_in_range(first_record_ms(w, 3), 1, 300);
    assert_int_equal(count_sinks(w, 3), 1);
    world_free(w);
}

TEST(later_sink_gets_its_share_in_a_second)
{
    uint64_t longest_ms = 0;

    for (struct seeds s = seeds_from(1, abridged(4, SEEDS)); seeds_next(&s);) {
        struct world *w = cluster(s.seed, NODES);
        uint64_t start_ms;

        (void)sink_at(w, 2);
        world_run(w, 2000);
        (void)source_at(w, 3, 1, 10000);
        world_run(w, 2000);
        assert_int_equal(count_sinks(w, 3), 1);
        start_ms = world_now_ms(w);
        (void)sink_at(w, 4);
        assert_true(world_within(w, has_two_sinks, 3, 5000));
        if (world_now_ms(w) - start_ms > longest_ms) {
            longest_ms = world_now_ms(w) - start_ms;
        }
        world_run(w, MINUTE_MS);
        assert_int_equal(attempts_of(w, 1), 1);
        world_free(w);
    }
    printf("at most %llu ms\n", (unsigned long long)longest_ms);
    assert_in_range(longest_ms, 1, 1500);
}

/* The sink does not read, so no checkpoint can end. It is no failure of its node. */
TEST(stopped_sink_causes_few_checkpoints)
{
    struct world *w = cluster(1, NODES);
    size_t sink = sink_at(w, 2);
    size_t source;
    uint64_t attempts;

    world_run(w, 2000);
    source = source_at(w, 3, 1, 10000);
    world_run(w, 1000);
    world_hang_program(w, sink, true);
    world_run(w, 1000);
    (void)sink_at(w, 4);
    world_run(w, 10 * MINUTE_MS);
    attempts = attempts_of(w, 1);
    assert_in_range(attempts, 4, 10);
    assert_true(world_is_running(w, source));
    assert_false(checkpoint_health(&world_node(w, 1)->checkpoint, 2)->is_suspended);
    world_hang_program(w, sink, false);
    assert_true(world_within(w, has_two_sinks, 3, 5 * MINUTE_MS));
    assert_int_equal(attempts_of(w, 1), attempts + 1);
    world_free(w);
}

TEST(sinks_without_sources_cause_no_checkpoint)
{
    struct world *w = cluster(1, NODES);

    for (uint64_t node = 1; node <= NODES; node++) {
        (void)sink_at(w, node);
        world_run(w, 3000);
    }
    world_run(w, MINUTE_MS);
    assert_int_equal(attempts_of(w, 1), 0);
    world_free(w);
}

/* A query has a back-off only after a member has rejected it because of a higher ballot. */
static bool has_outbid_query(struct world *w, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        const struct placement *p = &world_node(w, node)->placement;

        if (p->queries_count > 0 && p->queries[0].back_off_ms > 0) {
            return true;
        }
    }
    return false;
}

/* The leader's answer takes longer than a gossip interval, so every node begins its own query. */
static void start_distant_sources(uint64_t seed, uint64_t nodes, uint64_t round_trip_ms)
{
    struct world *w = cluster(seed, nodes);
    size_t sources[DISTANT_NODES_MAX + 1];
    uint64_t end_ms;

    (void)sink_at(w, 1);
    world_set_links(w, &(struct world_link){.delay_us = round_trip_ms * 1000 / 2});
    world_run(w, 5000);
    for (uint64_t node = 2; node <= nodes; node++) {
        sources[node] = source_at(w, node, 1, 10000);
    }
    end_ms = world_now_ms(w) + 16 * round_trip_ms;
    assert_true(world_within(w, has_outbid_query, nodes, 16 * round_trip_ms));
    world_run(w, end_ms - world_now_ms(w));
    for (uint64_t node = 2; node <= nodes; node++) {
        assert_int_equal(world_program(w, sources[node])->state, WORLD_RUNNING);
    }
    world_free(w);
}

TEST(distant_sources_do_not_keep_outbidding_each_other)
{
    for (struct seeds s = seeds_from(1, abridged(1, 3)); seeds_next(&s);) {
        start_distant_sources(s.seed, 5, 300);
        start_distant_sources(s.seed, 5, 1200);
        start_distant_sources(s.seed, DISTANT_NODES_MAX, 600);
    }
}
