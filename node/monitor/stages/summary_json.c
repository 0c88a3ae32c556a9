#include "node/monitor/stages/summary_json.h"

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/stages/backlog_gossip_json.h"
#include "node/monitor/stages/groups_json.h"
#include "node/monitor/stages/peers_json.h"
#include "node/monitor/programs/crash_detector_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/programs/source_reports_json.h"
#include "shuffle/data_path/sink_state.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/job.h"
#include "shuffle/wire/marker_texts.h"

enum {
    ENVELOPE_BYTES = 256, /* This is enough for everything in a summary except its rows. */
    UNREPORTED_MAX = LOCAL_LONG_LIVED_MAX, /* No separate node has more sinks than this. */
};

/* --- writing --- */

/* The node keeps a source whose program has exited until its last records are committed. The
 * handle of a peer counts as one source, because its streams open and close while it keeps
 * sending. */
static uint64_t count_attached_sources(const struct shuffle_stage_info *stage)
{
    const struct shuffle_sink *sink = stage->stage->sink;
    uint64_t count = sink != NULL && shuffle_sink_is_handle(sink) ? 1 : 0;

    for (const struct shuffle_source *s = stage->stage->sources; s != NULL; s = s->next_of_stage) {
        count += s->program.client != 0 && !s->is_handle ? 1 : 0;
    }
    return count;
}

static void add_stage(struct json_object *row, const struct node *n,
        const struct shuffle_stage_info *stage, struct shuffle_process_sum *sum)
{
    const struct stage_reason *wait = stage_reasons_find(&n->streams.waits, stage->name);
    const struct stage_reason *congestion = stage_reasons_find(&n->streams.congested, stage->name);
    struct shuffle_stage_info counters = *stage;
    struct shuffle_reason job;

    counters.sources = count_attached_sources(stage);
    json_add_bytes(row, "name", stage->name);
    rows_write(rows_stage_fields, ROW_SUMMARY, &counters, row);
    json_add_text_or_null(row, "mode", stage->mode);
    monitor_peers_write(row, n, stage->stage, sum);
    if (stage->partitions > 0) {
        json_add_number(row, "partitions", stage->partitions);
    }
    if (stage->last_commit_epoch != 0) {
        json_add_digits(row, "last_commit_epoch", stage->last_commit_epoch);
        json_add_number(row, "last_commit_ms", n->now_ms - stage->last_commit_ms);
    }
    if (stage->has_slow_sink) {
        json_add_flag(row, "slow_sink", true);
    }
    if (stage->stage->sink != NULL && shuffle_job_describe_progress(stage->stage->sink, &job)) {
        json_add_text(row, "job", job.text);
    }
    if (congestion != NULL) {
        json_add_bytes(row, "congestion", congestion->text);
    }
    if (wait != NULL) {
        json_add_bytes(row, "obstacle", wait->text);
        json_add_number(row, "obstacle_code", wait->code);
        json_add_digits(row, "obstacle_node", wait->node);
        json_add_number(row, "obstacle_ms", n->now_ms - wait->since_ms);
    }
}

static bool shows_fault(struct json_object *row)
{
    return json_number(row, "batches") > 0 || json_text(row, "error").size > 0 ||
           json_number(row, "failed_records") > 0 || json_text(row, "obstacle").size > 0 ||
           shuffle_text_contains(json_text(row, "status"), SHUFFLE_TEXT_AT_LIMIT) ||
           bytes_equal_text(json_text(row, "state"), node_source_states[NODE_SOURCE_CRASHED]);
}

/* Appends to `to` those rows of `from` that show a fault, or those that show none, as far as they
 * fit into `room`. Returns false if a row did not fit. */
static bool copy_rows(struct json_object *to, struct json_object *from, bool faults, size_t *room)
{
    bool has_all = true;

    for (size_t i = 0; i < json_count(from); i++) {
        struct json_object *row = json_item(from, i);

        if (shows_fault(row) == faults) {
            has_all &= rows_append(to, json_object_get(row), room);
        }
    }
    return has_all;
}

