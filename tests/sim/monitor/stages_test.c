/* The request `pipeline`: gathering from the members, and the diagnosis of each fault. */
#include "tests/sim/monitor/golden.h"

#include "base/macros.h"
#include "base/text/read_json.h"
#include "node/core/requests/remote.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/stages/answer_json.h"
#include "node/monitor/stages/gather.h"
#include "node/monitor/stages/summary_json.h"

TEST_SET(extended);

#define PIPELINE "{\"cmd\":\"pipeline\"}"
#define STAGE(name) "{\"cmd\":\"pipeline\",\"stage\":\"" name "\"}"
#define BACKLOG "\"batches\":41,\"bytes\":92274688,\"oldest_ms\":20000"
#define NO_BACKLOG "\"batches\":0,\"bytes\":0,\"oldest_ms\":0"

/* Starts a program that reports these fields about the directory /data/STAGE. */
static size_t report(struct world *w, uint64_t node, const char *stage, const char *fields)
{
    char json[512];
    size_t program;

    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"status\",\"key\":\"%s\",\"directory\":\"/data/%s\",\"records\":7,%s}",
            stage, stage, fields);
    program = call(w, node, json);
    world_run(w, 10);
    return program;
}

static void add_summary(struct monitor_view *view, uint64_t node, const char *summary)
{
    monitor_view_add_member(view, node);
    assert_true(monitor_summary_read(view, node, bytes_text(summary)));
    monitor_view_member(view, node)->has_answered = true;
}

/* Checks a part of the answer that node 1 would give if node 2 had sent this summary. */
static void expect_from_summary(struct world *w, const char *summary, const char *part)
{
    struct monitor_view *view = monitor_view_new(0);
    char *answer;

    add_summary(view, 2, summary);
    monitor_complete(view, world_node(w, 1));
    answer = monitor_answer(world_node(w, 1), view, bytes_text(""), NULL);
    assert_contains(answer, part);
    free(answer);
    monitor_view_free(view);
}

/* --- gathering --- */

TEST(answer_adds_up_the_programs_of_all_nodes)
{
    struct world *w = begin_with_disks(3, NULL);
    const char *json;

    expect_answer(w, 1, PIPELINE, 0, "\"unanswered\":[],\"is_truncated\":false,\"stages\":[]");
    world_sink(w, &(struct world_sink_options){.node = 2, .stage = "s"});
    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s"});
    world_source(w,
            &(struct world_source_options){.node = 3, .stage = "s", .sinks = 2, .pace_us = 10000});
    world_run(w, 8000);
    json = expect_answer(w, 1, STAGE("s"), 0, "\"sources\":1,\"sinks\":2,");
    assert_contains(
            json, "\"mode\":\"at-most-once\",\"partitions\":null,\"state\":\"ok\",\"cause\":null");
    assert_contains(json, "\"backlog\":null");
    assert_int_equal(times(json, "\"is_stale\""), 2);
    expect_answer(w, 1, STAGE("t"), 1, "there is no stage t; weft stages");
    expect_answer(w, 1, STAGE("a b"), 2, "the name of a stage must be");
    golden_end(w);
}

TEST(answer_gives_up_on_a_paused_node_and_answers_all_waiting_clients)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t first;
    size_t second;

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s", .commits = true});
    world_run(w, 3000);
    expect_answer(w, 1, PIPELINE, 0, "\"unanswered\":[]");
    world_apply(w, 3, WORLD_PAUSE);
    first = call(w, 1, PIPELINE);
    world_run(w, NODE_GATHER_QUERY_MS / 2);
    second = call(w, 1, STAGE("t"));
    world_run(w, NODE_GATHER_QUERY_MS / 2 - 10);
    expect_silence(w, first);
    world_run(w, 20);
    assert_contains(expect_reply(w, first, 0, "\"unanswered\":[\"3\"]"), "\"backlog\":null");
    expect_reply(w, second, 1, "in the part of the cluster that could be queried");
    world_apply(w, 3, WORLD_RESUME);
    expect_answer(w, 1, PIPELINE, 0, "\"unanswered\":[]");
    world_apply(w, 3, WORLD_PAUSE);
    (void)call(w, 1, PIPELINE);
    world_run(w, 10); /* The node is closed while it is still gathering. */
    golden_end(w);
}

