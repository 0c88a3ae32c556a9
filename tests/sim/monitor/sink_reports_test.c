/* The reports in which sinks describe their backlog and errors, and what nodes gossip of them. */
#include "tests/sim/monitor/golden.h"

#include "base/text/build_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/stages/backlog_gossip_json.h"
#include "node/monitor/programs/sink_reports.h"

TEST_SET(sanitized);

#define REPORT(fields) "{\"cmd\":\"status\",\"key\":\"words\",\"directory\":\"/w\"," fields "}"
#define IDLE REPORT("\"batches\":0,\"bytes\":0,\"oldest_ms\":0")
#define BEHIND REPORT("\"batches\":41,\"bytes\":900,\"oldest_ms\":20000")
#define FAILING REPORT("\"error\":\"exit 1\",\"error_ms\":0,\"failures\":3")
#define DISK_FULL REPORT("\"error\":\"the disk of /w is full\",\"error_kind\":\"disk\"")
#define INFO "{\"cmd\":\"info\"}"
#define METRICS "{\"cmd\":\"metrics\"}"
#define FORGET "{\"cmd\":\"forget_stage\",\"stage\":\"words\"}"

enum {
    SPREAD_MS = 1000 + 10 * INTERVAL_MS, /* Enough for a node to publish a change to all others. */
};

/* Connects a program that sends its first report. */
static size_t begin_reporting(struct world *w, uint64_t node, const char *json)
{
    size_t program = call(w, node, json);

    world_run(w, 10);
    expect_reply(w, program, 0, "ended");
    return program;
}

static void send_report(struct world *w, size_t program, const char *json)
{
    put(w, program, SHUFFLE_TAG_CALL,
            &(struct shuffle_wire_call){.id = 1, .json = bytes_text(json)});
    world_run(w, 10);
}

static void report(struct world *w, size_t program, const char *json)
{
    send_report(w, program, json);
    expect_reply(w, program, 0, "ended");
}

static bool has_programs(struct world *w, uint64_t node)
{
    return strstr(expect_answer(w, node, INFO, 0, "\"id\""), "\"programs\"") != NULL;
}

/* Checks a part of what `node` knows about the reports of `owner`. */
static void expect_gossip(struct world *w, uint64_t node, uint64_t owner, const char *part)
{
    const struct node *n = world_node(w, node);
    char *json = json_finish(node_read_backlog(n, node_member(n, owner)));

    assert_contains(json, part);
    free(json);
}

/* The node answers only once it knows that the stage has no partitions. */
static void expect_forget(struct world *w, unsigned exit_code, const char *part)
{
    size_t program = call(w, 1, FORGET);

    world_run(w, 5000);
    expect_reply(w, program, exit_code, part);
}

static uint64_t own_version(struct world *w, uint64_t node)
{
    return world_node(w, node)->gossip.self->state.max_version;
}

/* --- the table --- */

TEST(report_ages_and_outlives_its_program_only_with_a_backlog)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t program = begin_reporting(w, 1, IDLE);

    expect_answer(w, 1, INFO, 0, "\"records\":null,\"batches\":0,\"bytes\":0,\"oldest_ms\":0,");
    world_run(w, NODE_REPORT_STALE_MS);
    assert_false(has_programs(w, 1));
    report(w, program, BEHIND);
    expect_answer(w, 1, INFO, 0, "\"is_stale\":false");
    world_run(w, NODE_REPORT_STALE_MS);
    expect_answer(w, 1, INFO, 0, "\"oldest_ms\":35");
    expect_answer(w, 1, INFO, 0, "\"is_stale\":true,\"is_gone\":false");
    world_kill_program(w, program);
    world_run(w, 10);
    expect_answer(w, 1, INFO, 0, "\"is_stale\":true,\"is_gone\":true");
    expect_answer(w, 1, METRICS, 0, "weft_stage_backlog_batches{stage=\"words\"} 41\n");
    world_kill_program(w, begin_reporting(w, 1, IDLE));
    world_run(w, 10);
    assert_false(has_programs(w, 1));
    report(w, begin_reporting(w, 1, BEHIND), REPORT("\"is_final\":true"));
    assert_false(has_programs(w, 1));
    golden_end(w);
}

