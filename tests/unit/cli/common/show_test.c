#include "base/text/columns.h"

#include "base/macros.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "cli/common/show.h"
#include "node/monitor/answers/report_json.h"
#include "tests/cmocka.h"

enum {
    TEXT_BYTES = 8192,
};

static const struct columns_style plain = {0};
static const struct columns_style coloured = {.is_coloured = true, .width = 80};

struct number {
    const char *(*format)(uint64_t, char[static FORMAT_TEXT_BYTES]);
    uint64_t value;
    const char *text;
};

TEST(numbers_are_formatted_for_people)
{
    static const struct number numbers[] = {
            {format_count, 0, "0"},
            {format_count, 999, "999"},
            {format_count, 1000, "1,000"},
            {format_count, 1204332, "1,204,332"},
            {format_count, UINT64_MAX, "18,446,744,073,709,551,615"},
            {format_bytes, 0, "0 B"},
            {format_bytes, 1023, "1023 B"},
            {format_bytes, 1024, "1.0 KiB"},
            {format_bytes, 1048575, "1023.9 KiB"},
            {format_bytes, 1048576, "1.0 MiB"},
            {format_bytes, UINT64_C(5) << 40, "5.0 TiB"},
            {format_bytes, UINT64_MAX, "16777215.9 TiB"},
            {format_ms, 0, "0 ms"},
            {format_ms, 999, "999 ms"},
            {format_ms, 4250, "4.2 s"},
            {format_ms, 185000, "3m 05s"},
            {format_ms, 3600000, "1h 00m"},
            {format_ms, 90000000, "1d 01h"},
            {format_us, 85, "85 us"},
            {format_us, 1290, "1.2 ms"},
            {format_us, 2000000, "2.0 s"},
    };

    for (size_t i = 0; i < COUNT_OF(numbers); i++) {
        char text[FORMAT_TEXT_BYTES];

        assert_string_equal(numbers[i].format(numbers[i].value, text), numbers[i].text);
    }
}

static char text[TEXT_BYTES]; /* What the test has printed last. */

/* Reads what was written to `out` into `text`, and closes it. */
static void close_text(FILE *out)
{
    size_t size;

    rewind(out);
    size = fread(text, 1, TEXT_BYTES - 1, out);
    text[size] = '\0';
    (void)fclose(out);
}

static FILE *open_text(void)
{
    FILE *out = tmpfile();

    assert_non_null(out);
    return out;
}

static void show(show_view *view, const char *json, const struct columns_style *style)
{
    FILE *out = open_text();

    show_answer(view, bytes_text(json), style, out);
    close_text(out);
}

static bool lacks_in(bool (*describe)(struct json_object *answer, uint64_t wanted, FILE *out),
        const char *json, uint64_t wanted, FILE *out)
{
    struct json_object *answer = json_parse(bytes_text(json));
    bool lacks = describe(answer, wanted, out);

    json_close(answer);
    return lacks;
}

TEST(columns_are_as_wide_as_their_widest_cell)
{
    static const struct column columns[] = {
            {"ID", true, 0}, {"NAME", false, 0}, {"LAST", false, 0}};
    FILE *out = open_text();
    struct columns c;

    columns_init(&c, columns, 3, &plain);
    columns_cell(&c, bytes_text("7"));
    columns_cell(&c, bytes_text("schön"));
    columns_cell(&c, bytes_text(""));
    columns_cell(&c, bytes_text("1234"));
    columns_cell(&c, bytes_text("b"));
    columns_coloured(&c, bytes_text("x"), COLUMNS_GOOD);
    columns_finish(&c, out);
    close_text(out);
    assert_string_equal(text, "  ID  NAME   LAST\n"
                              "   7  schön  \n"
                              "1234  b      x\n");
}

TEST(colours_are_printed_only_if_enabled)
{
    static const struct column columns[] = {{"A", false, 0}};
    FILE *out = open_text();
    struct columns c;

    columns_init(&c, columns, 1, &coloured);
    columns_coloured(&c, bytes_text("yes"), COLUMNS_GOOD);
    columns_finish(&c, out);
    close_text(out);
    assert_string_equal(text, "\033[2mA\033[0m\n\033[32myes\033[0m\n");
}

