/* Control messages: LaminarDB's fields byte for byte, with its accepted and rejected
 * forms (docs/internals/agreement.md, "Control messages"), then Weft's fields. */
#include "base/macros.h"
#include "base/prng.h"
#include "base/text/json_walk.h"
#include "commit/wire/epoch_message.h"
#include "shuffle/control/control_json.h"
#include "shuffle/control/member_epochs.h"
#include "tests/cmocka.h"

enum {
    TEXT_BYTES = 64 * 1024,
};

static int open_memory(void **context)
{
    struct control_memory *m = calloc(1, sizeof(*m));

    assert_non_null(m);
    *context = m;
    return 0;
}

static int close_memory(void **context)
{
    control_memory_close(*context);
    free(*context);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, open_memory, close_memory)

/* Reads from a copy of exactly that size, so that the sanitizer notices overreads. */
static bool read_announcement(
        struct control_memory *m, const char *text, size_t size, struct control_announcement *a)
{
    char *copy = malloc(size > 0 ? size : 1);
    bool ok;

    assert_non_null(copy);
    memcpy(copy, text, size);
    ok = control_read_announcement(m, bytes_of(copy, size), a);
    free(copy);
    return ok;
}

static bool read_ack(
        struct control_memory *m, const char *text, size_t size, struct control_ack *ack)
{
    char *copy = malloc(size > 0 ? size : 1);
    bool ok;

    assert_non_null(copy);
    memcpy(copy, text, size);
    ok = control_read_ack(m, bytes_of(copy, size), ack);
    free(copy);
    return ok;
}

/* --- LaminarDB's records --- */

#define PREPARE                                                                                    \
    "{\"epoch\":5,\"checkpoint_id\":42,\"phase\":\"Prepare\",\"flags\":0,"                         \
    "\"min_watermark_ms\":null}"
#define COMMIT                                                                                     \
    "{\"epoch\":5,\"checkpoint_id\":42,\"phase\":\"Commit\",\"flags\":0,"                          \
    "\"min_watermark_ms\":1700000000000}"
#define ABORT                                                                                      \
    "{\"epoch\":5,\"checkpoint_id\":42,\"phase\":\"Abort\",\"flags\":0,"                           \
    "\"min_watermark_ms\":null}"
#define LARGEST                                                                                    \
    "{\"epoch\":18446744073709551615,\"checkpoint_id\":18446744073709551615,"                      \
    "\"phase\":\"Commit\",\"flags\":18446744073709551615,"                                         \
    "\"min_watermark_ms\":9223372036854775807}"
#define LEAST                                                                                      \
    "{\"epoch\":0,\"checkpoint_id\":0,\"phase\":\"Commit\",\"flags\":0,"                           \
    "\"min_watermark_ms\":-9223372036854775808}"
#define BEYOND_DOUBLES                                                                             \
    "{\"epoch\":9007199254740993,\"checkpoint_id\":18446744073709551557,"                          \
    "\"phase\":\"Commit\",\"flags\":1,\"min_watermark_ms\":-1}"

FIXTURE_TEST(announcements_have_laminars_bytes)
{
    static const char *const ROWS[] = {PREPARE, COMMIT, ABORT, LARGEST, LEAST, BEYOND_DOUBLES};
    struct control_announcement a;
    char text[512];

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        print_message("%s\n", ROWS[i]);
        assert_true(read_announcement(*state, ROWS[i], strlen(ROWS[i]), &a));
        assert_false(a.is_weft);
        assert_int_equal(control_write_announcement(&a, text, strlen(ROWS[i]) + 1), 0);
        assert_string_equal(text, ROWS[i]);
        assert_int_equal(control_write_announcement(&a, text, strlen(ROWS[i])), ERR_FULL);
    }
}

FIXTURE_TEST(numbers_are_exact_to_64_bits)
{
    struct control_announcement a;

    assert_true(read_announcement(*state, LARGEST, strlen(LARGEST), &a));
    assert_true(a.epoch == UINT64_MAX && a.checkpoint_id == UINT64_MAX);
    assert_true(a.flags == UINT64_MAX);
    assert_true(a.min_watermark.is_set && a.min_watermark.ms == INT64_MAX);
    assert_true(read_announcement(*state, LEAST, strlen(LEAST), &a));
    assert_true(a.epoch == 0 && a.min_watermark.ms == INT64_MIN);
    assert_true(read_announcement(*state, BEYOND_DOUBLES, strlen(BEYOND_DOUBLES), &a));
    assert_true(a.epoch == UINT64_C(9007199254740993));
}

FIXTURE_TEST(acks_have_laminars_bytes)
{
    static const char *const ROWS[] = {
            "{\"epoch\":7,\"ok\":true,\"error\":null,"
            "\"local_watermark_ms\":1700000000000}",
            "{\"epoch\":9,\"ok\":false,\"error\":\"disk \\\"full\\\"\","
            "\"local_watermark_ms\":null}",
            "{\"epoch\":18446744073709551615,\"ok\":false,\"error\":\"\","
            "\"local_watermark_ms\":-9223372036854775808}",
            "{\"epoch\":1,\"ok\":false,\"error\":"
            "\"\\\"\\\\\\b\\t\\n\\f\\r\\u0000\\u0001\\u000b\\u001f / \x7F "
            "\xC3\xA9\xE2\x82\xAC\xF0\x9F\x98\x80\","
            "\"local_watermark_ms\":null}",
    };
    struct control_ack ack;
    char text[512];

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        print_message("%s\n", ROWS[i]);
        assert_true(read_ack(*state, ROWS[i], strlen(ROWS[i]), &ack));
        assert_false(ack.is_weft);
        assert_int_equal(control_write_ack(&ack, text, strlen(ROWS[i]) + 1), 0);
        assert_string_equal(text, ROWS[i]);
        assert_int_equal(control_write_ack(&ack, text, strlen(ROWS[i])), ERR_FULL);
    }
}

FIXTURE_TEST(invalid_utf8_is_replaced_when_written)
{
    const struct control_ack ack = {
            .epoch = 1, .has_error = true, .error = bytes_text("a\xFF\xC3(\xE2\x82")};
    char text[128];

    assert_int_equal(control_write_ack(&ack, text, sizeof(text)), 0);
    assert_string_equal(text, "{\"epoch\":1,\"ok\":false,\"error\":\"a\xEF\xBF\xBD\xEF\xBF\xBD("
                              "\xEF\xBF\xBD\xEF\xBF\xBD\",\"local_watermark_ms\":null}");
}

struct form {
    const char *name;
    const char *text;
    bool is_accepted;
};

#define E "\"epoch\":5"
#define C "\"checkpoint_id\":42"
#define P "\"phase\":\"Prepare\""
#define F "\"flags\":0"
#define W "\"min_watermark_ms\":null"

