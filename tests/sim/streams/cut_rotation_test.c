/* Cuts that move a stage to another placement. */
#include "tests/sim/streams/cluster.h"

/* A sink of "words" and an endless source, both on the first node. */
static struct script *begin_on_one_node(void)
{
    struct script *source;

    script_sink(1, "words", 0);
    source = script_source(1, "words", 1, SCRIPT_ENDLESS);
    source->pace = 50;
    cluster_run(100);
    return source;
}

/* All nodes write a cut that rotates "words", and the leader commits it. */
static struct tap_attempt *cut_to_rotate(void)
{
    struct tap_attempt *a = cluster_cut("words");

    assert_true(cluster_run_cut(a, 200));
    return a;
}

/* The rest of the read that was in progress when the node stopped reading. */
static void read_more(struct script *source)
{
    script_inject_records(source);
    cluster_settle();
}

static struct bytes published_placement(uint64_t node)
{
    struct bytes value = node_value_of(cluster_core(node), node, "weft:place:words");

    assert_true(value.size > 0);
    return value;
}

CLUSTER_TEST(a_late_sink_gets_its_keys_at_the_next_cut, 3)
{
    struct script *early[2] = {script_sink(1, "words", 0), script_sink(2, "words", 0)};
    struct script *source = script_source(1, "words", 2, 30000);
    struct script *late;
    struct shuffle_wire_sinks place;
    struct tap_attempt *a;
    struct tap_attempt *b;

    source->pace = 100;
    cluster_run(200);
    late = script_sink(3, "words", 0);
    cluster_run(LATE_SINK_MS);
    assert_int_equal(late->state, SHUFFLE_STATE_WAITING);
    a = cluster_cut("words");
    expect_exact_cut(a, 200);
    cluster_run(100);
    /* Records that are read meanwhile wait: no sink gets any. */
    assert_false(source->program->is_read);
    read_more(source);
    cluster_run(100);
    assert_int_equal(early[0]->received + early[1]->received, cluster_mark(source, a)->records);
    cluster_decide(a, ALL_NODES, committed);
    assert_int_equal(late->state, SHUFFLE_STATE_ATTACHED);
    assert_true(control_read_placement(&world->control, published_placement(1), &place));
    assert_int_equal(place.epoch, a->epoch);
    assert_int_equal(shuffle_wire_sinks_count(&place), 3);
    cluster_run(10);
    cluster_decide(a, ALL_NODES, committed); /* a repetition has no effect */
    cluster_run(100);
    assert_true(late->received > 0);
    /* The next cut includes all three. */
    b = cluster_cut(NULL);
    expect_exact_cut(b, 200);
    cluster_decide(b, ALL_NODES, committed);
    cluster_run_until_closed(source, 10000);
    assert_true(source->is_done);
    assert_int_equal(source->rows_count, 3);
    assert_int_equal(source->program->delivered, 30000);
}

CLUSTER_TEST(a_stream_that_opens_during_a_cut_is_marked_too, 3)
{
    struct script *source;
    struct script *late;
    struct tap_attempt *a;
    struct tap_attempt *b;

    script_sink(2, "words", 0);
    source = script_source(1, "words", 1, SCRIPT_ENDLESS);
    source->pace = 50;
    cluster_run(200);
    late = script_sink(3, "words", 0);
    cluster_run(100);
    a = cut_to_rotate();
    world_set_tcp_cut(world, 1, 3, true);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run(100);
    b = cluster_cut(NULL); /* the new stream is not open yet */
    cluster_run(100);
    world_set_tcp_cut(world, 1, 3, false);
    expect_exact_cut(b, 1000);
    assert_non_null(cluster_mark(late, b));
    cluster_decide(b, ALL_NODES, committed);
    cluster_run(100);
    assert_true(late->received > 0);
}

