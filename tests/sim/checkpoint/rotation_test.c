/* New placements of stages, and nodes that drain. */
#include "tests/sim/checkpoint/tap.h"

static size_t add_sink(struct world *w, uint64_t node, const char *stage)
{
    size_t sink = world_sink(w, &(struct world_sink_options){.node = node, .stage = stage});

    (void)converge(w);
    return sink;
}

/* The leader's next attempt gives "words" a new placement, and `other` unless it is NULL. */
static void begin_rotation(struct world *w, uint64_t leader, const char *other)
{
    const struct bytes stages[] = {bytes_text("words"), bytes_text(other == NULL ? "" : other)};

    checkpoint_set_stages_to_rotate(
            core(w, leader), now_us(w, leader), stages, other == NULL ? 1 : 2);
    (void)world_barrier(w, leader);
}

/* The latest outcome at the node places "words" on two nodes. */
static void expect_placed(uint64_t node, uint64_t first, uint64_t second)
{
    assert_int_equal(seen(node)->placements_count, 1);
    assert_string_equal(seen(node)->placed_stage, "words");
    assert_int_equal(seen(node)->placed_count, 2);
    assert_int_equal(seen(node)->placed_nodes[0], first);
    assert_int_equal(seen(node)->placed_nodes[1], second);
}

/* --- placements --- */

TAP_TEST(an_ack_lists_the_current_sinks_of_all_rotated_stages)
{
    struct world *w = cluster(2);
    size_t sink = add_sink(w, 2, "words");

    (void)add_sink(w, 2, "lines");
    begin_rotation(w, 1, "lines");
    world_run(w, 100);
    assert_int_equal(seen(1)->placements_count, 2);
    world_kill_program(w, sink);
    assert_int_equal(core(converge(w), 2)->sinks.count, 1);
    begin_rotation(w, 1, "lines");
    world_run(w, 100);
    assert_int_equal(seen(1)->placements_count, 1);
    assert_string_equal(seen(1)->placed_stage, "lines");
}

TAP_TEST(a_commit_places_anew_from_the_acks)
{
    struct world *w = cluster(4);

    (void)add_sink(w, 4, "words");
    (void)add_sink(w, 2, "words");
    (void)add_sink(w, 1, "lines");
    begin_rotation(w, 1, "empty"); /* which has no sink */
    world_run(w, 100);
    for (uint64_t id = 1; id <= 4; id++) {
        assert_string_equal(seen(id)->order_rotate, "empty words ");
        expect_placed(id, 2, 4);
    }
}

/* Three nodes, of which node 3 has missed a Commit that places "words" on node 2. */
static struct world *miss_placement(void)
{
    struct world *w = cluster(3);

    (void)add_sink(w, 2, "words");
    stop_gossip(w);
    begin_rotation(w, 1, NULL);
    await(w, has_acked, 3);
    tap(1)->drops_to[3] = true;
    world_run(w, 20);
    assert_int_equal(seen(2)->commits, 1);
    assert_int_equal(seen(3)->commits, 0);
    return w;
}

/* The leader dies. Node 2 knows the outcome, and gossip does not. */
TAP_TEST(a_forwarded_commit_has_its_placements)
{
    struct world *w = miss_placement();

    world_apply(w, 1, WORLD_LOSE);
    world_heal(w);
    world_run(w, 12000);
    assert_int_equal(seen(3)->unknowns, 1);
    assert_int_equal(seen(3)->commits, 1);
    assert_int_equal(seen(3)->placements_count, 1);
    assert_int_equal(seen(3)->placed_nodes[0], 2);
}

/* Node 3 also misses the Abort after the Commit. */
TAP_TEST(a_missed_placement_is_sent_again_after_an_abort)
{
    struct world *w = miss_placement();

    (void)world_barrier(w, 1);
    world_run(w, 20);
    checkpoint_on_unreachable(core(w, 1), now_us(w, 1), 3, "reset");
    settle(w, 1);
    world_run(w, 20);
    assert_int_equal(seen(1)->aborts, 1);
    tap(1)->drops_to[3] = false;
    (void)world_barrier(w, 1);
    world_run(w, 20);
    assert_int_equal(seen(3)->unknowns, 0);
    assert_int_equal(seen(3)->commits, 2);
}

/* Node 1 becomes active while the previous leader, node 2, stores a decision. A member that
 * joined another attempt before it knows the decision would have to fail its sources. */
TAP_TEST(a_new_leader_waits_for_the_pending_placement)
{
    struct world *w = cluster_with_joining_node_1();

    (void)sink_at(w, 3);
    world_run(w, 10);
    world_hang_disk(w, 2, true);
    begin_rotation(w, 2, NULL);
    await(w, is_leader, 1);
    assert_true(has_acked(w, 3));
    assert_int_equal(request(w, 1, 20)->outcome, SHUFFLE_OUTCOME_ABORTED);
    world_hang_disk(w, 2, false);
    world_run(w, 100);
    assert_int_equal(seen(3)->unknowns, 0);
    assert_int_equal(seen(3)->commits, 1);
    assert_int_equal(seen(3)->placements_count, 1);
    (void)expect_commit(w, 1, 100);
}

static void rotate_soon(struct world *w, uint64_t node, uint64_t due)
{
    checkpoint_rotate_soon(core(w, node), now_us(w, node), due);
    settle(w, node);
}

