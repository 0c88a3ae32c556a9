/* Whole nodes lose a member or the leader within a very short moment of an attempt,
 * which random faults would miss. */
#include "tests/sim/words.h"

/* Three nodes of which the first leads. The hook is called after each event. */
static struct world *cluster(uint64_t seed, void (*hook)(void *owner, uint64_t id), void *owner)
{
    struct world_options options = with_disks(3, seed);

    options.hook = hook;
    options.owner = owner;
    return agreed(&options);
}

static size_t running_source(struct world *w, uint64_t node, uint32_t sinks)
{
    size_t source = source_at(w, node, sinks, 500);

    assert_true(world_within(w, world_is_running, source, 5000));
    return source;
}

/* All other members have acked, and the sink at node 3 is paused. The lost
 * connection ends the attempt. */
TEST(a_member_killed_before_its_ack_aborts_at_once)
{
    struct world *w = cluster(1, NULL, NULL);
    size_t sink = sink_at(w, 3);
    size_t call;

    (void)sink_at(w, 2);
    (void)running_source(w, 1, 2);
    world_run(w, 300);
    world_hang_program(w, sink, true);
    call = world_barrier(w, 1);
    world_run(w, 200);
    assert_false(world_program_has_ended(w, call));
    world_apply(w, 3, WORLD_KILL);
    assert_true(world_within(w, world_program_has_ended, call, 100));
    assert_true(says(w, call, "\"outcome\":\"aborted\""));
    assert_true(says(w, call, "node 3 cannot be reached"));
    world_free(w);
}

/* Cuts the leader off from node 3 when it has decided and not announced it. */
struct gap {
    struct world *w;
    bool is_armed;
};

static void cut_when_decided(void *owner, uint64_t id)
{
    struct gap *gap = owner;
    const struct node *leader;

    if (!gap->is_armed || id != 1) {
        return;
    }
    leader = world_node(gap->w, 1);
    if (leader != NULL && leader->checkpoint.lead.state == LEADER_STORING) {
        gap->is_armed = false;
        world_set_cut(gap->w, 1, 3, true);
    }
}

static bool has_heard(struct world *w, uint64_t id)
{
    return world_node(w, id)->checkpoint.participant.state == PARTICIPANT_ENDED;
}

/* Node 2 uses the new placement. It tells node 3 that the attempt was committed,
 * but has no placement for it. */
TEST(a_late_commit_without_placements_fails_sources)
{
    struct gap gap = {.w = NULL};
    struct world *w = cluster(2, cut_when_decided, &gap);
    size_t stays;
    size_t fails;

    (void)sink_at(w, 2);
    stays = running_source(w, 2, 1);
    fails = running_source(w, 3, 1);
    world_run(w, 3000);
    gap = (struct gap){.w = w, .is_armed = true};
    (void)sink_at(w, 3); /* gets its share at a checkpoint */
    assert_true(world_within(w, has_heard, 2, 3000));
    assert_false(gap.is_armed);
    assert_false(has_heard(w, 3));
    world_apply(w, 1, WORLD_LOSE);
    expect_exit(w, fails, WORLD_FAILED, 20000);
    assert_true(says(w, fails, "this node had already sent later records to the old ones"));
    assert_true(world_is_running(w, stays));
    world_free(w);
}