/* OPEN names the new placement, which the ended stream did not have. */
CLUSTER_TEST(a_lost_done_is_repeated_after_a_rotation, 3)
{
    struct script *sink = script_sink(2, "words", 1);
    struct script *source = script_source(1, "words", 1, 3000);
    struct tap_attempt *a;

    source->pace = 10;
    cluster_run(100);
    script_sink(3, "words", 1);
    cluster_run(100);
    a = cut_to_rotate();
    cluster_decide(a, ALL_NODES, committed);
    source->pace = SIZE_MAX;
    sink->pace = 0;
    cluster_run(200);
    world_set_tcp_cut(world, 2, 1, true);
    sink->pace = SIZE_MAX;
    cluster_run_until_closed(sink, 1000);
    assert_false(source->is_done);
    cluster_break(1, 2); /* DONE was in flight */
    cluster_run_until_closed(source, 1000);
    assert_true(source->is_done);
}

CLUSTER_TEST(a_rotation_removes_the_sink_of_a_draining_node, 3)
{
    struct spread s = cluster_spread(100);
    struct tap_attempt *a;

    cluster_drain(3);
    cluster_run(100);
    assert_false(s.sinks[3]->has_drained);
    a = cut_to_rotate();
    assert_int_equal(a->sinks_count, 2);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run_until_closed(s.sinks[3], 500);
    assert_true(s.sinks[3]->is_done);
    assert_int_equal(s.sinks[3]->fails, 0);
    assert_true(shuffle_streams_is_idle(cluster_streams(3)));
    s.source->total = s.source->sent + 1000;
    cluster_run_until_closed(s.source, 5000);
    assert_true(s.source->is_done);
    assert_int_equal(s.source->rows_count, 3);
    assert_int_equal(s.source->program->delivered, s.source->total);
}

/* All its records there are acked: the source only waits for DONE. */
CLUSTER_TEST(a_removed_sink_node_that_dies_fails_no_source, 3)
{
    struct spread s = cluster_spread(100);
    struct tap_attempt *a;

    cluster_drain(3);
    cluster_run(100);
    a = cluster_cut("words");
    assert_true(cluster_run_cut(a, 200));
    cluster_run(100);
    world_set_tcp_cut(world, 1, 3, true);
    cluster_decide(a, ALL_NODES, committed);
    s.source->total = s.source->sent + 1000;
    cluster_run(2000);
    assert_false(s.source->is_done);
    world_apply(world, 3, WORLD_KILL);
    cluster_run_until_closed(s.source, 20000);
    assert_true(s.source->is_done);
}

TEST(without_a_commit_the_old_placement_goes_on)
{
    const enum shuffle_outcome_code codes[] = {aborted, unknown};

    for (size_t i = 0; i < 2; i++) {
        struct script *sink;
        struct script *source;
        struct script *late;

        cluster_open(2, 1);
        sink = script_sink(1, "words", 0);
        source = script_source(1, "words", 1, 5000);
        source->pace = 50;
        cluster_run(100);
        late = script_sink(2, "words", 0);
        cluster_cut("words");
        cluster_run(100);
        cluster_decide(streams_tap.attempts, ALL_NODES, codes[i]);
        cluster_run_until_closed(source, 5000);
        assert_true(source->is_done);
        assert_int_equal(sink->received, 5000);
        assert_int_equal(late->received, 0);
        cluster_close();
    }
}