TEST(control_characters_are_printed_as_escapes)
{
    FILE *out = open_text();

    columns_put_text(bytes_text("a\033[2Jb\n\x7f\xc2\x9b"), out);
    close_text(out);
    assert_string_equal(text, "a\\x1b[2Jb\\x0a\\x7f\\x9b");
}

static const char members[] = "[{\"id\":\"1\",\"gossip_id\":\"node-1\",\"generation\":\"5\","
                              "\"gossip_addr\":\"127.0.0.1:7741\",\"protocol\":null,"
                              "\"name\":\"a\",\"state\":"
                              "\"active\",\"version\":\"0.1.0\",\"live\":true,\"self\":true,"
                              "\"shuffle_addr\":\"127.0.0.1:7742\",\"phi\":null,"
                              "\"last_heard_ms\":null,\"keys\":9,\"max_version\":\"12\"},"
                              "{\"id\":null,\"gossip_id\":\"stranger\",\"generation\":\"1\","
                              "\"gossip_addr\":\"127.0.0.1:9000\",\"protocol\":\"v0\","
                              "\"name\":null,\"state\":null,"
                              "\"version\":null,\"live\":false,\"self\":false,"
                              "\"shuffle_addr\":null,\"phi\":12.5,\"last_heard_ms\":6250,"
                              "\"keys\":0,\"max_version\":\"0\"}]";

TEST(a_member_with_missing_fields_is_a_complete_row)
{
    show(show_members, members, &plain);
    assert_string_equal(text, "ID  NAME      STATE   LIVE  HEARD    PHI  SHUFFLE         GOSSIP  "
                              "        PROTOCOL  VERSION  ENTRIES\n"
                              " 1  a         active  yes    self      -  127.0.0.1:7742  "
                              "127.0.0.1:7741  -         0.1.0          9\n"
                              " -  stranger  dead    no    6.2 s  12.50  -               "
                              "127.0.0.1:9000  v0        -              0\n");
}

static const char info[] = "{\"id\":\"1\",\"name\":\"a\",\"cluster\":\"default\","
                           "\"generation\":\"5\",\"version\":\"0.1.0\",\"state\":\"active\","
                           "\"uptime_ms\":61000,\"leader\":\"1\",\"gossip\":{\"addr\":"
                           "\"127.0.0.1:7741\",\"dialect\":\"plain\",\"protocol\":\"auto\","
                           "\"rounds\":122,\"live\":2,\"dead\":0,\"deaths\":0,\"resets\":3,"
                           "\"sent\":{\"packets\":1204,\"bytes\":2048},"
                           "\"received\":{\"packets\":1,\"bytes\":1},"
                           "\"syns_sent\":{\"v0\":12,\"v1\":1190},"
                           "\"syns_received\":{\"v0\":1,\"v1\":0},"
                           "\"dropped\":{\"truncated\":0,\"foreign_cluster\":3,\"junk\":1000}},"
                           "\"shuffle\":{\"addr\":\"127.0.0.1:7742\",\"connections\":0,"
                           "\"sent\":{\"frames\":0,\"bytes\":0},\"received\":{\"frames\":0,"
                           "\"bytes\":0},\"dropped\":{\"hello\":0},\"peers\":[]},\"stages\":[{"
                           "\"name\":\"words\",\"sources\":1,\"sinks\":0,\"placement\":[\"1\","
                           "\"2\"],\"records_in\":1000,\"records_out\":0,\"bytes_in\":1024,"
                           "\"bytes_out\":0,\"waiting_bytes\":0,"
                           "\"longest_without_credit_ms\":250}],\"checkpoint\":{\"epoch\":null,"
                           "\"checkpoint_id\":null,\"last_outcome\":null,"
                           "\"last_duration_us\":null},\"memory\":{\"queued_bytes\":0,"
                           "\"budget_bytes\":134217728,\"remote_bytes\":0,"
                           "\"max_remote_bytes\":67108864},\"loop\":{\"longest_turn_us\":85,"
                           "\"latest_round_ms\":0}}";

