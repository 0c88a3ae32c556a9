/* The checkpoint marks of a stream. */
#include "clients/c/marks.h"
#include "tests/cmocka.h"

static void add(struct marks *marks, uint64_t checkpoint, uint64_t records)
{
    marks_add(marks, &(struct shuffle_wire_mark){.cut_id = checkpoint, .records_before = records});
}

TEST(a_mark_is_due_when_its_records_are_written)
{
    struct marks marks = {.count = 0};

    assert_null(marks_next_to_echo(&marks, 100));
    add(&marks, 1, 10);
    add(&marks, 2, 10);
    assert_null(marks_next_to_echo(&marks, 9));
    assert_int_equal(marks_next_to_echo(&marks, 10)->wire.cut_id, 1);
    marks_next_to_echo(&marks, 10)->is_echoed = true;
    assert_int_equal(marks_next_to_echo(&marks, 10)->wire.cut_id, 2);
    marks_next_to_echo(&marks, 10)->is_echoed = true;
    assert_null(marks_next_to_echo(&marks, 10));
}

TEST(the_oldest_mark_is_dropped_first)
{
    struct marks marks = {.count = 0};

    for (uint64_t i = 0; i <= MARKS_MAX; i++) {
        add(&marks, i, 7 * i);
    }
    assert_null(marks_find(&marks, 0));
    assert_int_equal(marks_find(&marks, 1)->wire.records_before, 7);
    assert_int_equal(marks_find(&marks, MARKS_MAX)->wire.records_before, 7 * MARKS_MAX);
}
