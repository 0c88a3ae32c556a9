/* What nodes publish of their stages: read strictly, written canonically. */
#include "base/macros.h"
#include "shuffle/control/control_json.h"
#include "tests/cmocka.h"

static int open_memory(void **context)
{
    static struct control_memory memory;

    *context = &memory;
    return 0;
}

static int close_memory(void **context)
{
    control_memory_close(*context);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, open_memory, close_memory)

FIXTURE_TEST(sinks_are_read_with_their_numbers)
{
    const struct shuffle_member_sink *sinks;
    size_t count;

    assert_true(control_read_sinks(*state,
            bytes_text("{\"lines\":\"4\",\"words\":"
                       "\"18446744073709551615\"}"),
            &sinks, &count));
    assert_int_equal(count, 2);
    assert_true(bytes_equal_text(sinks[0].stage, "lines"));
    assert_int_equal(sinks[0].number, 4);
    assert_true(bytes_equal_text(sinks[1].stage, "words"));
    assert_true(sinks[1].number == UINT64_MAX);
    assert_true(control_read_sinks(*state, bytes_text("{}"), &sinks, &count));
    assert_int_equal(count, 0);
}

#define S16 "0123456789abcdef" /* four of them are the longest stage */

FIXTURE_TEST(invalid_sinks_are_ignored)
{
    static const char *const ROWS[] = {"", "null", "[]", "7", "{", "{\"words\":3}",
            "{\"words\":\"03\"}", "{\"words\":\"-3\"}", "{\"words\":\"18446744073709551616\"}",
            "{\"words\":null}", "{\"words\":\"3\"} x", "{\"\":\"3\"}", "{\"a b\":\"3\"}",
            "{\"words\":\"3\",\"lines\":4}", "{'words':'3'}", "{\"words\":\"3\",\"words\":\"3\"}",
            "{\"words\":\"0\"}", ("{\"" S16 S16 S16 S16 "x\":\"3\"}")};
    const struct shuffle_member_sink *sinks;
    size_t count;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i]);
        assert_false(control_read_sinks(*state, bytes_text(ROWS[i]), &sinks, &count));
        assert_int_equal(count, 0);
    }
}

FIXTURE_TEST(sinks_beyond_the_bound_are_ignored)
{
    const struct shuffle_member_sink *sinks;
    char json[16 * 1024] = "{";
    size_t count;

    for (int i = 0; i <= CONTROL_STAGES_MAX; i++) {
        size_t used = strlen(json);

        (void)snprintf(json + used, sizeof(json) - used, "%s\"s%d\":\"1\"", i > 0 ? "," : "", i);
    }
    strcat(json, "}");
    assert_false(control_read_sinks(*state, bytes_text(json), &sinks, &count));
    assert_int_equal(count, 0);
}

FIXTURE_TEST(a_placement_is_converted_to_the_wire_format)
{
    struct shuffle_wire_sinks place;
    struct shuffle_sink_id sink;

    assert_true(control_read_placement(*state,
            bytes_text("{\"epoch\":\"5\",\"sinks\":[[\"1\",\"1767225600000\","
                       "\"3\"],[\"2\",\"1767225600001\",\"1\"]]}"),
            &place));
    assert_int_equal(place.epoch, 5);
    assert_int_equal(shuffle_wire_sinks_count(&place), 2);
    sink = shuffle_wire_sink_at(&place, 1);
    assert_int_equal(sink.node, 2);
    assert_int_equal(sink.generation, 1767225600001);
    assert_int_equal(sink.number, 1);
}

FIXTURE_TEST(invalid_placements_are_ignored)
{
    static const char *const ROWS[] = {"", "{}", "[]", "null", "{\"epoch\":\"0\"}",
            "{\"sinks\":[[\"1\",\"1\",\"1\"]]}", "{\"epoch\":0,\"sinks\":[[\"1\",\"1\",\"1\"]]}",
            "{\"epoch\":\"0\",\"sinks\":[]}", "{\"epoch\":\"0\",\"sinks\":{}}",
            "{\"epoch\":\"0\",\"sinks\":[[]]}",
            ("{\"epoch\":\"0\",\"epoch\":\"0\","
             "\"sinks\":[[\"1\",\"1\",\"1\"]]}"),
            "{\"epoch\":\"0\",\"sinks\":[[\"1\",\"1\"]]}", "{\"epoch\":\"0\",\"sinks\":[[1,1,1]]}",
            "{\"epoch\":\"0\",\"sinks\":[[\"1\",\"1\",\"1\",\"1\"]]}",
            "{\"epoch\":\"0\",\"sinks\":[[\"0\",\"1\",\"1\"]]}",
            ("{\"epoch\":\"0\",\"sinks\":[[\"2\",\"1\",\"1\"],"
             "[\"1\",\"1\",\"1\"]]}"),
            ("{\"epoch\":\"0\",\"sinks\":[[\"1\",\"1\",\"1\"],"
             "[\"1\",\"1\",\"1\"]]}")};
    struct shuffle_wire_sinks place;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i]);
        assert_false(control_read_placement(*state, bytes_text(ROWS[i]), &place));
    }
}

FIXTURE_TEST(a_placement_round_trips)
{
    static const char text[] = "{\"epoch\":\"5\",\"sinks\":[[\"1\",\"1767225600000\",\"3\"],"
                               "[\"18446744073709551615\",\"18446744073709551615\","
                               "\"18446744073709551615\"]]}";
    struct shuffle_wire_sinks place;
    char written[sizeof(text)];

    assert_true(control_read_placement(*state, bytes_text(text), &place));
    assert_int_equal(control_write_placement(&place, written, sizeof(written)), 0);
    assert_string_equal(written, text);
    assert_int_equal(control_write_placement(&place, written, sizeof(written) - 1), ERR_FULL);
}

FIXTURE_TEST(sinks_are_written)
{
    const struct shuffle_member_sink sinks[] = {
            {bytes_text("lines"), 2, false}, {bytes_text("words"), 1, false}};
    char text[64];

    assert_int_equal(control_write_sinks(sinks, 2, text, sizeof(text)), 0);
    assert_string_equal(text, "{\"lines\":\"2\",\"words\":\"1\"}");
    assert_int_equal(control_write_sinks(sinks, 2, text, 25), ERR_FULL);
    assert_int_equal(control_write_sinks(sinks, 2, text, 26), 0);
}