TEST(info_omits_empty_sections_and_counters)
{
    show(show_info, info, &plain);
    assert_contains(text, "node       1 a, active for 1m 01s\n");
    assert_contains(text, "members  2 live, 0 dead, 3 resets\n");
    assert_contains(text, "127.0.0.1:7741, plain, protocol auto, ");
    assert_contains(text, "sent     1,204 packets, 2.0 KiB; requests: 12 in "
                          "v0, 1,190 in v1\n");
    assert_contains(text, "received 1 packets, 1 B; requests: 1 in v0, 0 in "
                          "v1\n");
    assert_contains(text, "dropped  3 foreign_cluster, 1,000 junk\n");
    assert_contains(text, "memory     0 B queued of 128.0 MiB; KV entries of "
                          "others 0 B of 64.0 MiB\n");
    assert_null(strstr(text, "truncated"));
    assert_null(strstr(text, "hello"));
    assert_null(strstr(text, "checkpoint"));
    assert_null(strstr(text, "PEER"));
    assert_contains(text, "250 ms  1 2\n");
}

TEST(info_shows_what_encryption_has_dropped)
{
    show(show_info,
            "{\"gossip\":{\"dropped\":{\"udp_full\":1},"
            "\"encryption\":{\"key\":\"916cbd839ebdf384\","
            "\"dropped\":{\"unencrypted\":0,\"unknown_key\":7,"
            "\"forged\":1200}}}}",
            &plain);
    assert_contains(text, "           dropped  1 udp_full\n"
                          "encryption key 916cbd839ebdf384\n"
                          "           dropped  7 unknown_key, 1,200 forged\n");
}

static void show_checkpoint_of(const char *checkpoint)
{
    char json[TEXT_BYTES];

    (void)snprintf(json, sizeof(json), "{\"checkpoint\":%s}", checkpoint);
    show(show_info, json, &plain);
}

TEST(a_stage_lists_all_its_sink_nodes)
{
    static const char first[] = "{\"stages\":[{\"placement\":[\"1\"";
    static const char id[] = "18446744073709551615";
    char json[TEXT_BYTES];
    size_t size = strlen(first);

    (void)strcpy(json, first);
    for (int i = 0; i < 20; i++) {
        size += (size_t)snprintf(json + size, sizeof(json) - size, ",\"%s\"", id);
    }
    (void)snprintf(json + size, sizeof(json) - size, ",\"2\"]}]}");
    show(show_info, json, &plain);
    assert_contains(text, "18446744073709551615 2\n");
}

TEST(info_shows_the_latest_checkpoint)
{
    show_checkpoint_of("{\"epoch\":\"5\",\"last_outcome\":\"committed\","
                       "\"last_duration_us\":2100,\"running\":false,"
                       "\"suspended\":[]}");
    assert_contains(text, "checkpoint epoch 5 committed in 2.1 ms\n");
    assert_null(strstr(text, "left out"));
    show_checkpoint_of("{\"epoch\":\"6\",\"last_outcome\":\"aborted\","
                       "\"last_duration_us\":2100,\"running\":true,"
                       "\"last_reason\":\"node 3 is dead\","
                       "\"suspended\":[\"3\",\"4\"]}");
    assert_contains(text, "checkpoint epoch 6 aborted in 2.1 ms, the next is running\n"
                          "           node 3 is dead\n");
    assert_contains(text, "           left out: nodes 3, 4\n");
    show_checkpoint_of("{\"last_outcome\":null,\"running\":true}");
    assert_contains(text, "checkpoint the first one is running\n");
}