TEST(answer_asks_more_nodes_than_it_may_ask_at_once)
{
    enum {
        NODES = NODE_GATHER_QUERIES_MAX + 8
    };
    struct world *w = begin_with_disks(NODES, NULL);
    size_t program;

    for (uint64_t node = 1; node <= NODES; node++) {
        report(w, node, "s", "\"batches\":1,\"bytes\":10,\"oldest_ms\":0");
    }
    expect_answer(w, 1, PIPELINE, 0, "\"backlog\":{\"batches\":40,\"bytes\":400,");
    for (uint64_t node = 2; node < NODES; node++) {
        world_apply(w, node, WORLD_PAUSE);
    }
    program = call(w, 1, PIPELINE);
    world_run(w, NODE_GATHER_MS + 10);
    assert_contains(expect_reply(w, program, 0, "\"38\",\"39\"],"), "\"batches\":2,");
    golden_end(w);
}

/* --- the diagnosis --- */

TEST(answer_names_a_slow_worker_a_failing_program_and_a_full_disk)
{
    struct world *w = begin_with_disks(2, NULL);

    report(w, 2, "idle", NO_BACKLOG);
    report(w, 2, "busy", "\"batches\":2,\"bytes\":9,\"oldest_ms\":1000");
    report(w, 2, "slow", "\"kind\":\"batches\"," BACKLOG);
    report(w, 2, "bad", "\"kind\":\"pipe\",\"error\":\"exit 1\",\"error_ms\":300000," BACKLOG);
    report(w, 2, "full", "\"error\":\"No space left on device\",\"error_kind\":\"disk\"," BACKLOG);
    report(w, 2, "held", "\"kind\":\"pipe\",\"to\":\"full\"," BACKLOG);
    expect_answer(w, 1, STAGE("idle"), 0, "\"state\":\"idle\",\"cause\":null");
    expect_answer(w, 1, STAGE("busy"), 0, "\"state\":\"ok\",\"cause\":null");
    expect_answer(w, 1, STAGE("slow"), 0,
            "\"behind\",\"cause\":\"the worker in /data/slow on node 2 (loom) is not keeping up: "
            "41 "
            "batches (88.0 MiB) are waiting, the oldest for 20.");
    expect_answer(w, 1, STAGE("bad"), 0,
            "\"failing\",\"cause\":\"the pipe in /data/bad on node 2 (loom) has been failing for "
            "5m 00s: "
            "exit 1\",\"cause_node\":\"2\",\"error\":\"exit 1\"");
    expect_answer(w, 1, STAGE("full"), 0,
            "\"stalled\",\"cause\":\"the disk of /data/full on node 2 (loom) is full\"");
    expect_answer(w, 1, STAGE("held"), 0, "is held up by the stalled stage full");
    world_run(w, 16000);
    expect_answer(w, 1, STAGE("slow"), 0,
            "directory; the last batch that it read may already be processed");
    expect_answer(w, 1, STAGE("busy"), 0,
            "\"stalled\",\"cause\":\"the worker in /data/busy on node 2 (loom) has stopped, and 2 "
            "batches "
            "(9 B) are stranded in its directory\"");
    golden_end(w);
}

TEST(answer_shows_the_batches_that_are_stranded_on_a_dead_node)
{
    struct world *w = begin_with_disks(3, NULL);

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s", .commits = true});
    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "t", .commits = true});
    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "u"});
    report(w, 3, "s", BACKLOG);
    world_run(w, 3000);
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 10000);
    assert_int_equal(
            times(expect_answer(w, 2, STAGE("s"), 0,
                          "\"stalled\",\"cause\":\"node 3 (loom) is dead, and 41 batches (88.0 "
                          "MiB) are stranded on it\",\"cause_node\":\"3\""),
                    "\"live\":false"),
            1);
    assert_contains(expect_answer(w, 2, STAGE("t"), 0, "\"backlog\":null"),
            "\"stalled\",\"cause\":\"node 3 (loom) is dead and may hold unprocessed batches");
    world_sink(w, &(struct world_sink_options){.node = 1, .stage = "t", .commits = true});
    (void)call(w, 1, "{\"cmd\":\"forget_stage\",\"stage\":\"s\"}");
    world_run(w, 5000);
    expect_answer(w, 2, STAGE("s"), 0, "\"cause\":null");
    expect_answer(w, 2, STAGE("t"), 0, "\"cause\":null");
    expect_answer(w, 2, STAGE("u"), 1, "there is no stage u");
    golden_end(w);
}

