/* Checkpoints of whole nodes with one fault at a chosen moment of an attempt. The
 * invariants of sim/check.c hold throughout. */
#include "tests/repeat.h"
#include "tests/sim/words.h"

TEST_SET(extended);

enum {
    END_MS = ALIGN_MS + 2000, /* P9 */
    SEEDS = 2,
};

/* Three nodes: a source at the leader, node 1, and a sink at each of the others.
 * `strike` causes the fault once. */
struct flow {
    struct world *w;
    size_t source;
    size_t sinks[2];
    void (*strike)(struct flow *f, uint64_t id); /* called after each event of a node */
    bool has_struck;
};

static void on_verb(void *owner, uint64_t id)
{
    struct flow *f = owner;

    if (f->strike != NULL && !f->has_struck && world_node(f->w, id) != NULL) {
        f->strike(f, id);
    }
}

static void begin(struct flow *f, uint64_t seed, double store_fails)
{
    struct world_options options = with_disks(3, seed);

    options.store_fails = store_fails;
    options.hook = on_verb;
    options.owner = f;
    *f = (struct flow){.w = NULL};
    f->w = agreed(&options);
    for (uint64_t id = 2; id <= 3; id++) {
        f->sinks[id - 2] = sink_at(f->w, id);
    }
    f->source = source_at(f->w, 1, 2, 500);
    assert_true(world_within(f->w, world_is_running, f->source, 5000));
    world_run(f->w, 300);
}

/* Runs a checkpoint, and expects that outcome. */
static size_t call(struct flow *f, const char *outcome)
{
    size_t barrier = world_barrier(f->w, 1);

    assert_true(world_within(f->w, world_program_has_ended, barrier, END_MS));
    if (!says(f->w, barrier, outcome)) {
        fail_msg("%s", world_program(f->w, barrier)->text);
    }
    return barrier;
}

static void end_well(struct flow *f)
{
    world_end_source(f->w, f->source);
    expect_exit(f->w, f->source, WORLD_DONE, 10000);
    world_check_end(f->w);
    world_free(f->w);
}

static const struct checkpoint *core(struct flow *f, uint64_t id)
{
    return &world_node(f->w, id)->checkpoint;
}

static bool has_stepped(struct flow *f, uint64_t id, enum checkpoint_step step)
{
    const struct checkpoint *c = core(f, id);

    return checkpoint_is_running(c) && checkpoint_history_at(&c->history, 0)->has_step[step];
}

/* --- a stream lost between its mark and the outcome --- */

static void break_when_marked(struct flow *f, uint64_t id)
{
    if (id == 1 && has_stepped(f, 1, CHECKPOINT_MARKED)) {
        f->has_struck = true;
        world_break(f->w, 1, 3);
    }
}

static void leave_when_marked(struct flow *f, uint64_t id)
{
    if (id == 1 && has_stepped(f, 1, CHECKPOINT_MARKED)) {
        f->has_struck = true;
        world_kill_program(f->w, f->sinks[1]);
    }
}

/* The checkpoint aborts if records before the mark are lost, else it may commit.
 * The next one commits. */
static void lose_a_stream(uint64_t seed, void (*strike)(struct flow *f, uint64_t id))
{
    struct flow f;
    size_t barrier;

    begin(&f, seed, 0.0);
    f.strike = strike;
    barrier = world_barrier(f.w, 1);
    assert_true(world_within(f.w, world_program_has_ended, barrier, END_MS));
    assert_true(f.has_struck);
    if (!says(f.w, barrier, "\"outcome\":\"committed\"")) {
        assert_true(says(f.w, barrier, "words"));
    }
    (void)call(&f, "\"outcome\":\"committed\"");
    world_end_source(f.w, f.source);
    assert_true(world_within(f.w, world_program_has_ended, f.source, 10000));
    world_check_end(f.w);
    world_free(f.w);
}

TEST(a_connection_lost_after_its_mark_fails_no_later_checkpoint)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        lose_a_stream(seed, break_when_marked);
    }
}

TEST(a_sink_lost_after_its_mark_fails_no_later_checkpoint)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        lose_a_stream(20 + seed, leave_when_marked);
    }
}

/* --- a lost Commit --- */

static bool has_decided(struct world *w, uint64_t about)
{
    const struct checkpoint *c = &world_node(w, 1)->checkpoint;

    return checkpoint_history_at(&c->history, 0)->epoch == about && !checkpoint_is_running(c);
}

