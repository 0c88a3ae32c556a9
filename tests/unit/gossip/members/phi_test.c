/* Phi of the accrual failure detector. The cases that need a member table
 * are in states_test.c. */
#include <math.h>

#include "base/macros.h"
#include "gossip/members/phi.h"
#include "tests/cmocka.h"

enum {
    WINDOW_MAX = 1000,
};

struct detector {
    struct gossip_phi_options options;
    struct gossip_phi phi;
    uint32_t intervals_ms[WINDOW_MAX];
};

/* chitchat's defaults. */
static void init(struct detector *d)
{
    d->options = (struct gossip_phi_options){
            .threshold = 8.0, .window = 1000, .max_interval_ms = 10000, .prior_ms = 5000};
    d->phi = (struct gossip_phi){.options = &d->options, .intervals_ms = d->intervals_ms};
}

static void assert_near(double a, double b)
{
    assert_true(fabs(a - b) < 1e-9);
}

static uint64_t add_heartbeats(struct detector *d, uint64_t now_ms, uint64_t gap_ms, size_t times)
{
    for (size_t i = 0; i < times; i++) {
        now_ms += gap_ms;
        gossip_phi_heartbeat(&d->phi, now_ms);
    }
    return now_ms;
}

TEST(phi_is_undefined_after_one_heartbeat)
{
    struct detector d;

    init(&d);
    gossip_phi_heartbeat(&d.phi, 1000);
    assert_false(gossip_phi_is_defined(&d.phi));
    assert_false(gossip_phi_is_alive(&d.phi, 1000));
}

TEST(silent_member_is_not_alive_until_new_heartbeats)
{
    struct detector d;
    uint64_t now_ms;

    init(&d);
    now_ms = add_heartbeats(&d, 0, 1000, 200);
    assert_true(gossip_phi_is_alive(&d.phi, now_ms));
    assert_false(gossip_phi_is_alive(&d.phi, now_ms + 20000));
    gossip_phi_clear_intervals(&d.phi);
    now_ms = add_heartbeats(&d, now_ms + 20000, 1000, 3);
    assert_true(gossip_phi_is_alive(&d.phi, now_ms));
}

TEST(prior_dominates_the_first_intervals)
{
    struct detector d;
    uint64_t now_ms;

    init(&d);
    gossip_phi_heartbeat(&d.phi, 0);
    now_ms = add_heartbeats(&d, 1000 - 200, 200, 5);
    assert_true(gossip_phi_is_alive(&d.phi, now_ms + 6000));
    assert_false(gossip_phi_is_alive(&d.phi, now_ms + 46000));
}

TEST(thousand_intervals_outweigh_the_prior)
{
    struct detector d;
    uint64_t now_ms;

    init(&d);
    now_ms = add_heartbeats(&d, 0, 200, 1000);
    assert_true(gossip_phi_is_alive(&d.phi, now_ms));
    assert_false(gossip_phi_is_alive(&d.phi, now_ms + 6000));
}

TEST(mean_and_phi_match_chitchat)
{
    struct detector d;

    init(&d);
    d.options.window = 10;
    d.options.max_interval_ms = 5000;
    d.options.prior_ms = 2000;
    gossip_phi_heartbeat(&d.phi, 0);
    gossip_phi_heartbeat(&d.phi, 3000);
    assert_near(gossip_phi_mean_ms(&d.phi), 13000.0 / 6);
    assert_near(gossip_phi_at(&d.phi, 3000), 0.0);
    assert_near(gossip_phi_at(&d.phi, 4000), 1000.0 / (13000.0 / 6));
    gossip_phi_heartbeat(&d.phi, 9000);
    assert_near(gossip_phi_mean_ms(&d.phi), 13000.0 / 6);
    assert_near(gossip_phi_at(&d.phi, 11000), 2000.0 / (13000.0 / 6));

    gossip_phi_clear_intervals(&d.phi);
    gossip_phi_heartbeat(&d.phi, 111000);
    assert_false(gossip_phi_is_defined(&d.phi));
    gossip_phi_heartbeat(&d.phi, 113000);
    assert_near(gossip_phi_at(&d.phi, 117000), 4000.0 / (12000.0 / 6));
}

