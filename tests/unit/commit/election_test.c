/* A leader's election, with promises that the test writes. Whole clusters are in paxos_test.c. */
#include "commit/commit.h"
#include "commit/leader/leader.h"
#include "commit/policy/blocked.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"
#include "commit/state/lost_sinks.h"
#include "commit/state/participants.h"
#include "tests/cmocka.h"

enum {
    NODES = 5,
    TEXT_BYTES = 4096,
};

struct leader {
    struct shuffle_members members;
    struct commit commit;
    struct control_memory memory;
    uint64_t round; /* of its ELECT */
    uint64_t attempt; /* of the value in its ACCEPT; 0 = none was sent */
    uint64_t informed; /* The node to which it last sent its state in a STATE_REQUEST. */
    unsigned elects[NODES + 1]; /* The number of ELECT messages that it has sent to each node. */
    unsigned reports[NODES + 1]; /* The number of BLOCKED messages that it has sent to each node. */
};

static void take_actions(struct leader *l)
{
    struct commit_action action;
    struct epoch_message r;

    while (commit_next(&l->commit, &action)) {
        if (action.type == COMMIT_SEND &&
                epoch_message_read(&l->memory, bytes_text(action.text), &r)) {
            l->round = r.kind == EPOCH_ELECT ? r.elect.term.round : l->round;
            l->attempt = r.kind == EPOCH_ACCEPT ? r.accept.attempt : l->attempt;
            l->informed = r.kind == EPOCH_STATE_REQUEST ? action.peer : l->informed;
            l->elects[action.peer] += r.kind == EPOCH_ELECT;
            l->reports[action.peer] += r.kind == EPOCH_BLOCKED;
        }
    }
}

/* Node 1 has a committing sink, and has sent ELECT. */
static void begin_election(struct leader *l)
{
    const struct shuffle_member_sink sink = {
            .stage = bytes_text("words"), .number = 1, .commits = true};
    const struct commit_options options = {.id = 1,
            .generation = 1,
            .align_timeout_ms = 10000,
            .expect = NODES,
            .voters_max = CONTROL_VOTERS_MAX,
            .has_disk = true};

    *l = (struct leader){.round = 0};
    for (uint64_t id = 2; id <= NODES; id++) {
        shuffle_members_set(&l->members, &(struct shuffle_member){.id = id,
                                                 .generation = 1,
                                                 .live = true,
                                                 .active = true,
                                                 .speaks_weft = true,
                                                 .can_commit = true});
    }
    assert_int_equal(commit_init(&l->commit, &options, &l->members, NULL), 0);
    commit_set_sinks(&l->commit, 0, &sink, 1);
    commit_set_node_state(&l->commit, 0, true, false);
    take_actions(l);
    assert_int_not_equal(l->round, 0);
}

static void close_leader(struct leader *l)
{
    commit_close(&l->commit);
    shuffle_members_close(&l->members);
    control_memory_close(&l->memory);
}

/* The member has accepted an attempt at epoch 1 in a term of node `by`, or nothing if that is 0.
 * The attempt has the same number. */
static void promise(struct leader *l, uint64_t from, uint64_t by)
{
    char accepted[TEXT_BYTES];
    char text[TEXT_BYTES];
    const struct epoch_message value = {EPOCH_ACCEPT, .accept = {.term = {l->round, by},
                                                              .epoch = 1,
                                                              .proposer = by,
                                                              .generation = 1,
                                                              .attempt = by}};
    struct epoch_message r = {EPOCH_PROMISE, .promise = {.promised = {l->round, 1}}};

    if (by != 0) {
        assert_int_equal(epoch_message_write(&value, accepted, sizeof(accepted)), 0);
        r.promise.accepted = bytes_text(accepted);
    }
    assert_int_equal(epoch_message_write(&r, text, sizeof(text)), 0);
    assert_true(commit_receive(&l->commit, 0, from, &l->memory, bytes_text(text)));
    take_actions(l);
}