TEST(restarted_sink_replaces_the_stale_reports_of_its_directory_under_any_number)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t first = begin_reporting(w, 1, IDLE);

    world_kill_program(w, begin_reporting(w, 1, REPORT("\"worker\":2,\"error\":\"full\"")));
    report(w, first, IDLE);
    expect_answer(w, 1, INFO, 0, "\"error\":\"full\"");
    (void)begin_reporting(w, 1, REPORT("\"worker\":3"));
    assert_null(strstr(expect_answer(w, 1, INFO, 0, "\"programs\""), "\"error\":\"full\""));
    golden_end(w);
}

TEST(failure_counter_survives_restarts_of_the_program)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t program = begin_reporting(w, 1, FAILING);

    report(w, program, FAILING);
    expect_answer(w, 1, METRICS, 0, "weft_stage_failing{stage=\"words\"} 1\n");
    world_kill_program(w, program);
    report(w, begin_reporting(w, 1, FAILING), REPORT("\"failures\":4,\"is_final\":true"));
    expect_answer(w, 1, METRICS, 0, "weft_stage_failures_total{stage=\"words\"} 7\n");
    expect_answer(w, 1, METRICS, 0, "weft_stage_failing{stage=\"words\"} 0\n");
    golden_end(w);
}

TEST(failures_are_not_counted_again_after_a_reconnection)
{
    struct world *w = begin_with_disks(1, NULL);

    world_kill_program(w, begin_reporting(w, 1, REPORT("\"failures\":3")));
    (void)begin_reporting(w, 1, REPORT("\"failures\":4,\"reported_failures\":3"));
    expect_answer(w, 1, METRICS, 0, "weft_stage_failures_total{stage=\"words\"} 4\n");
    golden_end(w);
}

TEST(intermittent_error_is_logged_once_a_minute_with_escapes)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t program = begin_reporting(w, 1, REPORT("\"error\":\"%s\\u001b[2J\""));

    for (int i = 0; i < 20; i++) {
        report(w, program, IDLE);
        report(w, program, FAILING);
    }
    assert_int_equal(logged(1, "is failing"), 1);
    assert_int_equal(logged(1, "stage words in /w is failing: %s\\x1b[2J"), 1);
    assert_int_equal(logged(1, "has recovered"), 1);
    world_run(w, 60000);
    report(w, program, FAILING);
    assert_int_equal(logged(1, "is failing: exit 1"), 1);
    golden_end(w);
}

TEST(invalid_reports_are_rejected)
{
    struct world *w = begin_with_disks(1, NULL);

    expect_answer(w, 1, REPORT("\"batches\":-1"), 2, "must be a whole number");
    expect_answer(w, 1, REPORT("\"bytes\":\"7\""), 2, "must be a whole number");
    expect_answer(w, 1, REPORT("\"oldest_ms\":18446744073709551615"), 2, "must be a whole number");
    expect_answer(w, 1, REPORT("\"partition\":3,\"partitions\":3"), 2, "must be less than");
    expect_answer(w, 1, REPORT("\"partition\":0"), 2, "must be less than");
    expect_answer(w, 1, REPORT("\"error\":1"), 2, "must be a string");
    expect_answer(w, 1, REPORT("\"to\":\"a b\""), 2, "name of a stage");
    expect_answer(w, 1, REPORT("\"directory\":\"w\""), 2, "absolute path");
    assert_false(has_programs(w, 1));
    golden_end(w);
}