TEST(interval_of_exactly_the_maximum_counts)
{
    static const struct {
        uint64_t gap_ms;
        size_t gaps;
    } ROWS[] = {{9999, 1}, {10000, 1}, {10001, 0}};

    for (size_t i = 0; i < 3; i++) {
        struct detector d;

        init(&d);
        gossip_phi_heartbeat(&d.phi, 0);
        gossip_phi_heartbeat(&d.phi, ROWS[i].gap_ms);
        assert_int_equal(d.phi.interval_count, ROWS[i].gaps);
    }
}

TEST(window_holds_the_latest_intervals)
{
    struct detector d;
    uint64_t now_ms = 0;

    init(&d);
    d.options.window = 5;
    d.options.prior_ms = 0;
    gossip_phi_heartbeat(&d.phi, 0);
    for (uint64_t gap = 1; gap <= 9; gap++) {
        uint64_t oldest = gap <= 5 ? 1 : gap - 4;
        uint64_t sum = 0;

        now_ms = add_heartbeats(&d, now_ms, gap, 1);
        for (uint64_t g = oldest; g <= gap; g++) {
            sum += g;
        }
        assert_int_equal(d.phi.interval_count, gap - oldest + 1);
        assert_int_equal(d.phi.sum_ms, sum);
    }
}

/* Measured with chitchat: intervals of half a second, the default prior. */
TEST(time_until_death_shrinks_with_more_intervals)
{
    static const struct {
        size_t gaps;
        double silence_ms;
    } ROWS[] = {{1, 34000.0}, {8, 17846.0}, {98, 5747.0}, {1000, 4179.0}};

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct detector d;
        uint64_t now_ms;

        init(&d);
        now_ms = add_heartbeats(&d, 0, 500, ROWS[i].gaps + 1);
        assert_int_equal(gossip_phi_deadline_ms(&d.phi), now_ms + (uint64_t)ROWS[i].silence_ms + 1);
    }
}

TEST(deadline_is_the_first_millisecond_not_alive)
{
    struct detector d;
    uint64_t deadline_ms;

    init(&d);
    add_heartbeats(&d, 0, 500, 10);
    deadline_ms = gossip_phi_deadline_ms(&d.phi);
    assert_true(gossip_phi_at(&d.phi, deadline_ms - 1) <= 8.0);
    assert_true(gossip_phi_at(&d.phi, deadline_ms) > 8.0);
    assert_true(gossip_phi_is_alive(&d.phi, deadline_ms - 1));
    assert_false(gossip_phi_is_alive(&d.phi, deadline_ms));
}

TEST(mean_never_falls_below_its_floor)
{
    struct detector d;
    uint64_t now_ms;

    init(&d);
    d.options.prior_ms = 500;
    d.options.min_mean_ms = 500;
    now_ms = add_heartbeats(&d, 0, 20, 1000);
    assert_near(gossip_phi_mean_ms(&d.phi), 500.0);
    assert_true(gossip_phi_is_alive(&d.phi, now_ms + 4000));
    assert_false(gossip_phi_is_alive(&d.phi, now_ms + 4001));
}

TEST(pause_is_taken_off_the_silence)
{
    struct detector d;
    uint64_t now_ms;

    init(&d);
    d.options.prior_ms = 500;
    now_ms = add_heartbeats(&d, 0, 500, 10);
    now_ms += 60000;
    assert_false(gossip_phi_is_alive(&d.phi, now_ms));
    gossip_phi_discount_pause(&d.phi, 59500, now_ms);
    assert_near(gossip_phi_at(&d.phi, now_ms), 1.0);
    gossip_phi_discount_pause(&d.phi, 59500, now_ms);
    assert_near(gossip_phi_at(&d.phi, now_ms), 0.0);
}