static const struct form ANNOUNCEMENTS[] = {
        {"any order", "{" W "," F "," P "," C "," E "}", true},
        {"space around", " \t\r\n{ " E " , " C ",\n" P "," F " } \n", true},
        {"an unknown number", "{" E "," C "," P "," F ",\"x\":123456789012345678901.5e-400}", true},
        {"an unknown object", "{\"x\":{\"epoch\":[null,{\"y\":true}]}," E "," C "," P "," F "}",
                true},
        {"an unknown field twice", "{" E "," C "," P "," F ",\"x\":1,\"x\":\"\\ud800\"}", true},
        {"a name with escapes", "{\"\\u0065poch\":5," C "," P "," F "}", true},
        {"a phase with escapes", "{" E "," C ",\"phase\":\"\\u0050repare\"," F "}", true},
        {"no watermark", "{" E "," C "," P "," F "}", true},
        {"no epoch", "{" C "," P "," F "," W "}", false},
        {"no checkpoint id", "{" E "," P "," F "," W "}", false},
        {"no phase", "{" E "," C "," F "," W "}", false},
        {"no flags", "{" E "," C "," P "," W "}", false},
        {"epoch twice", "{" E "," E "," C "," P "," F "}", false},
        {"epoch twice, with escapes", "{" E ",\"e\\u0070och\":5," C "," P "," F "}", false},
        {"checkpoint id twice", "{" E "," C "," C "," P "," F "}", false},
        {"phase twice", "{" E "," C "," P "," P "," F "}", false},
        {"flags twice", "{" E "," C "," P "," F "," F "}", false},
        {"watermark twice", "{" E "," C "," P "," F "," W "," W "}", false},
        {"epoch 5.0", "{\"epoch\":5.0," C "," P "," F "}", false},
        {"epoch 5e0", "{\"epoch\":5e0," C "," P "," F "}", false},
        {"epoch -5", "{\"epoch\":-5," C "," P "," F "}", false},
        {"epoch -0", "{\"epoch\":-0," C "," P "," F "}", false},
        {"epoch 05", "{\"epoch\":05," C "," P "," F "}", false},
        {"epoch \"5\"", "{\"epoch\":\"5\"," C "," P "," F "}", false},
        {"epoch null", "{\"epoch\":null," C "," P "," F "}", false},
        {"epoch 2^64", "{\"epoch\":18446744073709551616," C "," P "," F "}", false},
        {"flags -1", "{" E "," C "," P ",\"flags\":-1}", false},
        {"watermark 2^63", "{" E "," C "," P "," F ",\"min_watermark_ms\":9223372036854775808}",
                false},
        {"watermark -2^63-1", "{" E "," C "," P "," F ",\"min_watermark_ms\":-9223372036854775809}",
                false},
        {"watermark 1.0", "{" E "," C "," P "," F ",\"min_watermark_ms\":1.0}", false},
        {"watermark \"1\"", "{" E "," C "," P "," F ",\"min_watermark_ms\":\"1\"}", false},
        {"phase prepare", "{" E "," C ",\"phase\":\"prepare\"," F "}", false},
        {"phase Aligned", "{" E "," C ",\"phase\":\"Aligned\"," F "}", false},
        {"phase empty", "{" E "," C ",\"phase\":\"\"," F "}", false},
        {"phase with more", "{" E "," C ",\"phase\":\"Prepares\"," F "}", false},
        {"phase null", "{" E "," C ",\"phase\":null," F "}", false},
        {"phase an object", "{" E "," C ",\"phase\":{\"Prepare\":null}," F "}", false},
        {"an array", "[5,42,\"Prepare\",0,null]", false},
        {"a short array", "[5,42,\"Prepare\",0]", false},
        {"text behind", "{" E "," C "," P "," F "} x", false},
        {"two records", PREPARE PREPARE, false},
        {"a comma behind the last", "{" E "," C "," P "," F ",}", false},
        {"a comma before the first", "{," E "," C "," P "," F "}", false},
        {"no comma", "{" E " " C "," P "," F "}", false},
        {"no colon", "{\"epoch\" 5," C "," P "," F "}", false},
        {"apostrophes", "{'epoch':5," C "," P "," F "}", false},
        {"a name without quotes", "{epoch:5," C "," P "," F "}", false},
        {"a comment", "{/* */" E "," C "," P "," F "}", false},
        {"a line feed in a string", "{" E "," C "," P "," F ",\"x\":\"\n\"}", false},
        {"an escape there is none of", "{" E "," C "," P "," F ",\"x\":\"\\x41\"}", false},
        {"NaN", "{" E "," C "," P "," F ",\"x\":NaN}", false},
        {"a plus", "{" E "," C "," P "," F ",\"x\":+1}", false},
        {"a point without digits", "{" E "," C "," P "," F ",\"x\":1.}", false},
        {"no UTF-8", "{" E "," C "," P "," F ",\"x\":\"\xFF\"}", false},
        {"empty", "", false},
        {"space", " ", false},
        {"null", "null", false},
        {"a number", "5", false},
        {"a string", "\"epoch\"", false},
};

FIXTURE_TEST(announcements_are_accepted_and_refused_as_laminar_does)
{
    for (size_t i = 0; i < COUNT_OF(ANNOUNCEMENTS); i++) {
        const struct form *row = &ANNOUNCEMENTS[i];
        struct control_announcement a;

        print_message("%s\n", row->name);
        assert_int_equal(
                read_announcement(*state, row->text, strlen(row->text), &a), row->is_accepted);
        if (row->is_accepted) {
            assert_true(a.epoch == 5 && a.checkpoint_id == 42);
            assert_true(a.phase == CHECKPOINT_PREPARE && a.flags == 0);
            assert_false(a.min_watermark.is_set || a.is_weft);
        }
    }
}

static const struct form ACKS[] = {
        {"any order", "{\"local_watermark_ms\":null,\"error\":null,\"ok\":true," E "}", true},
        {"neither error nor watermark", "{" E ",\"ok\":true}", true},
        {"unknown fields", "{" E ",\"ok\":true,\"x\":[{}],\"x\":{}}", true},
        {"no ok", "{" E ",\"error\":null}", false},
        {"no epoch", "{\"ok\":true}", false},
        {"ok 1", "{" E ",\"ok\":1}", false},
        {"ok \"true\"", "{" E ",\"ok\":\"true\"}", false},
        {"ok null", "{" E ",\"ok\":null}", false},
        {"ok twice", "{" E ",\"ok\":true,\"ok\":true}", false},
        {"error twice", "{" E ",\"ok\":true,\"error\":null,\"error\":null}", false},
        {"error a number", "{" E ",\"ok\":true,\"error\":1}", false},
        {"error half a pair", "{" E ",\"ok\":true,\"error\":\"\\ud83d\"}", false},
        {"error the other half", "{" E ",\"ok\":true,\"error\":\"\\ude00\"}", false},
        {"watermark 2^63",
                "{" E ",\"ok\":true,\"local_watermark_ms\":"
                "9223372036854775808}",
                false},
        {"epoch 2^64", "{\"epoch\":18446744073709551616,\"ok\":true}", false},
        {"an array", "[5,true,null,null]", false},
        {"text behind", "{" E ",\"ok\":true}}", false},
        {"True", "{" E ",\"ok\":True}", false},
};

FIXTURE_TEST(acks_are_accepted_and_refused_as_laminar_does)
{
    for (size_t i = 0; i < COUNT_OF(ACKS); i++) {
        const struct form *row = &ACKS[i];
        struct control_ack ack;

        print_message("%s\n", row->name);
        assert_int_equal(read_ack(*state, row->text, strlen(row->text), &ack), row->is_accepted);
        if (row->is_accepted) {
            assert_true(ack.epoch == 5 && ack.ok && !ack.has_error);
            assert_false(ack.local_watermark.is_set || ack.is_weft);
        }
    }
}

FIXTURE_TEST(a_surrogate_pair_is_one_character)
{
    static const char text[] = "{" E ",\"ok\":false,\"error\":\"\\uD83D\\ude00\\/"
                               "\\u20ac\\u00e9\\u007f\"}";
    struct control_ack ack;

    assert_true(read_ack(*state, text, strlen(text), &ack));
    assert_true(bytes_equal_text(ack.error, "\xF0\x9F\x98\x80/\xE2\x82\xAC\xC3\xA9\x7F"));
}

/* Unknown fields may be nested, up to a depth that is safe for the stack. */
FIXTURE_TEST(nesting_has_a_bound)
{
    static const char head[] = "{" E ",\"ok\":true,\"x\":";
    char text[2048];

    for (int depth = JSON_WALK_DEPTH_MAX - 1; depth <= JSON_WALK_DEPTH_MAX; depth++) {
        size_t size = sizeof(head) - 1;
        struct control_ack ack;

        memcpy(text, head, size);
        memset(text + size, '[', (size_t)depth);
        memset(text + size + depth, ']', (size_t)depth);
        size += 2 * (size_t)depth;
        text[size++] = '}';
        assert_int_equal(read_ack(*state, text, size, &ack), depth < JSON_WALK_DEPTH_MAX);
    }
}

