#include "node/monitor/stages/view.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "node/admission/workers.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/wire/reason.h"

struct monitor_view *monitor_view_new(uint64_t now_ms)
{
    struct monitor_view *view = xcalloc(1, sizeof(*view));

    view->began_ms = now_ms;
    return view;
}

static void free_stage(struct monitor_stage *stage)
{
    for (size_t i = 0; i < stage->sinks_count; i++) {
        rows_free_texts(request_report_fields, &stage->sinks[i].report);
    }
    for (size_t i = 0; i < stage->sources_count; i++) {
        rows_free_texts(rows_source_fields, &stage->sources[i]);
    }
    free(stage->sinks);
    free(stage->sources);
    free(stage->peers);
    free(stage->nodes);
    free(stage);
}

void monitor_view_free(struct monitor_view *view)
{
    for (size_t i = 0; i < view->stages_count; i++) {
        free_stage(view->stages[i]);
    }
    for (size_t i = 0; i < view->groups_count; i++) {
        free(view->groups[i].members);
    }
    free(view->members);
    free(view);
}

static int compare_to_name(const void *name, const void *item)
{
    const struct monitor_stage *const *stage = item;

    return bytes_compare(*(const struct bytes *)name, bytes_text((*stage)->name));
}

/* Returns the index of the first stage whose name is not less than `name`. */
static size_t lower_bound(const struct monitor_view *view, struct bytes name)
{
    return sort_position(
            &name, view->stages, view->stages_count, sizeof(*view->stages), compare_to_name);
}

struct monitor_stage *monitor_view_find(const struct monitor_view *view, struct bytes name)
{
    size_t at = lower_bound(view, name);

    return at < view->stages_count && bytes_equal_text(name, view->stages[at]->name)
                   ? view->stages[at]
                   : NULL;
}

struct monitor_stage *monitor_view_stage(struct monitor_view *view, struct bytes name)
{
    struct monitor_stage *stage = monitor_view_find(view, name);
    size_t at = lower_bound(view, name);

    if (stage != NULL || !shuffle_wire_is_stage(name)) {
        return stage;
    }
    if (view->stages_count == MONITOR_STAGES_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    stage = xcalloc(1, sizeof(*stage));
    memcpy(stage->name, name.data, name.size);
    stage->last_read_ms = ROW_UNKNOWN;
    stage->last_alignment_ms = ROW_UNKNOWN;
    row_fill(request_report_fields, ROW_TOTAL | ROW_WORK, &stage->reported, ROW_UNKNOWN);
    array_insert(view->stages, &view->stages_count, at, sizeof(*view->stages));
    view->stages[at] = stage;
    return stage;
}

struct monitor_group *monitor_view_find_group(const struct monitor_view *view, struct bytes name)
{
    return array_find_text(view->groups, view->groups_count, sizeof(*view->groups), name);
}

struct monitor_group *monitor_view_group(struct monitor_view *view, struct bytes name)
{
    struct monitor_group *group = monitor_view_find_group(view, name);

    if (group != NULL) {
        return group;
    }
    if (!shuffle_wire_is_stage(name) || view->groups_count == MONITOR_GROUPS_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    group = &view->groups[view->groups_count++];
    memcpy(group->name, name.data, name.size);
    group->crashed_ms = ROW_UNKNOWN;
    return group;
}

void monitor_view_add_member(struct monitor_view *view, uint64_t id)
{
    assert(view->members_count == 0 || view->members[view->members_count - 1].id < id);
    *ARRAY_PUSH(view->members, view->members_count) = (struct monitor_member){.id = id};
}

struct monitor_member *monitor_view_member(const struct monitor_view *view, uint64_t id)
{
    return sort_find_id(view->members, view->members_count, sizeof(*view->members), id);
}

void monitor_view_add_node(
        struct monitor_view *view, struct monitor_stage *stage, const struct monitor_node *node)
{
    const uint64_t identity[] = {node->id, node->generation};

    row_merge(rows_stage_fields, ROW_TOTAL, &stage->total, &node->counters);
    stage->counters_id ^= hash_words(identity, COUNT_OF(identity));
    if (view->node_rows == MONITOR_NODE_ROWS_MAX) {
        stage->rows_left_out++;
        return;
    }
    *ARRAY_PUSH(stage->nodes, stage->nodes_count) = *node;
    view->node_rows++;
}

struct bytes monitor_cut_text(struct bytes text)
{
    return bytes_shorten_utf8(text, MONITOR_TEXT_BYTES - 1);
}

struct monitor_sink monitor_sink_of(uint64_t node, enum monitor_presence presence)
{
    struct monitor_sink sink = {
            .node = node, .presence = presence, .report = request_report_empty()};