TEST(records_that_were_set_aside_are_a_fault_until_they_are_dealt_with)
{
    struct world *w = begin_with_disks(3, NULL);

    world_kill_program(w, report(w, 2, "s", NO_BACKLOG ",\"failed_records\":5"));
    world_run(w, 100000);
    expect_answer(w, 1, STAGE("s"), 0,
            "\"failing\",\"cause\":\"5 records are set aside in /data/s/failed on node 2 (loom)\"");
    report(w, 3, "s", NO_BACKLOG ",\"failed_records\":1");
    expect_answer(w, 1, STAGE("s"), 0, "6 records are set aside, for example in /data/s/failed");
    report(w, 2, "s", NO_BACKLOG ",\"failed_records\":0");
    report(w, 3, "s", NO_BACKLOG ",\"failed_records\":0");
    assert_contains(
            expect_answer(w, 1, STAGE("s"), 0, "\"idle\",\"cause\":null"), "\"failed_records\":0,");
    golden_end(w);
}

TEST(standby_does_not_hide_the_error_of_the_program_that_it_waits_for)
{
    struct world *w = begin_with_disks(2, NULL);

    world_kill_program(w, report(w, 2, "s", NO_BACKLOG ",\"error\":\"boom\""));
    world_run(w, 10);
    report(w, 2, "s", "\"kind\":\"standby\",\"worker\":77");
    assert_contains(expect_answer(w, 1, STAGE("s"), 0, "has stopped after an error: boom"),
            "\"is_partial\":false");
    golden_end(w);
}

TEST(refusal_stays_visible_until_another_sink_does_the_work)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t refused = call(
            w, 2, "{\"cmd\":\"status\",\"key\":\"s\",\"directory\":\"/d\",\"error\":\"refused\"}");

    world_run(w, 10);
    world_kill_program(w, refused);
    world_run(w, 100000);
    expect_answer(w, 1, STAGE("s"), 0, "\"failing\"");
    world_sink(w, &(struct world_sink_options){.node = 1, .stage = "s", .commits = true});
    world_run(w, 5000);
    expect_answer(w, 1, STAGE("s"), 0, "\"idle\",\"cause\":null");
    golden_end(w);
}

#define DATABASE(worker) "\"kind\":\"postgres\",\"worker\":" #worker ","

TEST(answer_counts_only_the_newest_backlog_of_a_database)
{
    struct world *w = begin_with_disks(3, NULL);
    const char *json;

    report(w, 1, "s", DATABASE(1) NO_BACKLOG);
    report(w, 2, "s", DATABASE(2) BACKLOG);
    report(w, 2, "s", DATABASE(3) BACKLOG ",\"failed_records\":2");
    json = expect_answer(w, 3, STAGE("s"), 0, "\"backlog\":{\"batches\":41,");
    assert_contains(json, "\"failing\",\"cause\":\"the workers of /data/s are not keeping up");
    assert_contains(json, "; 2 records are in the table weft_failed\",\"cause_node\":null");
    assert_contains(json, "\"failed_records\":2,");
    assert_contains(json, "\"worker\":3,");
    report(w, 3, "s", DATABASE(4) NO_BACKLOG);
    expect_answer(w, 3, STAGE("s"), 0, "\"idle\",\"cause\":null");
    golden_end(w);
}

TEST(answer_shows_nothing_stranded_when_a_worker_of_a_database_is_lost)
{
    struct world *w = begin_with_disks(3, NULL);

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "s", .commits = true});
    report(w, 3, "s", DATABASE(1) BACKLOG);
    world_kill_program(w, report(w, 2, "s", DATABASE(2) BACKLOG));
    world_run(w, 3000);
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 10000);
    report(w, 1, "s", DATABASE(3) NO_BACKLOG);
    assert_int_equal(
            times(expect_answer(w, 2, STAGE("s"), 0, "\"cause\":null"), "\"is_stale\""), 1);
    golden_end(w);
}

