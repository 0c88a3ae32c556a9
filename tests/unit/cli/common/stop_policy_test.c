/* When the programs of `weft run` and `weft dev` get which signal. */
#include "cli/common/stop_policy.h"

#include "tests/cmocka.h"

enum {
    PROGRAMS = 0,
    DESCENDANTS = 1,
    OUTSIDE_GROUP = 2,
    MUCH_LATER_MS = 1000000,
};

static struct stop_policy running(size_t count)
{
    struct stop_policy p = {0};

    for (size_t i = 0; i < count; i++) {
        stop_policy_start(&p);
    }
    return p;
}

static void expect_nothing(struct stop_policy *p, uint64_t now_ms)
{
    struct stop_action action;

    assert_false(stop_policy_next(p, now_ms, &action));
}

static void expect(struct stop_policy *p, uint64_t now_ms, enum stop_signal signal, unsigned whom)
{
    struct stop_action action;

    assert_true(stop_policy_next(p, now_ms, &action));
    assert_int_equal(action.signal, signal);
    assert_int_equal(action.includes_descendants, (whom & DESCENDANTS) != 0);
    assert_int_equal(action.skips_group, (whom & OUTSIDE_GROUP) != 0);
}

TEST(signals_to_the_command_alone_are_forwarded_once_and_in_order)
{
    struct stop_policy p = running(1);

    stop_policy_receive(&p, 0, STOP_USR2);
    stop_policy_receive(&p, 1, STOP_HUP);
    expect_nothing(&p, 99);
    expect(&p, 101, STOP_USR2, PROGRAMS);
    expect(&p, 101, STOP_HUP, PROGRAMS);
    expect_nothing(&p, MUCH_LATER_MS);
}

TEST(witness_counts_shortly_before_and_after_a_signal)
{
    struct stop_policy p = running(1);

    stop_policy_witness(&p, 0, STOP_USR1);
    stop_policy_receive(&p, 99, STOP_USR1);
    expect(&p, 199, STOP_USR1, OUTSIDE_GROUP);
    stop_policy_receive(&p, 200, STOP_USR1);
    stop_policy_witness(&p, 200, STOP_USR2);
    expect(&p, 300, STOP_USR1, PROGRAMS);
    stop_policy_receive(&p, 400, STOP_USR1);
    stop_policy_witness(&p, 499, STOP_USR1);
    expect(&p, 500, STOP_USR1, OUTSIDE_GROUP);
}

TEST(only_a_request_after_200_ms_kills)
{
    struct stop_policy p = running(1);

    stop_policy_receive(&p, 0, STOP_TERM);
    expect(&p, 100, STOP_TERM, PROGRAMS);
    stop_policy_receive(&p, 199, STOP_INT);
    expect_nothing(&p, 199);
    stop_policy_receive(&p, 200, STOP_TERM);
    expect(&p, 200, STOP_KILL, DESCENDANTS);
    expect_nothing(&p, 299);
    expect(&p, 300, STOP_KILL, DESCENDANTS);
}

TEST(first_failure_sets_the_code_and_the_schedule)
{
    struct stop_policy p = running(3);

    stop_policy_exit(&p, 0, 42, false);
    stop_policy_exit(&p, 500, 1, false);
    expect_nothing(&p, 999);
    assert_false(stop_policy_expects_deaths(&p));
    expect(&p, 1000, STOP_TERM, DESCENDANTS);
    assert_true(stop_policy_expects_deaths(&p));
    stop_policy_exit(&p, 1001, 143, false);
    assert_false(stop_policy_is_over(&p, true));
    expect_nothing(&p, 5999);
    expect(&p, 6000, STOP_KILL, DESCENDANTS);
    assert_true(stop_policy_is_over(&p, false));
    assert_int_equal(p.exit_code, 42);
}

TEST(after_a_request_programs_and_then_descendants_take_their_time)
{
    for (unsigned whom = PROGRAMS; whom <= OUTSIDE_GROUP; whom += OUTSIDE_GROUP) {
        struct stop_policy p = running(2);

        stop_policy_receive(&p, 0, STOP_TERM);
        if (whom == OUTSIDE_GROUP) {
            stop_policy_witness(&p, 0, STOP_TERM);
        }
        expect(&p, 100, STOP_TERM, whom);
        stop_policy_exit(&p, 101, 143, false);
        expect_nothing(&p, 60000);
        stop_policy_exit(&p, 60000, 0, false);
        expect(&p, 60000, STOP_TERM, whom | DESCENDANTS);
        expect_nothing(&p, MUCH_LATER_MS);
        assert_false(stop_policy_is_over(&p, true));
    }
}