    row_fill(request_report_fields, ROW_BACKLOG, &sink.report, 0);
    return sink;
}

bool monitor_sink_needs_attention(const struct monitor_sink *sink)
{
    return node_report_holds_records(&sink->report) || sink->report.error.size > 0 ||
           sink->is_missing;
}

static void add_backlog(struct monitor_stage *stage, const struct monitor_sink *sink)
{
    row_merge(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &stage->reported, &sink->report);
    stage->has_unknown_backlog |= !sink->has_backlog;
}

void monitor_view_add_sink(
        struct monitor_view *view, struct monitor_stage *stage, const struct monitor_sink *sink)
{
    size_t limit = monitor_sink_needs_attention(sink) ? MONITOR_SINK_ROWS_MAX
                                                      : MONITOR_SINK_ROWS_MAX / 4 * 3;
    struct monitor_sink *copy;

    stage->has_unknown_work |=
            !sink->is_stale && sink->report.progress.processed_per_minute == ROW_UNKNOWN;
    if (sink->is_database) {
        row_merge(request_report_fields, ROW_WORK, &stage->reported, &sink->report);
        stage->has_database = true;
        stage->has_database_worker |= !sink->is_stale;
    } else if (!sink->is_standby) {
        add_backlog(stage, sink);
    }
    if (view->sink_rows >= limit) {
        stage->rows_left_out++;
        view->is_truncated |= monitor_sink_needs_attention(sink);
        return;
    }
    copy = ARRAY_PUSH(stage->sinks, stage->sinks_count);
    *copy = *sink;
    rows_copy_texts(request_report_fields, &copy->report, MONITOR_TEXT_BYTES - 1);
    view->sink_rows++;
}

static bool has_measured(const struct monitor_sink *sink, uint64_t tables)
{
    return sink->is_database &&
           (sink->has_backlog || sink->report.progress.failed_records != ROW_UNKNOWN) &&
           node_may_be_same_tables(row_known_or_zero(sink->report.destination), tables);
}

/* A running worker reports every change, so its report is newer than that of a stopped worker. */
static const struct monitor_sink *find_newest(const struct monitor_stage *stage, uint64_t tables)
{
    static const struct monitor_sink none = {.age_ms = UINT64_MAX, .is_stale = true};
    const struct monitor_sink *newest = &none;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct monitor_sink *sink = &stage->sinks[i];

        if (has_measured(sink, tables) &&
                (sink->is_stale == newest->is_stale ? sink->age_ms <= newest->age_ms
                                                    : newest->is_stale)) {
            newest = sink;
        }
    }
    return newest;
}

void monitor_view_add_database(struct monitor_stage *stage, uint64_t tables)
{
    const struct monitor_sink *newest_row = find_newest(stage, tables);
    const struct monitor_sink newest =
            newest_row->is_database ? *newest_row : monitor_sink_of(0, MONITOR_ANSWERED);
    size_t kept = 0;

    if (stage->has_unknown_work) {
        row_fill(request_report_fields, ROW_WORK, &stage->reported, ROW_UNKNOWN);
    }
    add_backlog(stage, &newest);
    stage->has_unknown_backlog |= newest.is_stale && newest.report.progress.batches > 0;
    for (size_t i = 0; i < stage->sinks_count; i++) {
        struct monitor_sink sink = stage->sinks[i];
        bool is_newest = &stage->sinks[i] == newest_row;

        if (!is_newest &&
                has_measured(&sink,
                        tables != 0 ? tables : row_known_or_zero(newest.report.destination))) {
            sink.has_backlog &= !sink.is_stale;
            row_fill(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &sink.report, 0);
            if (!sink.is_stale) {
                row_merge(request_report_fields, ROW_BACKLOG | ROW_TOTAL, &sink.report,
                        &newest.report);
            }
        } else if (!is_newest && sink.is_database && sink.is_stale &&
                   node_report_holds_records(&sink.report)) {
            add_backlog(stage, &sink); /* The stage has moved, and left these records behind. */
        }
        if (sink.is_database && sink.is_stale && !monitor_sink_needs_attention(&sink) &&
                (!is_newest || sink.has_backlog)) {
            rows_free_texts(request_report_fields, &sink.report);
        } else {
            stage->sinks[kept++] = sink;
        }
    }
    stage->sinks_count = kept;
}

bool monitor_knows_backlog(const struct monitor_stage *stage)
{
    return stage->is_exactly_once &&
           (!stage->has_unknown_backlog || stage->reported.progress.batches > 0);
}

uint64_t monitor_remaining_ms(const struct monitor_stage *stage)
{
    const struct request_progress *p = &stage->reported.progress;
    uint64_t processed = row_known_or_zero(p->processed_per_minute);

    if (row_known_or_zero(p->delay_ms) < MONITOR_LONG_WAIT_MS ||
            processed <= p->stored_per_minute || p->waiting_records >= ROW_UNKNOWN / 60000) {
        return ROW_UNKNOWN;
    }
    return p->waiting_records * 60000 / (processed - p->stored_per_minute);
}

struct source_row *monitor_find_source(const struct monitor_stage *stage, struct bytes name)
{
    for (size_t i = 0; i < stage->sources_count; i++) {
        struct source_row *source = &stage->sources[i];

        if (source->state != NODE_SOURCE_STANDBY && bytes_equal(name, source->name)) {
            return source;
        }
    }
    return NULL;
}

/* Several nodes report a source whose node has died, and they may disagree for a moment after it
 * has returned. */
void monitor_view_add_source(
        struct monitor_view *view, struct monitor_stage *stage, const struct source_row *source)
{
    struct source_row *copy =
            source->state == NODE_SOURCE_STANDBY ? NULL : monitor_find_source(stage, source->name);

