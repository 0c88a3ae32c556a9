/* What `log.level = debug` adds to the log of a node. */
#include "tests/sim/node/requests.h"

enum {
    SETTLE_MS = 20 * INTERVAL_MS,
};

static void trace(struct node_options *options)
{
    options->is_tracing = true;
}

/* Attaches an exactly-once sink to node 2, which makes the leader hold an election and commit. */
static struct world *begin_committing(void (*tune)(struct node_options *options))
{
    struct world *w = begin_with_disks(3, tune);
    size_t sink = world_sink(
            w, &(struct world_sink_options){.node = 2, .stage = "words", .commits = true});

    world_run(w, SETTLE_MS);
    assert_true(world_is_running(w, sink));
    return w;
}

TEST(trace_names_the_messages_of_an_election_and_a_commit)
{
    struct world *w = begin_committing(trace);

    assert_true(logged(1, "debug: ELECT sent to node 2 (epoch 0, term ") > 0);
    assert_true(logged(1, "debug: PROMISE received from node 2") > 0);
    assert_true(logged(2, "debug: ACCEPTED sent to node 1 (epoch 1,") > 0);
    assert_true(logged(3, "debug: DECIDED received from node 1 (epoch 1,") > 0);
    story_end(w);
}

TEST(trace_names_the_messages_of_a_cut_and_of_catching_up)
{
    struct world *w = begin_committing(trace);

    world_apply(w, 3, WORLD_KILL);
    (void)world_source(w, &(struct world_source_options){
                                  .node = 2, .stage = "words", .sinks = 1, .pace_us = 100000});
    world_run(w, SETTLE_MS);
    world_restart(w, 3, false);
    world_run(w, SETTLE_MS);
    assert_true(logged(1, "debug: WANT received from node 2") > 0);
    assert_true(logged(1, "debug: PREPARE_CUT sent to node 2") > 0);
    assert_true(logged(3, "debug: STATE received from node") > 0);
    story_end(w);
}

TEST(trace_follows_a_connection_until_its_peer_is_killed)
{
    struct world *w = begin_committing(trace);

    assert_true(logged(1, "debug: opening connection") > 0);
    assert_true(logged(1, "to node 3 is established") > 0);
    assert_int_equal(logged(1, "node 3 has ended"), 0);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, SETTLE_MS);
    assert_true(logged(1, "node 3 has ended") > 0);
    assert_true(logged(1, "debug: an attempt to connect has failed") > 0);
    story_end(w);
}

TEST(nothing_is_traced_by_default)
{
    struct world *w = begin_committing(NULL);

    assert_int_equal(times(story_text, "debug: "), 0);
    story_end(w);
}
