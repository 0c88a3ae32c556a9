#include "node/monitor/pipeline/answer_json.h"

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/fault_log.h"
#include "node/monitor/pipeline/diagnose.h"
#include "node/monitor/pipeline/sources_json.h"

static void add_identity(struct json_object *row, const struct node *n, uint64_t id)
{
    struct bytes name =
            id == 0 ? bytes_text("") : pipeline_cut_text(node_value_of(n, id, "node:name"));

    json_add_digits_or_null(row, "node", id);
    json_add_bytes_or_null(row, "name", bytes_is_utf8(name) ? name : bytes_text(""));
}

static void add_node(
        struct json_object *row, const struct node *n, const struct pipeline_node *node)
{
    add_identity(row, n, node->id);
    json_add_digits(row, "generation", node->generation);
    json_add_flag(row, "live", true);
    json_add_number(row, "sources", node->sources);
    json_add_number(row, "sinks", node->sinks);
    json_add_number(row, "records_in", node->records_in);
    json_add_number(row, "records_out", node->records_out);
}

static void add_sink(
        struct json_object *row, const struct node *n, const struct pipeline_sink *sink)
{
    add_identity(row, n, sink->node);
    json_add_flag(row, "live", sink->presence != PIPELINE_DEAD && sink->presence != PIPELINE_LEFT);
    json_add_bytes_or_null(row, "kind", sink->kind);
    json_add_bytes_or_null(row, "to", sink->to);
    json_add_number_or_null(row, "partition", sink->has_partition, sink->partition);
    json_add_bytes_or_null(row, "directory", sink->directory);
    json_add_number_or_null(row, "worker", sink->has_worker, sink->worker);
    json_add_number_or_null(row, "records", sink->has_records, sink->records);
    json_add_number_or_null(row, "age_ms", sink->has_records, sink->age_ms);
    json_add_number_or_null(row, "batches", sink->has_backlog, sink->backlog.batches);
    json_add_number_or_null(row, "bytes", sink->has_backlog, sink->backlog.bytes);
    json_add_number_or_null(row, "oldest_ms", sink->has_backlog, sink->backlog.oldest_ms);
    json_add_bytes_or_null(row, "error", sink->error);
    json_add_number_or_null(row, "error_ms", sink->error.size > 0, sink->error_ms);
    json_add_flag(row, "is_stale", sink->is_stale);
    json_add_flag(row, "is_missing", sink->is_missing);
}

/* Each of the next two functions adds at most `limit` rows, and returns how many it left out. */

static size_t add_nodes(struct json_object *rows, const struct node *n,
        const struct pipeline_stage *stage, size_t limit)
{
    size_t count = MIN(stage->nodes_count, limit);

    for (size_t i = 0; i < count; i++) {
        add_node(json_append_object(rows), n, &stage->nodes[i]);
    }
    return stage->nodes_count - count;
}

/* The sinks that need attention are the last to be left out. */
static size_t add_sinks(struct json_object *rows, const struct node *n,
        const struct pipeline_stage *stage, size_t limit)
{
    size_t urgent = 0;
    size_t others;

    for (size_t i = 0; i < stage->sinks_count && urgent < limit; i++) {
        urgent += pipeline_sink_needs_attention(&stage->sinks[i]) ? 1 : 0;
    }
    others = limit - urgent;
    for (size_t i = 0; i < stage->sinks_count; i++) {
        size_t *room = pipeline_sink_needs_attention(&stage->sinks[i]) ? &urgent : &others;

        if (*room > 0) {
            (*room)--;
            add_sink(json_append_object(rows), n, &stage->sinks[i]);
        }
    }
    return stage->sinks_count - MIN(stage->sinks_count, limit);
}

static void add_backlog(struct json_object *object, const struct pipeline_stage *stage)
{
    struct json_object *backlog;

    if (!stage->is_exactly_once || (stage->has_unknown_backlog && stage->backlog.batches == 0)) {
        json_add(object, "backlog", NULL);
        return;
    }
    backlog = json_add_object(object, "backlog");
    json_add_number(backlog, "batches", stage->backlog.batches);
    json_add_number(backlog, "bytes", stage->backlog.bytes);
    json_add_number(backlog, "oldest_ms", stage->backlog.oldest_ms);
    json_add_flag(backlog, "is_partial", stage->has_unknown_backlog);
}

