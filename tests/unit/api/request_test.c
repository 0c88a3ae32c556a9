/* Parsing of CALL requests, and the messages for invalid ones. */
#include "api/request_json.h"
#include "base/macros.h"
#include "tests/cmocka.h"

TEST(every_command_is_understood)
{
    static const struct {
        const char *json;
        enum request_command command;
    } ROWS[] = {
            {"{\"cmd\":\"members\"}", REQUEST_MEMBERS},
            {"{\"cmd\":\"info\"}", REQUEST_INFO},
            {"{\"cmd\":\"health\"}", REQUEST_HEALTH},
            {"{\"cmd\":\"leave\"}", REQUEST_LEAVE},
            {"{\"cmd\":\"barrier\"}", REQUEST_BARRIER},
            {"{\"cmd\":\"checkpoints\"}", REQUEST_CHECKPOINTS},
            {"{\"cmd\":\"outcome\"}", REQUEST_OUTCOME},
            {"{\"cmd\":\"status\"}", REQUEST_STATUS},
            {"{\"cmd\":\"kv_get\"}", REQUEST_KV_GET},
            {"{\"cmd\":\"kv_set\"}", REQUEST_KV_SET},
            {"{\"cmd\":\"kv_del\"}", REQUEST_KV_DEL},
            {"{\"cmd\":\"kv_ls\"}", REQUEST_KV_LS},
            {"{\"cmd\":\"kv_watch\"}", REQUEST_KV_WATCH},
            {" { \"more\" : [1, {}], \"cmd\" : \"info\" } ", REQUEST_INFO},
    };
    struct request r;
    struct error err;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i].json);
        assert_int_equal(request_parse(&r, bytes_text(ROWS[i].json), &err), 0);
        assert_int_equal(r.command, ROWS[i].command);
        request_close(&r);
    }
}

TEST(text_that_is_not_utf8_is_rejected_instead_of_truncated)
{
    char *json = request_format(&(struct request){.command = REQUEST_FORGET_SOURCE,
            .stage = bytes_text("orders"),
            .name = bytes_text("import\xe9")});
    struct request r;

    assert_int_equal(request_parse(&r, bytes_text(json), NULL), ERR_INVALID);
    free(json);
}

TEST(owner_needs_a_key_or_a_hash)
{
    static const char *const invalid[] = {"{\"cmd\":\"owner\"}", "{\"cmd\":\"owner\",\"key\":7}",
            "{\"cmd\":\"owner\",\"hash\":7}", "{\"cmd\":\"owner\",\"key\":\"a\",\"hash\":\"x\"}"};
    char *json = request_format(&(struct request){.command = REQUEST_OWNER, .hash = 0});
    struct request r;

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_int_equal(request_parse(&r, bytes_text(invalid[i]), NULL), ERR_INVALID);
    }
    assert_int_equal(request_parse(&r, bytes_text("{\"cmd\":\"owner\",\"key\":\"\"}"), NULL), 0);
    assert_int_equal(r.hash, UINT64_C(0x2D06800538D394C2));
    request_close(&r);
    assert_int_equal(request_parse(&r, bytes_text(json), NULL), 0);
    assert_int_equal(r.hash, 0);
    request_close(&r);
    free(json);
}

TEST(forget_partition_needs_an_index)
{
    static const char *const invalid[] = {"null", "-1", "256", "1.5", "\"1\"", "4294967296"};
    char *json = request_format(
            &(struct request){.command = REQUEST_FORGET_PARTITION, .partition = 255});
    char text[64];
    struct request r;

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        (void)snprintf(
                text, sizeof(text), "{\"cmd\":\"forget_partition\",\"partition\":%s}", invalid[i]);
        assert_int_equal(request_parse(&r, bytes_text(text), NULL), ERR_INVALID);
    }
    assert_int_equal(request_parse(&r, bytes_text(json), NULL), 0);
    assert_int_equal(r.partition, 255);
    request_close(&r);
    free(json);
}

