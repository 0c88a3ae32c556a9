/* Checkpoints of whole nodes under one fault, at every step of an attempt: a node
 * is killed, paused, cut off or slowed. The invariants of sim/check.c
 * hold throughout. */
#include "tests/repeat.h"
#include "tests/sim/words.h"

TEST_SET(extended);

enum {
    DETECTION_MS = 12 * 500, /* P2 */
    FAILOVER_MS = DETECTION_MS + 2000, /* P13 */
    STEPS = 40, /* actions of a node during an attempt */
    STRIDE = 20, /* steps between two runs; each run starts at another one */
};

static struct world *cluster(size_t nodes, uint64_t seed)
{
    const struct world_options options = with_disks(nodes, seed);

    return agreed(&options);
}

/* Three nodes: a source at the first, a sink at each of the others, and records
 * flow. */
struct flow {
    struct world *w;
    size_t source;
    size_t sinks[2];
};

static struct flow flow_of(uint64_t seed)
{
    struct flow f = {.w = cluster(3, seed)};

    f.sinks[0] = sink_at(f.w, 2);
    f.sinks[1] = sink_at(f.w, 3);
    f.source = source_at(f.w, 1, 2, 500);
    assert_true(world_within(f.w, world_is_running, f.source, 5000));
    world_run(f.w, 300);
    return f;
}

static bool is_committed(struct world *w, uint64_t call)
{
    const struct world_program *p = world_program(w, call);

    return p->state == WORLD_DONE && strstr(p->text, "\"outcome\":\"committed\"") != NULL;
}

/* Requests checkpoints until one commits, for that long. */
static bool commits_within(struct world *w, uint64_t at, uint64_t ms)
{
    uint64_t end_ms = world_now_ms(w) + ms;

    while (world_now_ms(w) < end_ms) {
        size_t call = world_barrier(w, at);

        (void)world_within(w, world_program_has_ended, call, end_ms - world_now_ms(w));
        if (is_committed(w, call)) {
            return true;
        }
        world_run(w, 20);
    }
    return false;
}

static void source_ends_well(struct flow *f)
{
    world_end_source(f->w, f->source);
    expect_exit(f->w, f->source, WORLD_DONE, 10000);
    world_check_end(f->w);
}

TEST(a_checkpoint_takes_round_trips)
{
    struct flow f = flow_of(1);
    size_t call = world_barrier(f.w, 2);

    assert_true(world_within(f.w, world_program_has_ended, call, 60));
    assert_true(is_committed(f.w, call));
    assert_int_equal(world_program(f.w, f.source)->marks_count, 1);
    assert_int_equal(world_program(f.w, f.sinks[0])->marks_count, 1);
    assert_int_equal(world_program(f.w, f.sinks[1])->marks_count, 1);
    assert_int_equal(world_program(f.w, f.source)->marks[0].records,
            world_program(f.w, f.sinks[0])->marks[0].records +
                    world_program(f.w, f.sinks[1])->marks[0].records);
    source_ends_well(&f);
    world_free(f.w);
}

/* --- a fault at every step --- */

static void strike_at_every_step(
        enum world_strike strike, uint64_t victim, void (*judge)(struct flow *f, uint64_t victim))
{
    uint64_t count = repeated(STEPS / STRIDE);

    for (uint64_t i = 0; i < count; i++) {
        uint64_t step = (i * STRIDE + i * STRIDE / STEPS + 3 * victim) % STEPS;
        struct flow f = flow_of(1000 * victim + step);
        uint64_t asker = victim == 2 ? 3 : 2;

        world_strike(f.w, victim, strike, step);
        (void)world_barrier(f.w, asker);
        world_run(f.w, 1 + step % 20);
        judge(&f, victim);
        world_check_end(f.w);
        world_free(f.w);
    }
}

static uint64_t other_than(uint64_t victim)
{
    return victim == 2 ? 3 : 2;
}

static void expect_recovery(struct flow *f, uint64_t victim)
{
    assert_true(commits_within(f->w, other_than(victim), FAILOVER_MS));
    if (world_node(f->w, victim) == NULL) {
        world_restart(f->w, victim, true);
    }
    world_heal(f->w);
    assert_true(world_within(f->w, world_agrees, 0, 30000));
    assert_true(commits_within(f->w, victim, 2 * ALIGN_MS));
}

TEST(checkpoints_continue_after_the_leader_is_killed)
{
    strike_at_every_step(WORLD_STRIKE_KILL, 1, expect_recovery);
}

