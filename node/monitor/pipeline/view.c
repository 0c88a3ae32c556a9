#include "node/monitor/pipeline/view.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/wire/reason.h"

struct pipeline_view *pipeline_view_new(uint64_t now_ms)
{
    struct pipeline_view *view = xcalloc(1, sizeof(*view));

    view->began_ms = now_ms;
    return view;
}

static void free_text(struct bytes text)
{
    if (text.size > 0) {
        free((void *)(uintptr_t)text.data);
    }
}

static void free_sink(const struct pipeline_sink *sink)
{
    free_text(sink->kind);
    free_text(sink->to);
    free_text(sink->directory);
    free_text(sink->error);
}

static void free_stage(struct pipeline_stage *stage)
{
    for (size_t i = 0; i < stage->sinks_count; i++) {
        free_sink(&stage->sinks[i]);
    }
    free(stage->sinks);
    free(stage->sources);
    free(stage->nodes);
    free(stage);
}

void pipeline_view_free(struct pipeline_view *view)
{
    for (size_t i = 0; i < view->stages_count; i++) {
        free_stage(view->stages[i]);
    }
    free(view->members);
    free(view);
}

/* Returns the index of the first stage whose name is not less than `name`. */
static size_t lower_bound(const struct pipeline_view *view, struct bytes name)
{
    size_t low = 0;
    size_t high = view->stages_count;

    while (low < high) {
        size_t middle = low + (high - low) / 2;

        if (bytes_compare(bytes_text(view->stages[middle]->name), name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct pipeline_stage *pipeline_view_find(const struct pipeline_view *view, struct bytes name)
{
    size_t at = lower_bound(view, name);

    return at < view->stages_count && bytes_equal_text(name, view->stages[at]->name)
                   ? view->stages[at]
                   : NULL;
}

struct pipeline_stage *pipeline_view_stage(struct pipeline_view *view, struct bytes name)
{
    struct pipeline_stage *stage = pipeline_view_find(view, name);
    size_t at = view->stages_count;

    if (stage != NULL || !shuffle_wire_is_stage(name)) {
        return stage;
    }
    if (view->stages_count == PIPELINE_STAGES_MAX) {
        view->is_truncated = true;
        return NULL;
    }
    for (size_t place = lower_bound(view, name); at > place; at--) {
        view->stages[at] = view->stages[at - 1];
    }
    stage = xcalloc(1, sizeof(*stage));
    memcpy(stage->name, name.data, name.size);
    view->stages[at] = stage;
    view->stages_count++;
    return stage;
}

static void add_saturating(uint64_t *sum, uint64_t value)
{
    *sum = value > UINT64_MAX - *sum ? UINT64_MAX : *sum + value;
}

/* Makes room for one more item. An array is full whenever its length is 0 or a power of two. */
static void *grow(void *items, size_t count, size_t item_bytes)
{
    return (count & (count - 1)) == 0 ? xreallocarray(items, MAX(2 * count, 1), item_bytes) : items;
}

void pipeline_view_add_member(struct pipeline_view *view, uint64_t id)
{
    assert(view->members_count == 0 || view->members[view->members_count - 1].id < id);
    view->members = grow(view->members, view->members_count, sizeof(view->members[0]));
    view->members[view->members_count++] = (struct pipeline_member){.id = id};
}

struct pipeline_member *pipeline_view_member(const struct pipeline_view *view, uint64_t id)
{
    size_t at = sort_position(
            &id, view->members, view->members_count, sizeof(view->members[0]), sort_compare_id);

    return at < view->members_count && view->members[at].id == id ? &view->members[at] : NULL;
}

void pipeline_view_add_node(
        struct pipeline_view *view, struct pipeline_stage *stage, const struct pipeline_node *node)
{
    const uint64_t identity[] = {node->id, node->generation};

    add_saturating(&stage->total.sources, node->sources);
    add_saturating(&stage->total.sinks, node->sinks);
    add_saturating(&stage->total.records_in, node->records_in);
    add_saturating(&stage->total.records_out, node->records_out);
    stage->counters_id ^= hash_words(identity, COUNT_OF(identity));
    if (view->node_rows == PIPELINE_NODE_ROWS_MAX) {
        stage->rows_left_out++;
        return;
    }
    stage->nodes = grow(stage->nodes, stage->nodes_count, sizeof(*node));
    stage->nodes[stage->nodes_count++] = *node;
    view->node_rows++;
}

struct bytes pipeline_cut_text(struct bytes text)
{
    return bytes_trim_partial_utf8(bytes_of(text.data, MIN(text.size, PIPELINE_TEXT_BYTES - 1)));
}

static struct bytes copy_text(struct bytes text)
{
    text = pipeline_cut_text(text);
    return text.size == 0 ? bytes_text("")
                          : bytes_of(memcpy(xmalloc(text.size), text.data, text.size), text.size);
}

bool pipeline_sink_needs_attention(const struct pipeline_sink *sink)
{
    return sink->backlog.batches > 0 || sink->error.size > 0 || sink->failed_records > 0 ||
           sink->is_missing;
}

static void add_backlog(struct pipeline_stage *stage, const struct pipeline_sink *sink)
{
    add_saturating(&stage->backlog.batches, sink->backlog.batches);
    add_saturating(&stage->backlog.bytes, sink->backlog.bytes);
    stage->backlog.oldest_ms = MAX(stage->backlog.oldest_ms, sink->backlog.oldest_ms);
    stage->has_unknown_backlog |= !sink->has_backlog;
    stage->has_failed_records |= sink->has_failed_records;
    add_saturating(&stage->failed_records, sink->failed_records);
}

void pipeline_view_add_sink(
        struct pipeline_view *view, struct pipeline_stage *stage, const struct pipeline_sink *sink)
{
    size_t limit = pipeline_sink_needs_attention(sink) ? PIPELINE_SINK_ROWS_MAX
                                                       : PIPELINE_SINK_ROWS_MAX / 4 * 3;
    struct pipeline_sink *copy;

    if (sink->is_database) {
        stage->has_database = true;
        stage->has_database_worker |= !sink->is_stale;
    } else if (!sink->is_standby) {
        add_backlog(stage, sink);
    }
    if (view->sink_rows >= limit) {
        stage->rows_left_out++;
        view->is_truncated |= pipeline_sink_needs_attention(sink);
        return;
    }
    stage->sinks = grow(stage->sinks, stage->sinks_count, sizeof(*sink));
    copy = &stage->sinks[stage->sinks_count++];
    *copy = *sink;
    copy->kind = copy_text(sink->kind);
    copy->to = copy_text(sink->to);
    copy->directory = copy_text(sink->directory);
    copy->error = copy_text(sink->error);
    view->sink_rows++;
}

static bool has_measured(const struct pipeline_sink *sink, uint64_t tables)
{
    return sink->is_database && (sink->has_backlog || sink->has_failed_records) &&
           node_may_be_same_tables(sink->tables, tables);
}

/* A running worker reports every change, so its report is newer than that of a stopped worker. */
static const struct pipeline_sink *find_newest(const struct pipeline_stage *stage, uint64_t tables)
{
    static const struct pipeline_sink none = {.age_ms = UINT64_MAX, .is_stale = true};
    const struct pipeline_sink *newest = &none;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        const struct pipeline_sink *sink = &stage->sinks[i];

        if (has_measured(sink, tables) &&
                (sink->is_stale == newest->is_stale ? sink->age_ms <= newest->age_ms
                                                    : newest->is_stale)) {
            newest = sink;
        }
    }
    return newest;
}

void pipeline_view_add_database(struct pipeline_stage *stage, uint64_t tables)
{
    const struct pipeline_sink *newest_row = find_newest(stage, tables);
    const struct pipeline_sink newest = *newest_row;
    size_t kept = 0;

    add_backlog(stage, &newest);
    stage->has_unknown_backlog |= newest.is_stale && newest.backlog.batches > 0;
    for (size_t i = 0; i < stage->sinks_count; i++) {
        struct pipeline_sink sink = stage->sinks[i];
        bool is_newest = &stage->sinks[i] == newest_row;

        if (!is_newest && has_measured(&sink, tables != 0 ? tables : newest.tables)) {
            sink.has_backlog &= !sink.is_stale;
            sink.backlog = sink.is_stale ? (struct pipeline_backlog){0} : newest.backlog;
            sink.failed_records = sink.is_stale ? 0 : newest.failed_records;
        } else if (!is_newest && sink.is_database && sink.is_stale &&
                   (sink.backlog.batches > 0 || sink.failed_records > 0)) {
            add_backlog(stage, &sink); /* The stage has moved, and left these records behind. */
        }
        if (sink.is_database && sink.is_stale && !pipeline_sink_needs_attention(&sink) &&
                (!is_newest || sink.has_backlog)) {
            free_sink(&sink);
        } else {
            stage->sinks[kept++] = sink;
        }
    }
    stage->sinks_count = kept;
}

void pipeline_view_note_wait(struct pipeline_stage *stage, uint64_t node, uint64_t duration_ms,
        struct shuffle_wire_reason reason, struct bytes text)
{
    struct pipeline_wait *wait = &stage->wait;
    bool is_link = reason.code == SHUFFLE_WAIT_DISCONNECTED;
    bool has_link = wait->reason.code == SHUFFLE_WAIT_DISCONNECTED;
    bool is_longer = duration_ms > wait->duration_ms;

    if (wait->node == 0 || (is_link == has_link ? is_longer : is_link)) {
        wait->node = node;
        wait->reason = reason;
        (void)snprintf(
                wait->text, sizeof(wait->text), "%.*s", (int)text.size, (const char *)text.data);
    }
    if (is_longer) {
        wait->duration_ms = duration_ms;
    }
}
