/* LaminarDB nodes as leaders and members. Such a leader reuses epochs and reads acks by epoch alone. */
#include "tests/unit/node/checkpoint/harness.h"

static void receive_from(struct harness *h, uint64_t from, uint64_t epoch,
        uint64_t version, enum control_phase phase)
{
    h_announce(h, 0, from, version,
            (struct control_announcement){
                    .epoch = epoch, .checkpoint_id = 42, .phase = phase});
}

static void receive(
        struct harness *h, uint64_t version, enum control_phase phase)
{
    receive_from(h, 1, 5, version, phase);
    h_run(h, 1);
}

H_TEST(the_ack_is_deleted_after_an_abort)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_laminar(1));
    receive(h, 10, CONTROL_PREPARE);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    receive(h, 11, CONTROL_ABORT);
    assert_string_equal(h->nodes[0]->ack.text, "");
    h->nodes[0]->is_stuck = true;
    receive(h, 12, CONTROL_PREPARE);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

/* The leader would take it for an answer to each following attempt. */
H_TEST(a_refusal_is_deleted_after_an_abort)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_laminar(1));
    h->nodes[0]->is_stuck = true;
    h->nodes[0]->blockers = "stage words, 41 KiB unread";
    receive(h, 10, CONTROL_PREPARE);
    h_run(h, H_ALIGN_MS);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":false");
    receive(h, 11, CONTROL_ABORT);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

/* A LaminarDB leader that fails after its Commit begins the same epoch again. */
H_TEST(the_ack_is_deleted_after_a_commit_or_unknown_outcome)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_laminar(1));
    receive(h, 10, CONTROL_PREPARE);
    receive(h, 11, CONTROL_COMMIT);
    assert_string_equal(h->nodes[0]->ack.text, "");
    receive(h, 12, CONTROL_PREPARE);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    h_run(h, CHECKPOINT_LAMINAR_MS + CHECKPOINT_OUTCOME_MS);
    assert_int_equal(h->nodes[0]->unknowns, 1);
    assert_string_equal(h->nodes[0]->ack.text, "");
    receive(h, 13, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->commits, 2);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

/* Node 9 acks epoch 7 of node 3. The next leader is LaminarDB node 5. */
static void ack_weft_leader(struct harness *h, struct h_made_prepare *prepare)
{
    h_start_beside(h, 9, h_member(3));
    h->is_watched = false;
    h_member_changed(h, 0, h_laminar(5));
    h_prepare(h, 3, 7, prepare);
    h_run(h, 1);
}

/* The new leader would take it for an ack to its own epoch 7. */
H_TEST(the_ack_to_a_weft_leader_is_deleted_when_laminar_leads)
{
    struct harness *h = *state;
    struct checkpoint_member leader = h_member(3);
    struct h_made_prepare prepare;

    ack_weft_leader(h, &prepare);
    h_decide(h, &prepare, CONTROL_COMMIT);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    leader.live = false;
    h_member_changed(h, 0, leader);
    assert_int_equal(checkpoint_leader(&h->nodes[0]->cp), 5);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

/* Neither the ack to the previous attempt nor the one to the running attempt. */
H_TEST(acks_to_a_weft_leader_are_not_published_while_laminar_leads)
{
    struct harness *h = *state;
    struct checkpoint_member leader = h_member(3);
    struct h_made_prepare prepare;

    ack_weft_leader(h, &prepare);
    h_decide(h, &prepare, CONTROL_ABORT);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    h->nodes[0]->cut_us = 10 * H_MS;
    h_prepare(h, 3, 8, &prepare);
    leader.active = false;
    h_member_changed(h, 0, leader);
    assert_int_equal(checkpoint_leader(&h->nodes[0]->cp), 5);
    assert_string_equal(h->nodes[0]->ack.text, "");
    h_run(h, 20);
    assert_int_equal(h->nodes[0]->cp.participant.state, PARTICIPANT_ACKED);
    assert_string_equal(h->nodes[0]->ack.text, "");
    h_decide(h, &prepare, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

H_TEST(a_laminar_leader_may_reuse_an_epoch)
{
    struct harness *h = *state;
    uint64_t cut;

    h_start_beside(h, 5, h_laminar(1));
    h_member_changed(h, 0, h_member(7));
    receive(h, 10, CONTROL_PREPARE);
    cut = h->nodes[0]->order.checkpoint;
    assert_int_equal(h->nodes[0]->order.announced, 42);
    assert_int_equal(h->nodes[0]->order.members_count, 2);
    assert_int_equal(h->nodes[0]->order_weft, 1);
    assert_int_equal(cut, checkpoint_attempt_cut(1, 1001, 5, 10));
    assert_string_equal(h->nodes[0]->ack.text,
            "{\"epoch\":5,\"ok\":true,\"error\":null,"
            "\"local_watermark_ms\":null}");
    receive_from(h, 1, 5, 10, CONTROL_PREPARE); /* the same version */
    receive_from(h, 1, 5, 11, CONTROL_ABORT);
    assert_int_equal(h->nodes[0]->aborts, 1);
    receive(h, 12, CONTROL_PREPARE);
    assert_int_equal(h->nodes[0]->cuts, 2);
    assert_int_not_equal(h->nodes[0]->order.checkpoint, cut);
    receive_from(h, 1, 5, 13, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h->nodes[0]->cp.contradictions, 0);
}

H_TEST(an_outcome_that_laminar_overwrote_is_unknown)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_laminar(1));
    receive(h, 10, CONTROL_PREPARE);
    receive_from(h, 1, 6, 12, CONTROL_PREPARE); /* version 11 was never seen */
    assert_int_equal(h->nodes[0]->unknowns, 1);
    assert_int_equal(h->nodes[0]->cuts, 2);
    h_run(h, 40000); /* a LaminarDB leader may take 30 s */
    assert_int_equal(h->nodes[0]->unknowns, 2);
    receive_from(h, 1, 6, 13, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(laminar_records_of_other_nodes_are_ignored)
{
    struct harness *h = *state;

    h_start_beside(h, 1, h_laminar(9));
    h_member_changed(h, 0, h_member(7));
    receive_from(h, 9, 5, 10, CONTROL_PREPARE); /* not the leader */
    receive_from(
            h, 7, 6, 10, CONTROL_PREPARE); /* a Weft node, invalid fields */
    assert_int_equal(h->nodes[0]->cuts, 0);
}

H_TEST(a_laminar_member_that_acks_unlisted_is_readmitted)
{
    struct harness *h = *state;
    uint64_t epoch;

    h_start_beside(h, 1, h_laminar(2));
    h->is_watched = false;
    for (int i = 0; i < 2; i++) {
        h_begin(h, 0);
        h_run(h, H_ALIGN_MS);
    }
    assert_true(h_is_suspended(h, 2));
    h_begin(h, 0);
    h_run(h, 1);
    epoch = h_latest(h, 0)->epoch;
    assert_int_equal(h->nodes[0]->commits, 1);
    h_ack(h, 0, 2, 5, (struct control_ack){.epoch = epoch, .ok = true});
    assert_false(h_is_suspended(h, 2));
}
