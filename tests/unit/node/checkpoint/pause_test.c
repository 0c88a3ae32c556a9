/* Process pauses: a node is fenced until another one confirms that it is still a member. */
#include "tests/unit/node/checkpoint/harness.h"

/* The answer of node 1 when member 2, of that generation, asks after such a pause. */
static const char *answer_after(
        struct harness *h, uint64_t generation, uint64_t pause_ms)
{
    const struct control_request awake = {.why = CONTROL_WHY_AWAKE,
            .asked = pause_ms,
            .generation = generation};

    h->nodes[0]->last_sent[0] = '\0';
    h_requested(h, 0, 2, &awake);
    return h->nodes[0]->last_sent;
}

static const char *answer_to(struct harness *h, uint64_t generation)
{
    return answer_after(h, generation, 0);
}

H_TEST(a_live_member_is_confirmed)
{
    struct harness *h = *state;

    h_start_beside(h, 1, h_member(2));
    assert_contains(answer_to(h, 1002), "\"alive\"");
}

H_TEST(a_member_once_declared_dead_is_told_so)
{
    struct harness *h = *state;
    struct checkpoint_member member = h_member(2);

    member.declared_dead = true; /* although it is live again */
    h_start_beside(h, 1, member);
    assert_contains(answer_to(h, 1002), "\"buried\"");
    member.live = false;
    h_member_changed(h, 0, member);
    assert_contains(answer_to(h, 1002), "\"buried\"");
}

H_TEST(an_old_generation_is_told_that_it_is_dead)
{
    struct harness *h = *state;

    h_start_beside(h, 1, h_member(2));
    assert_contains(answer_to(h, 1001), "\"buried\"");
}

/* A node that started during the pause may know a member only by its keys. */
H_TEST(an_unknown_generation_gets_no_answer)
{
    struct harness *h = *state;
    struct checkpoint_member member = h_member(2);

    member.live = false;
    h_start_beside(h, 1, member);
    assert_string_equal(answer_to(h, 1002), "");
    assert_string_equal(answer_to(h, 1003), ""); /* not known yet */
    member.live = true;
    h_member_changed(h, 0, member);
    assert_contains(answer_to(h, 1002), "\"alive\"");
    assert_string_equal(answer_to(h, 1003), "");
}

H_TEST(a_fenced_node_confirms_no_member)
{
    struct harness *h = *state;
    struct checkpoint_member member = h_member(2);

    h_start_beside(h, 1, member);
    h_member_changed(h, 0, h_member(3)); /* a witness that does not answer */
    checkpoint_paused(&h->nodes[0]->cp, h->now_us, 100);
    h_drain(h, 0);
    assert_string_equal(answer_to(h, 1002), "");
    assert_true(h->nodes[0]->cp.is_fenced);
    member.declared_dead = true;
    h_member_changed(h, 0, member);
    assert_contains(answer_to(h, 1002), "\"buried\"");
}

H_TEST(a_paused_member_acks_after_it_is_confirmed)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[1]->slow_us = 300 * H_MS; /* so that it stays fenced for a while */
    checkpoint_paused(&h->nodes[1]->cp, h->now_us, 100);
    h_drain(h, 1);
    h_begin(h, 0);
    h_run(h, 250);
    assert_int_equal(h->nodes[1]->cuts, 1);
    assert_string_equal(h->nodes[1]->ack.text, "");
    h_run(h, 1000);
    assert_int_equal(h->nodes[1]->unfenced, 1);
    assert_int_equal(h->nodes[1]->rejoined, 0);
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(a_member_declared_dead_during_a_pause_joins_again)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_pause(h, 1, 6000 * H_MS);
    h_run(h, 7000);
    assert_int_equal(h->nodes[1]->rejoined, 1);
    assert_int_equal(h->nodes[1]->generation, 1003);
    assert_false(h->nodes[1]->cp.is_fenced);
    h_assert_recovers(h, 3);
}

/* Node 1 declared node 2 dead and restarted; the answer of node 3 is late. */
H_TEST(a_node_that_started_during_the_pause_cannot_confirm)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_pause(h, 1, 12000 * H_MS);
    h_run(h, 6000);
    h_kill(h, 0);
    h_restart(h, 0);
    h->nodes[2]->slow_us = 3000 * H_MS;
    h_run(h, 12000);
    assert_int_equal(h->nodes[1]->unfenced, 0);
    assert_int_equal(h->nodes[1]->rejoined, 1);
}

H_TEST(a_node_that_was_paused_meanwhile_cannot_confirm)
{
    struct harness *h = *state;
    const struct control_request alive = {
            .why = CONTROL_WHY_ALIVE, .generation = 1001};

    h_start_beside(h, 1, h_member(2));
    h_run(h, 1000);
    checkpoint_paused(&h->nodes[0]->cp, h->now_us, 100);
    h_requested(h, 0, 2, &alive);
    assert_int_equal(h->nodes[0]->unfenced, 1);
    assert_contains(answer_after(h, 1002, 200), "\"awake\"");
    h_run(h, 300);
    assert_contains(answer_after(h, 1002, 200), "\"alive\"");
}

H_TEST(two_answers_start_one_new_generation)
{
    struct harness *h = *state;
    const struct control_request word = {
            .why = CONTROL_WHY_DECLARED_DEAD, .generation = 1002};

    h_start(h, 3);
    checkpoint_paused(&h->nodes[1]->cp, h->now_us, 100);
    h_drain(h, 1);
    checkpoint_requested(&h->nodes[1]->cp, h->now_us, 1, &word);
    h_requested(h, 1, 3, &word);
    assert_int_equal(h->nodes[1]->rejoined, 1);
    assert_int_equal(h->nodes[1]->generation, 1003);
}

H_TEST(a_paused_leader_aborts_and_does_not_lead)
{
    struct harness *h = *state;

    h_start_solo(h, 2);
    h_run(h, 1);
    checkpoint_paused(&h->nodes[0]->cp, h->now_us, 100);
    h_drain(h, 0);
    assert_int_equal(h->nodes[0]->aborts, 1);
    assert_string_equal(h->nodes[0]->outcome_text, "node 1 was paused");
    h_begin(h, 0);
    h_run(h, 3000);
    assert_int_equal(h->nodes[0]->cuts, 1); /* a fenced node does not lead */
    assert_contains(h->nodes[0]->last_sent, "\"awake\"");
    h_member_changed(
            h, 0, (struct checkpoint_member){.id = 2, .generation = 1002});
    assert_int_equal(h->nodes[0]->unfenced, 1); /* no witness is left */
    assert_int_equal(h->nodes[0]->cuts, 2);
}

H_TEST(a_node_alone_is_confirmed_at_once)
{
    struct harness *h = *state;

    h_start(h, 1);
    checkpoint_paused(&h->nodes[0]->cp, h->now_us, 100);
    h_drain(h, 0);
    assert_int_equal(h->nodes[0]->unfenced, 1);
}