TEST(formatted_requests_are_parsed)
{
    const struct request written = {
            .command = REQUEST_KV_SET,
            .key = bytes_text("a \"key\""),
            .value = bytes_of("tab\there \xc3\xa9", 11),
            .prefix = bytes_text("x/"),
            .node = UINT64_MAX,
            .epoch = 7,
            .checkpoint = UINT64_MAX,
            .wait = 3,
            .ttl = true,
            .all = true,
    };
    char *json = request_format(&written);
    struct request r;
    struct error err;

    assert_int_equal(request_parse(&r, bytes_text(json), &err), 0);
    assert_int_equal(r.command, REQUEST_KV_SET);
    assert_true(bytes_equal(r.key, written.key));
    assert_true(bytes_equal(r.value, written.value));
    assert_true(bytes_equal(r.prefix, written.prefix));
    assert_true(r.node == UINT64_MAX);
    assert_true(r.epoch == 7 && r.checkpoint == UINT64_MAX);
    assert_int_equal(r.wait, 3);
    assert_true(r.ttl && r.all && !r.dead);
    request_close(&r);
    free(json);
    json = request_format(&(struct request){.command = REQUEST_INFO});
    assert_int_equal(request_parse(&r, bytes_text(json), &err), 0);
    assert_int_equal(r.node, 0);
    request_close(&r);
    free(json);
}

TEST(value_that_is_no_string_is_rejected)
{
    static const char *const values[] = {"5", "true", "null", "[]", "{}"};
    char json[64];
    struct request r;
    struct error err;

    for (size_t i = 0; i < COUNT_OF(values); i++) {
        (void)snprintf(
                json, sizeof(json), "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":%s}", values[i]);
        assert_int_equal(request_parse(&r, bytes_text(json), &err), ERR_INVALID);
        assert_string_equal(err.text, "the value of a KV entry must be a JSON string");
    }
}

TEST(text_of_any_script_is_read)
{
    static const struct {
        const char *json; /* as it may be written, escaped or not */
        const char *text;
    } ROWS[] = {
            {"Z\u00fcrich", "Z\u00fcrich"},
            {"Z\\u00fcrich", "Z\u00fcrich"},
            {"\u0426\u044e\u0440\u0438\u0445", "\u0426\u044e\u0440\u0438\u0445"},
            {"\u90fd\u5e02", "\u90fd\u5e02"},
            {"\\u90fd\\u5e02", "\u90fd\u5e02"},
            {"\u0645\u062f", "\u0645\u062f"},
            {"\U0001f600", "\U0001f600"},
            {"\\ud83d\\ude00", "\U0001f600"},
            {"\U0010ffff\x7f", "\U0010ffff\x7f"},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        char json[256];
        struct request r;
        struct error err;

        (void)snprintf(json, sizeof(json),
                "{\"%s\":1,\"cmd\":\"kv_set\",\"key\":\"%s\","
                "\"value\":\"%s\"}",
                ROWS[i].json, ROWS[i].json, ROWS[i].json);
        printf("%s\n", json);
        assert_int_equal(request_parse(&r, bytes_text(json), &err), 0);
        assert_true(bytes_equal_text(r.key, ROWS[i].text));
        assert_true(bytes_equal_text(r.value, ROWS[i].text));
        request_close(&r);
    }
}

TEST(a_key_of_the_cluster_is_read_into_the_request)
{
    static const struct {
        const char *json;
        enum request_command command;
        const char *key;
    } ROWS[] = {
            {"{\"cmd\":\"keys\"}", REQUEST_KEYS, ""},
            {"{\"cmd\":\"keys_add\",\"key\":\"00ff # new\"}", REQUEST_KEYS_ADD, "00ff # new"},
            {" { \"key\" : \"00ff\\n\" , \"cmd\" : \"keys_add\" } ", REQUEST_KEYS_ADD, "00ff\n"},
            {"{\"cmd\":\"keys_use\",\"key\":1,\"key\":\"0a\"}", REQUEST_KEYS_USE, "0a"},
            {"{\"cmd\":\"keys_remove\",\"key\":null}", REQUEST_KEYS_REMOVE, ""},
    };
    static const struct request closed = {.document = NULL};

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct request r;
        struct error err;

        assert_int_equal(request_parse(&r, bytes_text(ROWS[i].json), &err), 0);
        assert_int_equal(r.command, ROWS[i].command);
        assert_true(bytes_equal_text(r.key, ROWS[i].key));
        assert_null(r.document);
        request_close(&r);
        assert_memory_equal(&r, &closed, sizeof(r));
    }
}