/* Appends the stage of each sink that is kept out. Such a sink is unknown to the streams. */
static void add_kept_out(struct json_object *names, const struct node *n, size_t *room)
{
    for (uint32_t i = local_find_client(&n->local, 0); i != LOCAL_NO_CLIENT;
            i = local_find_client(&n->local, i + 1)) {
        const struct local_program *program = &n->local.clients[i].program;

        if (program->is_kept_out) {
            (void)rows_append(names, json_object_new_string(program->stage), room);
        }
    }
}

char *monitor_summary_write(const struct node *n, size_t bytes_max)
{
    struct json_object *all = json_object_new_object();
    struct json_object *all_stages = json_add_array(all, "stages");
    struct json_object *finished = json_add_array(all, "finished");
    struct json_object *all_sources = json_add_array(all, "source_rows");
    struct json_object *summary = json_object_new_object();
    struct json_object *stages = json_add_array(summary, "stages");
    struct json_object *programs = json_add_array(summary, "programs");
    struct json_object *sources = json_add_array(summary, "source_rows");
    struct shuffle_stage_info stage = {.stage = NULL};
    struct shuffle_process_sum sum = {.member = NULL};
    size_t room = bytes_max - ENVELOPE_BYTES;
    bool has_all;

    assert(bytes_max >= ENVELOPE_BYTES);
    while (shuffle_streams_next_stage(&n->streams, &stage)) {
        if (node_stage_is_finished(n, stage.stage)) {
            struct json_object *row = json_append_object(finished);

            add_stage(row, n, &stage, &sum);
            json_add_flag(row, "is_finished", true);
        } else if (!stage.stage->is_forgotten || stage.sources + stage.sinks > 0) {
            add_stage(json_append_object(all_stages), n, &stage, &sum);
        }
    }
    monitor_groups_write(json_add_array(all, "groups"), n);
    node_add_sink_rows(all, n);
    node_add_source_rows(all_sources, n);
    has_all = copy_rows(stages, all_stages, true, &room);
    has_all &= copy_rows(programs, json_field(all, "programs"), true, &room);
    has_all &= copy_rows(sources, all_sources, true, &room);
    add_kept_out(json_add_array(summary, "kept_out"), n, &room);
    has_all &=
            copy_rows(json_add_array(summary, "groups"), json_field(all, "groups"), false, &room);
    has_all &= copy_rows(stages, all_stages, false, &room);
    has_all &= copy_rows(programs, json_field(all, "programs"), false, &room);
    has_all &= copy_rows(sources, all_sources, false, &room);
    (void)copy_rows(stages, finished, false, &room); /* No list shows them. */
    json_close(all);
    json_add_digits(summary, "generation", n->options.generation);
    json_add_flag(summary, "is_truncated", !has_all);
    return json_finish(summary);
}

/* --- reading --- */

/* The numbers of a backlog count only if it has batches, and the age of an error only if there is
 * an error. */
static void normalize_report(struct request_report *report)
{
    const struct request_report received = *report;
    struct request_progress *progress = &report->progress;

    row_fill(request_report_fields, ROW_BACKLOG, report, 0);
    if (node_report_has_backlog(&received.progress)) {
        row_merge(request_report_fields, ROW_BACKLOG, report, &received);
    }
    progress->error_ms =
            report->error.size > 0 ? row_known_or_zero(progress->error_ms) : ROW_UNKNOWN;
    if (progress->partition >= SHUFFLE_PARTITIONS_MAX) {
        progress->partition = ROW_UNKNOWN;
    }
}

/* A program without a directory reports only a text. It is listed with the other sinks whose
 * backlog is unknown. */
static void read_program(struct monitor_view *view, uint64_t node, enum monitor_presence presence,
        struct json_object *row)
{
    struct monitor_sink sink = monitor_sink_of(node, presence);
    struct monitor_stage *stage;