    if (copy != NULL && source->state <= copy->state) {
        return;
    }
    if (copy != NULL) {
        rows_free_texts(rows_source_fields, copy);
    } else if (view->source_rows < MONITOR_SOURCE_ROWS_MAX) {
        copy = ARRAY_PUSH(stage->sources, stage->sources_count);
        view->source_rows++;
    } else {
        view->is_truncated = true;
        return;
    }
    *copy = *source;
    rows_copy_texts(rows_source_fields, copy, MONITOR_TEXT_BYTES - 1);
}

const struct source_row *monitor_find_faulty_source(const struct monitor_stage *stage)
{
    const struct source_row *found = NULL;

    for (size_t i = 0; i < stage->sources_count; i++) {
        const struct source_row *source = &stage->sources[i];

        if (source->state == NODE_SOURCE_CRASHED) {
            return source;
        }
        found = found == NULL && source->error.size > 0 ? source : found;
    }
    return found;
}

bool monitor_is_broken_link(struct shuffle_wire_reason reason)
{
    return reason.code == SHUFFLE_WAIT_DISCONNECTED ||
           reason.code == SHUFFLE_WAIT_SINK_UNREACHABLE ||
           reason.code == SHUFFLE_WAIT_NETWORK_STUCK;
}

void monitor_view_note_wait(struct monitor_stage *stage, uint64_t node, uint64_t duration_ms,
        struct shuffle_wire_reason reason, struct bytes text)
{
    struct monitor_wait *wait = &stage->wait;
    bool is_link = monitor_is_broken_link(reason);
    bool has_link = monitor_is_broken_link(wait->reason);
    bool is_longer = duration_ms > wait->duration_ms;

    if (wait->node == 0 || (is_link == has_link ? is_longer : is_link)) {
        wait->node = node;
        wait->reason = reason;
        (void)format_shortened(text, wait->text, sizeof(wait->text));
    }
    if (is_longer) {
        wait->duration_ms = duration_ms;
    }
}

struct monitor_peer *monitor_find_peer(const struct monitor_stage *stage, uint64_t node)
{
    return sort_find_id(stage->peers, stage->peers_count, sizeof(*stage->peers), node);
}

struct monitor_peer *monitor_peer_of(
        struct monitor_view *view, struct monitor_stage *stage, uint64_t node)
{
    size_t at = sort_position(
            &node, stage->peers, stage->peers_count, sizeof(*stage->peers), sort_compare_id);

    if (at < stage->peers_count && stage->peers[at].node == node) {
        return &stage->peers[at];
    }
    if (view->peer_rows == MONITOR_PEER_ROWS_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    view->peer_rows++;
    *ARRAY_PUSH_AT(stage->peers, stage->peers_count, at) = (struct monitor_peer){.node = node,
            .records_in = ROW_UNKNOWN,
            .records_out = ROW_UNKNOWN,
            .taken_per_minute = ROW_UNKNOWN,
            .alignment_ms = ROW_UNKNOWN,
            .lost_ms = ROW_UNKNOWN,
            .crashed.age_ms = ROW_UNKNOWN};
    return &stage->peers[at];
}