TEST(leader_completes_the_value_of_the_highest_term)
{
    static const uint64_t terms[][NODES] = {{0, 2, 3, 0, 0}, {0, 3, 2, 0, 0}};

    for (size_t i = 0; i < 2; i++) {
        struct leader l;

        begin_election(&l);
        for (uint64_t id = 1; id <= NODES && l.attempt == 0; id++) {
            promise(&l, id, terms[i][id - 1]);
        }
        assert_int_equal(l.attempt, 3);
        close_leader(&l);
    }
}

TEST(promise_with_an_unreadable_value_is_not_counted)
{
    char text[TEXT_BYTES];
    struct leader l;

    begin_election(&l);
    for (uint64_t id = 1; id <= NODES; id++) {
        const struct epoch_message unreadable = {
                EPOCH_PROMISE, .promise = {.promised = {l.round, 1}, .accepted = bytes_text("{}")}};

        assert_int_equal(epoch_message_write(&unreadable, text, sizeof(text)), 0);
        assert_true(commit_receive(&l.commit, 0, id, &l.memory, bytes_text(text)));
        take_actions(&l);
    }
    assert_int_equal(l.commit.lead.answers, 0);
    assert_int_equal(l.attempt, 0);
    close_leader(&l);
}

/* Its election may have overtaken that of the successor, which would wait in vain for promises. */
TEST(leader_that_steps_down_sends_its_state_to_its_successor)
{
    struct leader l;

    begin_election(&l);
    assert_int_equal(l.informed, 0);
    commit_set_node_state(&l.commit, 0, false, false);
    take_actions(&l);
    assert_int_equal(l.commit.lead.phase, COMMIT_PHASE_FOLLOWING);
    assert_int_equal(l.informed, 2);
    close_leader(&l);
}

/* No time passes, so the second ELECT cannot be a retransmission after a timeout. */
TEST(leader_repeats_an_unanswered_elect_when_the_connection_is_lost)
{
    struct leader l;

    begin_election(&l);
    promise(&l, 2, 0);
    assert_int_equal(l.elects[3], 1);
    commit_on_connection_lost(&l.commit, 2);
    commit_on_connection_lost(&l.commit, 3);
    take_actions(&l);
    assert_int_equal(l.elects[2], 1);
    assert_int_equal(l.elects[3], 2);
    assert_int_equal(l.elects[4], 1);
    close_leader(&l);
}

/* Node 1 follows node 2. Node 3 learns first that node 2 is dead, and begins its own term. */
TEST(member_that_learns_late_of_a_dead_leader_tells_the_new_one_that_its_stages_are_ready)
{
    const struct control_epochs epochs = {.is_known = true, .can_lead = true};
    struct epoch_message elect = {.kind = EPOCH_ELECT};
    char text[TEXT_BYTES];
    struct leader l;

    begin_election(&l);
    for (uint64_t id = 2; id <= NODES; id++) {
        control_epochs_set(&l.members, id, &epochs);
    }
    commit_set_node_state(&l.commit, 0, false, false);
    elect.elect.term = (struct epoch_term){l.round + 1, 3};
    assert_int_equal(epoch_message_write(&elect, text, sizeof(text)), 0);
    assert_true(commit_receive(&l.commit, 0, 3, &l.memory, bytes_text(text)));
    take_actions(&l);
    assert_int_equal(commit_leadership_find_leader(&l.commit), 2);
    assert_int_equal(l.commit.acceptor.promised.leader, 3);
    assert_int_equal(l.reports[3], 0);

    commit_report_blocked(&l.commit, 0, &(struct stage_reasons){.items = NULL});
    take_actions(&l);
    assert_int_equal(l.reports[2], 1);
    assert_int_equal(l.reports[3], 1);
    assert_int_equal(l.reports[4], 0);
    close_leader(&l);
}

static void report_blocked_stage(struct leader *l, uint64_t from)
{
    const struct stage_reason reason = {.stage = bytes_text("words"),
            .text = bytes_text("waiting for a connection"),
            .code = SHUFFLE_WAIT_DISCONNECTED};
    const struct epoch_blocked report = {.stages = &reason, .stages_count = 1};

    assert_false(commit_blocked_on_report(&l->commit, 0, from, &report));
}