/* --- Weft's fields --- */

#define OURS                                                                                       \
    "\"leader\":\"1\",\"generation\":\"1767225600000\",\"term\":\"0\","                            \
    "\"attempt\":\"7\",\"round\":\"0\""
#define HEAD(phase, watermark)                                                                     \
    "{\"epoch\":5,\"checkpoint_id\":42,\"phase\":\"" phase "\",\"flags\":0,"                       \
    "\"min_watermark_ms\":" watermark "," OURS
#define OUR_PREPARE                                                                                \
    HEAD("Prepare", "null")                                                                        \
    ",\"members\":[\"1\",\"2\",\"18446744073709551615\"],"                                         \
    "\"generations\":[\"1767225600000\",\"0\",\"18446744073709551615\"],"                          \
    "\"rotate\":[\"words\",\"lines\"],\"left_ms\":7500,"                                           \
    "\"asked\":{\"2\":\"17\",\"18446744073709551615\":\"1\"},"                                     \
    "\"left_out\":[\"3\",\"9\"]}"
#define OUR_COMMIT                                                                                 \
    HEAD("Commit", "1700000000000")                                                                \
    ",\"place\":{\"words\":{\"epoch\":\"5\",\"sinks\":[[\"1\","                                    \
    "\"1767225600000\",\"3\"],[\"2\",\"1767225600001\",\"1\"]]},"                                  \
    "\"lines\":{\"epoch\":\"0\",\"sinks\":[[\"2\",\"1767225600001\","                              \
    "\"2\"]]}}}"
#define OUR_ABORT                                                                                  \
    HEAD("Abort", "null")                                                                          \
    ",\"reason\":\"node 2: \\\"no barrier from node "                                              \
    "3\\\"\",\"missing\":[\"2\"]}"
#define OUR_ACK                                                                                    \
    "{\"epoch\":5,\"ok\":false,\"error\":\"the sink of words has 41 KiB "                          \
    "unread\",\"local_watermark_ms\":null,\"checkpoint_id\":\"42\","                               \
    "\"leader\":\"1\",\"attempt\":\"7\",\"sinks\":{\"words\":\"3\",\"lines\":"                     \
    "\"4\"},\"missing\":[\"3\"],\"outcome\":null}"
#define OUR_REQUEST                                                                                \
    "{\"why\":\"drain\",\"stages\":[\"words\"],\"asked\":\"17\","                                  \
    "\"leader\":\"0\",\"generation\":\"0\",\"epoch\":\"0\"}"

#define PREPARES(members, generations, rotate, left_ms, asked)                                     \
    PREPARES_LESS(members, generations, rotate, left_ms, asked, "[]")
#define PREPARES_LESS(members, generations, rotate, left_ms, asked, left_out)                      \
    (HEAD("Prepare", "null") ",\"members\":" members ",\"generations\":" generations               \
                             ",\"rotate\":" rotate ",\"left_ms\":" left_ms ",\"asked\":" asked     \
                             ",\"left_out\":" left_out "}")

FIXTURE_TEST(prepare_has_all_fields)
{
    struct control_announcement a;

    assert_true(read_announcement(*state, OUR_PREPARE, strlen(OUR_PREPARE), &a));
    assert_true(a.is_weft);
    assert_int_equal(a.leader, 1);
    assert_int_equal(a.generation, 1767225600000);
    assert_int_equal(a.attempt, 7);
    assert_int_equal(a.members_count, 3);
    assert_true(a.members[0] == 1 && a.members[2] == UINT64_MAX);
    assert_true(a.generations[0] == UINT64_C(1767225600000));
    assert_true(a.generations[1] == 0 && a.generations[2] == UINT64_MAX);
    assert_int_equal(a.rotate_count, 2);
    assert_true(bytes_equal_text(a.rotate[1], "lines"));
    assert_int_equal(a.left_ms, 7500);
    assert_int_equal(a.asked_count, 2);
    assert_true(a.asked[1].node == UINT64_MAX && a.asked[1].token == 1);
    assert_int_equal(a.left_out_count, 2);
    assert_true(a.left_out[0] == 3 && a.left_out[1] == 9);
}

FIXTURE_TEST(commit_has_the_new_placements)
{
    struct control_announcement a;
    struct shuffle_sink_id sink;

    assert_true(read_announcement(*state, OUR_COMMIT, strlen(OUR_COMMIT), &a));
    assert_true(a.is_weft);
    assert_int_equal(a.placements_count, 2);
    assert_true(bytes_equal_text(a.placements[0].stage, "words"));
    assert_int_equal(a.placements[0].sinks.epoch, 5);
    assert_int_equal(shuffle_wire_sinks_count(&a.placements[0].sinks), 2);
    sink = shuffle_wire_sink_at(&a.placements[0].sinks, 1);
    assert_int_equal(sink.node, 2);
    assert_int_equal(sink.generation, 1767225600001);
    assert_int_equal(sink.number, 1);
    assert_int_equal(shuffle_wire_sinks_count(&a.placements[1].sinks), 1);
}

FIXTURE_TEST(abort_has_reason_and_missing_members)
{
    struct control_announcement a;

    assert_true(read_announcement(*state, OUR_ABORT, strlen(OUR_ABORT), &a));
    assert_true(a.is_weft);
    assert_true(bytes_equal_text(a.reason, "node 2: \"no barrier from node 3\""));
    assert_true(a.missing_count == 1 && a.missing[0] == 2);
}

FIXTURE_TEST(ack_has_all_fields)
{
    struct control_ack ack;

    assert_true(read_ack(*state, OUR_ACK, strlen(OUR_ACK), &ack));
    assert_true(ack.is_weft && !ack.ok);
    assert_true(ack.checkpoint_id == 42 && ack.leader == 1);
    assert_int_equal(ack.attempt, 7);
    assert_int_equal(ack.sinks_count, 2);
    assert_true(bytes_equal_text(ack.sinks[1].stage, "lines"));
    assert_int_equal(ack.sinks[1].number, 4);
    assert_true(ack.missing_count == 1 && ack.missing[0] == 3);
}

FIXTURE_TEST(weft_records_are_written_as_they_were_read)
{
    static const char *const ROWS[] = {OUR_PREPARE, OUR_COMMIT, OUR_ABORT,
            PREPARES("[\"1\"]", "[\"9\"]", "[]", "0", "{}"),
            (HEAD("Commit", "null") ",\"place\":{}}"),
            (HEAD("Abort", "null") ",\"reason\":\"\",\"missing\":[]}")};
    static const char *const KNOWN[] = {"null", "\"committed\"", "\"aborted\""};
    struct control_announcement a;
    struct control_ack ack;
    char text[1024];
    char ours[1024];

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        size_t size = strlen(ROWS[i]);

        print_message("%s\n", ROWS[i]);
        assert_true(read_announcement(*state, ROWS[i], size, &a));
        assert_true(a.is_weft);
        assert_int_equal(control_write_announcement(&a, text, size + 1), 0);
        assert_string_equal(text, ROWS[i]);
        assert_int_equal(control_write_announcement(&a, text, size), ERR_FULL);
    }
    for (size_t i = 0; i < 3; i++) {
        (void)snprintf(ours, sizeof(ours), "%.*s%s}", (int)(strlen(OUR_ACK) - strlen("null}")),
                OUR_ACK, KNOWN[i]);
        assert_true(read_ack(*state, ours, strlen(ours), &ack));
        assert_true(ack.is_weft);
        assert_int_equal(control_write_ack(&ack, text, sizeof(text)), 0);
        assert_string_equal(text, OUR_ACK);
    }
}

