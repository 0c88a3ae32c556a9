#include "node/monitor/stages/answer_json.h"

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "commit/state/leadership.h"
#include "node/monitor/health/fault_log.h"
#include "node/monitor/stages/diagnose.h"
#include "node/monitor/stages/gather.h"
#include "node/monitor/stages/groups_json.h"
#include "node/monitor/stages/peers_json.h"
#include "node/monitor/stages/stage_fault.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/sources_sinks/open_send.h"

static void add_node(
        struct json_object *rows, const struct node *n, const struct monitor_node *node)
{
    struct json_object *row = monitor_append_node(rows, n, node->id);

    json_add_digits(row, "generation", node->generation);
    json_add_flag(row, "live", true);
    rows_write(rows_stage_fields, ROW_ANSWER, &node->counters, row);
}

static const char *condition_of_sink(const struct monitor_sink *sink)
{
    if (sink->presence == MONITOR_DEAD || sink->presence == MONITOR_LEFT) {
        return "node down";
    }
    if (sink->is_missing) {
        return "missing";
    }
    if (sink->is_stale) {
        return "stopped";
    }
    if (sink->report.error.size > 0) {
        return "failing";
    }
    /* The backlog in a database belongs to the stage, and not to one of its workers. */
    if (!sink->is_database && sink->report.progress.oldest_ms > MONITOR_BEHIND_MS) {
        return "behind";
    }
    return sink->is_standby ? "standby" : "running";
}

static void add_sink(
        struct json_object *rows, const struct node *n, const struct monitor_sink *sink)
{
    struct json_object *row = monitor_append_node(rows, n, sink->node);
    struct request_report report = sink->report;
    const struct request_progress *p = &report.progress;

    if (!sink->has_backlog) {
        row_fill(request_report_fields, ROW_BACKLOG, &report, ROW_UNKNOWN);
    }
    json_add_flag(row, "live", sink->presence != MONITOR_DEAD && sink->presence != MONITOR_LEFT);
    json_add_bytes_or_null(row, "kind", report.kind);
    json_add_bytes_or_null(row, "to", report.to);
    rows_add_optional(row, "partition", p->partition);
    json_add_bytes_or_null(row, "directory", report.directory);
    rows_add_optional(row, "worker", report.worker);
    rows_add_optional(row, "records", p->records);
    json_add_number_or_null(row, "age_ms", p->records != ROW_UNKNOWN, sink->age_ms);
    rows_write(request_report_fields, ROW_ANSWER, &report, row);
    json_add_flag(row, "is_stale", sink->is_stale);
    json_add_flag(row, "is_missing", sink->is_missing);
    json_add_text(row, "condition", condition_of_sink(sink));
}

/* Adds at most `limit` rows. The sinks that need attention are the last to be left out. */
static void add_sinks(struct json_object *rows, const struct node *n,
        const struct monitor_stage *stage, size_t limit)
{
    size_t urgent = 0;
    size_t others;

    for (size_t i = 0; i < stage->sinks_count && urgent < limit; i++) {
        urgent += monitor_sink_needs_attention(&stage->sinks[i]) ? 1 : 0;
    }
    others = limit - urgent;
    for (size_t i = 0; i < stage->sinks_count; i++) {
        size_t *room = monitor_sink_needs_attention(&stage->sinks[i]) ? &urgent : &others;

        if (*room > 0) {
            (*room)--;
            add_sink(rows, n, &stage->sinks[i]);
        }
    }
}

/* If no node has reported the source, the table of names is all that is known about it. That table
 * cannot show a crash. */
static struct source_row describe_name(const struct node *n, const struct monitor_view *view,
        const struct monitor_stage *stage, const struct shuffle_name *name)
{
    const struct source_row *reported = monitor_find_source(stage, name->name);
    struct source_row source = {.node = name->node, .state = NODE_SOURCE_STOPPED};

    if (reported != NULL) {
        source = *reported;
    } else if (commit_participants_hold_name(&n->commit, name) &&
               monitor_presence_of(n, view, name->node) != MONITOR_LEFT) {
        source.state = NODE_SOURCE_RUNNING;
    }
    if (source.state < NODE_SOURCE_CRASHED) {
        source.state = name->ended != 0 ? NODE_SOURCE_ENDED : NODE_SOURCE_STOPPED;
        source.node = 0;
    }
    return source;
}

static void add_source(
        struct json_object *rows, const struct shuffle_name *name, struct source_row row)
{
    struct json_object *object = json_append_object(rows);
    bool is_failing = row.error.size > 0 && row.state != NODE_SOURCE_CRASHED;