static struct bytes newest_error(const struct pipeline_stage *stage)
{
    const struct pipeline_source *source = pipeline_sources_find_fault(stage);
    const struct pipeline_sink *newest = NULL;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct pipeline_sink *sink = &stage->sinks[i];

        if (sink->error.size > 0 && (newest == NULL || sink->error_ms < newest->error_ms)) {
            newest = sink;
        }
    }
    return newest != NULL ? newest->error : bytes_text(source == NULL ? "" : source->error);
}

static void add_stage(struct json_object *object, const struct node *n,
        const struct pipeline_view *view, const struct pipeline_stage *stage, size_t limit)
{
    struct pipeline_diagnosis diagnosis;
    uint64_t left_out = stage->rows_left_out;

    pipeline_diagnose(n, view, stage, &diagnosis);
    json_add_text(object, "name", stage->name);
    json_add_text(object, "mode", stage->is_exactly_once ? "exactly-once" : "at-most-once");
    json_add_number_or_null(object, "partitions", stage->partitions > 0, stage->partitions);
    json_add_text(object, "state", pipeline_state_name(diagnosis.state));
    json_add_text_or_null(object, "cause", diagnosis.cause);
    json_add_digits_or_null(object, "cause_node", diagnosis.node);
    json_add_bytes_or_null(object, "error", newest_error(stage));
    json_add_number(object, "sources", stage->total.sources);
    json_add_number(object, "sinks", stage->total.sinks);
    json_add_number(object, "records_in", stage->total.records_in);
    json_add_number(object, "records_out", stage->total.records_out);
    json_add_digits(object, "counters_id", stage->counters_id);
    json_add_digits_or_null(object, "last_commit_epoch", stage->last_commit_epoch);
    json_add_number_or_null(
            object, "last_commit_ms", stage->last_commit_epoch != 0, stage->last_commit_ms);
    add_backlog(object, stage);
    json_add_number_or_null(
            object, "failed_records", stage->has_failed_records, stage->failed_records);
    left_out += add_nodes(json_add_array(object, "nodes"), n, stage, limit);
    left_out += add_sinks(json_add_array(object, "sink_rows"), n, stage, limit);
    left_out +=
            pipeline_sources_write(json_add_array(object, "source_rows"), n, view, stage, limit);
    json_add_number(object, "rows_left_out", left_out);
}

static void add_commits(struct json_object *object, const struct node *n)
{
    const struct commit_roster *roster = &n->commit.decided.roster;
    struct json_object *voters;
    struct error why;

    json_add_digits(object, "epoch", commit_head(&n->commit));
    json_add_digits_or_null(object, "leader", checkpoint_leader(&n->checkpoint));
    voters = json_add_array(object, "voters");
    for (size_t i = 0; i < roster->voters_count; i++) {
        struct json_object *row = json_append_object(voters);

        json_add_digits(row, "id", roster->voters[i].id);
        json_add_flag(row, "present", commit_voter_is_present(&n->commit, &roster->voters[i]));
    }
    json_add_text_or_null(
            object, "trouble", node_find_trouble(n, &why) == COMMIT_TROUBLE_NONE ? "" : why.text);
}

static void add_unanswered(struct json_object *ids, const struct pipeline_view *view)
{
    for (size_t i = 0; i < view->members_count; i++) {
        if (!view->members[i].has_answered) {
            json_append_id(ids, view->members[i].id);
        }
    }
}

char *pipeline_answer(
        const struct node *n, const struct pipeline_view *view, const struct pipeline_stage *only)
{
    struct json_object *object = json_object_new_object();
    struct json_object *stages;

    json_add_digits(object, "node", n->options.id);
    json_add_number(object, "now_ms", view->began_ms);
    add_commits(object, n);
    add_unanswered(json_add_array(object, "unanswered"), view);
    json_add_flag(object, "is_truncated", view->is_truncated);
    stages = json_add_array(object, "stages");
    for (size_t i = 0; i < view->stages_count; i++) {
        if (only == NULL || only == view->stages[i]) {
            add_stage(json_append_object(stages), n, view, view->stages[i],
                    PIPELINE_ANSWER_ROWS_MAX / (only == NULL ? view->stages_count : 1));
        }
    }
    return json_finish(object);
}