TEST(absent_null_and_mistyped_fields_are_ignored)
{
    struct request r;
    struct error err;

    assert_int_equal(request_parse(&r,
                             bytes_text("{\"cmd\":\"members\",\"wait\":null,\"key\":7,"
                                        "\"node\":null,\"all\":\"yes\",\"dead\":1}"),
                             &err),
            0);
    assert_int_equal(r.wait, 0);
    assert_int_equal(r.key.size, 0);
    assert_non_null(r.key.data);
    assert_int_equal(r.node, 0);
    assert_false(r.all);
    assert_false(r.dead);
    request_close(&r);
}

TEST(invalid_requests_are_rejected_with_a_message)
{
    static const struct {
        const char *json;
        const char *word;
    } ROWS[] = {
            {"", "object"},
            {"null", "object"},
            {"[]", "object"},
            {"\"info\"", "object"},
            {"{\"cmd\":\"info\"", "object"},
            {"{\"cmd\":\"info\"} x", "object"},
            {"{'cmd':'info'}", "object"},
            {"{\"cmd\":\"info\",}", "object"},
            {"{\"cmd\":\"info\",\"all\":TRUE}", "object"},
            {"{\"cmd\":\"info\",\"wait\":NaN}", "object"},
            {"{\"cmd\":\"info\",\"wait\":01}", "object"},
            {"{\"cmd\":\"info\"}/**/", "object"},
            {"{}", "command"},
            {"{\"cmd\":7}", "command"},
            {"{\"cmd\":\"inf\"}", "\"inf\""},
            {"{\"cmd\":\"keys_ad\",\"key\":\"00ff\"}", "\"keys_ad\""},
            {"{\"cmd\":\"info\\u0000\"}", "command"},
            {"{\"cmd\":\"kv_get\",\"node\":\"0\"}", "\"0\""},
            {"{\"cmd\":\"kv_get\",\"node\":\"07\"}", "\"07\""},
            {"{\"cmd\":\"kv_get\",\"node\":\"18446744073709551616\"}", "18446744073709551616"},
            {"{\"cmd\":\"kv_get\",\"node\":\"me\"}", "\"me\""},
            {"{\"cmd\":\"outcome\",\"epoch\":\"-1\"}", "epoch \"-1\""},
            {"{\"cmd\":\"outcome\",\"checkpoint\":\"x\"}", "checkpoint \"x\""},
            {"{\"cmd\":\"kv_get\",\"key\":\"\xe0\x82\xac\"}", "object"},
            {"{\"cmd\":\"kv_get\",\"key\":\"\xed\xa0\x80\"}", "object"},
            {"{\"cmd\":\"kv_get\",\"key\":\"\x1b\"}", "object"},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        struct request r;
        struct error err = {.text = ""};

        printf("%s\n", ROWS[i].json);
        assert_int_equal(request_parse(&r, bytes_text(ROWS[i].json), &err), ERR_INVALID);
        assert_non_null(strstr(err.text, ROWS[i].word));
        assert_null(r.document);
    }
}

/* For it goes into the answer, which is JSON. */
TEST(what_a_sentence_repeats_is_never_cut_inside_a_character)
{
    static const char *const fields[] = {
            "{\"cmd\":\"%.*s%s\"}", "{\"cmd\":\"info\",\"node\":\"%.*s%s\"}"};
    const char *euros = "\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac"
                        "\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac"
                        "\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac\u20ac";

    for (int i = 0; i < 6; i++) {
        char json[512];
        struct request r;
        struct error err;

        (void)snprintf(json, sizeof(json), fields[i % 2], i / 2, "xx", euros);
        assert_int_equal(request_parse(&r, bytes_text(json), &err), ERR_INVALID);
        assert_non_null(strstr(err.text, "\u20ac\""));
        assert_true(bytes_is_utf8(bytes_text(err.text)));
    }
}