/* LaminarDB, and a Weft version with other fields, read the rest of the record. */
FIXTURE_TEST(an_invalid_weft_field_makes_an_announcement_laminars)
{
    static const char *const ROWS[] = {
            (HEAD("Prepare", "null") "}"), /* no members */
            PREPARES("[]", "[]", "[]", "1", "{}"),
            PREPARES("[\"2\"]", "[\"9\"]", "[]", "1", "{}"),
            PREPARES("[\"2\",\"1\"]", "[\"9\",\"9\"]", "[]", "1", "{}"),
            PREPARES("[\"1\",\"1\"]", "[\"9\",\"9\"]", "[]", "1", "{}"),
            PREPARES("[\"0\",\"1\"]", "[\"9\",\"9\"]", "[]", "1", "{}"),
            PREPARES("[1]", "[\"9\"]", "[]", "1", "{}"),
            PREPARES_LESS("[\"1\"]", "[\"9\"]", "[]", "1", "{}", "[\"1\"]"),
            PREPARES_LESS("[\"1\"]", "[\"9\"]", "[]", "1", "{}", "[\"0\"]"),
            PREPARES_LESS("[\"1\"]", "[\"9\"]", "[]", "1", "{}", "[2]"),
            PREPARES_LESS("[\"1\"]", "[\"9\"]", "[]", "1", "{}", "[\"3\",\"2\"]"),
            PREPARES_LESS("[\"1\"]", "[\"9\"]", "[]", "1", "{}", "[\"2\",\"2\"]"),
            PREPARES("[\"1\"]", "[]", "[]", "1", "{}"),
            PREPARES("[\"1\"]", "[\"9\",\"9\"]", "[]", "1", "{}"),
            PREPARES("[\"1\"]", "[9]", "[]", "1", "{}"),
            PREPARES("[\"1\"]", "\"9\"", "[]", "1", "{}"),
            PREPARES("[\"1\"]", "[\"9\"]", "[\"a b\"]", "1", "{}"),
            PREPARES("[\"1\"]", "[\"9\"]", "null", "1", "{}"),
            PREPARES("[\"1\"]", "[\"9\"]", "[]", "\"1\"", "{}"),
            PREPARES("[\"1\"]", "[\"9\"]", "[]", "1", "{\"2\":17}"),
            PREPARES("[\"1\"]", "[\"9\"]", "[]", "1", "{\"2\":\"1\",\"2\":\"1\"}"),
            PREPARES("[\"1\"],\"members\":[\"1\"]", "[\"9\"]", "[]", "1", "{}"),
            (HEAD("Commit", "null") "}"), /* no place */
            PREPARES("[\"1\"]", "[\"9\"]", "[]", "0", "[]"),
            (HEAD("Commit", "null") ",\"place\":[]}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":{}}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[\"1\"]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":5,"
                                    "\"sinks\":[[\"1\",\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"1\",\"1\",\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"0\",\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"2\",\"1\",\"1\"],"
                                    "[\"1\",\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"1\",\"1\",\"1\"]]},"
                                    "\"w\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"1\",\"1\",\"1\"]]}}}"),
            (HEAD("Commit", "null") ",\"place\":{\"\":{\"epoch\":\"5\","
                                    "\"sinks\":[[\"1\",\"1\",\"1\"]]}}}"),
            (HEAD("Abort", "null") ",\"reason\":null,\"missing\":[]}"),
            (HEAD("Abort", "null") ",\"reason\":\"\",\"missing\":[\"0\"]}"),
            (HEAD("Abort", "null") ",\"reason\":\"\",\"missing\":[\"01\"]}"),
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct control_announcement a;

        print_message("%s\n", ROWS[i]);
        assert_true(read_announcement(*state, ROWS[i], strlen(ROWS[i]), &a));
        assert_true(a.epoch == 5 && a.checkpoint_id == 42);
        assert_false(a.is_weft);
        assert_true(a.leader == 0 && a.attempt == 0);
        assert_int_equal(a.members_count + a.placements_count + a.rotate_count, 0);
    }
}

/* Any other form makes the record LaminarDB's. */
FIXTURE_TEST(weft_numbers_must_be_strings)
{
    static const char *const NAMES[] = {"leader", "generation", "term", "attempt", "round"};
    static const char *const SPELLED[] = {
            "1", "\"\"", "\"01\"", "\"-1\"", "\"18446744073709551616\"", "null"};

    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        for (size_t s = 0; s < COUNT_OF(SPELLED); s++) {
            struct control_announcement a;
            char text[1024] = "{" E "," C ",\"phase\":\"Commit\"," F;
            size_t size;

            for (size_t n = 0; n < COUNT_OF(NAMES); n++) {
                size = strlen(text);
                (void)snprintf(text + size, sizeof(text) - size, ",\"%s\":%s", NAMES[n],
                        n == i ? SPELLED[s] : "\"1\"");
            }
            strcat(text, ",\"place\":{}}");
            assert_true(read_announcement(*state, text, strlen(text), &a));
            assert_false(a.is_weft);
        }
    }
}

FIXTURE_TEST(an_invalid_weft_field_makes_an_ack_laminars)
{
    static const char *const ROWS[] = {
            "{" E ",\"ok\":true,\"checkpoint_id\":\"42\",\"leader\":\"1\"}",
            ("{" E ",\"ok\":true,\"checkpoint_id\":42,\"leader\":\"1\","
             "\"attempt\":\"7\",\"sinks\":{},\"missing\":[],"
             "\"outcome\":null}"),
            ("{" E ",\"ok\":true,\"checkpoint_id\":\"42\",\"leader\":\"0\","
             "\"attempt\":\"7\",\"sinks\":{},\"missing\":[],"
             "\"outcome\":null}"),
            ("{" E ",\"ok\":true,\"checkpoint_id\":\"42\",\"leader\":\"1\","
             "\"attempt\":\"7\",\"sinks\":[],\"missing\":[],"
             "\"outcome\":null}"),
            ("{" E ",\"ok\":true,\"checkpoint_id\":\"42\",\"leader\":\"1\","
             "\"attempt\":\"7\",\"sinks\":{\"w\":\"1\",\"w\":\"1\"},"
             "\"missing\":[],\"outcome\":null}"),
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct control_ack ack;

        print_message("%s\n", ROWS[i]);
        assert_true(read_ack(*state, ROWS[i], strlen(ROWS[i]), &ack));
        assert_true(ack.ok && !ack.is_weft);
        assert_true(ack.leader == 0 && ack.sinks_count == 0);
    }
}

FIXTURE_TEST(a_list_has_at_most_256_stages)
{
    char text[16 * 1024];

    for (int count = CONTROL_STAGES_MAX; count <= CONTROL_STAGES_MAX + 1; count++) {
        struct control_request request;
        size_t size;

        strcpy(text, "{\"why\":\"drain\",\"stages\":[");
        for (int i = 0; i < count; i++) {
            size = strlen(text);
            (void)snprintf(text + size, sizeof(text) - size, "%s\"s%d\"", i > 0 ? "," : "", i);
        }
        strcat(text, "],\"asked\":\"1\",\"leader\":\"0\","
                     "\"generation\":\"0\",\"epoch\":\"0\"}");
        assert_int_equal(control_read_request(*state, bytes_text(text), &request),
                count <= CONTROL_STAGES_MAX);
    }
}

FIXTURE_TEST(a_commit_has_at_most_256_placements)
{
    char text[32 * 1024];

    for (int count = CONTROL_STAGES_MAX; count <= CONTROL_STAGES_MAX + 1; count++) {
        struct control_announcement a;

        strcpy(text, HEAD("Commit", "null") ",\"place\":{");
        for (int i = 0; i < count; i++) {
            size_t size = strlen(text);

            (void)snprintf(text + size, sizeof(text) - size,
                    "%s\"s%d\":{\"epoch\":\"5\",\"sinks\":"
                    "[[\"1\",\"1\",\"1\"]]}",
                    i > 0 ? "," : "", i);
        }
        strcat(text, "}}");
        assert_true(read_announcement(*state, text, strlen(text), &a));
        assert_int_equal(a.is_weft, count <= CONTROL_STAGES_MAX);
    }
}