TEST(checkpoints_continue_after_the_leaders_host_is_lost)
{
    strike_at_every_step(WORLD_STRIKE_LOSE, 1, expect_recovery);
}

TEST(checkpoints_continue_after_a_member_is_killed)
{
    strike_at_every_step(WORLD_STRIKE_KILL, 3, expect_recovery);
}

/* After failure detection, or after `patience` failed attempts. */
static void expect_late_recovery(struct flow *f, uint64_t victim)
{
    assert_true(commits_within(f->w, other_than(victim), FAILOVER_MS + 2 * ALIGN_MS));
    world_heal(f->w);
    assert_true(world_within(f->w, world_agrees, 0, 30000));
    assert_true(commits_within(f->w, victim, 3 * ALIGN_MS + 10000));
}

TEST(checkpoints_continue_while_the_leader_is_isolated)
{
    strike_at_every_step(WORLD_STRIKE_CUT, 1, expect_late_recovery);
}

TEST(checkpoints_continue_while_a_member_is_isolated)
{
    strike_at_every_step(WORLD_STRIKE_CUT, 3, expect_late_recovery);
}

TEST(checkpoints_continue_while_the_leader_is_paused)
{
    strike_at_every_step(WORLD_STRIKE_PAUSE, 1, expect_late_recovery);
}

TEST(checkpoints_continue_while_a_member_is_paused)
{
    strike_at_every_step(WORLD_STRIKE_PAUSE, 2, expect_late_recovery);
}

/* The node is resumed before it is declared dead. */
static void expect_no_loss(struct flow *f, uint64_t victim)
{
    world_run(f->w, 700);
    world_apply(f->w, victim, WORLD_RESUME);
    assert_true(commits_within(f->w, victim, 2000));
    source_ends_well(f);
}

TEST(a_short_pause_loses_no_stream)
{
    for (uint64_t victim = 1; victim <= 3; victim++) {
        strike_at_every_step(WORLD_STRIKE_PAUSE, victim, expect_no_loss);
    }
}

TEST(a_sink_fails_soon_after_its_dead_node_resumes)
{
    struct flow f = flow_of(19);

    world_apply(f.w, 2, WORLD_PAUSE);
    expect_exit(f.w, f.source, WORLD_FAILED, 60000);
    world_apply(f.w, 2, WORLD_RESUME);
    expect_exit(f.w, f.sinks[0], WORLD_FAILED, 15000);
    world_free(f.w);
}

/* --- stopping a node --- */

TEST(a_stopping_member_loses_no_record)
{
    for (uint64_t id = 2; id <= 3; id++) {
        struct flow f = flow_of(20 + id);

        world_apply(f.w, id, WORLD_STOP);
        /* Its keys move at a checkpoint, so it does not use up the time for draining. */
        assert_true(world_within(f.w, world_is_down, id, 5000));
        assert_true(world_is_running(f.w, f.source));
        assert_int_equal(world_program(f.w, f.sinks[id - 2])->state, WORLD_DONE);
        world_run(f.w, 300);
        source_ends_well(&f);
        world_free(f.w);
    }
}

TEST(the_node_of_a_running_source_stops_within_eight_seconds)
{
    struct flow f = flow_of(24);

    world_apply(f.w, 1, WORLD_STOP);
    assert_true(world_within(f.w, world_is_down, 1, 8000));
    world_free(f.w);
}

TEST(nodes_that_stop_together_exit_within_eight_seconds)
{
    struct flow f = flow_of(25);

    for (uint64_t id = 1; id <= 3; id++) {
        world_apply(f.w, id, WORLD_STOP);
    }
    world_run(f.w, 8000);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_true(world_is_down(f.w, id));
    }
    world_free(f.w);
}

TEST(a_stopping_node_exits_soon_after_its_last_stream_ends)
{
    struct flow f = flow_of(26);

    world_apply(f.w, 1, WORLD_STOP);
    source_ends_well(&f);
    assert_true(world_within(f.w, world_is_down, 1, 4000));
    world_free(f.w);
}