/* Node 2 has followed another leader since its report, and told only that leader that the stage is
 * ready. No time passes, so the report cannot have expired. */
TEST(report_of_a_blocked_stage_ends_with_the_next_promise_of_its_member)
{
    struct leader l;

    begin_election(&l);
    report_blocked_stage(&l, 2);
    promise(&l, 3, 0);
    assert_false(commit_blocked_has_stage_to_cut(&l.commit));
    promise(&l, 2, 0);
    assert_true(commit_blocked_has_stage_to_cut(&l.commit));
    report_blocked_stage(&l, 2);
    assert_false(commit_blocked_has_stage_to_cut(&l.commit));
    close_leader(&l);
}

/* Begins a phase without the silent members, in which only the nodes up to `last` answer. */
static void hear_only_up_to(struct leader *l, uint64_t last)
{
    commit_participants_rebuild(&l->commit, 0, COMMIT_ASKS_PRESENT);
    for (uint64_t id = 1; id <= last; id++) {
        assert_true(commit_participants_count_answer(&l->commit.lead, id, 0));
    }
    (void)commit_blocked_mark_silent(&l->commit, 1000);
}

TEST(leader_is_isolated_only_if_most_nodes_are_silent)
{
    struct leader l;

    begin_election(&l);
    hear_only_up_to(&l, 3);
    hear_only_up_to(&l, 3);
    assert_int_equal(l.commit.blocked.silent_count, 2);
    assert_false(l.commit.blocked.is_isolated);
    hear_only_up_to(&l, 2);
    assert_true(l.commit.blocked.is_isolated);
    close_leader(&l);
}

TEST(only_later_epochs_of_the_same_history_overtake_a_leader)
{
    struct leader l;

    begin_election(&l);
    assert_true(commit_history_is_overtaken(&l.commit, &(struct epoch_state){.epoch = 1}));
    assert_false(commit_history_is_overtaken(&l.commit, &(struct epoch_state){.epoch = 0}));
    assert_false(commit_history_is_overtaken(
            &l.commit, &(struct epoch_state){.epoch = 1, .roster.history = 7}));
    close_leader(&l);
}

TEST(refusal_cancels_only_the_cut_that_it_answers)
{
    struct epoch_refuse refusal = {.attempt = 0};
    struct leader l;

    begin_election(&l);
    for (uint64_t id = 1; id <= NODES && l.attempt == 0; id++) {
        promise(&l, id, 0);
    }
    l.commit.lead.phase = COMMIT_PHASE_CUTTING;
    refusal.attempt = l.attempt + 1;
    commit_leader_on_refuse(&l.commit, 0, 2, &refusal);
    assert_int_equal(l.commit.lead.phase, COMMIT_PHASE_CUTTING);
    refusal.attempt = l.attempt;
    commit_leader_on_refuse(&l.commit, 0, 2, &refusal);
    assert_int_equal(l.commit.lead.phase, COMMIT_PHASE_IDLE);
    close_leader(&l);
}

static void place_on(struct leader *l, struct bytes stage, const struct shuffle_sink_id *sink)
{
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));

    shuffle_wire_put_sink(&w, sink);
    commit_decided_set_placements(&l->commit.decided,
            &(struct shuffle_cut_placement){stage, {.packed = writer_bytes(&w)}}, 1);
}

TEST(lost_sink_is_remembered_until_it_has_been_replaced)
{
    const uint64_t hour_ms = 3600000;
    const struct shuffle_sink_id lost = {2, 1, 1};
    const struct bytes stage = bytes_text("words");
    struct leader l;

    begin_election(&l);
    promise(&l, 2, 0);
    place_on(&l, stage, &lost);
    commit_lost_sinks_add(&l.commit, 0, stage, &lost);
    commit_lost_sinks_expire(&l.commit, hour_ms);
    assert_true(commit_lost_sinks_contain(&l.commit, stage, &lost));
    place_on(&l, stage, &(struct shuffle_sink_id){1, 1, 1});
    commit_lost_sinks_expire(&l.commit, hour_ms);
    assert_false(commit_lost_sinks_contain(&l.commit, stage, &lost));
    close_leader(&l);
}
