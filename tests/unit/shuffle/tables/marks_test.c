/* Outcomes and echoes that are pending after a MARK. */
#include "shuffle/tables/marks.h"
#include "tests/cmocka.h"

TEST(an_outcome_is_pending_until_it_is_final)
{
    struct shuffle_pending_outcomes told = {.count = 0};

    shuffle_pending_outcomes_add(&told, 7);
    shuffle_pending_outcomes_add(&told, 8);
    shuffle_pending_outcomes_add(&told, 9);
    assert_true(shuffle_pending_outcomes_take(&told, 9, false));
    assert_true(shuffle_pending_outcomes_take(&told, 8, true));
    assert_false(shuffle_pending_outcomes_take(&told, 8, true));
    assert_true(shuffle_pending_outcomes_take(&told, 9, true));
    assert_true(shuffle_pending_outcomes_take(&told, 7, true));
    assert_int_equal(told.count, 0);
}

TEST(a_ninth_pending_outcome_drops_the_oldest)
{
    struct shuffle_pending_outcomes told = {.count = 0};

    for (uint64_t i = 0; i <= SHUFFLE_PENDING_MAX; i++) {
        shuffle_pending_outcomes_add(&told, i);
    }
    assert_false(shuffle_pending_outcomes_take(&told, 0, true));
    assert_true(shuffle_pending_outcomes_take(&told, 1, true));
}

TEST(echoes_match_in_order)
{
    const struct shuffle_wire_mark first = {.records_before = 5, .cut_id = 1};
    const struct shuffle_wire_mark second = {.records_before = 9, .cut_id = 2};
    struct shuffle_pending_echoes echoes = {.count = 0};

    assert_false(shuffle_pending_echoes_take(&echoes, &first));
    shuffle_pending_echoes_add(&echoes, &first);
    shuffle_pending_echoes_add(&echoes, &second);
    assert_false(shuffle_pending_echoes_take(&echoes, &second));
    assert_true(shuffle_pending_echoes_take(&echoes, &first));
    assert_true(shuffle_pending_echoes_take(&echoes, &second));
    assert_false(shuffle_pending_echoes_is_full(&echoes));
}
