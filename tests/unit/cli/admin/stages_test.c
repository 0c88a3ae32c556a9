/* The rates and tables of `weft stages`, and the backlog in `weft info`. */
#include "cli/admin/stages_json.h"

#include <stdlib.h>

#include "tests/cmocka.h"

#define ANSWER(now, fields) "{\"now_ms\":" #now ",\"stages\":[{\"name\":\"s\"," fields "}]}"
#define COUNTERS(id, in, out)                                                                      \
    "\"counters_id\":\"" #id "\",\"records_in\":" #in ",\"records_out\":" #out
#define SINK(records, age)                                                                         \
    "\"sink_rows\":[{\"node\":\"1\",\"directory\":\"/d\",\"records\":" #records                    \
    ",\"age_ms\":" #age "}]"

static void expect_rates(const char *earlier, const char *later, const char *part)
{
    char *json = stages_add_rates(bytes_text(earlier), bytes_text(later));

    assert_contains(json, part);
    free(json);
}

static void expect_shown(show_view *view, const char *json, const char *part)
{
    size_t size;
    char *text;
    FILE *out = open_memstream(&text, &size);

    assert_non_null(out);
    show_answer(view, bytes_text(json), &(struct columns_style){0}, out);
    (void)fclose(out);
    assert_contains(text, part);
    assert_null(strchr(text, '\x1b'));
    free(text);
}

TEST(stage_rates_come_only_from_comparable_counters)
{
    const char *first = ANSWER(1000, COUNTERS(1, 100, 50));

    expect_rates(first, ANSWER(3000, COUNTERS(1, 300, 50)), "\"rate_in\":100,\"rate_out\":0");
    expect_rates(first, ANSWER(3000, COUNTERS(2, 300, 50)), "\"rate_in\":null,\"rate_out\":null");
    expect_rates(first, ANSWER(3000, COUNTERS(1, 99, 52)), "\"rate_in\":null,\"rate_out\":1");
    expect_rates(first, first, "\"rate_in\":null");
    expect_rates(first, "{\"stages\":[7,{\"sink_rows\":[null]}]}", "\"rate_in\":null");
}

TEST(sink_rates_span_the_time_between_two_reports)
{
    const char *first = ANSWER(1000, SINK(100, 900));

    expect_rates(first, ANSWER(2200, SINK(500, 100)), "\"rate\":200");
    expect_rates(first, ANSWER(2200, SINK(100, 2100)), "\"rate\":0");
    expect_rates(first, ANSWER(2200, SINK(100, 1500)), "\"rate\":null");
    expect_rates(first, ANSWER(2200, SINK(null, null)), "\"rate\":null");
}

TEST(stage_table_tells_unknown_values_from_zero_and_ends_with_notes)
{
    expect_shown(stages_show_all,
            "{\"trouble\":\"no "
            "majority\",\"unanswered\":[\"4\",\"5\"],\"is_truncated\":true,\"stages\":["
            "{\"name\":\"a\",\"mode\":\"at-most-once\",\"state\":\"ok\",\"sources\":1,\"sinks\":2,"
            "\"rate_out\":2500000},"
            "{\"name\":\"b\",\"mode\":\"exactly-once\",\"state\":\"idle\",\"sources\":0,\"sinks\":"
            "1},"
            "{\"name\":\"c\",\"mode\":\"exactly-once\",\"state\":\"failing\",\"sources\":1,"
            "\"sinks\":3,\"rate_out\":4100,"
            "\"last_commit_ms\":800,\"backlog\":{\"batches\":41,\"bytes\":92274688,\"is_partial\":"
            "true},"
            "\"error\":\"\\u001b[2J and then a very long text\",\"cause\":\"node 3\\n\\u001b\"}]}",
            "STAGE  STATE    SOURCES  SINKS    RATE  LAST COMMIT         BACKLOG\n"
            "a      ok             1      2  2.5M/s            -               -\n"
            "b      idle           0      1       ?            ?               ?\n"
            "c      failing        1      3  4.1k/s   800 ms ago  41+ (88.0 MiB)\n"
            "\n"
            "cluster: no majority\n"
            "nodes 4, 5 did not answer, so the figures may be incomplete\n"
            "the cluster has too many stages or sinks");
}

TEST(faults_replace_the_causes_and_errors_of_the_stages)
{
    expect_shown(stages_show_one,
            "{\"stages\":[{\"name\":\"a\",\"cause\":\"long\",\"sink_rows\":[{}]}],"
            "\"faults\":[{\"cause\":\"\\u001b\",\"remedy\":\"Wait.\",\"nodes\":[\"x\",\"\\n\"],"
            "\"stages\":[\"a\",\"b\"]}]}",
            "\n\na, b: \\x1b\n  Wait.\n  Nodes: x, \\x0a\n\nNODE ");
}