/* The limit of a frame is 1 MiB. */
FIXTURE_TEST(a_text_longer_than_a_frame_is_rejected)
{
    size_t size = SHUFFLE_FRAME_MAX + 1;
    char *text = malloc(size);
    struct control_ack ack;

    assert_non_null(text);
    memset(text, ' ', size);
    memcpy(text, "{\"epoch\":5,\"ok\":true}", 21);
    assert_true(control_read_ack(*state, bytes_of(text, size - 1), &ack));
    assert_false(control_read_ack(*state, bytes_of(text, size), &ack));
    free(text);
}

/* The densest lists for their size. */
FIXTURE_TEST(long_lists_fit_into_memory)
{
    enum {
        COUNT = 9999,
    };
    struct control_announcement a = {.checkpoint_id = 1,
            .is_weft = true,
            .phase = CHECKPOINT_ABORT,
            .leader = 1,
            .attempt = 1};
    struct control_announcement read;
    uint64_t *ids = malloc(COUNT * sizeof(*ids));
    char *text = malloc(2 * TEXT_BYTES);

    assert_non_null(ids);
    assert_non_null(text);
    for (size_t i = 0; i < COUNT; i++) {
        ids[i] = 1;
    }
    a.missing = ids;
    a.missing_count = COUNT;
    assert_int_equal(control_write_announcement(&a, text, TEXT_BYTES), 0);
    assert_true(control_read_announcement(*state, bytes_text(text), &read));
    assert_true(read.is_weft && read.missing_count == COUNT);
    for (size_t i = 0; i < COUNT; i++) {
        assert_int_equal(read.missing[i], 1);
    }
    free(text);
    free(ids);
}

FIXTURE_TEST(requests_are_written_as_they_are_read)
{
    static const char *const NAMES[] = {
            "barrier", "drain", "outcome", "probe", "well", "awake", "alive", "buried"};
    struct control_request request;
    char text[512];

    assert_true(control_read_request(*state, bytes_text(OUR_REQUEST), &request));
    assert_int_equal(request.why, CONTROL_WHY_DRAIN);
    assert_true(request.stages_count == 1 && request.asked == 17);
    assert_int_equal(control_write_request(&request, text, sizeof(OUR_REQUEST)), 0);
    assert_string_equal(text, OUR_REQUEST);
    assert_int_equal(control_write_request(&request, text, sizeof(OUR_REQUEST) - 1), ERR_FULL);
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        struct control_request other = {.why = (enum control_why)i,
                .leader = UINT64_MAX,
                .generation = UINT64_MAX,
                .epoch = UINT64_MAX};

        assert_int_equal(control_write_request(&other, text, sizeof(text)), 0);
        assert_true(control_read_request(*state, bytes_text(text), &request));
        assert_int_equal(request.why, i);
        assert_true(strstr(text, NAMES[i]) == text + strlen("{\"why\":\""));
        assert_true(request.leader == UINT64_MAX);
        assert_true(request.generation == UINT64_MAX);
        assert_true(request.epoch == UINT64_MAX);
    }
}

FIXTURE_TEST(invalid_requests_are_rejected)
{
    static const char *const ROWS[] = {"", "{}", "[]",
            "{\"why\":\"barrier\",\"stages\":[],\"asked\":\"1\"}",
            ("{\"why\":\"sleep\",\"stages\":[],\"asked\":\"1\","
             "\"leader\":\"0\",\"generation\":\"0\",\"epoch\":\"0\"}"),
            ("{\"why\":\"\",\"stages\":[],\"asked\":\"1\","
             "\"leader\":\"0\",\"generation\":\"0\",\"epoch\":\"0\"}"),
            ("{\"why\":\"barrier\",\"stages\":[],\"asked\":1,"
             "\"leader\":\"0\",\"generation\":\"0\",\"epoch\":\"0\"}"),
            ("{\"why\":\"barrier\",\"stages\":{},\"asked\":\"1\","
             "\"leader\":\"0\",\"generation\":\"0\",\"epoch\":\"0\"}"),
            ("{\"why\":\"barrier\",\"why\":\"barrier\",\"stages\":[],"
             "\"asked\":\"1\",\"leader\":\"0\",\"generation\":\"0\","
             "\"epoch\":\"0\"}")};
    struct control_request request;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        print_message("%s\n", ROWS[i]);
        assert_false(control_read_request(*state, bytes_text(ROWS[i]), &request));
    }
}

FIXTURE_TEST(every_truncation_is_rejected)
{
    static const char *const ROWS[] = {
            PREPARE, OUR_PREPARE, OUR_COMMIT, OUR_ABORT, OUR_ACK, OUR_REQUEST};
    struct control_request request;
    struct control_announcement a;
    struct control_ack ack;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        for (size_t size = 0; size < strlen(ROWS[i]); size++) {
            assert_false(read_announcement(*state, ROWS[i], size, &a));
            assert_false(read_ack(*state, ROWS[i], size, &ack));
            assert_false(control_read_request(*state, bytes_of(ROWS[i], size), &request));
        }
    }
}

/* --- random records --- */

enum {
    RANDOM_ROUNDS = 2000,
    RANDOM_ITEMS = 20,
};

struct chance {
    struct prng prng;
    uint64_t ids[RANDOM_ITEMS];
    uint64_t generations[RANDOM_ITEMS];
    uint64_t left_out[RANDOM_ITEMS];
    struct bytes stages[RANDOM_ITEMS];
    struct control_asked asked[RANDOM_ITEMS];
    struct shuffle_member_sink sinks[RANDOM_ITEMS];
    struct shuffle_cut_placement placements[RANDOM_ITEMS];
    uint8_t packed[RANDOM_ITEMS][RANDOM_ITEMS * SHUFFLE_SINK_BYTES];
    char names[RANDOM_ITEMS][SHUFFLE_STAGE_MAX + 1];
    char sentence[256];
};

/* Uniform in its number of bits. */
static uint64_t number(struct chance *c)
{
    return prng_u64(&c->prng) >> prng_below(&c->prng, 64);
}

static size_t count_of(struct chance *c)
{
    return (size_t)prng_below(&c->prng, RANDOM_ITEMS + 1);
}

/* Ascending, and at least 1. */
static size_t fill_ids(struct chance *c, uint64_t *ids)
{
    size_t count = count_of(c);
    uint64_t last = 0;

    for (size_t i = 0; i < count; i++) {
        uint64_t step = number(c) / RANDOM_ITEMS + 1;

        ids[i] = last += step < UINT64_MAX / RANDOM_ITEMS ? step : UINT64_MAX / RANDOM_ITEMS;
    }
    return count;
}

/* Ids that are not members. */
static size_t fill_left_out(struct chance *c, const struct control_announcement *a)
{
    size_t drawn = fill_ids(c, c->left_out);
    size_t count = 0;

    for (size_t i = 0; i < drawn; i++) {
        size_t at = 0;

        while (at < a->members_count && a->members[at] != c->left_out[i]) {
            at++;
        }
        if (at == a->members_count) {
            c->left_out[count++] = c->left_out[i];
        }
    }
    return count;
}

/* Different names: each ends in its own letter. */
static size_t fill_stages(struct chance *c)
{
    static const char LETTERS[] = "azAZ09._-";
    size_t count = count_of(c);

    for (size_t i = 0; i < count; i++) {
        size_t size = (size_t)prng_below(&c->prng, SHUFFLE_STAGE_MAX);

        for (size_t k = 0; k < size; k++) {
            c->names[i][k] = LETTERS[prng_below(&c->prng, sizeof(LETTERS) - 1)];
        }
        c->names[i][size] = (char)('a' + (int)i);
        c->stages[i] = bytes_of(c->names[i], size + 1);
    }
    return count;
}

static struct bytes fill_sentence(struct chance *c)
{
    static const char *const PARTS[] = {"a", "\"", "\\", "\n", "\x01", "\x1F", "\x7F", "/",
            "\xC3\xA9", "\xE2\x82\xAC", "\xF0\x9F\x98\x80"};
    size_t parts = (size_t)prng_below(&c->prng, 50);

