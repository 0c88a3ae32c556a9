#include "shuffle/data_path/window_limit.h"

#include "tests/cmocka.h"

/* Returns the limit of a stream after five seconds at a steady rate. */
static size_t settle(uint64_t round_trip_ms, uint64_t bytes_per_ms, bool is_link_saturated)
{
    struct shuffle_window_limit limit;

    shuffle_window_limit_init(&limit, 0);
    shuffle_window_limit_on_data(&limit, round_trip_ms, 1);
    for (uint64_t now_ms = 1; now_ms <= 5000; now_ms++) {
        if (shuffle_window_limit_on_ack(&limit, now_ms, bytes_per_ms)) {
            shuffle_window_limit_update(&limit, now_ms, limit.bytes, is_link_saturated);
        }
    }
    return limit.bytes;
}

TEST(slow_link_gets_a_quarter_of_a_second_of_traffic)
{
    assert_int_equal(settle(1, 2500, true), 625000);
    assert_int_equal(settle(1, 100, true), SHUFFLE_FIRST_WINDOW_BYTES);
}

TEST(slow_program_and_fast_link_keep_the_default)
{
    assert_int_equal(settle(1, 100, false), SHUFFLE_DEFAULT_WINDOW_BYTES);
    assert_int_equal(settle(4, 2000000, true), SHUFFLE_DEFAULT_WINDOW_BYTES);
}

TEST(distant_link_gets_two_round_trips_of_traffic)
{
    assert_int_equal(settle(150, 25000, true), 7500000);
    assert_int_equal(settle(150, 1000000, false), SHUFFLE_FAR_WINDOW_BYTES);
}

TEST(round_trip_is_the_shortest_wait_for_bytes_that_need_a_grant)
{
    struct shuffle_window_limit limit;

    shuffle_window_limit_init(&limit, 0);
    shuffle_window_limit_on_data(&limit, 4000, 100);
    shuffle_window_limit_on_grant(&limit, 4000, 1000);
    shuffle_window_limit_on_grant(&limit, 4050, 2000);
    shuffle_window_limit_on_data(&limit, 4060, 1000);
    shuffle_window_limit_on_data(&limit, 4080, 1001);
    shuffle_window_limit_on_grant(&limit, 4080, 3000);
    shuffle_window_limit_on_data(&limit, 4500, 3001);
    assert_int_equal(limit.round_trip_ms, 80);
}