/* The leader moves its own stages away first. */
TEST(a_stopping_leader_loses_no_record)
{
    struct world *w = cluster(3, 30);
    struct flow f = {.w = w};

    f.sinks[0] = sink_at(w, 1);
    f.sinks[1] = sink_at(w, 2);
    f.source = source_at(w, 3, 2, 500);
    assert_true(world_within(w, world_is_running, f.source, 5000));
    world_run(w, 300);
    world_apply(w, 1, WORLD_STOP);
    assert_true(world_within(w, world_is_down, 1, 8000));
    assert_int_equal(world_program(w, f.sinks[0])->state, WORLD_DONE);
    assert_true(world_is_running(w, f.source));
    assert_true(world_within(w, world_agrees, 0, DETECTION_MS));
    assert_true(commits_within(w, 2, 2000));
    source_ends_well(&f);
    world_free(w);
}

TEST(a_new_sink_gets_its_share_without_a_request)
{
    struct world *w = cluster(3, 31);
    struct flow f = {.w = w};
    size_t late;

    f.sinks[0] = sink_at(w, 2);
    f.source = source_at(w, 1, 1, 500);
    assert_true(world_within(w, world_is_running, f.source, 5000));
    late = sink_at(w, 3);
    world_run(w, 2500);
    assert_true(world_program(w, late)->taken > 100);
    source_ends_well(&f);
    world_free(w);
}

/* --- slow programs --- */

TEST(a_paused_sink_is_named_in_the_abort)
{
    struct flow f = flow_of(40);
    size_t call;

    world_hang_program(f.w, f.sinks[1], true);
    call = world_barrier(f.w, 1);
    assert_true(world_within(f.w, world_program_has_ended, call, ALIGN_MS + 2000));
    assert_false(is_committed(f.w, call));
    assert_contains(world_program(f.w, call)->text, "words");
    assert_contains(world_program(f.w, call)->text, "node 3");
    world_hang_program(f.w, f.sinks[1], false);
    assert_true(commits_within(f.w, 1, 2000));
    source_ends_well(&f);
    world_free(f.w);
}

TEST(a_full_stream_does_not_delay_the_mark)
{
    struct world *w = cluster(2, 41);
    struct flow f = {.w = w};

    f.sinks[0] = world_sink(
            w, &(struct world_sink_options){
                       .node = 2, .stage = "words", .pace_us = 500, .window_bytes = 8192});
    f.source =
            world_source(w, &(struct world_source_options){
                                    .node = 1, .stage = "words", .sinks = 1, .record_bytes = 1000});
    world_run(w, 5000);
    assert_true(commits_within(w, 1, ALIGN_MS));
    world_set_pace(w, f.sinks[0], 0);
    source_ends_well(&f);
    world_free(w);
}

/* --- split clusters --- */

static void expect_three(struct node_options *o)
{
    align_soon(o);
    o->checkpoint.expect = 3;
}

TEST(the_smaller_half_commits_nothing)
{
    struct world *w = agreed(&(struct world_options){.nodes = 3,
            .seed = 50,
            .link = {.delay_us = 200, .jitter_us = 300},
            .node_template = harness_settings(500, expect_three)});
    uint64_t epoch;

    assert_true(commits_within(w, 1, 2000));
    world_partition(w, 1);
    world_run(w, 2 * DETECTION_MS);
    epoch = world_committed_epoch(w);
    assert_false(commits_within(w, 1, 2000));
    assert_int_equal(world_committed_epoch(w), epoch);
    assert_true(commits_within(w, 2, 2000));
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 20000));
    assert_true(commits_within(w, 1, 2 * ALIGN_MS));
    world_free(w);
}

TEST(a_healed_partition_has_one_leader)
{
    struct world *w = cluster(4, 51);

    assert_true(commits_within(w, 1, 2000));
    world_partition(w, 2);
    world_run(w, 2 * DETECTION_MS);
    assert_true(commits_within(w, 1, 2000));
    assert_true(commits_within(w, 3, 2000));
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 20000));
    for (uint64_t id = 1; id <= 4; id++) {
        assert_true(commits_within(w, id, 2 * ALIGN_MS));
    }
    world_free(w);
}

/* The other nodes have removed the dead leader by the time node 2 is resumed. */
TEST(a_leader_that_died_during_a_long_pause_is_replaced)
{
    struct world *w = cluster(4, 1);

    world_apply(w, 2, WORLD_PAUSE);
    world_run(w, 5000);
    world_apply(w, 1, WORLD_KILL);
    world_run(w, 9 * 60 * 1000);
    world_apply(w, 2, WORLD_RESUME);
    world_run(w, 30000);
    for (uint64_t at = 4; at >= 2; at--) {
        assert_true(commits_within(w, at, 1000));
    }
    world_check_end(w);
    world_free(w);
}