TEST(unlimited_nesting_is_rejected)
{
    char json[512];
    struct request r;
    struct error err;

    memset(json, '[', sizeof(json));
    assert_int_equal(request_parse(&r, bytes_of(json, sizeof(json)), &err), ERR_INVALID);
}

TEST(the_nodes_to_forget_survive_a_round_trip)
{
    const struct request written = {.command = REQUEST_FORGET_NODE,
            .nodes = {3, UINT64_MAX},
            .nodes_count = 2,
            .force = true};
    char *json = request_format(&written);
    struct request r;

    assert_int_equal(request_parse(&r, bytes_text(json), NULL), 0);
    assert_int_equal(r.nodes_count, 2);
    assert_memory_equal(r.nodes, written.nodes, sizeof(r.nodes));
    assert_true(r.force);
    request_close(&r);
    free(json);
}

TEST(invalid_lists_of_nodes_are_rejected)
{
    static const char *const cases[][2] = {
            {"[]", "must be an array of one or more node ids"},
            {"[\"1\",2]", "must be an array of one or more node ids"},
            {"[\"0\"]", "\"0\" is not a node id"},
            {"[\"1\",\"2\",\"1\"]", "node 1 is listed twice"},
            {"[\"1\",\"2\",\"3\",\"4\",\"5\",\"6\"]", "at most 5 nodes can be listed"},
    };

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char json[128];
        struct request r;
        struct error err;

        (void)snprintf(json, sizeof(json), "{\"cmd\":\"forget_node\",\"nodes\":%s}", cases[i][0]);
        assert_int_equal(request_parse(&r, bytes_text(json), &err), ERR_INVALID);
        assert_contains(err.text, cases[i][1]);
    }
}

TEST(keep_survives_a_round_trip)
{
    for (int keep = 0; keep <= 1; keep++) {
        char *json = request_format(&(struct request){.command = REQUEST_KV_SET, .keep = keep});
        struct request r;

        assert_int_equal(request_parse(&r, bytes_text(json), NULL), 0);
        assert_int_equal(r.keep, keep);
        request_close(&r);
        free(json);
    }
}

TEST(kv_set_accepts_0_and_1_for_ttl_and_keep)
{
    static const char *const texts[] = {"{\"cmd\":\"kv_set\",\"ttl\":0,\"keep\":1}",
            "{\"cmd\":\"kv_set\",\"ttl\":1,\"keep\":0}"};

    for (size_t ttl = 0; ttl < COUNT_OF(texts); ttl++) {
        struct request r;

        assert_int_equal(request_parse(&r, bytes_text(texts[ttl]), NULL), 0);
        assert_int_equal(r.ttl, ttl);
        assert_int_equal(r.keep, !ttl);
        request_close(&r);
    }
}

TEST(kv_set_rejects_a_ttl_or_keep_that_is_not_a_boolean)
{
    static const char *const invalid[] = {"{\"cmd\":\"kv_set\",\"key\":\"a\",\"ttl\":60}",
            "{\"cmd\":\"kv_set\",\"key\":\"a\",\"keep\":\"true\"}"};
    struct request r;
    struct error err;

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_int_equal(request_parse(&r, bytes_text(invalid[i]), &err), ERR_INVALID);
        assert_non_null(strstr(err.text, "must be true or false"));
    }
}

TEST(end_of_a_program_keeps_its_exit_code_and_signal)
{
    char *json = request_format(&(struct request){.command = REQUEST_PROGRAM_ENDED,
            .end = {.exit_code = 3, .signal = 15, .was_stopped = true}});
    struct request r;

    assert_int_equal(request_parse(&r, bytes_text(json), NULL), 0);
    assert_int_equal(r.end.exit_code, 3);
    assert_int_equal(r.end.signal, 15);
    assert_true(r.end.was_stopped);
    request_close(&r);
    free(json);
}