    row.name = name->name;
    row.records = name->records;
    row.ended = name->ended != 0;
    row.error_ms = row.error.size > 0 ? row_known_or_zero(row.error_ms) : ROW_UNKNOWN;
    rows_write(rows_source_fields, ROW_ANSWER, &row, object);
    json_add_text(object, "condition", is_failing ? "failing" : node_source_states[row.state]);
}

/* Adds at most `limit` rows, and returns how many it left out. The standbys come last, so that the
 * first row of a name is always that of its holder. */
static size_t add_sources(struct json_object *rows, const struct node *n,
        const struct monitor_view *view, const struct monitor_stage *stage, size_t limit)
{
    const struct shuffle_names *names = &n->commit.decided.named_sources;
    struct bytes stage_name = bytes_text(stage->name);
    size_t count = 0;

    for (size_t i = 0; i < names->count; i++) {
        if (bytes_equal(names->items[i].stage, stage_name) && count++ < limit) {
            add_source(rows, &names->items[i], describe_name(n, view, stage, &names->items[i]));
        }
    }
    for (size_t i = 0; i < stage->sources_count; i++) {
        const struct source_row *source = &stage->sources[i];
        const struct shuffle_name *name =
                source->state == NODE_SOURCE_STANDBY
                        ? shuffle_names_find(names, stage_name, source->name)
                        : NULL;

        if (name != NULL && count++ < limit) {
            add_source(rows, name, *source);
        }
    }
    return count - MIN(count, limit);
}

static void add_backlog(struct json_object *object, const struct monitor_stage *stage)
{
    struct json_object *backlog;

    if (!monitor_knows_backlog(stage)) {
        json_add(object, "backlog", NULL);
        return;
    }
    backlog = json_add_object(object, "backlog");
    rows_write(request_report_fields, ROW_BACKLOG, &stage->reported, backlog);
    json_add_flag(backlog, "is_partial", stage->has_unknown_backlog);
}

static struct bytes newest_error(const struct monitor_stage *stage)
{
    const struct source_row *source = monitor_find_faulty_source(stage);
    const struct monitor_sink *newest = NULL;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct monitor_sink *sink = &stage->sinks[i];

        if (sink->report.error.size > 0 &&
                (newest == NULL ||
                        sink->report.progress.error_ms < newest->report.progress.error_ms)) {
            newest = sink;
        }
    }
    if (newest != NULL) {
        return newest->report.error;
    }
    return source == NULL ? bytes_text("") : source->error;
}

/* Adds the stage's arrays, with at most `limit` rows in each. */
static void add_rows(struct json_object *object, const struct node *n,
        const struct monitor_view *view, const struct monitor_stage *stage, size_t limit)
{
    struct json_object *nodes = json_add_array(object, "nodes");
    const size_t counts[] = {stage->nodes_count, stage->sinks_count, stage->peers_count};
    uint64_t left_out = stage->rows_left_out;

    for (size_t i = 0; i < MIN(stage->nodes_count, limit); i++) {
        add_node(nodes, n, &stage->nodes[i]);
    }
    add_sinks(json_add_array(object, "sink_rows"), n, stage, limit);
    left_out += add_sources(json_add_array(object, "source_rows"), n, view, stage, limit);
    if (stage->peers_count > 0) {
        rows_add_optional(object, "last_read_ms", stage->last_read_ms);
        rows_add_optional(object, "last_alignment_ms", stage->last_alignment_ms);
        monitor_peers_answer(json_add_array(object, "peer_rows"), n, stage, limit);
    }
    for (size_t i = 0; i < COUNT_OF(counts); i++) {
        left_out += counts[i] - MIN(counts[i], limit);
    }
    json_add_number(object, "rows_left_out", left_out);
}

static void add_stage(struct json_object *object, struct json_object *faults, const struct node *n,
        const struct monitor_view *view, const struct monitor_stage *stage, size_t limit)
{
    struct monitor_diagnosis diagnosis;
    uint64_t remaining_ms = monitor_remaining_ms(stage);

    monitor_diagnose(n, view, stage, faults, &diagnosis);
    json_add_text(object, "name", stage->name);
    json_add_text(object, "mode", stage->is_exactly_once ? "exactly-once" : "at-most-once");
    json_add_number_or_null(object, "partitions", stage->partitions > 0, stage->partitions);
    json_add_text(object, "state", monitor_states[diagnosis.state]);
    json_add_text_or_null(object, "cause", diagnosis.cause);
    json_add_digits_or_null(object, "cause_node", diagnosis.node);
    json_add_bytes_or_null(object, "error", newest_error(stage));
    rows_write(rows_stage_fields, ROW_TOTAL, &stage->total, object);
    json_add_digits(object, "counters_id", stage->counters_id);
    json_add_digits_or_null(object, "last_commit_epoch", stage->last_commit_epoch);
    json_add_number_or_null(
            object, "last_commit_ms", stage->last_commit_epoch != 0, stage->last_commit_ms);
    add_backlog(object, stage);
    rows_write(request_report_fields, ROW_TOTAL | ROW_WORK, &stage->reported, object);
    if (remaining_ms != ROW_UNKNOWN) {
        json_add_number(object, "remaining_ms", remaining_ms);
    }
    add_rows(object, n, view, stage, limit);
}