TEST(full_table_rejects_reports_until_one_is_stale_and_gossips_the_oldest)
{
    struct world *w = begin_with_disks(1, NULL);
    size_t program = begin_reporting(w, 1, BEHIND);
    char json[256];

    for (int i = 1; i <= NODE_REPORTS_MAX; i++) {
        (void)snprintf(json, sizeof(json),
                "{\"cmd\":\"status\",\"key\":\"s%d\",\"directory\":\"/"
                "w\",\"batches\":1,\"oldest_ms\":%d}",
                i, i == 7 ? 900000 : 0);
        send_report(w, program, json);
        expect_reply(w, program, i < NODE_REPORTS_MAX ? 0 : 1,
                i < NODE_REPORTS_MAX ? "ended" : "already holds");
    }
    world_run(w, NODE_REPORT_STALE_MS);
    report(w, program, json);
    assert_int_equal(world_node(w, 1)->programs.sinks.count, NODE_REPORTS_MAX);
    assert_in_range(node_value_of(world_node(w, 1), 1, NODE_BACKLOG_KEY).size, 900,
            NODE_REPORT_ENTRY_BYTES);
    expect_gossip(w, 1, 1, "[{\"stage\":\"s7\"");
    story_end(w);
}

TEST(stage_shows_its_mode_and_no_commit_before_its_first_records)
{
    struct world *w = begin_with_disks(1, NULL);

    (void)attach_sink(w, 1, "lines");
    (void)story_program(w, world_sink(w, &(struct world_sink_options){
                                                 .node = 1, .stage = "words", .commits = true}));
    world_run(w, 10 * INTERVAL_MS);
    expect_answer(w, 1, INFO, 0, "\"mode\":\"at-most-once\"");
    expect_answer(w, 1, INFO, 0,
            "\"mode\":\"exactly-once\",\"last_commit_epoch\":null,\"last_commit_ms\":null");
    golden_end(w);
}

/* --- gossip --- */

TEST(healthy_cluster_gossips_no_lag_data)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t program = begin_reporting(w, 2, IDLE);
    uint64_t version;

    world_run(w, 20 * INTERVAL_MS);
    version = own_version(w, 2);
    for (int i = 0; i < 12; i++) {
        report(w, program, REPORT("\"batches\":2,\"bytes\":90,\"oldest_ms\":4000"));
        world_run(w, 5000);
    }
    assert_int_equal(own_version(w, 2), version);
    assert_null(world_get(w, 1, 2, NODE_BACKLOG_KEY));
    assert_null(world_get(w, 1, 2, NODE_FAULTS_KEY));
    golden_end(w);
}

TEST(old_backlog_is_published_at_once_then_rarely_and_deleted_when_it_is_gone)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t program = begin_reporting(w, 2, BEHIND);
    uint64_t version;

    world_run(w, SPREAD_MS);
    expect_gossip(w, 1, 2, "\"batches\":41");
    version = own_version(w, 2);
    for (int i = 0; i < 2 * NODE_BACKLOG_REFRESH_MS / 1000; i++) {
        report(w, program, BEHIND);
        world_run(w, 990);
    }
    assert_in_range(own_version(w, 2) - version, 1, 2);
    report(w, program, IDLE);
    world_run(w, SPREAD_MS);
    assert_null(world_get(w, 1, 2, NODE_BACKLOG_KEY));
    golden_end(w);
}

TEST(backlog_of_a_dead_node_remains_visible_until_it_is_forgotten)
{
    struct world *w = begin_with_disks(3, NULL);

    (void)begin_reporting(w, 3, BEHIND);
    world_run(w, SPREAD_MS);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, 20 * INTERVAL_MS);
    for (uint64_t node = 1; node <= 2; node++) {
        assert_false(world_is_live(w, node, 3));
        expect_gossip(w, node, 3, "\"batches\":41,\"bytes\":900");
        expect_gossip(w, node, 3, "\"is_stale\":true");
    }
    expect_forget(w, 0, "\"partitions\":0");
    world_run(w, SPREAD_MS);
    expect_gossip(w, 1, 3, "[]");
    expect_gossip(w, 2, 3, "[]");
    golden_end(w);
}

TEST(forgetting_drops_stale_reports_on_other_nodes_but_not_current_ones)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t running = begin_reporting(w, 3, FAILING);

    for (int round = 0; round < 2; round++) {
        report(w, running, FAILING);
        expect_forget(w, 1, "has no partitions");
        world_kill_program(w, begin_reporting(w, 2, FAILING));
        world_run(w, SPREAD_MS);
        report(w, running, FAILING);
        expect_forget(w, 0, "\"stage\":\"words\"");
        report(w, running, FAILING);
        world_run(w, SPREAD_MS);
        assert_false(has_programs(w, 2));
        assert_true(has_programs(w, 3));
    }
    golden_end(w);
}

