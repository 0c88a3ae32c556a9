/* The schedule of a slow stage and a quick one, without a cluster. */
#include "commit/policy/schedule.h"

#include <stdlib.h>

#include "base/xmalloc.h"
#include "commit/commit.h"
#include "tests/cmocka.h"

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

static int set_up(void **state)
{
    static const struct shuffle_members none;
    struct commit *c = xmalloc(sizeof(*c));
    const struct commit_options options = {.id = 1, .align_timeout_ms = 10000, .voters_max = 1};
    const struct shuffle_cut_placement placements[] = {
            {.stage = bytes_text("slow")}, {.stage = bytes_text("quick")}};

    *state = c;
    assert_int_equal(commit_init(c, &options, &none, NULL), 0);
    commit_decided_set_placements(&c->decided, placements, 2);
    return 0;
}

static int tear_down(void **state)
{
    commit_close(*state);
    free(*state);
    return 0;
}

/* Requests the stage, begins a cut, and returns whether that cut includes the stage. */
static bool try_cut(struct commit *c, uint64_t now_ms, const char *stage)
{
    const struct epoch_want_cut want = {.stage = bytes_text(stage), .interval_ms = 10};

    commit_schedule_on_request(c, now_ms, c->options.id, &want);
    commit_schedule_update_rests(c, now_ms);
    commit_schedule_choose_resting_stages(c, &(struct commit_plan){.count = 0});
    commit_schedule_on_cut_begun(c);
    return !commit_find_placement(c, want.stage)->schedule.is_resting;
}

/* Commits the slow stage in a cut that begins at `now_ms` and takes `cut_ms`. */
static void commit_slow_stage(struct commit *c, uint64_t now_ms, uint64_t cut_ms)
{
    const struct control_stage_number time = {bytes_text("slow"), cut_ms};
    const struct epoch_written written = {.sink_times = &time, .sink_times_count = 1};

    assert_true(try_cut(c, now_ms, "slow"));
    commit_schedule_on_written(c, &written);
    commit_schedule_on_decided(c, now_ms + cut_ms, &(struct epoch_value){.has_cut = true});
}

/* Commits the slow stage in cuts of 100 ms, of which the last one ends at 1000 ms. */
static void commit_slowly(struct commit *c, uint64_t cuts)
{
    for (uint64_t now_ms = 1000 - cuts * 100; now_ms < 1000; now_ms += 100) {
        commit_slow_stage(c, now_ms, 100);
    }
}

FIXTURE_TEST(requested_stage_is_cut_alone_and_is_due_again_after_a_cancelled_cut)
{
    assert_true(try_cut(*state, 1000, "quick"));
    assert_true(commit_find_placement(*state, bytes_text("slow"))->schedule.is_resting);
    assert_false(commit_schedule_has_due_stage(*state));
    commit_schedule_on_cut_cancelled(*state);
    assert_true(commit_schedule_has_due_stage(*state));
}

FIXTURE_TEST(slow_stage_rests_four_times_its_duration_beside_a_quick_one)
{
    commit_slowly(*state, 5);
    assert_true(try_cut(*state, 1000, "quick"));
    assert_false(try_cut(*state, 1399, "slow"));
    assert_false(commit_agenda_has(*state, COMMIT_DUE_STAGES));
    commit_schedule_tick(*state, 1400);
    assert_true(commit_agenda_has(*state, COMMIT_DUE_STAGES));
    assert_true(try_cut(*state, 1400, "slow"));
}

FIXTURE_TEST(one_delayed_cut_earns_no_rest)
{
    commit_slowly(*state, 1);
    assert_true(try_cut(*state, 1000, "quick"));
    assert_true(try_cut(*state, 1001, "slow"));
}

FIXTURE_TEST(new_placement_ends_a_rest)
{
    commit_slowly(*state, 5);
    assert_true(try_cut(*state, 1000, "quick"));
    commit_schedule_on_placed(*state, bytes_text("slow"));
    assert_true(try_cut(*state, 1001, "slow"));
}

/* The sink is throttled, and would abort the cut that another slow stage is waiting for. */
FIXTURE_TEST(throttled_stage_stays_out_of_the_cut_that_follows_its_commit)
{
    commit_slow_stage(*state, 1000, 5000);
    commit_slow_stage(*state, 7000, 5000);
    assert_false(try_cut(*state, 12001, "slow"));
    assert_true(try_cut(*state, 12050, "slow"));
}

FIXTURE_TEST(stage_stops_resting_after_its_first_quick_cut)
{
    commit_slowly(*state, 5);
    commit_slow_stage(*state, 1000, 1);
    assert_true(try_cut(*state, 1001, "quick"));
    assert_true(try_cut(*state, 1005, "slow"));
}

FIXTURE_TEST(rest_ends_when_the_quick_stage_has_been_quiet_for_two_seconds)
{
    commit_slow_stage(*state, 1000, 5000);
    commit_slow_stage(*state, 7000, 5000);
    assert_true(try_cut(*state, 13000, "quick"));
    assert_false(try_cut(*state, 14999, "slow"));
    assert_true(try_cut(*state, 15000, "slow"));
}
