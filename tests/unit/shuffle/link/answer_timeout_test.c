#include "shuffle/link/answer_timeout.h"

#include "tests/cmocka.h"

static uint64_t answer(struct shuffle_answer_timeout *timeout, uint64_t now_ms, uint64_t delay_ms)
{
    shuffle_answer_timeout_measure(timeout, now_ms, delay_ms);
    return shuffle_answer_timeout_get(timeout, now_ms, 0);
}

TEST(timeout_follows_the_longest_delay_within_its_bounds)
{
    struct shuffle_answer_timeout timeout = {.ms = 0};

    assert_int_equal(answer(&timeout, 10000, 100), SHUFFLE_ANSWER_MIN_MS);
    assert_int_equal(answer(&timeout, 10250, 400), 4000);
    assert_in_range(answer(&timeout, 10500, 150), 3900, 3999);
    assert_int_equal(answer(&timeout, 10750, UINT64_MAX), SHUFFLE_ANSWER_MAX_MS);
}

TEST(minimum_returns_after_three_seconds_of_quick_answers)
{
    struct shuffle_answer_timeout timeout = {.ms = 0};

    (void)answer(&timeout, 10000, 3000);
    for (uint64_t now_ms = 10250; now_ms < 13000; now_ms += 250) {
        assert_true(answer(&timeout, now_ms, 1) > SHUFFLE_ANSWER_MAX_MS / 2);
    }
    assert_int_equal(answer(&timeout, 13000, 1), SHUFFLE_ANSWER_MIN_MS);
}

TEST(silence_never_raises_the_timeout_and_expires_the_measurement)
{
    struct shuffle_answer_timeout timeout = {.ms = 0};

    assert_int_equal(shuffle_answer_timeout_get(&timeout, 10000, 1234), 1234);
    (void)answer(&timeout, 10000, 300);
    assert_int_equal(shuffle_answer_timeout_get(&timeout, 39000, 1234), 3000);
    assert_int_equal(shuffle_answer_timeout_get(&timeout, 40000, 1234), 1234);
}