TEST(answer_shows_what_the_last_worker_of_a_database_has_left)
{
    static const struct {
        const char *report;
        const char *state;
        const char *part;
    } steps[] = {
            {DATABASE(1) BACKLOG, "\"stalled\"", "waiting in its database"},
            {DATABASE(2) NO_BACKLOG ",\"is_final\":true", "\"idle\"", "{\"batches\":0,"},
            {DATABASE(3) BACKLOG ",\"is_final\":true", "\"stalled\"", "\"is_partial\":true"},
            {DATABASE(4) NO_BACKLOG ",\"failed_records\":2,\"is_final\":true", "\"failing\"",
                    "weft_failed"},
            {DATABASE(5) NO_BACKLOG ",\"failed_records\":0", "\"stalled\"", "\"backlog\":null"},
    };
    struct world *w = begin_with_disks(2, NULL);

    for (size_t i = 0; i < COUNT_OF(steps); i++) {
        world_kill_program(w, report(w, 1 + i % 2, "s", steps[i].report));
        world_run(w, 70000);
        assert_contains(expect_answer(w, 1, STAGE("s"), 0, steps[i].state), steps[i].part);
    }
    golden_end(w);
}

TEST(answer_shows_a_worker_of_a_database_that_retries_as_failing)
{
    struct world *w = begin_with_disks(1, NULL);

    report(w, 1, "s", DATABASE(1) BACKLOG ",\"error\":\"KeyError\",\"error_ms\":7000");
    assert_contains(expect_answer(w, 1, STAGE("s"), 0, "\"failing\",\"cause\""), ": KeyError");
    golden_end(w);
}

TEST(answer_prefers_the_error_of_a_database_to_the_wait_that_it_causes)
{
    struct world *w = begin_with_disks(2, NULL);

    attach_source(w, 2, "s");
    world_run(w, 7000);
    report(w, 1, "s", DATABASE(1) "\"error\":\"connection refused\",\"error_ms\":7000");
    assert_contains(
            expect_answer(w, 2, STAGE("s"), 0,
                    "\"stalled\",\"cause\":\"the worker of /data/s on node 1 (loom) has been"),
            ": connection refused");
    golden_end(w);
}

static void start_worker(struct world *w, uint64_t node, uint32_t partition)
{
    world_sink(w, &(struct world_sink_options){.node = node,
                          .stage = "s",
                          .commits = true,
                          .partition = partition,
                          .partitions = 3});
}

TEST(answer_names_a_missing_partition_and_its_last_holder)
{
    struct world *w = begin_with_disks(3, NULL);

    world_run_intervals(w, 6); /* Without `expect`, a new cluster waits before it commits. */
    start_worker(w, 1, 0);
    world_run(w, 5000);
    expect_answer(w, 2, PIPELINE, 0,
            "partition 1/3 has no worker, and no node has held it yet (2 partitions are missing in "
            "all)");
    start_worker(w, 2, 1);
    start_worker(w, 3, 2);
    world_run(w, 8000);
    expect_answer(w, 2, PIPELINE, 0, "\"partitions\":3,\"state\":\"idle\"");
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 12000);
    assert_int_equal(
            times(expect_answer(w, 2, PIPELINE, 0,
                          "partition 2/3 has no worker; it was last held by node 3 (loom), which "
                          "is dead\",\"cause_node\":\"3\""),
                    "\"is_missing\":true"),
            1);
    golden_end(w);
}

#define ONLY_PARTITION "\"partition\":0,\"partitions\":1,"

static void start_only_worker(struct world *w, uint64_t node)
{
    world_sink(w, &(struct world_sink_options){
                          .node = node, .stage = "s", .commits = true, .partitions = 1});
    world_run(w, 8000);
}

TEST(stale_report_is_dropped_when_another_node_holds_its_partition)
{
    struct world *w = begin_with_disks(3, NULL);

    world_kill_program(w, report(w, 3, "s", ONLY_PARTITION BACKLOG));
    world_run(w, 3000);
    expect_answer(w, 1, STAGE("s"), 0, "\"state\":\"stalled\"");
    start_only_worker(w, 2);
    expect_answer(w, 1, STAGE("s"), 0, "\"cause\":null");
    expect_answer(w, 3, "{\"cmd\":\"metrics\"}", 0, "weft_stage_backlog_batches{stage=\"s\"} 0\n");
    golden_end(w);
}