TEST(one_stage_is_shown_with_its_sinks_and_named_sources)
{
    expect_shown(stages_show_one,
            ANSWER(1,
                    "\"mode\":\"exactly-once\",\"partitions\":3,\"rows_left_out\":2,\"sink_rows\":["
                    "{\"node\":\"1\",\"live\":true,\"partition\":0,\"kind\":\"recv\",\"rate\":12,"
                    "\"batches\":0,\"directory\":\"/d\",\"condition\":\"running\"},"
                    "{\"node\":\"3\",\"live\":false,\"partition\":1,\"kind\":\"pipe\",\"batches\":"
                    "2,\"bytes\":9,\"oldest_ms\":360000,"
                    "\"is_stale\":true,\"directory\":\"/a/very/long/path/that/ends/with/"
                    "w1\",\"error\":\"\\u001b\",\"error_ms\":5,\"condition\":\"node down\"},"
                    "{\"live\":true,\"partition\":2,\"condition\":\"missing\",\"is_stale\":true}],"
                    "\"source_rows\":[{\"name\":\"import\",\"node\":\"1\",\"records\":5000,"
                    "\"state\":\"running\",\"condition\":\"failing\"},"
                    "{\"name\":\"shop\",\"node\":\"2\",\"records\":7,\"state\":\"crashed\"}]"),
            "NODE  PARTITION  SINK  STATE      RATE  BACKLOG  OLDEST  DIRECTORY\n"
            "   1  0/3        recv  running    12/s        0       -  /d\n"
            "   3  1/3        pipe  node down     -  2 (9 B)  6m 00s  "
            "...long/path/that/ends/with/w1\n"
            "   -  2/3        -     missing       -        ?       -  -\n"
            "\n"
            "SOURCE  NODE  COMMITTED  ENDED  STATE\n"
            "import     1      5,000  no     failing\n"
            "shop       2          7  no     crashed\n"
            "\n"
            "rows left out: 2\n");
}

TEST(standby_is_shown_with_the_name_of_its_node)
{
    expect_shown(stages_show_one,
            ANSWER(1, "\"sink_rows\":[{\"node\":\"7\",\"name\":\"weft-2\",\"live\":true,"
                      "\"kind\":\"standby\",\"condition\":\"standby\"}]"),
            "7 (weft-2)  -          -     standby");
}

TEST(info_shows_the_backlog_and_the_errors_of_local_programs)
{
    expect_shown(show_info,
            "{\"programs\":[{\"stage\":\"a\",\"directory\":\"/"
            "a\",\"batches\":0,\"status\":\"attaching\",\"age_ms\":7},"
            "{\"stage\":\"b\",\"directory\":\"/b\"},"
            "{\"stage\":\"c\",\"directory\":\"/"
            "c\",\"batches\":2,\"bytes\":9,\"oldest_ms\":4250,\"is_stale\":true,"
            "\"report_age_ms\":20,\"error\":\"exit 1\",\"error_ms\":30}]}",
            "a in /a: no backlog\n"
            "a, for 7 ms: attaching\n"
            "b in /b: backlog unknown\n"
            "c in /c: backlog of 2 batches (9 B), waiting for 4.2 s; last report 20 ms ago\n"
            "c, for 30 ms: exit 1\n");
}

TEST(workers_are_shown_with_their_rates_and_threads)
{
    const char *answer = ANSWER(1,
            "\"mode\":\"exactly-once\",\"waiting_records\":1200,\"estimated_records\":200,"
            "\"stored_per_minute\":30,\"processed_per_minute\":6030,\"busy_threads\":3,"
            "\"threads\":4,\"remaining_ms\":12000,\"sink_rows\":["
            "{\"node\":\"1\",\"live\":true,\"kind\":\"postgres\",\"pid\":4711,"
            "\"stored_per_minute\":30,\"processed_per_minute\":6030,\"busy_threads\":3,"
            "\"threads\":4},"
            "{\"node\":\"2\",\"live\":true,\"kind\":\"postgres\",\"pid\":12,"
            "\"processed_per_minute\":0},"
            "{\"node\":\"3\",\"live\":true,\"kind\":\"standby\"}]");

    expect_shown(stages_show_all, answer,
            "1,200 records (est.)\n"
            "\n"
            "In s, 0.5/s arrive and 101/s are processed, with 3 of 4 threads busy; the backlog "
            "ends in about 12.0 s.\n");
    expect_shown(stages_show_one, answer, "OLDEST  DATABASE\n");
    expect_shown(stages_show_one, answer,
            "NODE   PID  STORED  PROCESSED  BUSY THREADS\n"
            "   1  4711   0.5/s      101/s        3 of 4\n"
            "   2    12       ?        0/s             -\n");
}

#define GROUPS                                                                                     \
    "\"groups\":[{\"name\":\"rank\",\"size\":3,\"running\":0,\"joining\":2,"                       \
    "\"wait\":\"waits for 1 member\",\"condition\":\"joining\"}]"
#define GROUPS_SHOWN                                                                               \
    "GROUP  SIZE  RUNNING  JOINING  STATE\n"                                                       \
    "rank      3        0        2  joining\n"                                                     \
    "\n"                                                                                           \
    "rank: waits for 1 member\n"

TEST(groups_are_shown_with_what_they_wait_for)
{
    expect_shown(stages_show_all, "{" GROUPS "}", GROUPS_SHOWN);
    expect_shown(stages_show_all, "{\"stages\":[{}]," GROUPS "}", "-\n\n" GROUPS_SHOWN);
}

TEST(row_without_a_condition_shows_its_state_or_is_unknown)
{
    expect_shown(stages_show_all, "{\"groups\":[{\"state\":\"failing\"}]}", "  failing\n");
    expect_shown(stages_show_all, "{\"groups\":[{\"running\":0}]}", "  ?\n");
}

TEST(heading_of_the_peers_has_the_ages_that_are_known)
{
    expect_shown(stages_show_all, ANSWER(1, "\"peer_rows\":[{}]"), "The peers of s\n");
    expect_shown(stages_show_all,
            ANSWER(1, "\"peer_rows\":[{}],\"last_read_ms\":20,\"last_alignment_ms\":4100"),
            "The peers of s; last read 20 ms ago; last alignment 4.1 s ago\n");
}

TEST(uneven_share_of_the_keys_is_explained)
{
    expect_shown(stages_show_one, ANSWER(1, "\"fullest_percent\":140,\"vnodes\":8"),
            "owns 1.40 times an equal share of the keys, because shuffle.vnodes is 8.");
}
