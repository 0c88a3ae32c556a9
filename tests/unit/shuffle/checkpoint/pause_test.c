/* Process pauses: a node is fenced until another one confirms that it is still a member. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

/* The answer of node 1 when member 2, of that generation, asks after such a pause. */
static const char *answer_after(struct fixture *f, uint64_t generation, uint64_t pause_ms)
{
    const struct control_request awake = {
            .why = CONTROL_WHY_AWAKE, .asked = pause_ms, .generation = generation};

    f->seen.last_sent[0] = '\0';
    f_requested(f, 2, &awake);
    return f->seen.last_sent;
}

static const char *answer_to(struct fixture *f, uint64_t generation)
{
    return answer_after(f, generation, 0);
}

F_TEST(a_live_member_is_confirmed)
{
    struct fixture *f = *state;

    f_start_beside(f, 1, f_member(2));
    assert_contains(answer_to(f, 1002), "\"alive\"");
}

F_TEST(a_member_once_declared_dead_is_told_so)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    member.declared_dead = true; /* although it is live again */
    f_start_beside(f, 1, member);
    assert_contains(answer_to(f, 1002), "\"buried\"");
    member.live = false;
    f_member_changed(f, member);
    assert_contains(answer_to(f, 1002), "\"buried\"");
}

F_TEST(an_old_generation_is_told_that_it_is_dead)
{
    struct fixture *f = *state;

    f_start_beside(f, 1, f_member(2));
    assert_contains(answer_to(f, 1001), "\"buried\"");
}

/* A node that started during the pause may know a member only by its keys. */
F_TEST(an_unknown_generation_gets_no_answer)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    member.live = false;
    f_start_beside(f, 1, member);
    assert_string_equal(answer_to(f, 1002), "");
    assert_string_equal(answer_to(f, 1003), ""); /* not known yet */
    member.live = true;
    f_member_changed(f, member);
    assert_contains(answer_to(f, 1002), "\"alive\"");
    assert_string_equal(answer_to(f, 1003), "");
}

F_TEST(a_fenced_node_confirms_no_member)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    f_start_beside(f, 1, member);
    f_member_changed(f, f_member(3)); /* a witness that does not answer */
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_drain(f);
    assert_string_equal(answer_to(f, 1002), "");
    assert_true(f->cp.is_fenced);
    member.declared_dead = true;
    f_member_changed(f, member);
    assert_contains(answer_to(f, 1002), "\"buried\"");
}

/* The member is not fenced itself, so it ignores the answer and keeps its generation. */
F_TEST(a_member_once_declared_dead_that_cannot_confirm_is_no_witness)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    member.declared_dead = true;
    f_start_beside(f, 1, member);
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_drain(f);
    (void)answer_to(f, 1002);
    f_run(f, 1000);
    assert_false(f->cp.is_fenced);
}

F_TEST(a_node_that_was_paused_meanwhile_cannot_confirm)
{
    struct fixture *f = *state;
    const struct control_request alive = {.why = CONTROL_WHY_ALIVE, .generation = 1001};

    f_start_beside(f, 1, f_member(2));
    f_run(f, 1000);
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_requested(f, 2, &alive);
    assert_int_equal(f->seen.unfenced, 1);
    assert_contains(answer_after(f, 1002, 200), "\"awake\"");
    assert_contains(f->seen.last_sent, "\"1001\""); /* its own generation */
    f_run(f, 300);
    assert_contains(answer_after(f, 1002, 200), "\"alive\"");
}

F_TEST(two_answers_start_one_new_generation)
{
    struct fixture *f = *state;
    const struct control_request word = {.why = CONTROL_WHY_DECLARED_DEAD, .generation = 1002};

    f_start_beside(f, 2, f_member(1));
    f_member_changed(f, f_member(3));
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_drain(f);
    checkpoint_on_request(&f->cp, f->now_us, 1, &word);
    f_requested(f, 3, &word);
    assert_int_equal(f->seen.rejoined, 1);
}

F_TEST(a_paused_leader_aborts_and_does_not_lead)
{
    struct fixture *f = *state;

    f_start_leading(f, 2);
    f_run(f, 1);
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_drain(f);
    assert_int_equal(f->seen.aborts, 1);
    assert_string_equal(f->seen.outcome_text, "node 1 was paused");
    f_begin(f);
    f_run(f, 3000);
    assert_int_equal(f->seen.cuts, 1); /* a fenced node does not lead */
    assert_contains(f->seen.last_sent, "\"awake\"");
    f_member_changed(f, (struct checkpoint_member){.id = 2, .generation = 1002});
    assert_int_equal(f->seen.unfenced, 1); /* no witness is left */
    assert_int_equal(f->seen.cuts, 2);
}

F_TEST(a_node_alone_is_confirmed_at_once)
{
    struct fixture *f = *state;

    f_start(f, 1);
    checkpoint_paused(&f->cp, f->now_us, 100);
    f_drain(f);
    assert_int_equal(f->seen.unfenced, 1);
}