TEST(answer_ignores_the_backlog_of_a_dead_node_whose_partition_has_moved)
{
    struct world *w = begin_with_disks(3, NULL);

    report(w, 3, "s", ONLY_PARTITION BACKLOG);
    start_only_worker(w, 3);
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 12000);
    expect_answer(w, 1, STAGE("s"), 0, "are stranded on it");
    start_only_worker(w, 2);
    assert_int_equal(
            times(expect_answer(w, 1, STAGE("s"), 0, "\"cause\":null"), "\"batches\":41"), 0);
    golden_end(w);
}

TEST(answer_names_a_dead_holder_whose_backlog_is_unknown)
{
    struct world *w = begin_with_disks(3, NULL);

    start_only_worker(w, 3);
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 12000);
    expect_answer(w, 1, STAGE("s"), 0,
            "node 3 (loom) is dead, and the backlog of its partition 0/1 is "
            "unknown\",\"cause_node\":\"3\"");
    start_only_worker(w, 2);
    expect_answer(w, 1, STAGE("s"), 0, "\"cause\":null");
    golden_end(w);
}

TEST(answer_reports_a_source_without_a_sink_only_after_some_seconds)
{
    struct world *w = begin_with_disks(2, NULL);

    attach_source(w, 2, "s");
    world_run(w, 2000);
    expect_answer(w, 1, PIPELINE, 0, "\"state\":\"idle\"");
    world_run(w, 5000);
    expect_answer(w, 1, PIPELINE, 0,
            "\"stalled\",\"cause\":\"node 2 (loom) is waiting for a sink of stage s: no node has "
            "one\",\"cause_node\":\"2\"");
    golden_end(w);
}

TEST(answer_names_a_full_directory_as_the_cause_of_a_wait)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t status = call(w, 3,
            "{\"cmd\":\"status\",\"key\":\"s\",\"value\":\"the sink is detached, because its "
            "unprocessed batches have reached the limit of 1 MiB in /data/s\"}");
    const char *json;

    report(w, 3, "s", "\"kind\":\"pipe\",\"batches\":1,\"bytes\":9,\"oldest_ms\":0");
    expect_answer(w, 1, PIPELINE, 0, "\"state\":\"ok\",\"cause\":null");
    attach_source(w, 2, "s");
    world_run(w, 7000);
    json = expect_answer(
            w, 1, PIPELINE, 0, "\"stalled\",\"cause\":\"a sink on node 3 (loom) is full");
    assert_contains(json, "limit of 1 MiB in /data/s\",\"cause_node\":\"3\"");
    assert_contains(json, "a higher --max-bytes");
    world_kill_program(w, status);
    world_run(w, 100);
    expect_answer(w, 1, PIPELINE, 0, "\"cause\":\"node 2 (loom) is waiting for a sink");
    golden_end(w);
}

/* Stops the sink, and then a source on node 2 that has ended its input and has no records left. */
static struct world *retire_stage(uint32_t partitions)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t sink = world_sink(
            w, &(struct world_sink_options){
                       .node = 1, .stage = "s", .commits = true, .partitions = partitions});
    size_t source =
            world_source(w, &(struct world_source_options){
                                    .node = 2, .stage = "s", .sinks = 1, .pace_us = 3600000000});

    world_run(w, 5000);
    world_kill_program(w, sink);
    world_run(w, 1000);
    world_end_source(w, source);
    world_run(w, 5000);
    expect_answer(w, 1, PIPELINE, 0, "\"state\":\"stalled\"");
    world_kill_program(w, source);
    world_run(w, 10000);
    return w;
}

TEST(stage_is_idle_when_only_the_end_of_an_exited_source_is_uncommitted)
{
    for (uint32_t partitions = 0; partitions <= 1; partitions++) {
        struct world *w = retire_stage(partitions);

        expect_answer(w, 1, PIPELINE, 0, "\"state\":\"idle\",\"cause\":null");
        assert_non_null(world_node(w, 2)->streams.sources);
        golden_end(w);
    }
}