/* Names and list items are printed by other functions than values. */
TEST(names_and_items_are_printed_with_escapes)
{
    show(show_info,
            "{\"gossip\":{\"dropped\":{\"\\u001b[2J\":3}},"
            "\"checkpoint\":{\"epoch\":\"6\",\"suspended\":"
            "[\"\\u001b[2J\",null,\"4\"]},"
            "\"stages\":[{\"placement\":[\"\\u001b[2J\",7]}]}",
            &plain);
    assert_null(strchr(text, '\x1b'));
    assert_contains(text, "dropped  3 \\x1b[2J\n");
    assert_contains(text, "left out: nodes \\x1b[2J, , 4\n");
}

TEST(template_selects_plurals_and_omits_parts_without_a_value)
{
    struct json_object *object =
            json_parse(bytes_text("{\"one\":[7],\"two\":2,\"none\":[],\"zero\":0,\"age_ms\":0}"));
    FILE *out = open_text();

    show_template(out, object,
            "{one|node|nodes} {one}, {two} {two|batch|batches}[ {none}][ {zero}][, {age_ms} ago]");
    close_text(out);
    json_close(object);
    assert_string_equal(text, "node 7, 2 batches, 0 ms ago");
}

TEST(members_drop_columns_to_fit_a_terminal)
{
    static const struct columns_style narrow = {.width = 80};

    show(show_members,
            "[{\"id\":\"4294967295\",\"live\":true,"
            "\"name\":\"weaver-17.example\","
            "\"state\":\"active\",\"last_heard_ms\":754000,"
            "\"gossip_addr\":\"192.168.100.117:7741\","
            "\"shuffle_addr\":\"192.168.100.117:7742\","
            "\"version\":\"0.2.0\"}]",
            &narrow);
    assert_string_equal(text, "        ID  NAME               STATE   LIVE    HEARD  GOSSIP\n"
                              "4294967295  weaver-17.example  active  yes   12m 34s  "
                              "192.168.100.117:7741\n");
}

TEST(a_suspended_member_is_shown)
{
    show(show_members,
            "[{\"id\":\"3\",\"name\":\"c\",\"live\":true,"
            "\"state\":\"active\",\"suspended\":true,"
            "\"failed_epochs\":[\"4\",\"5\"]}]",
            &plain);
    assert_contains(text, " 3  c     suspended  yes");
}

static const char ledger[] = "[{\"epoch\":\"6\",\"leader\":\"1\",\"outcome\":null,"
                             "\"reason\":null,\"participants_count\":3,\"parked_bytes\":0,"
                             "\"last_acked\":null,\"age_ms\":40,\"marked_us\":85,"
                             "\"aligned_us\":null,\"written_us\":null,\"acked_us\":null,"
                             "\"decided_us\":null,\"known_us\":null},"
                             "{\"epoch\":\"5\",\"leader\":\"1\",\"outcome\":\"aborted\","
                             "\"reason\":\"no word from node 3\",\"participants_count\":3,"
                             "\"parked_bytes\":2048,\"last_acked\":\"2\",\"age_ms\":9000,"
                             "\"marked_us\":85,\"aligned_us\":900,\"written_us\":1290,"
                             "\"acked_us\":1300,\"decided_us\":8000000,\"known_us\":8000001}]";

TEST(checkpoints_are_rows_step_by_step)
{
    show(show_checkpoints, ledger, &plain);
    assert_string_equal(text, "EPOCH  LEADER  OUTCOME    AGE  NODES  MARKED  ALIGNED  WRITTEN   "
                              "ACKED  DECIDED  KNOWN   PARKED  LAST  REASON\n"
                              "    6       1  running  40 ms      3   85 us        -        -    "
                              "   -        -      -      0 B     -  -\n"
                              "    5       1  aborted  9.0 s      3   85 us   900 us   1.2 ms  "
                              "1.3 ms    8.0 s  8.0 s  2.0 KiB     2  no word from node 3\n");
}