    (void)rows_read(request_report_fields, ROW_SUMMARY, &sink.report, row);
    stage = sink.report.directory.size == 0 ? NULL
                                            : monitor_view_stage(view, json_text(row, "stage"));
    if (stage == NULL) {
        return;
    }
    sink.age_ms = json_number(row, "report_age_ms");
    sink.has_backlog = sink.report.progress.batches != ROW_UNKNOWN;
    sink.is_database = request_report_kind_is_database(sink.report.kind);
    sink.is_standby = bytes_equal_text(sink.report.kind, NODE_REPORT_STANDBY);
    sink.is_stale = json_flag(row, "is_stale");
    normalize_report(&sink.report);
    stage->is_exactly_once = true;
    monitor_view_add_sink(view, stage, &sink);
}

/* Notes a sink that has detached because its directory is full. Such a sink sends no report, so only
 * the text of its status reveals this. */
static void read_full_sink(struct monitor_view *view, uint64_t node, struct json_object *row)
{
    struct bytes status = monitor_cut_text(json_text(row, "status"));
    struct monitor_stage *stage;

    if (json_text(row, "directory").size > 0 ||
            !shuffle_text_contains(status, SHUFFLE_TEXT_AT_LIMIT)) {
        return;
    }
    stage = monitor_view_stage(view, json_text(row, "stage"));
    if (stage != NULL) {
        stage->full_node = node;
        (void)format_shortened(status, stage->full_status, sizeof(stage->full_status));
    }
}

/* Adds a row for each attached sink of the node that has sent no report. The node's reports are the
 * last rows of the stage, because they were added just before. */
static void add_unreported(struct monitor_view *view, struct monitor_stage *stage,
        const struct monitor_node *node, uint64_t *allowance)
{
    struct monitor_sink sink = monitor_sink_of(node->id, MONITOR_ANSWERED);
    uint64_t reported = 0;

    if (node->counters.sinks == 1) {
        sink.report.progress.records = node->counters.records_out;
    }
    for (size_t i = stage->sinks_count; i > 0 && stage->sinks[i - 1].node == node->id; i--) {
        reported += stage->sinks[i - 1].is_stale ? 0 : 1;
    }
    for (; *allowance > 0 && reported < node->counters.sinks; reported++, (*allowance)--) {
        monitor_view_add_sink(view, stage, &sink);
    }
}

/* Reads the texts that explain why the stage is not moving. */
static void read_reasons(struct monitor_stage *stage, uint64_t node, struct json_object *row)
{
    struct bytes obstacle = monitor_cut_text(json_text(row, "obstacle"));
    struct shuffle_wire_reason reason = {
            (uint8_t)json_number(row, "obstacle_code"), json_digits(row, "obstacle_node")};

    if (obstacle.size > 0) {
        monitor_view_note_wait(stage, node, json_number(row, "obstacle_ms"), reason, obstacle);
    }
    if (stage->congestion[0] == '\0') {
        (void)format_shortened(
                json_text(row, "congestion"), stage->congestion, sizeof(stage->congestion));
    }
    if (json_text(row, "job").size > 0) {
        (void)format_shortened(json_text(row, "job"), stage->job, sizeof(stage->job));
    }
    if (json_flag(row, "slow_sink")) {
        stage->slow_sink_node = node;
    }
}

static void read_stage(struct monitor_view *view, struct monitor_node node, struct json_object *row,
        uint64_t *allowance)
{
    struct monitor_stage *stage = monitor_view_stage(view, json_text(row, "name"));
    uint64_t epoch = json_digits(row, "last_commit_epoch");
    uint64_t partitions = json_number(row, "partitions");

    if (stage == NULL) {
        return;
    }
    (void)rows_read(rows_stage_fields, ROW_SUMMARY, &node.counters, row);
    monitor_view_add_node(view, stage, &node);
    add_unreported(view, stage, &node, allowance);
    monitor_peers_read(view, stage, &node, row);
    stage->is_exactly_once |= bytes_equal_text(json_text(row, "mode"), "exactly-once");
    stage->finished_count += json_flag(row, "is_finished") ? 1 : 0;
    read_reasons(stage, node.id, row);
    if (partitions > 0 && partitions <= SHUFFLE_PARTITIONS_MAX) {
        stage->partitions = (uint32_t)partitions;
        stage->is_exactly_once = true;
    }
    if (epoch > stage->last_commit_epoch) {
        stage->last_commit_epoch = epoch;
        stage->last_commit_ms = json_number(row, "last_commit_ms");
    }
}

