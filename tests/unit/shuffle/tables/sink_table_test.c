/* The sinks of one member, which arrive list by list. */
#include "shuffle/tables/sink_table.h"

#include "base/macros.h"
#include "base/writer.h"
#include "tests/cmocka.h"

static void note_change(void *changes, struct bytes stage)
{
    writer_put(changes, stage);
}

/* Each stage has a name of one letter, and `changed` lists those that must be reported. */
static void replace(struct shuffle_sink_table *table, size_t number,
        const struct shuffle_member_sink *sinks, size_t count, const char *changed)
{
    char text[8] = "";
    struct writer changes = writer_of(text, sizeof(text) - 1);

    shuffle_sink_table_replace(table,
            &(struct shuffle_sink_list){.number = number, .sinks = sinks, .count = count},
            note_change, &changes);
    assert_string_equal(text, changed);
}

static struct shuffle_member_sink sink(const char *stage, uint64_t number)
{
    return (struct shuffle_member_sink){.stage = bytes_text(stage), .number = number};
}

static uint64_t number_of(const struct shuffle_sink_table *table, const char *stage)
{
    return shuffle_sink_table_number(table, bytes_text(stage));
}

TEST(replacing_a_list_reports_only_its_differences)
{
    const struct shuffle_member_sink before[] = {sink("a", 1), sink("c", 2), sink("e", 3)};
    const struct shuffle_member_sink other[] = {sink("b", 4)};
    const struct shuffle_member_sink after[] = {sink("c", 2), sink("d", 5), sink("e", 6)};
    struct shuffle_sink_table table = {.sinks = NULL};

    replace(&table, 1, before, COUNT_OF(before), "ace");
    replace(&table, 9, other, COUNT_OF(other), "b");
    replace(&table, 1, after, COUNT_OF(after), "ade");
    assert_int_equal(number_of(&table, "a"), 0);
    assert_int_equal(number_of(&table, "b"), 4);
    assert_int_equal(number_of(&table, "e"), 6);
    assert_int_equal(shuffle_sink_table_list(&table, 1).count, 3);
    shuffle_sink_table_close(&table);
}

TEST(stage_in_two_lists_has_the_newer_sink_until_both_are_gone)
{
    const struct shuffle_member_sink older = sink("a", SHUFFLE_SINK_HANDLE | 1);
    const struct shuffle_member_sink newer = sink("a", 2);
    struct shuffle_sink_table table = {.sinks = NULL};

    replace(&table, 2, &older, 1, "a");
    replace(&table, 1, &newer, 1, "a");
    assert_int_equal(number_of(&table, "a"), 2);
    replace(&table, 2, NULL, 0, "a");
    assert_int_equal(number_of(&table, "a"), 2);
    replace(&table, 1, NULL, 0, "a");
    assert_int_equal(table.count, 0);
    shuffle_sink_table_close(&table);
}

TEST(exactly_once_sinks_come_first_and_are_found_apart)
{
    const struct shuffle_member_sink ordinary = sink("a", 1);
    const struct shuffle_member_sink committing = {bytes_text("z"), 2, true};
    struct shuffle_sink_table table = {.sinks = NULL};

    replace(&table, 1, &ordinary, 1, "a");
    replace(&table, 0, &committing, 1, "z");
    assert_true(table.sinks[0].commits);
    assert_int_equal(number_of(&table, "z"), 0);
    assert_int_equal(table.sinks[0].number, 2);
    shuffle_sink_table_close(&table);
}