    c->sentence[0] = '\0';
    for (size_t i = 0; i < parts; i++) {
        strcat(c->sentence, PARTS[prng_below(&c->prng, COUNT_OF(PARTS))]);
    }
    return bytes_text(c->sentence);
}

static struct control_watermark watermark_of(struct chance *c)
{
    struct control_watermark w = {.is_set = prng_below(&c->prng, 2) == 0};

    w.ms = w.is_set ? (int64_t)(number(c) / 2) : 0;
    w.ms = prng_below(&c->prng, 2) == 0 ? w.ms : -w.ms;
    return w;
}

static size_t fill_placements(struct chance *c)
{
    size_t count = fill_stages(c);

    for (size_t i = 0; i < count; i++) {
        struct writer w = writer_of(c->packed[i], sizeof(c->packed[i]));
        size_t sinks = fill_ids(c, c->ids);

        if (sinks == 0) {
            c->ids[0] = 1;
            sinks = 1;
        }
        for (size_t k = 0; k < sinks; k++) {
            const struct shuffle_sink_id sink = {c->ids[k], number(c), number(c)};

            shuffle_wire_put_sink(&w, &sink);
        }
        c->placements[i].stage = c->stages[i];
        c->placements[i].sinks =
                (struct shuffle_wire_sinks){.epoch = number(c), .packed = writer_bytes(&w)};
    }
    return count;
}

static struct control_announcement random_announcement(struct chance *c)
{
    struct control_announcement a = {.epoch = number(c),
            .checkpoint_id = number(c),
            .phase = (enum checkpoint_phase)prng_below(&c->prng, 3),
            .flags = number(c),
            .min_watermark = watermark_of(c),
            .is_weft = prng_below(&c->prng, 8) > 0};

    if (!a.is_weft) {
        return a;
    }
    a.checkpoint_id = number(c) / 2 + 1;
    a.leader = number(c) / 2 + 1;
    a.generation = number(c);
    a.attempt = number(c) / 2 + 1;
    switch (a.phase) {
    case CHECKPOINT_PREPARE:
        a.asked_count = fill_ids(c, c->ids);
        for (size_t i = 0; i < a.asked_count; i++) {
            c->asked[i] = (struct control_asked){c->ids[i], number(c)};
        }
        a.asked = c->asked;
        a.members_count = fill_ids(c, c->ids);
        if (a.members_count == 0) {
            c->ids[a.members_count++] = a.leader;
        }
        a.leader = c->ids[prng_below(&c->prng, a.members_count)];
        a.members = c->ids;
        for (size_t i = 0; i < a.members_count; i++) {
            c->generations[i] = number(c);
        }
        a.generations = c->generations;
        a.rotate_count = fill_stages(c);
        a.rotate = c->stages;
        a.left_ms = number(c);
        a.left_out_count = fill_left_out(c, &a);
        a.left_out = c->left_out;
        break;
    case CHECKPOINT_COMMIT:
        a.placements_count = fill_placements(c);
        a.placements = c->placements;
        break;
    case CHECKPOINT_ABORT:
        a.reason = fill_sentence(c);
        a.missing_count = fill_ids(c, c->ids);
        a.missing = c->ids;
        break;
    }
    return a;
}

static void assert_same_lists(
        const struct control_announcement *a, const struct control_announcement *b)
{
    assert_int_equal(a->members_count, b->members_count);
    for (size_t i = 0; i < a->members_count; i++) {
        assert_true(a->members[i] == b->members[i]);
        assert_true(a->generations[i] == b->generations[i]);
    }
    assert_int_equal(a->rotate_count, b->rotate_count);
    for (size_t i = 0; i < a->rotate_count; i++) {
        assert_true(bytes_equal(a->rotate[i], b->rotate[i]));
    }
    assert_int_equal(a->asked_count, b->asked_count);
    for (size_t i = 0; i < a->asked_count; i++) {
        assert_true(a->asked[i].node == b->asked[i].node);
        assert_true(a->asked[i].token == b->asked[i].token);
    }
    assert_int_equal(a->left_out_count, b->left_out_count);
    for (size_t i = 0; i < a->left_out_count; i++) {
        assert_true(a->left_out[i] == b->left_out[i]);
    }
    assert_int_equal(a->placements_count, b->placements_count);
    for (size_t i = 0; i < a->placements_count; i++) {
        assert_true(bytes_equal(a->placements[i].stage, b->placements[i].stage));
        assert_true(a->placements[i].sinks.epoch == b->placements[i].sinks.epoch);
        assert_true(bytes_equal(a->placements[i].sinks.packed, b->placements[i].sinks.packed));
    }
    assert_true(bytes_equal(a->reason, b->reason));
    assert_int_equal(a->missing_count, b->missing_count);
    for (size_t i = 0; i < a->missing_count; i++) {
        assert_true(a->missing[i] == b->missing[i]);
    }
}

static void assert_same(const struct control_announcement *a, const struct control_announcement *b)
{
    assert_true(a->epoch == b->epoch && a->checkpoint_id == b->checkpoint_id);
    assert_true(a->phase == b->phase && a->flags == b->flags);
    assert_true(a->min_watermark.is_set == b->min_watermark.is_set);
    assert_true(a->min_watermark.ms == b->min_watermark.ms);
    assert_true(a->is_weft == b->is_weft && a->leader == b->leader);
    assert_true(a->generation == b->generation && a->attempt == b->attempt);
    assert_true(a->left_ms == b->left_ms);
    assert_same_lists(a, b);
}

static void try_ack(struct control_memory *m, struct chance *c, char *text)
{
    struct control_ack read;
    struct control_ack ack = {.epoch = number(c),
            .ok = prng_below(&c->prng, 2) == 0,
            .has_error = prng_below(&c->prng, 2) == 0,
            .local_watermark = watermark_of(c),
            .is_weft = true,
            .checkpoint_id = number(c),
            .leader = number(c) / 2 + 1,
            .attempt = number(c) / 2 + 1,
            .sinks = c->sinks,
            .sinks_count = fill_stages(c),
            .missing = c->ids,
            .missing_count = fill_ids(c, c->ids)};

    ack.error = ack.has_error ? fill_sentence(c) : bytes_of(NULL, 0);
    for (size_t i = 0; i < ack.sinks_count; i++) {
        c->sinks[i] = (struct shuffle_member_sink){c->stages[i], number(c) / 2 + 1, false};
    }
    assert_int_equal(control_write_ack(&ack, text, TEXT_BYTES), 0);
    assert_true(control_read_ack(m, bytes_text(text), &read));
    assert_true(read.is_weft && read.epoch == ack.epoch && read.ok == ack.ok);
    assert_true(read.has_error == ack.has_error);
    assert_true(bytes_equal(read.error, ack.error));
    assert_true(read.local_watermark.is_set == ack.local_watermark.is_set);
    assert_true(read.local_watermark.ms == ack.local_watermark.ms);
    assert_true(read.checkpoint_id == ack.checkpoint_id);
    assert_true(read.leader == ack.leader && read.attempt == ack.attempt);
    assert_int_equal(read.sinks_count, ack.sinks_count);
    for (size_t i = 0; i < ack.sinks_count; i++) {
        assert_true(bytes_equal(read.sinks[i].stage, ack.sinks[i].stage));
        assert_true(read.sinks[i].number == ack.sinks[i].number);
    }
    assert_int_equal(read.missing_count, ack.missing_count);
    for (size_t i = 0; i < ack.missing_count; i++) {
        assert_true(read.missing[i] == ack.missing[i]);
    }
}