/* A node of another version may send other fields. */
TEST(an_answer_without_fields_is_still_printed)
{
    static const char *const texts[] = {"{}", "[]", "[{}]", "null", "", "x"};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        FILE *out = open_text();

        show_answer(show_members, bytes_text(texts[i]), &coloured, out);
        show_answer(show_info, bytes_text(texts[i]), &coloured, out);
        show_answer(show_keys, bytes_text(texts[i]), &coloured, out);
        show_answer(show_health, bytes_text(texts[i]), &coloured, out);
        show_answer(show_barrier, bytes_text(texts[i]), &coloured, out);
        show_answer(show_checkpoints, bytes_text(texts[i]), &coloured, out);
        show_answer(show_value, bytes_text(texts[i]), &coloured, out);
        close_text(out);
        assert_true(strlen(text) > 0);
    }
}

TEST(an_error_cut_inside_a_character_is_valid_json)
{
    char *report = report_error("there is no key \"caf\xC3");

    assert_string_equal(report, "{\"error\":\"there is no key \\\"caf\"}");
    free(report);
}

#define MEMBER(id, state, live, more)                                                              \
    "{\"id\":\"" id "\",\"gossip_id\":\"node-" id "\",\"name\":\"n" id                             \
    "\",\"gossip_addr\":\"10.0.0." id ":7741\",\"state\":\"" state "\",\"live\":" live more "}"