TEST(forgotten_stage_drops_the_end_of_an_exited_source)
{
    struct world *w = retire_stage(1);

    call(w, 1, "{\"cmd\":\"forget_stage\",\"stage\":\"s\"}");
    world_run(w, 5000);
    assert_null(world_node(w, 2)->streams.sources);
    golden_end(w);
}

#define EXITED                                                                                     \
    "\"programs\":[{\"stage\":\"s\",\"directory\":\"/"                                             \
    "d\",\"kind\":\"recv\",\"error\":\"boom\",\"is_stale\":true}]"

TEST(answer_prefers_the_error_of_a_stopped_program_to_the_wait_that_it_causes)
{
    struct world *w = begin_with_disks(1, NULL);

    expect_from_summary(w, "{\"stages\":[]," EXITED "}", "\"state\":\"failing\"");
    expect_from_summary(w,
            "{\"stages\":[],\"programs\":[{\"stage\":\"s\",\"directory\":\"/"
            "d\",\"error\":\"read-only\",\"error_kind\":\"disk\",\"is_stale\":true}]}",
            "the disk of /d on node 2 cannot be written: read-only; its program has stopped");
    expect_from_summary(w,
            "{\"stages\":[{\"name\":\"s\",\"obstacle\":\"waiting\",\"obstacle_ms\":9000}]," EXITED
            "}",
            "\"stalled\",\"cause\":\"the sink in /d on node 2 has stopped after an error: boom\"");
    golden_end(w);
}

/* --- the answers of other nodes --- */

TEST(answer_shows_an_unknown_backlog_for_a_sink_without_a_report)
{
    struct world *w = begin_with_disks(1, NULL);

    expect_from_summary(w,
            "{\"stages\":[{\"name\":\"s\",\"sinks\":1,\"mode\":\"exactly-once\"}],\"programs\":[{"
            "\"stage\":\"s\",\"status\":\"x\"}]}",
            "\"backlog\":null");
    expect_from_summary(w,
            "{\"stages\":[{\"name\":\"s\",\"sinks\":2}],\"programs\":[{\"stage\":\"s\","
            "\"directory\":\"/d\"," BACKLOG "}]}",
            "\"is_partial\":true");
    golden_end(w);
}

TEST(answer_rejects_or_bounds_malformed_summaries)
{
    static const char *const invalid[] = {
            "", "[]", "{\"error\":\"x\"}", "{\"stages\":7}", "{\"stages\":["};
    struct monitor_view *view = monitor_view_new(0);
    const struct monitor_stage *stage;
    char summary[256];

    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        assert_false(monitor_summary_read(view, 2, bytes_text(invalid[i])));
    }
    add_summary(view, 2,
            "{\"stages\":[1,null,{\"name\":\"a "
            "b\"},{\"name\":7}],\"programs\":[[],{\"directory\":\"/\"}]}");
    assert_int_equal(view->stages_count, 0);
    for (uint64_t node = 3; node < 40; node++) {
        add_summary(view, node,
                "{\"stages\":[{\"name\":\"s\",\"sinks\":18446744073709551615,\"partitions\":999}]"
                "}");
    }
    stage = monitor_view_find(view, bytes_text("s"));
    assert_true(stage->total.sinks == UINT64_MAX);
    assert_int_equal(stage->partitions, 0);
    assert_true(view->sink_rows < MONITOR_SINK_ROWS_MAX && stage->rows_left_out > 0);
    assert_false(view->is_truncated);
    for (uint64_t node = 40; node < 40 + MONITOR_STAGES_MAX; node++) {
        (void)snprintf(
                summary, sizeof(summary), "{\"stages\":[{\"name\":\"n%" PRIu64 "\"}]}", node);
        add_summary(view, node, summary);
    }
    assert_int_equal(view->stages_count, MONITOR_STAGES_MAX);
    assert_true(view->is_truncated);
    monitor_view_free(view);
}

/* --- limits --- */