FIXTURE_TEST(random_records_are_read_back_unchanged)
{
    const char *given = getenv("WEFT_SEED");
    uint64_t seed = given != NULL ? strtoull(given, NULL, 10) : 20260704;
    struct chance *c = malloc(sizeof(*c));
    char *text = malloc(TEXT_BYTES);

    assert_non_null(c);
    assert_non_null(text);
    print_message("WEFT_SEED=%llu, %d rounds\n", (unsigned long long)seed, RANDOM_ROUNDS);
    prng_init(&c->prng, seed);
    for (int round = 0; round < RANDOM_ROUNDS; round++) {
        struct control_announcement a = random_announcement(c);
        struct control_announcement read;

        assert_int_equal(control_write_announcement(&a, text, TEXT_BYTES), 0);
        assert_true(control_read_announcement(*state, bytes_text(text), &read));
        assert_same(&a, &read);
        try_ack(*state, c, text);
    }
    free(text);
    free(c);
}

/* --- names of sources --- */

#define WANT_WITH(fields)                                                                          \
    "{\"step\":\"want\",\"round\":\"0\",\"by\":\"0\",\"epoch\":\"0\","                             \
    "\"place\":{},\"names\":[{\"stage\":\"words\",\"name\":\"import\","                            \
    "\"node\":\"1\",\"generation\":\"9\",\"number\":\"3\",\"records\":\"7\","                      \
    "\"ended\":\"0\"" fields "}]}"

#define STATE_WITH(fields)                                                                         \
    "{\"step\":\"state\",\"round\":\"0\",\"by\":\"0\",\"epoch\":\"8\","                            \
    "\"keeper\":\"1\",\"place\":{},\"cut_epoch\":\"0\"" fields ",\"log\":\"\",\"accepted\":\"\"}"

#define EPOCHS_WITH(fields)                                                                        \
    "{\"keeper\":\"1\",\"epoch\":\"8\",\"can_lead\":true,"                                         \
    "\"is_waiting\":false" fields "}"

/* The base64 of 63 zero bytes. */
#define ZEROS_63                                                                                   \
    "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"                                                   \
    "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

/* Also checks that the record is written as `golden`, and that no truncation of it is read. */
static struct epoch_message read_golden_commit(struct control_memory *m, const char *golden)
{
    struct epoch_message r;
    char text[1024];

    for (size_t size = 0; size < strlen(golden); size++) {
        assert_false(epoch_message_read(m, bytes_of(golden, size), &r));
    }
    assert_true(epoch_message_read(m, bytes_text(golden), &r));
    assert_int_equal(epoch_message_write(&r, text, sizeof(text)), 0);
    assert_string_equal(text, golden);
    return r;
}

FIXTURE_TEST(probe_and_reply_have_no_fields)
{
    assert_int_equal(read_golden_commit(*state, "{\"step\":\"probe\"}").kind, EPOCH_PROBE);
    assert_int_equal(read_golden_commit(*state, "{\"step\":\"reply\"}").kind, EPOCH_PROBE_REPLY);
}

FIXTURE_TEST(reports_of_unreachable_nodes_are_published_in_ascending_order)
{
    static const char golden[] = EPOCHS_WITH(",\"unreachable\":[\"1\",\"7\"],\"is_in_use\":true");
    struct control_epochs epochs;
    char text[256];

    assert_true(control_read_epochs(*state, bytes_text(golden), &epochs));
    assert_true(epochs.is_in_use);
    assert_int_equal(epochs.unreachable_count, 2);
    assert_int_equal(epochs.unreachable[1], 7);
    assert_int_equal(control_write_epochs(&epochs, text, sizeof(text)), 0);
    assert_string_equal(text, golden);
    assert_false(control_read_epochs(
            *state, bytes_text(EPOCHS_WITH(",\"unreachable\":[\"7\",\"1\"]")), &epochs));
}

FIXTURE_TEST(records_of_epochs_are_equal_only_if_their_texts_are)
{
    static const char *const texts[] = {EPOCHS_WITH(""), EPOCHS_WITH(",\"disk\":\"7\""),
            EPOCHS_WITH(",\"is_in_use\":true"), EPOCHS_WITH(",\"avoided\":[\"3\",\"7\"]"),
            EPOCHS_WITH(",\"avoided\":[\"3\",\"8\"]"), EPOCHS_WITH(",\"jobs\":{\"a\":\"1\"}"),
            EPOCHS_WITH(",\"jobs\":{\"a\":\"2\"}"), EPOCHS_WITH(",\"jobs\":{\"b\":\"1\"}")};
    struct control_epochs epochs;

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        struct control_epochs *copy;

        assert_true(control_read_epochs(*state, bytes_text(texts[i]), &epochs));
        copy = control_epochs_copy(&epochs);
        for (size_t k = 0; k < COUNT_OF(texts); k++) {
            assert_true(control_read_epochs(*state, bytes_text(texts[k]), &epochs));
            assert_int_equal(control_epochs_are_equal(copy, &epochs), i == k);
        }
        free(copy);
    }
}

FIXTURE_TEST(detours_are_published_with_their_sources_and_jobs)
{
    static const char golden[] =
            EPOCHS_WITH(",\"unanswering\":[\"3\"],"
                        "\"avoided\":[\"3\",\"7\"],"
                        "\"sources\":{\"words\":\"2\"},\"jobs\":{\"import\":\"1\"}");
    struct control_epochs epochs;
    char text[512];

    assert_true(control_read_epochs(*state, bytes_text(golden), &epochs));
    assert_int_equal(epochs.detours.unanswering_count, 1);
    assert_int_equal(epochs.detours.avoided[1], 7);
    assert_int_equal(epochs.detours.sources[0].number, 2);
    assert_true(bytes_equal_text(epochs.detours.jobs[0].stage, "import"));
    assert_int_equal(control_write_epochs(&epochs, text, sizeof(text)), 0);
    assert_string_equal(text, golden);
}

FIXTURE_TEST(position_and_removal_of_a_name_are_optional)
{
    struct epoch_message r =
            read_golden_commit(*state, WANT_WITH(",\"position\":\"AP8=\",\"position_at\":\"7\","
                                                 "\"removed\":true"));

    assert_int_equal(r.want_names.names_count, 1);
    assert_true(bytes_equal(r.want_names.names[0].position, bytes_of("\0\xFF", 2)));
    assert_int_equal(r.want_names.names[0].position_at, 7);
    assert_true(r.want_names.names[0].is_removed);

    r = read_golden_commit(*state, WANT_WITH(""));
    assert_int_equal(r.want_names.names[0].position.size, 0);
    assert_int_equal(r.want_names.names[0].position_at, 0);
    assert_false(r.want_names.names[0].is_removed);

    r = read_golden_commit(*state, WANT_WITH(",\"position\":\"" ZEROS_63 "AA==\""));
    assert_int_equal(r.want_names.names[0].position.size, SHUFFLE_POSITION_MAX);
}

#define STATE_AND(fields)                                                                          \
    "{\"step\":\"state\",\"round\":\"0\",\"by\":\"0\",\"epoch\":\"8\","                            \
    "\"keeper\":\"1\",\"place\":{},\"cut_epoch\":\"0\",\"log\":\"\","                              \
    "\"accepted\":\"\"," fields "}"

FIXTURE_TEST(state_carries_its_roster_and_disk_id)
{
    struct epoch_message r =
            read_golden_commit(*state, STATE_AND("\"history\":\"9021\",\"former\":\"17\","
                                                 "\"roster_epoch\":\"6\","
                                                 "\"voters\":{\"1\":\"5843\",\"3\":\"77\"},"
                                                 "\"leaving\":{\"4\":\"12\"},\"disk\":\"5843\""));

    assert_int_equal(r.state.roster.history, 9021);
    assert_int_equal(r.state.roster.former_history, 17);
    assert_int_equal(r.state.roster.epoch, 6);
    assert_int_equal(r.state.roster.voters_count, 2);
    assert_int_equal(r.state.roster.voters[1].id, 3);
    assert_int_equal(r.state.roster.voters[1].disk, 77);
    assert_int_equal(r.state.roster.leaving_count, 1);
    assert_int_equal(r.state.roster.leaving[0].generation, 12);
    assert_int_equal(r.state.disk, 5843);
}