static bool read_source(struct json_object *row, struct source_row *source)
{
    return rows_read(rows_source_fields, ROW_SUMMARY, source, row) && source->node != 0 &&
           (shuffle_wire_is_stage(source->name) ||
                   (source->name.size == 0 && source->state == NODE_SOURCE_FAILED));
}

/* Adds the rows that node_add_source_rows has written, on any node. */
static void read_sources(struct monitor_view *view, struct json_object *rows)
{
    for (size_t i = 0; i < json_count(rows); i++) {
        struct source_row source = {.ended = false};
        struct monitor_stage *stage;

        if (read_source(json_item(rows, i), &source) &&
                (stage = monitor_view_stage(view, source.stage)) != NULL) {
            stage->is_exactly_once |= source.state != NODE_SOURCE_FAILED;
            monitor_view_add_source(view, stage, &source);
        }
    }
}

static void read_kept_out(struct monitor_view *view, uint64_t node, struct json_object *names)
{
    for (size_t i = 0; i < json_count(names); i++) {
        struct monitor_stage *stage = monitor_view_stage(view, json_string(json_item(names, i)));

        if (stage != NULL) {
            stage->is_exactly_once = true;
            stage->kept_out_node = node;
        }
    }
}

bool monitor_summary_read(struct monitor_view *view, uint64_t node, struct bytes text)
{
    struct json_object *summary = json_parse(text);
    struct json_object *stages = json_field(summary, "stages");
    struct json_object *programs = json_field(summary, "programs");
    struct monitor_node identity = {.id = node, .generation = json_digits(summary, "generation")};
    bool is_valid = json_object_is_type(stages, json_type_array);
    uint64_t allowance = UNREPORTED_MAX;

    for (size_t i = 0; is_valid && i < json_count(programs); i++) {
        read_program(view, node, MONITOR_ANSWERED, json_item(programs, i));
        read_full_sink(view, node, json_item(programs, i));
    }
    for (size_t i = 0; i < json_count(stages); i++) {
        read_stage(view, identity, json_item(stages, i), &allowance);
    }
    read_sources(view, is_valid ? json_field(summary, "source_rows") : NULL);
    read_kept_out(view, node, is_valid ? json_field(summary, "kept_out") : NULL);
    monitor_groups_read(view, node, is_valid ? json_field(summary, "groups") : NULL);
    view->is_truncated |= is_valid && json_flag(summary, "is_truncated");
    json_close(summary);
    return is_valid;
}

/* A dead node cannot withdraw its report of a partition that another node has taken over. */
static bool has_moved(const struct node *n, uint64_t node, struct json_object *row)
{
    uint64_t holder;

    if (!json_flag(row, "is_stale") ||
            !json_object_is_type(json_field(row, "partition"), json_type_int)) {
        return false;
    }
    holder = node_partition_holder(n, json_text(row, "stage"), json_number(row, "partition"));
    return holder != 0 && holder != node;
}

void monitor_summary_read_gossip(struct monitor_view *view, const struct node *n, uint64_t node,
        enum monitor_presence presence)
{
    struct json_object *programs = node_read_backlog(n, node_member(n, node));

    for (size_t i = 0; i < json_count(programs); i++) {
        if (!has_moved(n, node, json_item(programs, i))) {
            read_program(view, node, presence, json_item(programs, i));
        }
    }
    json_close(programs);
    /* The sources of a node that is dead or has left are in the summaries of the other nodes. */
    if (presence == MONITOR_SILENT) {
        struct json_object *sources = node_read_source_rows(node_member(n, node));

        read_sources(view, sources);
        json_close(sources);
    }
}