TEST(successful_run_leaves_descendants_alone)
{
    struct stop_policy p = running(1);

    assert_false(stop_policy_is_over(&p, false));
    stop_policy_exit(&p, 0, 0, false);
    expect_nothing(&p, MUCH_LATER_MS);
    assert_true(stop_policy_is_over(&p, true));
}

TEST(command_dies_only_of_a_sigint_to_the_group_that_has_killed_a_program)
{
    for (int has_died = 0; has_died <= 1; has_died++) {
        struct stop_policy p = running(1);

        stop_policy_receive(&p, 0, STOP_INT);
        stop_policy_exit(&p, 1, 130, has_died);
        assert_false(stop_policy_is_over(&p, false));
        assert_false(stop_policy_dies_of_interrupt(&p));
        stop_policy_witness(&p, 2, STOP_INT);
        assert_int_equal(stop_policy_dies_of_interrupt(&p), has_died);
    }
}

TEST(ctrl_c_expires_after_ten_seconds)
{
    struct stop_policy p = running(1);

    stop_policy_ctrl_c(&p, 0);
    stop_policy_receive(&p, 1, STOP_INT); /* A wrapper forwards the same signal. */
    stop_policy_ctrl_c(&p, 10000);
    assert_int_equal(p.state, STOP_RUNNING);
    stop_policy_ctrl_c(&p, 19999);
    assert_int_equal(p.state, STOP_KILLING);
}

TEST(request_lasts_if_it_came_from_kill_or_has_ended_a_program)
{
    struct stop_policy killed = running(2);
    struct stop_policy obeyed = running(2);

    stop_policy_receive(&killed, 0, STOP_INT);
    stop_policy_ctrl_c(&killed, MUCH_LATER_MS);
    assert_int_equal(killed.state, STOP_KILLING);
    stop_policy_ctrl_c(&obeyed, 0);
    stop_policy_exit(&obeyed, 1, 130, true);
    stop_policy_ctrl_c(&obeyed, MUCH_LATER_MS);
    assert_int_equal(obeyed.state, STOP_KILLING);
}

TEST(crash_after_an_expired_ctrl_c_is_a_failure_but_a_slow_interrupt_is_not)
{
    for (int is_interrupt = 0; is_interrupt <= 1; is_interrupt++) {
        struct stop_policy p = running(2);

        stop_policy_ctrl_c(&p, 0);
        stop_policy_exit(&p, MUCH_LATER_MS, is_interrupt ? 130 : 139, is_interrupt);
        assert_int_equal(stop_policy_expects_deaths(&p), is_interrupt);
        assert_int_equal(p.state, is_interrupt ? STOP_RUNNING : STOP_FAILING);
    }
}

TEST(ignored_sigint_is_forwarded_and_never_counts_towards_a_kill)
{
    const enum stop_signal signals[] = {STOP_INT, STOP_INT, STOP_TERM, STOP_INT};
    struct stop_policy p = running(1);

    p.ignores_interrupt = true;
    for (uint64_t i = 0; i < 4; i++) {
        stop_policy_receive(&p, i * 1000, signals[i]);
        expect(&p, i * 1000 + 100, signals[i], PROGRAMS);
    }
    expect_nothing(&p, MUCH_LATER_MS);
}

TEST(death_by_a_signal_outranks_the_failures_that_it_may_have_caused)
{
    static const struct {
        int first;
        int second;
        int result;
    } rows[] = {{1, 137, 137}, {134, 137, 137}, {1, 134, 134}, {139, 137, 139}, {137, 1, 137},
            {5, 141, 5}, {5, 255, 5}};

    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        struct stop_policy p = {0};

        stop_policy_start(&p);
        stop_policy_start(&p);
        stop_policy_exit(&p, 0, rows[i].first, false);
        stop_policy_exit(&p, 1, rows[i].second, false);
        assert_int_equal(p.exit_code, rows[i].result);
    }
}