FIXTURE_TEST(invalid_roster_is_rejected)
{
    static const char *const invalid[] = {
            STATE_AND("\"history\":\"9\""),
            STATE_AND("\"voters\":{\"1\":\"5\"}"),
            STATE_AND("\"history\":\"9\",\"voters\":{\"1\":\"0\"}"),
            STATE_AND("\"history\":\"9\",\"voters\":{\"1\":\"5\",\"1\":\"5\"}"),
            STATE_AND("\"history\":\"9\",\"voters\":{\"1\":\"5\",\"2\":\"5\","
                      "\"3\":\"5\",\"4\":\"5\",\"5\":\"5\",\"6\":\"5\"}"),
    };
    struct epoch_message r;

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_false(epoch_message_read(*state, bytes_text(invalid[i]), &r));
    }
}

FIXTURE_TEST(all_finished_epoch_of_a_state_is_optional)
{
    const char *text = STATE_WITH(",\"all_finished_epoch\":\"5\"");

    assert_int_equal(read_golden_commit(*state, text).state.all_finished_epoch, 5);
    assert_int_equal(read_golden_commit(*state, STATE_WITH("")).state.all_finished_epoch, 0);
}

FIXTURE_TEST(removal_epoch_of_a_state_is_optional)
{
    assert_int_equal(
            read_golden_commit(*state, STATE_WITH(",\"removal_epoch\":\"5\"")).state.removal_epoch,
            5);
    assert_int_equal(read_golden_commit(*state, STATE_WITH("")).state.removal_epoch, 0);
}

FIXTURE_TEST(invalid_positions_and_removals_are_rejected)
{
    static const char *const texts[] = {
            WANT_WITH(",\"position\":\"" ZEROS_63 "AAA=\""),
            WANT_WITH(",\"position\":\"" ZEROS_63 ZEROS_63 "\""),
            WANT_WITH(",\"position\":\"A!8=\""),
            WANT_WITH(",\"position\":\"AP8\""),
            WANT_WITH(",\"position\":7"),
            WANT_WITH(",\"position\":\"AP8=\",\"position_at\":\"8\""),
            WANT_WITH(",\"position_at\":\"-1\""),
            WANT_WITH(",\"position_at\":7"),
            WANT_WITH(",\"removed\":\"true\""),
            WANT_WITH(",\"removed\":true,\"removed\":false"),
            STATE_WITH(",\"removal_epoch\":5"),
            STATE_WITH(",\"removal_epoch\":\"18446744073709551616\""),
    };
    struct epoch_message r;

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        print_message("  %s\n", texts[i]);
        assert_false(epoch_message_read(*state, bytes_text(texts[i]), &r));
    }
}

#define STEP(step, epoch, fields)                                                                  \
    "{\"step\":\"" step "\",\"round\":\"0\",\"by\":\"0\",\"epoch\":\"" epoch "\"," fields "}"
#define REFUSE(attempt)                                                                            \
    STEP("refuse", "8",                                                                            \
            "\"attempt\":\"" attempt "\",\"keeper\":\"0\",\"place\":{},"                           \
            "\"cut_epoch\":\"0\",\"log\":\"\",\"accepted\":\"\",\"reason\":\"\"")

#define PRESENCE(step) STEP(step, "8", "\"generation\":\"7\",\"number\":\"3\"")
#define VALUE(step, cut, fields)                                                                   \
    STEP(step, "8",                                                                                \
            "\"leader\":\"1\",\"generation\":\"7\",\"attempt\":\"2\",\"cut\":" cut                 \
            ",\"keeper\":\"0\",\"place\":{}," fields)

FIXTURE_TEST(messages_of_idle_members_carry_the_number_of_their_request)
{
    const struct epoch_message aside = read_golden_commit(*state, PRESENCE("aside"));

    assert_int_equal(aside.kind, EPOCH_ASIDE);
    assert_int_equal(aside.presence.generation, 7);
    assert_int_equal(aside.presence.number, 3);
    assert_int_equal(read_golden_commit(*state, PRESENCE("return")).kind, EPOCH_RETURN);
    assert_int_equal(read_golden_commit(*state, PRESENCE("welcome")).kind, EPOCH_WELCOME);
}

FIXTURE_TEST(prepare_distinguishes_idle_from_absent_nodes)
{
    const struct epoch_message r = read_golden_commit(*state,
            VALUE("prepare", "true", "\"members\":[\"1\"],\"aside\":\"9\",\"absent\":[\"4\"]"));

    assert_int_equal(r.prepare_cut.aside_checksum, 9);
    assert_int_equal(r.prepare_cut.absent_count, 1);
    assert_int_equal(r.prepare_cut.absent[0], 4);
}

FIXTURE_TEST(only_the_decision_of_a_cut_may_omit_the_voters)
{
    struct epoch_message r =
            read_golden_commit(*state, VALUE("decided", "true", "\"history\":\"5\""));

    assert_int_equal(r.decided.roster.history, 5);
    assert_false(epoch_message_read(
            *state, bytes_text(VALUE("decided", "false", "\"history\":\"5\"")), &r));
    assert_false(epoch_message_read(
            *state, bytes_text(VALUE("accept", "true", "\"history\":\"5\"")), &r));
}

FIXTURE_TEST(kinds_that_share_a_step_are_told_apart)
{
    static const struct {
        enum epoch_kind kind;
        const char *golden;
    } cases[] = {
            {EPOCH_REFUSE, REFUSE("3")},
            {EPOCH_STATE_REQUEST, REFUSE("0")},
            {EPOCH_WANT_CUT, STEP("want", "0", "\"place\":{}")},
            {EPOCH_WANT_CUT,
                    STEP("want", "0",
                            "\"place\":{},\"stage\":\"a\",\"interval_ms\":5000,\"later\":true")},
            {EPOCH_WANT_OUTCOME, STEP("want", "7", "\"place\":{}")},
            {EPOCH_WANT_NAMES, WANT_WITH("")},
            {EPOCH_WANT_PARTITIONS, STEP("want", "0",
                                            "\"place\":{},\"partitions\":[[\"a\",\"0\",\"2\",\"1\","
                                            "\"9\",\"4\",\"0\"]],"
                                            "\"release_epoch\":\"3\",\"history\":\"5\"")},
            {EPOCH_WANT_NEW_SINKS,
                    STEP("want", "0",
                            "\"place\":{\"a\":{\"epoch\":\"0\",\"sinks\":[[\"1\",\"9\",\"4\"]]}}")},
            {EPOCH_WANT_VOTER_REMOVAL,
                    STEP("want", "0",
                            "\"place\":{},\"history\":\"5\",\"roster_epoch\":\"2\","
                            "\"forget\":true,\"force\":true")},
    };

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_int_equal(read_golden_commit(*state, cases[i].golden).kind, cases[i].kind);
    }
}

#define BLOCKED_WITH(fields)                                                                       \
    STEP("blocked", "8", "\"attempt\":\"0\",\"members\":[],\"without\":{\"a\":\"x\"}" fields)

FIXTURE_TEST(codes_of_blocked_stages_are_optional)
{
    static const char *const invalid[] = {
            BLOCKED_WITH(",\"codes\":[]"),
            BLOCKED_WITH(",\"codes\":[[\"48\"]]"),
            BLOCKED_WITH(",\"codes\":[[\"256\",\"3\"]]"),
            BLOCKED_WITH(",\"codes\":[[\"48\",\"3\"],[\"48\",\"3\"]]"),
    };
    struct epoch_message r =
            read_golden_commit(*state, BLOCKED_WITH(",\"codes\":[[\"48\",\"3\"]]"));

    assert_int_equal(r.blocked.stages[0].code, SHUFFLE_WAIT_CLUSTER);
    assert_int_equal(r.blocked.stages[0].node, 3);
    r = read_golden_commit(*state, BLOCKED_WITH(""));
    assert_int_equal(r.blocked.stages[0].code, SHUFFLE_REASON_UNKNOWN);
    assert_int_equal(r.blocked.stages[0].node, 0);
    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_false(epoch_message_read(*state, bytes_text(invalid[i]), &r));
    }
}