TEST(invalid_gossip_about_backlogs_is_ignored)
{
    struct world *w = begin_with_disks(2, NULL);
    const char *const values[] = {
            "{", "7", "[null,1,{}]", "[{\"stage\":\"a b\"}]", "[{\"stage\":\"a\",\"batches\":-1}]"};

    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        world_set(w, 2, NODE_BACKLOG_KEY, values[i]);
        expect_gossip(w, 2, 2, "[]");
    }
    golden_end(w);
}

/* Returns true if one of the STATE frames that the source has received contains the text. */
static bool was_told(struct world *w, size_t source, const char *text)
{
    struct shuffle_wire_state state;
    struct frame frame;
    bool is_found = false;

    while (take_until(w, source, SHUFFLE_TAG_STATE, &frame)) {
        assert_true(shuffle_wire_decode(frame.tag, frame.payload, &state));
        is_found = is_found || strstr((const char *)state.text.data, text) != NULL;
    }
    return is_found;
}

TEST(source_on_any_node_is_told_that_the_disk_of_a_sink_is_full)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t sources[] = {attach_source(w, 1, "words"), attach_source(w, 2, "words")};

    world_kill_program(w, begin_reporting(w, 2, DISK_FULL));
    world_run(w, 1000 + SPREAD_MS);
    for (size_t i = 0; i < 2; i++) {
        assert_true(was_told(w, sources[i],
                "the sink on node 2 cannot store records: the disk of /w is full; waiting for a "
                "sink of stage words: no node has one"));
    }
    (void)begin_reporting(w, 2, IDLE);
    world_run(w, 1000 + SPREAD_MS);
    assert_null(strstr(expect_answer(w, 1, INFO, 0, "no node has one"), "cannot store"));
    golden_end(w);
}

#define DATABASE(fields)                                                                           \
    "{\"cmd\":\"status\",\"key\":\"words\",\"kind\":\"postgres\","                                 \
    "\"directory\":\"postgresql://db/shop\",\"bytes\":900,\"oldest_ms\":20000," fields "}"

TEST(backlog_of_a_database_has_metrics_of_its_own_and_is_not_gossiped)
{
    struct world *w = begin_with_disks(2, NULL);
    const char *text;

    (void)begin_reporting(w, 1, DATABASE("\"worker\":1,\"batches\":40"));
    (void)begin_reporting(w, 1, DATABASE("\"worker\":2,\"batches\":41,\"failed_records\":3"));
    world_run(w, SPREAD_MS);
    text = expect_answer(w, 1, METRICS, 0, "weft_database_backlog_batches{stage=\"words\"} 41\n");
    assert_contains(text, "weft_database_failed_records{stage=\"words\"} 3\n");
    assert_contains(text, "weft_stage_backlog_batches{stage=\"words\"} 0\n");
    expect_gossip(w, 2, 1, "[]");
    golden_end(w);
}

TEST(report_of_a_database_stays_until_a_worker_of_the_same_tables_knows_the_backlog)
{
    struct world *w = begin_with_disks(2, NULL);

    world_kill_program(w, begin_reporting(w, 1, DATABASE("\"destination\":7,\"batches\":41")));
    (void)begin_reporting(w, 2, DATABASE("\"worker\":1,\"destination\":7"));
    world_run(w, 2 * NODE_REPORT_EXPIRY_MS);
    (void)begin_reporting(w, 2, DATABASE("\"worker\":2,\"destination\":6,\"batches\":0"));
    world_run(w, SPREAD_MS);
    expect_answer(w, 1, METRICS, 0, "weft_database_backlog_batches{stage=\"words\"} 41\n");
    (void)begin_reporting(w, 2, DATABASE("\"worker\":3,\"destination\":7,\"batches\":0"));
    world_run(w, SPREAD_MS);
    assert_false(has_programs(w, 1));
    golden_end(w);
}