TEST(missing_members_are_named_with_the_reason)
{
    static const struct {
        const char *members;
        const char *sentence;
    } rows[] = {
            {"[" MEMBER("1", "active", "true", "") "]",
                    "1 of 4 members is active and live; no other members are "
                    "known"},
            {"[" MEMBER("1", "active", "true", "") "," MEMBER(
                     "2", "active", "false", ",\"last_heard_ms\":12000") "]",
                    "1 of 4 members is active and live; node 2 (n2, "
                    "10.0.0.2:7741) is dead (last heard 12.0 s ago)"},
            {"[" MEMBER("2", "active", "false", ",\"last_heard_ms\":18") "]",
                    "0 of 4 members are active and live; node 2 (n2, "
                    "10.0.0.2:7741) is not live: it has stopped or is still "
                    "starting (last heard 18 ms ago)"},
            {"[" MEMBER("2", "active", "true", ",\"suspended\":true") "," MEMBER(
                     "3", "joining", "true", "") "," MEMBER("4", "left", "false", "") "]",
                    "0 of 4 members are active and live; node 2 (n2, "
                    "10.0.0.2:7741) is suspended; node 3 (n3, 10.0.0.3:7741) "
                    "is joining"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        FILE *out = open_text();

        lacks_in(show_missing, rows[i].members, 4, out);
        close_text(out);
        assert_string_equal(text, rows[i].sentence);
    }
}

TEST(an_answer_needs_a_string_in_every_object)
{
    assert_true(answer_has_field(bytes_text("{\"id\":\"1\"}"), "id"));
    assert_true(answer_has_field(bytes_text("[{\"id\":\"1\"},{\"id\":\"2\"}]"), "id"));
    assert_true(answer_has_field(bytes_text("[]"), "id"));
    assert_false(answer_has_field(bytes_text("[{\"id\":\"1\"},{\"id\":2}]"), "id"));
    assert_false(answer_has_field(bytes_text("{\"name\":\"1\"}"), "id"));
    assert_false(answer_has_field(bytes_text("[{"), "id"));
}

TEST(forgetting_nodes_shows_the_remaining_voters)
{
    show(show_forgotten,
            "{\"removed\":[\"3\",\"4\"],\"not_voters\":[\"9\"],\"recovered\":true,\"epoch\":\"7\","
            "\"voters\":[{\"id\":\"1\",\"present\":true},{\"id\":\"2\",\"present\":false}]}",
            &plain);
    assert_string_equal(text, "removed nodes 3, 4 from the voters\n"
                              "node 9 was not a voter\n"
                              "recovered by force; commits resume after epoch 7\n"
                              "voters: 1, 2 (absent)\n");
    show(show_forgotten, "{\"not_voters\":[\"8\",\"9\"],\"voters_obstacle\":\"too few nodes\"}",
            &plain);
    assert_string_equal(text, "nodes 8, 9 were not voters\n"
                              "the cluster has no voters yet: too few nodes\n");
}

TEST(info_shows_the_history_and_the_voters)
{
    show(show_info,
            "{\"commits\":{\"epoch\":\"7\",\"history\":\"ab12\","
            "\"voters\":[{\"id\":\"1\",\"present\":true},{\"id\":\"2\"}]}}",
            &plain);
    assert_contains(text, "commits    epoch 7\n"
                          "           history  ab12\n"
                          "           voters   1, 2 (absent)\n");
}

TEST(history_line_shows_who_proposed_the_latest_epoch)
{
    show(show_info,
            "{\"commits\":{\"history\":\"12\",\"proposer\":\"2\",\"proposer_generation\":\"34\"}}",
            &plain);
    assert_contains(text, "history  12 (latest epoch from node 2, generation 34)\n");
}

TEST(the_keyring_shows_how_many_nodes_hold_each_key)
{
    show(show_keyring,
            "[{\"fingerprint\":\"ab12\",\"used_by\":[\"1\"],\"held_by\":[\"1\",\"2\"],"
            "\"missing\":[]}]",
            &plain);
    assert_string_equal(text, "FINGERPRINT  USED BY  HELD BY  MISSING\n"
                              "ab12               1        2        0\n");
}

TEST(a_member_that_was_never_heard_is_not_called_dead)
{
    FILE *out = open_text();

    assert_true(lacks_in(show_missing, "[" MEMBER("2", "active", "false", "") "]", 1, out));
    close_text(out);
    assert_contains(text, "is not live: this node has never heard from it");
}

TEST(each_critical_zone_is_named_once)
{
    show(show_members,
            "[{\"zone\":\"a\",\"zone_critical\":true},{\"zone\":\"b\"},"
            "{\"zone\":\"a\",\"zone_critical\":true},{\"zone_critical\":true}]",
            &plain);
    assert_contains(text, "ZONE\n");
    assert_string_equal(strstr(text, "\n\n"),
            "\n\nLosing zone a would stop commits, because too few voters are present in other "
            "zones.\n"
            "\nLosing the nodes without a zone would stop commits, because too few voters are "
            "present in other zones.\n");
}

static bool lacks_voters(const char *json, uint64_t wanted)
{
    FILE *out = open_text();
    bool lacks = lacks_in(show_missing_voters, json, wanted, out);

    close_text(out);
    return lacks;
}

TEST(missing_voters_are_named_or_their_absence_is_explained)
{
    const char *two = "{\"commits\":{\"voters\":[{\"id\":\"1\",\"present\":true},{\"id\":\"2\"}]}}";

    assert_false(lacks_voters(two, 1));
    assert_true(lacks_voters(two, 2));
    assert_string_equal(text, "1 of 2 voters is present; the voters are 1, 2 (absent)");
    assert_true(lacks_voters("{\"commits\":{\"voters_obstacle\":\"too few nodes\"}}", 1));
    assert_string_equal(text, "the cluster has no voters yet: too few nodes");
    assert_true(lacks_voters("{}", 1));
    assert_contains(text, "this node knows of no voters");
}

TEST(owner_is_shown_with_its_partition)
{
    show(show_owner, "{\"node\":\"3\",\"node_name\":\"loom\"}", &plain);
    assert_string_equal(text, "held by node 3 (loom)\n");
    show(show_owner, "{\"partition\":0,\"partitions\":4}", &plain);
    assert_string_equal(text, "partition 0/4, not held by any node\n");
}

TEST(info_lists_the_partitions_that_the_node_holds)
{
    show(show_info,
            "{\"stages\":[{\"name\":\"a\",\"partitions\":3,\"held_partitions\":[0,2]},"
            "{\"name\":\"b\",\"partitions\":1,\"held_partitions\":[0]},"
            "{\"name\":\"c\",\"partitions\":2,\"obstacle\":\"lacks a sink\"}]}",
            &plain);
    assert_contains(text, "a has 3 partitions; this node holds partitions 0, 2\n"
                          "b has 1 partition; this node holds partition 0\n"
                          "c has 2 partitions; this node holds none\n"
                          "c lacks a sink\n");
}
