#include "clients/c/peers/posix/background_posix.h"

#include "tests/cmocka.h"

enum {
    FULL_US = 2000,
    BRIEF_US = 50,
};

TEST(linger_is_brief_after_an_idle_period_and_full_for_a_busy_handle)
{
    uint64_t quiet_ms = 0;

    for (uint64_t now_ms = 1000; now_ms < 1100; now_ms += 10) {
        int64_t linger_us = background_next_linger_us(FULL_US, now_ms - 5, now_ms, &quiet_ms);

        assert_in_range(linger_us, 1, BRIEF_US);
        for (int i = 0; i < 3; i++) {
            linger_us = background_next_linger_us(linger_us, now_ms, now_ms + 1, &quiet_ms);
        }
        assert_int_equal(linger_us, FULL_US);
    }
}

TEST(many_handles_that_seem_idle_together_linger_fully_until_the_process_is_quiet)
{
    uint64_t quiet_ms = 0;
    int brief = 0;

    for (uint64_t now_ms = 1000; now_ms < 2000; now_ms += 10) {
        for (int handle = 0; handle < 64; handle++) {
            brief += background_next_linger_us(FULL_US, now_ms - 5, now_ms, &quiet_ms) < FULL_US;
        }
    }
    assert_in_range(brief, 1, 4);
    assert_in_range(background_next_linger_us(FULL_US, 2000, 3000, &quiet_ms), 1, BRIEF_US);
}