TAP_TEST(later_sinks_get_a_checkpoint_within_a_second)
{
    struct world *w = cluster(2);

    rotate_soon(w, 2, 5); /* does not lead */
    world_run(w, 1000);
    assert_int_equal(seen(2)->commits, 0);
    rotate_soon(w, 1, 5);
    rotate_soon(w, 1, 6); /* one more */
    world_run(w, 1000);
    assert_int_equal(seen(2)->commits, 1);
    world_run(w, 5000); /* other nodes publish the new placement */
    assert_int_equal(seen(2)->commits, 1);
    rotate_soon(w, 1, 0);
    world_run(w, 60000);
    assert_int_equal(seen(2)->commits, 1);
}

/* --- draining --- */

/* Each node has a sink of "words", and the last one a source. */
static struct world *with_sinks(struct world *w)
{
    uint64_t nodes = w->options.nodes;

    for (uint64_t id = 1; id <= nodes; id++) {
        (void)add_sink(w, id, "words");
    }
    (void)source_at(w, nodes, (uint32_t)nodes, 100000);
    (void)converge(w);
    assert_int_equal(seen(1)->cuts, 0);
    return w;
}

static void stop(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_STOP);
    world_run(w, 1);
}

TAP_TEST(a_leader_moves_its_stages_away_before_it_drains)
{
    struct world *w = with_sinks(cluster(3));

    (void)world_barrier(w, 1);
    world_run(w, 1);
    stop(w, 1);
    assert_int_equal(seen(1)->drained, 0);
    world_run(w, 20);
    assert_int_equal(seen(1)->drained, 1);
    assert_int_equal(seen(1)->cuts, 2); /* the running attempt and one more */
    assert_string_equal(seen(2)->order_rotate, "words ");
    expect_placed(2, 2, 3);
    world_run(w, 1000);
    expect_leader(w, 2, 2, 3);
    assert_int_equal(seen(1)->cuts, 2);
}

/* It would have to give up the attempt; the next leader can finish it. */
TAP_TEST(a_drained_leader_begins_no_attempt)
{
    struct world *w = with_sinks(cluster(3));

    tap(1)->cut_ms = 50;
    stop(w, 1);
    (void)expect_commit(w, 3, 2000);
    assert_int_equal(latest(w, 3)->leader, 2);
}

TAP_TEST(draining_continues_after_two_failed_attempts)
{
    struct world *w = with_sinks(cluster(2));

    tap(2)->cut_error = "no";
    stop(w, 1);
    world_run(w, 100);
    assert_int_equal(seen(1)->drained, 1);
    assert_int_equal(core(w, 1)->attempts, 2);
}

TAP_TEST(a_lone_node_drains_without_an_attempt)
{
    struct world *w = with_sinks(cluster(1));

    for (int i = 0; i < 2; i++) { /* the second call changes nothing */
        checkpoint_drain(core(w, 1), now_us(w, 1));
    }
    node_leave_fast_path(world_node(w, 1)); /* Settling would let the node exit. */
    stop(w, 1);
    assert_int_equal(seen(1)->drained, 1);
    assert_int_equal(seen(1)->cuts, 0);
}

TAP_TEST(draining_waits_for_four_seconds_at_most)
{
    struct world *w = tap_open(2, 1, false);

    for (uint64_t id = 1; id <= 2; id++) {
        settings(w, id)->align_timeout_ms = 60000;
        w->nodes[id]->settings.streams.align_timeout_ms = 60000;
    }
    tap(2)->is_stuck = true;
    stop(with_sinks(converge(w)), 1);
    world_run(w, CHECKPOINT_DRAIN_MS - 2);
    assert_int_equal(seen(1)->drained, 0);
    world_run(w, 3);
    assert_int_equal(seen(1)->drained, 1);
    assert_int_equal(seen(1)->aborts, 1); /* it no longer leads */
}

TAP_TEST(a_member_drains_at_once_and_requests_a_rotation)
{
    struct world *w = with_sinks(cluster(3));

    stop(w, 2);
    assert_int_equal(seen(2)->drained, 1);
    world_run(w, 100);
    assert_int_equal(seen(2)->cuts, 1);
    assert_int_equal(seen(2)->commits, 1);
    expect_placed(2, 1, 3);
    world_run(w, 5000);
    assert_int_equal(seen(1)->cuts, 1); /* not repeated */
}

/* A program there waits for the next attempt, and the leader is busy. */
TAP_TEST(a_drain_request_is_sent_besides_a_programs)
{
    struct world *w = with_sinks(cluster(3));

    tap(1)->cut_ms = 50;
    (void)world_barrier(w, 1);
    await(w, has_acked, 2);
    (void)world_barrier(w, 2);
    world_run(w, 1);
    stop(w, 2);
    world_run(w, 200);
    assert_int_equal(seen(2)->commits, 2);
    assert_int_equal(seen(2)->answers_count, 1);
    expect_placed(2, 1, 3);
}

/* The cause may pass by itself, but not within a round trip. */
TAP_TEST(a_failed_rotation_is_requested_again_after_a_second)
{
    struct world *w = with_sinks(cluster(3));

    tap(3)->cut_error = "no";
    stop(w, 2);
    world_run(w, CHECKPOINT_RETRY_MS - 2);
    assert_int_equal(seen(2)->cuts, 1);
    tap(3)->cut_error = NULL;
    world_run(w, 100);
    assert_int_equal(seen(2)->cuts, 2);
    expect_placed(2, 1, 3);
}