CLUSTER_TEST(a_source_that_missed_a_commit_fails_when_it_is_known, 2)
{
    struct script *source = begin_on_one_node();
    struct tap_attempt *a;

    script_sink(2, "words", 0);
    a = cut_to_rotate();
    cluster_decide(a, ALL_NODES, unknown);
    cluster_run(200);
    assert_int_equal(source->fails, 0);
    cluster_decide(a, ALL_NODES, committed);
    assert_int_equal(source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(source->fail_text,
            "a checkpoint moved the stage to other sinks, but this node had "
            "already sent later records to the old ones: ");
}

/* One node gets the commit long before the other. */
CLUSTER_TEST(an_open_of_the_new_placement_is_deferred_until_the_commit, 2)
{
    struct script *source = begin_on_one_node();
    struct script *late;
    struct tap_attempt *a;

    late = script_sink(2, "words", 0);
    a = cut_to_rotate();
    cluster_decide(a, 1, committed);
    cluster_run(300);
    assert_int_equal(cluster_streams(2)->deferred.count, 1);
    assert_false(source->program->is_read);
    read_more(source);
    cluster_run(100);
    assert_int_equal(stream_at(1)->delivered_records, cluster_mark(source, a)->records);
    cluster_decide(a, 2, committed);
    cluster_run(100);
    assert_true(source->program->is_read);
    assert_true(late->received > 0);
}

CLUSTER_TEST(a_missing_new_sink_fails_the_source, 2)
{
    struct script *source = begin_on_one_node();
    struct script *late;
    struct tap_attempt *a;

    late = script_sink(2, "words", 0);
    a = cut_to_rotate();
    script_leave(late);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run(200);
    assert_int_equal(source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(source->fail_text, "node 2, which was just added to stage "
                                       "words, no longer has a sink for it: ");
}

/* The commit names the former sink. An OPEN for its successor on the same node
 * is answered after the outcome. */
TEST(an_open_of_a_rotating_stage_is_deferred_when_written)
{
    struct tap_attempt *a;

    for (size_t from = 0; from < 2; from++) {
        struct script *before;
        struct script *after;
        struct script *source;

        cluster_open(2, 1);
        before = script_sink(2, "words", 0);
        cluster_run(100);
        a = cut_to_rotate();
        script_leave(before);
        after = script_sink(2, "words", 0);
        source = script_source(from + 1, "words", 1, 1000);
        cluster_run(300);
        assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
        assert_int_equal(source->sent, 0);
        cluster_decide(a, ALL_NODES, committed);
        cluster_run_until_closed(source, 3000);
        assert_int_equal(source->fails, 0);
        assert_int_equal(after->received, 1000);
        cluster_close();
    }
}

CLUSTER_TEST(a_waiting_source_uses_the_new_placement, 3)
{
    struct script *running = begin_on_one_node();
    struct script *waiting;
    struct tap_attempt *a;

    script_sink(2, "words", 0);
    a = cluster_cut("words");
    /* It is established during the cut, and held like the others. */
    waiting = script_source(3, "words", 1, 2000);
    assert_true(cluster_run_cut(a, 200));
    cluster_run(200);
    assert_int_equal(waiting->sent, 0);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run_until_closed(waiting, 2000);
    assert_true(waiting->is_done);
    assert_int_equal(waiting->rows_count, 2);
    assert_int_equal(running->fails, 0);
}

/* ---- the order in which nodes get the outcome ---- */

/* Sink 1 has a source, sink 2 attached late, and a cut is about to place the
 * stage on both. Node 3 only gets the outcome. */
static struct tap_attempt *start_moving(struct script **source)
{
    cluster_place_locally();
    script_sink(1, "words", 0);
    cluster_run(50);
    *source = script_source(1, "words", 1, 100000);
    (*source)->pace = 5;
    cluster_run(300);
    script_sink(2, "words", 0);
    cluster_run(300);
    return cut_to_rotate();
}

/* The source's node has the outcome, those of the sinks do not: the source must
 * not start under the old placement, beside one that moves on. */
CLUSTER_TEST(a_source_after_a_commit_uses_the_new_placement, 3)
{
    struct script *source;
    struct tap_attempt *a = start_moving(&source);
    struct script *late;

    cluster_decide(a, 3, committed);
    late = script_source(3, "words", 1, 100000);
    late->pace = 5;
    cluster_run(30);
    cluster_decide(a, 1, committed);
    cluster_decide(a, 2, committed);
    cluster_run(3000);
    assert_int_equal(source->fails + late->fails, 0);
    assert_int_equal(cluster_streams(1)->sources->placement.sinks.epoch, a->epoch);
    assert_int_equal(cluster_streams(3)->sources->placement.sinks_count, 2);
}

/* Node 1 leaves. The sink that takes over has no stream yet, and a new source
 * beside it sends OPEN before the one that moves. */
CLUSTER_TEST(an_old_placement_does_not_replace_an_adopted_one, 3)
{
    struct script *moving;
    struct script *quick;
    struct tap_attempt *a;

    cluster_place_locally();
    script_sink(1, "words", 0);
    cluster_run(50);
    moving = script_source(3, "words", 1, 100000);
    moving->pace = 5;
    cluster_run(300);
    script_sink(2, "words", 0);
    cluster_run(300);
    cluster_drain(1);
    cluster_run(20);
    a = cut_to_rotate();
    cluster_decide(a, 2, committed);
    quick = script_source(2, "words", 1, 100000);
    quick->pace = 5;
    cluster_run(100);
    cluster_decide(a, 1, committed);
    cluster_decide(a, 3, committed);
    cluster_run(3000);
    assert_int_equal(moving->fails, 0);
    assert_int_equal(quick->fails, 0);
}

/* A faulty peer: no epoch would ever be later than that of its placement. */
CLUSTER_TEST(an_open_with_the_highest_epoch_does_not_block_a_rotation, 2)
{
    const struct shuffle_sink_id sink = {2, world_generation(world, 2), 1};
    struct shuffle_wire_open open = {.stream = 77,
            .source = {1, world_generation(world, 1), 9},
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("words")};
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer sinks = writer_of(packed, sizeof(packed));
    struct tap_attempt *a;

    script_sink(2, "words", 0);
    a = cluster_propose("words");
    shuffle_wire_put_sink(&sinks, &sink);
    open.sinks = (struct shuffle_wire_sinks){.epoch = UINT64_MAX, .packed = writer_bytes(&sinks)};
    open.placement_id = shuffle_placement_id(256, &open.sinks);
    assert_true(cluster_forge(1, 2, SHUFFLE_TAG_OPEN, encoded(SHUFFLE_TAG_OPEN, &open)));
    forge_mark(a, 77, 0);
    cluster_prepare(a, ALL_NODES);
    assert_true(cluster_run_cut(a, 500));
    cluster_decide(a, ALL_NODES, committed);
    assert_int_equal(cluster_streams(2)->sinks->placement.sinks.epoch, a->epoch);
}

CLUSTER_TEST(a_placement_with_a_former_sink_does_not_end_the_new_one, 2)
{
    struct script *before = script_sink(2, "words", 0);
    struct script *source;
    struct script *after;
    struct tap_attempt *a;

    cluster_run(50);
    source = script_source(1, "words", 1, 100);
    cluster_run(10);
    a = cut_to_rotate();
    cluster_decide(a, ALL_NODES, unknown);
    cluster_run_until_closed(source, 1000);
    script_leave(before);
    cluster_run(1000);
    after = script_sink(2, "words", 0);
    cluster_run(100);
    source = script_source(1, "words", 1, 1000);
    source->pace = 1;
    cluster_run(300);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run(3000);
    assert_true(script_is_attached(after));
    assert_false(after->has_drained);
}

/* The node gets only the commit; no stream is opened again by it. */
CLUSTER_TEST(a_waiting_source_uses_the_new_placement_of_a_running_one, 2)
{
    struct spread s = cluster_spread(50);
    struct script *waiting;
    struct tap_attempt *a;

    cluster_drain(2);
    cluster_run(100);
    a = cluster_cut("words");
    waiting = script_source(1, "words", 1, 2000);
    assert_true(cluster_run_cut(a, 200));
    cluster_run(200);
    assert_int_equal(waiting->sent, 0);
    assert_int_equal(a->sinks_count, 1);
    cluster_hold_gossip(true);
    cluster_decide(a, ALL_NODES, committed);
    cluster_run_until_closed(waiting, 2000);
    assert_true(waiting->is_done);
    assert_int_equal(s.source->fails, 0);
}
