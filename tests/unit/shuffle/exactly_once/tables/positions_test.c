/* Which position a cut commits. */
#include "shuffle/exactly_once/tables/positions.h"
#include "tests/cmocka.h"

static bool add(struct shuffle_positions *positions, uint64_t records, uint64_t routed)
{
    return shuffle_positions_add(positions,
            &(struct shuffle_wire_position){records, bytes_of(&records, sizeof(records))}, routed);
}

static uint64_t found(const struct shuffle_positions *positions, uint64_t cut)
{
    const struct shuffle_position *position = shuffle_positions_find(positions, cut);

    assert_non_null(position);
    assert_memory_equal(position->data, &position->records, position->size);
    return position->records;
}

TEST(cut_between_two_positions_commits_the_earlier_one)
{
    struct shuffle_positions positions = {.count = 0};

    assert_true(add(&positions, 10, 0));
    assert_true(add(&positions, 20, 0));
    assert_null(shuffle_positions_find(&positions, 9));
    assert_int_equal(found(&positions, 10), 10);
    assert_int_equal(found(&positions, 19), 10);
    assert_int_equal(found(&positions, 20), 20);
}

TEST(routed_records_make_room_for_new_positions)
{
    struct shuffle_positions positions = {.count = 0};

    for (uint64_t records = 10; records <= 1000; records += 10) {
        assert_true(add(&positions, records, records - 5));
    }
    assert_int_equal(found(&positions, 995), 990);
    assert_int_equal(found(&positions, 1000), 1000);
}

TEST(full_list_keeps_the_oldest_and_the_newest_position)
{
    struct shuffle_positions positions = {.count = 0};

    for (uint64_t records = 1; records <= 100; records++) {
        assert_true(add(&positions, records, 0));
    }
    assert_int_equal(found(&positions, 1), 1);
    assert_int_equal(found(&positions, 99), SHUFFLE_POSITIONS_MAX - 1);
    assert_int_equal(found(&positions, 100), 100);
}

TEST(empty_or_receding_position_is_rejected)
{
    struct shuffle_positions positions = {.count = 0};

    assert_false(
            shuffle_positions_add(&positions, &(struct shuffle_wire_position){.records = 1}, 0));
    assert_true(add(&positions, 10, 0));
    assert_false(add(&positions, 9, 0));
}