/* Reports how evenly the vnodes are divided among the stage's sinks. Fixed partitions are left out,
 * because the operator divides them. */
static void add_balance(struct json_object *object, const struct node *n, struct bytes stage)
{
    const struct shuffle_wire_sinks *placed = shuffle_placements_in_force(&n->streams, stage);
    struct shuffle_wire_sinks sinks = placed != NULL
                                              ? *placed
                                              : shuffle_open_send_list_sinks(&n->streams, stage,
                                                        &(struct shuffle_excluded){0});
    struct shuffle_placement placement;

    if (sinks.packed.size == 0 || sinks.owners.size > 0) {
        return;
    }
    shuffle_placement_init(&placement, n->streams.owner_tables, &sinks);
    json_add_number(object, "vnodes", placement.vnodes);
    json_add_number(object, "fullest_percent", shuffle_placement_fullest_percent(&placement));
    shuffle_placement_close(&placement);
}

void monitor_add_voters(struct json_object *object, const struct node *n)
{
    const struct commit_roster *roster = &n->commit.decided.roster;
    struct json_object *rows = json_add_array(object, "voters");

    for (size_t i = 0; i < roster->voters_count; i++) {
        struct json_object *row = json_append_object(rows);

        json_add_digits(row, "id", roster->voters[i].id);
        json_add_flag(row, "present", commit_voter_is_present(&n->commit, &roster->voters[i]));
    }
}

static void add_commits(struct json_object *object, const struct node *n)
{
    bool has_voters = n->commit.decided.roster.voters_count > 0;
    struct error why;

    json_add_digits(object, "epoch", commit_head(&n->commit));
    json_add_digits_or_null(object, "leader", n->checkpoint.leader);
    json_add_digits_or_null(
            object, "commit_leader", has_voters ? commit_leadership_find_leader(&n->commit) : 0);
    monitor_add_voters(object, n);
    json_add_text_or_null(
            object, "trouble", node_find_trouble(n, &why) == COMMIT_TROUBLE_NONE ? "" : why.text);
}

/* Lists the members that have not answered, and says if full connections explain all of them. */
static void add_unanswered(struct json_object *object, const struct monitor_view *view)
{
    struct json_object *ids = json_add_array(object, "unanswered");
    bool are_congested = true;

    for (size_t i = 0; i < view->members_count; i++) {
        if (!view->members[i].has_answered) {
            json_append_id(ids, view->members[i].id);
            are_congested &= view->members[i].is_congested;
        }
    }
    if (json_count(ids) > 0 && are_congested) {
        json_add_flag(object, "is_network_slow", true);
    }
}

static bool is_finished(const struct monitor_stage *stage)
{
    return stage->finished_count > 0 && stage->finished_count == stage->nodes_count &&
           stage->peers_count + stage->sinks_count + stage->sources_count == 0;
}

char *monitor_answer(const struct node *n, const struct monitor_view *view, struct bytes name,
        const struct monitor_stage *only)
{
    struct json_object *object = json_object_new_object();
    struct json_object *stages;
    struct json_object *faults;
    struct json_object *groups;

    json_add_digits(object, "node", n->options.id);
    json_add_number(object, "now_ms", view->began_ms);
    add_commits(object, n);
    add_unanswered(object, view);
    json_add_flag(object, "is_truncated", view->is_truncated);
    stages = json_add_array(object, "stages");
    faults = json_add_array(object, "faults");
    if (only != NULL) {
        struct json_object *stage = json_append_object(stages);

        add_stage(stage, faults, n, view, only, MONITOR_ANSWER_ROWS_MAX);
        add_balance(stage, n, name);
    }
    for (size_t i = 0; name.size == 0 && i < view->stages_count; i++) {
        if (!is_finished(view->stages[i])) {
            add_stage(json_append_object(stages), faults, n, view, view->stages[i],
                    MONITOR_ANSWER_ROWS_MAX / view->stages_count);
        }
    }
    monitor_crashed_programs_answer(json_add_array(object, "crashed_programs"), n);
    groups = json_add_array(object, "groups");
    for (size_t i = 0; i < view->groups_count; i++) {
        if (name.size == 0 || bytes_equal_text(name, view->groups[i].name)) {
            monitor_group_answer(json_append_object(groups), faults, n, &view->groups[i]);
        }
    }
    return json_finish(object);
}
