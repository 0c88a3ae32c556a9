/* LaminarDB nodes as leaders and members. Such a leader reuses epochs and reads acks by epoch alone. */
#include "base/hash.h"
#include "tests/unit/shuffle/checkpoint/fixture.h"

static void receive_from(struct fixture *f, uint64_t from, uint64_t epoch, uint64_t version,
        enum checkpoint_phase phase)
{
    f_announce(f, from, version,
            (struct control_announcement){.epoch = epoch, .checkpoint_id = 42, .phase = phase});
}

static void receive(struct fixture *f, uint64_t version, enum checkpoint_phase phase)
{
    receive_from(f, 1, 5, version, phase);
    f_run(f, 1);
}

F_TEST(the_ack_is_deleted_after_an_abort)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_laminar(1));
    receive(f, 10, CHECKPOINT_PREPARE);
    assert_contains(f->seen.ack, "\"ok\":true");
    receive(f, 11, CHECKPOINT_ABORT);
    assert_string_equal(f->seen.ack, "");
    f->is_stuck = true;
    receive(f, 12, CHECKPOINT_PREPARE);
    assert_string_equal(f->seen.ack, "");
}

/* The leader would take it for an answer to each following attempt. */
F_TEST(a_refusal_is_deleted_after_an_abort)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_laminar(1));
    f->is_stuck = true;
    receive(f, 10, CHECKPOINT_PREPARE);
    f_run(f, F_ALIGN_MS);
    assert_contains(f->seen.ack, "\"ok\":false");
    receive(f, 11, CHECKPOINT_ABORT);
    assert_string_equal(f->seen.ack, "");
}

/* A LaminarDB leader that fails after its Commit begins the same epoch again. */
F_TEST(the_ack_is_deleted_after_a_commit_or_unknown_outcome)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_laminar(1));
    receive(f, 10, CHECKPOINT_PREPARE);
    receive(f, 11, CHECKPOINT_COMMIT);
    assert_string_equal(f->seen.ack, "");
    receive(f, 12, CHECKPOINT_PREPARE);
    assert_contains(f->seen.ack, "\"ok\":true");
    f_run(f, CHECKPOINT_LAMINAR_MS + CHECKPOINT_OUTCOME_MS);
    assert_int_equal(f->seen.unknowns, 1);
    assert_string_equal(f->seen.ack, "");
    receive(f, 13, CHECKPOINT_COMMIT);
    assert_int_equal(f->seen.commits, 2);
    assert_string_equal(f->seen.ack, "");
}

/* Node 9 acks epoch 7 of node 3. The next leader is LaminarDB node 5. */
static void ack_weft_leader(struct fixture *f, struct f_made_prepare *prepare)
{
    f_start_beside(f, 9, f_member(3));
    f_member_changed(f, f_laminar(5));
    f_prepare(f, 3, 7, prepare);
    f_run(f, 1);
}

/* The new leader would take it for an ack to its own epoch 7. */
F_TEST(the_ack_to_a_weft_leader_is_deleted_when_laminar_leads)
{
    struct fixture *f = *state;
    struct checkpoint_member leader = f_member(3);
    struct f_made_prepare prepare;

    ack_weft_leader(f, &prepare);
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    assert_contains(f->seen.ack, "\"ok\":true");
    leader.live = false;
    f_member_changed(f, leader);
    assert_int_equal(f->cp.leader, 5);
    assert_string_equal(f->seen.ack, "");
}

/* Neither the ack to the previous attempt nor the one to the running attempt. */
F_TEST(acks_to_a_weft_leader_are_not_published_while_laminar_leads)
{
    struct fixture *f = *state;
    struct checkpoint_member leader = f_member(3);
    struct f_made_prepare prepare;

    ack_weft_leader(f, &prepare);
    f_decide(f, &prepare, CHECKPOINT_ABORT);
    assert_contains(f->seen.ack, "\"ok\":true");
    f->cut_us = 10 * F_MS;
    f_prepare(f, 3, 8, &prepare);
    leader.active = false;
    f_member_changed(f, leader);
    assert_int_equal(f->cp.leader, 5);
    assert_string_equal(f->seen.ack, "");
    f_run(f, 20);
    assert_int_equal(f->cp.participant.state, PARTICIPANT_ACKED);
    assert_string_equal(f->seen.ack, "");
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    assert_int_equal(f->seen.commits, 1);
    assert_string_equal(f->seen.ack, "");
}

F_TEST(a_laminar_leader_may_reuse_an_epoch)
{
    struct fixture *f = *state;
    uint64_t cut;

    f_start_beside(f, 5, f_laminar(1));
    f_member_changed(f, f_member(7));
    receive(f, 10, CHECKPOINT_PREPARE);
    cut = f->seen.order.cut_id;
    assert_int_equal(f->seen.order.announced, 42);
    assert_int_equal(f->seen.order.members_count, 2);
    assert_int_equal(f->seen.order_weft, 1);
    assert_int_equal(cut, hash_words((const uint64_t[]){1, 1001, 5, 10}, 4));
    assert_string_equal(f->seen.ack, "{\"epoch\":5,\"ok\":true,\"error\":null,"
                                     "\"local_watermark_ms\":null}");
    receive_from(f, 1, 5, 10, CHECKPOINT_PREPARE); /* the same version */
    receive_from(f, 1, 5, 11, CHECKPOINT_ABORT);
    assert_int_equal(f->seen.aborts, 1);
    receive(f, 12, CHECKPOINT_PREPARE);
    assert_int_equal(f->seen.cuts, 2);
    assert_int_not_equal(f->seen.order.cut_id, cut);
    receive_from(f, 1, 5, 13, CHECKPOINT_COMMIT);
    assert_int_equal(f->seen.commits, 1);
    assert_int_equal(f->cp.contradictions, 0);
}

F_TEST(an_outcome_that_laminar_overwrote_is_unknown)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_laminar(1));
    receive(f, 10, CHECKPOINT_PREPARE);
    receive_from(f, 1, 6, 12, CHECKPOINT_PREPARE); /* version 11 was never seen */
    assert_int_equal(f->seen.unknowns, 1);
    assert_int_equal(f->seen.cuts, 2);
    f_run(f, 40000); /* a LaminarDB leader may take 30 s */
    assert_int_equal(f->seen.unknowns, 2);
    receive_from(f, 1, 6, 13, CHECKPOINT_COMMIT);
    assert_int_equal(f->seen.commits, 1);
}

F_TEST(laminar_records_of_other_nodes_are_ignored)
{
    struct fixture *f = *state;

    f_start_beside(f, 1, f_laminar(9));
    f_member_changed(f, f_member(7));
    receive_from(f, 9, 5, 10, CHECKPOINT_PREPARE); /* not the leader */
    /* a Weft node, invalid fields */
    receive_from(f, 7, 6, 10, CHECKPOINT_PREPARE);
    assert_int_equal(f->seen.cuts, 0);
}

F_TEST(a_laminar_member_that_acks_unlisted_is_readmitted)
{
    struct fixture *f = *state;
    uint64_t epoch;

    f_start_beside(f, 1, f_laminar(2));
    for (int i = 0; i < 2; i++) {
        f_begin(f);
        f_run(f, F_ALIGN_MS);
    }
    assert_true(f_is_suspended(f, 2));
    f_begin(f);
    f_run(f, 1);
    epoch = f_latest(f)->epoch;
    assert_int_equal(f->seen.commits, 1);
    f_ack(f, 2, 5, (struct control_ack){.epoch = epoch, .ok = true});
    assert_false(f_is_suspended(f, 2));
}