TEST(answer_finds_one_fault_among_512_stages_on_many_nodes)
{
    enum {
        STAGES = 512,
        NODES = 140
    };
    struct world *w = begin_with_disks(1, NULL);
    struct monitor_view *view = monitor_view_new(0);
    struct monitor_sink sink = monitor_sink_of(0, MONITOR_ANSWERED);
    struct json_object *answer;
    struct json_object *first;
    char name[16];
    char *text;

    for (uint64_t node = 2; node < 2 + NODES; node++) {
        for (size_t i = 0; i < STAGES; i++) {
            (void)snprintf(name, sizeof(name), "s%zu", i);
            sink.node = node;
            sink.has_backlog = true;
            sink.report.error = bytes_text(node == 1 + NODES && i == 0 ? "exit 1" : "");
            sink.report.progress.error_ms = sink.report.error.size > 0 ? 0 : ROW_UNKNOWN;
            monitor_view_add_node(view, monitor_view_stage(view, bytes_text(name)),
                    &(struct monitor_node){.id = node, .counters.sinks = 1});
            monitor_view_add_sink(view, monitor_view_stage(view, bytes_text(name)), &sink);
        }
    }
    monitor_complete(view, world_node(w, 1));
    text = monitor_answer(world_node(w, 1), view, bytes_text(""), NULL);
    assert_true(strlen(text) < 2 << 20);
    assert_int_equal(times(text, "\"sources\":0,\"sinks\":140,"), STAGES);
    answer = json_parse(bytes_text(text));
    first = json_item(json_field(answer, "stages"), 0);
    assert_true(bytes_equal_text(json_text(first, "cause_node"), "141"));
    assert_int_equal(json_count(json_field(first, "sink_rows")), 8);
    assert_true(bytes_equal_text(
            json_text(json_item(json_field(first, "sink_rows"), 7), "error"), "exit 1"));
    assert_int_equal(json_number(first, "rows_left_out"), 2 * (NODES - 8));
    json_close(answer);
    free(text);
    monitor_view_free(view);
    golden_end(w);
}

TEST(summary_of_512_stages_fits_and_a_cut_one_keeps_its_faults)
{
    struct world *w = begin_with_disks(1, NULL);
    char name[16];
    char *summary;

    for (size_t i = 0; i < 512; i++) {
        (void)snprintf(name, sizeof(name), "stage-%zu", i);
        attach_sink(w, 1, name);
    }
    for (size_t i = 0; i < 500; i++) {
        (void)snprintf(name, sizeof(name), "stage-%zu", i);
        report(w, 1, name, i == 499 ? "\"error\":\"exit 1\"" : NO_BACKLOG);
    }
    summary = monitor_summary_write(world_node(w, 1), NODE_QUERY_ANSWER_BYTES);
    assert_contains(summary, "\"is_truncated\":false");
    free(summary);
    summary = monitor_summary_write(world_node(w, 1), 2048);
    assert_true(strlen(summary) <= 2048);
    expect_from_summary(w, summary, "\"is_truncated\":true");
    expect_from_summary(w, summary, "\"state\":\"failing\"");
    free(summary);
    golden_end(w);
}

/* --- the states that the displays print --- */

#define WITH_SINK(fields)                                                                          \
    "{\"stages\":[],\"programs\":[{\"stage\":\"s\",\"directory\":\"/d\"," fields "}]}"
#define WITH_MEMBER(fields) "{\"stages\":[],\"groups\":[{\"name\":\"g\"," fields "}]}"
#define CONDITION(word) "\"condition\":\"" word "\""

TEST(node_decides_the_conditions_of_sinks_and_groups)
{
    static const char *const cases[][2] = {
            {WITH_SINK("\"error\":\"exit 1\",\"is_stale\":true"), CONDITION("stopped")},
            {WITH_SINK("\"error\":\"exit 1\"," BACKLOG), CONDITION("failing")},
            {WITH_SINK(BACKLOG), CONDITION("behind")},
            {WITH_SINK("\"kind\":\"postgres\"," BACKLOG), CONDITION("running")},
            {WITH_MEMBER("\"is_running\":false,\"wait\":\"w\""), CONDITION("joining")},
            {WITH_MEMBER("\"is_running\":true,\"wait\":\"w\""), CONDITION("waiting")},
            {WITH_MEMBER("\"is_running\":true"), CONDITION("running")},
    };
    struct world *w = begin_with_disks(2, NULL);

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        expect_from_summary(w, cases[i][0], cases[i][1]);
    }
    story_end(w);
}