/* The next attempt begins before gossip brings the outcome. Records that node 3
 * holds back for the new placement must not follow the old one. */
TEST(a_lost_commit_is_sent_before_the_next_prepare)
{
    struct world *w = agreed(&(struct world_options){.nodes = 3,
            .seed = 60,
            .link = {.delay_us = 5000},
            .node_template = harness_settings(500, align_soon)});
    size_t source;
    size_t barrier;

    (void)sink_at(w, 2);
    source = source_at(w, 3, 1, 500);
    assert_true(world_within(w, world_is_running, source, 5000));
    (void)world_barrier(w, 1);
    (void)sink_at(w, 1);
    world_run(w, 5000);
    (void)world_barrier(w, 1);
    while (!has_decided(w, 2)) {
        world_run(w, 1);
    }
    world_break(w, 1, 3);
    world_run(w, 1); /* node 1 notices the loss */
    barrier = world_barrier(w, 1);
    assert_true(world_within(w, world_program_has_ended, barrier, END_MS));
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, 10000);
    world_check_end(w);
    world_free(w);
}

/* --- one attempt, two contents --- */

/* Node 2 gets the Prepare again, with other stages. */
static void contradict(struct flow *f, uint64_t id)
{
    struct node *n = world_node(f->w, id);
    struct checkpoint *c = &n->checkpoint;
    const struct control_announcement *a = &c->participant.attempt;
    const struct bytes stage = bytes_text("lines");
    const struct control_announcement other = {.epoch = a->epoch,
            .checkpoint_id = a->checkpoint_id,
            .phase = CHECKPOINT_PREPARE,
            .is_weft = true,
            .leader = a->leader,
            .generation = a->generation,
            .attempt = a->attempt,
            .members = a->members,
            .generations = a->generations,
            .members_count = a->members_count,
            .rotate = &stage,
            .rotate_count = 1,
            .left_ms = a->left_ms};

    if (id == 2 && checkpoint_is_running(c)) {
        f->has_struck = true;
        checkpoint_on_announcement(c, n->clock_us, 1, 0, &other);
    }
}

TEST(a_prepare_with_changed_contents_changes_nothing)
{
    struct flow f;

    begin(&f, 40, 0.0);
    f.strike = contradict;
    (void)call(&f, "\"outcome\":\"committed\"");
    assert_true(f.has_struck);
    end_well(&f);
}

/* --- the disk --- */

/* Half of all writes fail, of reservations and decisions. The world checks that
 * answers and disks agree. */
TEST(a_failed_write_aborts_and_the_next_checkpoint_commits)
{
    unsigned outcomes = 0;

    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        struct flow f;

        begin(&f, 60 + seed, 0.5);
        world_run(f.w, 5000); /* The first reservations may fail too, and are retried. */
        for (int i = 0; i < 10; i++) {
            size_t barrier = world_barrier(f.w, 1);

            assert_true(world_within(f.w, world_program_has_ended, barrier, END_MS));
            outcomes += says(f.w, barrier, "could not be stored on disk");
        }
        world_heal(f.w);
        world_run(f.w, 2000); /* reservations are retried */
        (void)call(&f, "\"outcome\":\"committed\"");
        world_check_end(f.w);
        world_free(f.w);
    }
    assert_true(outcomes > 0);
}

/* The outcome is announced when the disk answers. */
TEST(a_hanging_disk_leaves_the_outcome_unknown_in_time)
{
    struct flow f;
    size_t commits;

    begin(&f, 80, 0.0);
    (void)call(&f, "\"outcome\":\"committed\"");
    commits = world_commits(f.w);
    world_hang_disk(f.w, 1, true);
    (void)call(&f, "\"outcome\":\"unknown\"");
    assert_int_equal(world_commits(f.w), commits);
    world_hang_disk(f.w, 1, false);
    world_run(f.w, 1000);
    assert_int_equal(world_commits(f.w), commits + 1);
    (void)call(&f, "\"outcome\":\"committed\"");
    end_well(&f);
}

/* --- members --- */

static void kill_when_acked(struct flow *f, uint64_t id)
{
    if (id == 3 && has_stepped(f, 3, CHECKPOINT_ACKED)) {
        f->has_struck = true;
        world_strike(f->w, 3, WORLD_STRIKE_KILL, 1);
    }
}

/* The list of ids is the same before and after the restart, the generation is not. */
TEST(a_restarted_member_takes_part_in_the_next_checkpoint)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        struct flow f;

        begin(&f, 100 + seed, 0.0);
        f.strike = kill_when_acked;
        (void)world_barrier(f.w, 1);
        assert_true(world_within(f.w, world_is_down, 3, END_MS));
        world_restart(f.w, 3, true);
        assert_true(world_within(f.w, world_agrees, 0, 30000));
        world_run(f.w, END_MS);
        (void)call(&f, "\"outcome\":\"committed\"");
        assert_int_equal(checkpoint_history_at(&core(&f, 1)->history, 0)->members_count, 3);
        world_check_end(f.w);
        world_free(f.w);
    }
}

static void cut_when_decided(struct flow *f, uint64_t id)
{
    if (id == 1 && core(f, 1)->lead.state == LEADER_STORING) {
        f->has_struck = true;
        world_set_cut(f->w, 1, 3, true);
    }
}

static bool knows_a_commit(struct world *w, uint64_t id)
{
    const struct checkpoint_history *l = &world_node(w, id)->checkpoint.history;

    return l->count > 0 && !checkpoint_history_at(l, 0)->is_running &&
           checkpoint_history_at(l, 0)->outcome == SHUFFLE_OUTCOME_COMMITTED;
}

/* Node 3 is cut off from the leader, which then dies; node 2 has the outcome. */
TEST(an_outcome_from_another_member_counts)
{
    struct flow f;

    begin(&f, 120, 0.0);
    f.strike = cut_when_decided;
    (void)world_barrier(f.w, 1);
    assert_true(world_within(f.w, knows_a_commit, 2, 1000));
    assert_true(f.has_struck);
    assert_false(knows_a_commit(f.w, 3));
    world_apply(f.w, 1, WORLD_LOSE);
    assert_true(world_within(f.w, knows_a_commit, 3, 20000));
    world_check_end(f.w);
    world_free(f.w);
}

/* Gossip through node 2 keeps node 3 live for the leader; nothing else passes
 * between them. */
TEST(an_unreachable_live_member_is_suspended_and_readmitted)
{
    struct flow f;
    bool committed = false;

    begin(&f, 140, 0.0);
    world_set_cut(f.w, 1, 3, true);
    world_set_cut(f.w, 3, 1, true);
    for (int i = 0; i < 8 && !committed; i++) {
        size_t barrier = world_barrier(f.w, 1);

        assert_true(world_within(f.w, world_program_has_ended, barrier, END_MS));
        committed = says(f.w, barrier, "\"outcome\":\"committed\"");
        assert_true(i > 0 || says(f.w, barrier, "node 3"));
    }
    assert_true(committed);
    assert_true(gossip_member_is_live(node_member(world_node(f.w, 1), 3)));
    assert_true(checkpoint_health(core(&f, 1), 3)->is_suspended);
    world_heal(f.w);
    world_run(f.w, CHECKPOINT_PROBE_MS + 10000);
    assert_false(checkpoint_health(core(&f, 1), 3)->is_suspended);
    (void)call(&f, "\"outcome\":\"committed\"");
    world_check_end(f.w);
    world_free(f.w);
}

/* --- frames --- */

/* Node 1 is cut off after it sent half a record to node 3. Records of node 2 do not
 * wait for the rest, and are not mixed with it. */
TEST(half_a_record_does_not_block_other_nodes)
{
    const struct world_link slow = {.delay_us = 200, .jitter_us = 300, .bytes_per_s = 100000};
    struct flow f;
    size_t other;
    uint64_t taken;

    begin(&f, 160, 0.0);
    (void)world_sink(f.w, &(struct world_sink_options){.node = 3, .stage = "lines"});
    world_set_link(f.w, 1, 3, &slow);
    (void)world_source(
            f.w, &(struct world_source_options){
                         .node = 1, .stage = "lines", .sinks = 1, .record_bytes = 16000});
    other = world_source(f.w, &(struct world_source_options){
                                      .node = 2, .stage = "lines", .sinks = 1, .pace_us = 500});
    assert_true(world_within(f.w, world_is_running, other, 5000));
    world_run(f.w, 1250);
    world_set_cut(f.w, 1, 3, true);
    taken = world_program(f.w, other)->sent;
    world_run(f.w, 1000);
    assert_true(world_program(f.w, other)->sent > taken + 500);
    world_end_source(f.w, other);
    expect_exit(f.w, other, WORLD_DONE, 5000);
    world_heal(f.w);
    (void)call(&f, "\"outcome\":\"committed\"");
    world_check_end(f.w);
    world_free(f.w);
}
