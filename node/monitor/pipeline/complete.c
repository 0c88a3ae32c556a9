#include "node/monitor/pipeline/complete.h"

#include <stdlib.h>

#include "base/sort.h"
#include "node/admission/destinations.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/pipeline/backlog_gossip_json.h"
#include "node/monitor/pipeline/peer_states.h"
#include "node/monitor/pipeline/summary_json.h"

enum pipeline_presence pipeline_presence_of(
        const struct node *n, const struct pipeline_view *view, uint64_t id)
{
    const struct pipeline_member *asked = pipeline_view_member(view, id);
    const struct gossip_member *m;

    if (id == 0 || id == n->options.id || (asked != NULL && asked->has_answered)) {
        return PIPELINE_ANSWERED;
    }
    m = node_member(n, id);
    if (m != NULL && node_member_has_left(m)) {
        return PIPELINE_LEFT;
    }
    return m != NULL && gossip_member_is_live(m) ? PIPELINE_SILENT : PIPELINE_DEAD;
}

/* --- nodes that did not answer --- */

/* Adds a sink that a member has announced, unless the member has also gossiped a report, which is
 * then the last row of the stage. */
static void add_announced_sink(struct pipeline_view *view, uint64_t node,
        enum pipeline_presence presence, const struct shuffle_member_sink *announced)
{
    struct pipeline_sink sink = pipeline_sink_of(node, presence);
    struct pipeline_stage *stage;

    if (presence != PIPELINE_SILENT && !announced->commits) {
        return; /* An at-most-once sink leaves nothing behind. */
    }
    stage = pipeline_view_stage(view, announced->stage);
    if (stage == NULL || (presence != PIPELINE_SILENT && stage->has_database_worker)) {
        return; /* The other workers of a database take over a worker's batches. */
    }
    stage->is_exactly_once |= announced->commits;
    if (stage->sinks_count == 0 || stage->sinks[stage->sinks_count - 1].node != node) {
        sink.is_stale = presence != PIPELINE_SILENT;
        pipeline_view_add_sink(view, stage, &sink);
    }
}

static void add_absent_members(struct pipeline_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;
        enum pipeline_presence presence = pipeline_presence_of(n, view, m->id);

        if (presence == PIPELINE_ANSWERED || node_member(n, m->id) == NULL) {
            continue;
        }
        pipeline_summary_read_gossip(view, n, m->id, presence);
        for (size_t k = 0; k < m->sinks_count; k++) {
            if (presence == PIPELINE_SILENT ||
                    !node_has_forgotten_stage(n, node_member(n, m->id), m->sinks[k].stage)) {
                add_announced_sink(view, m->id, presence, &m->sinks[k]);
            }
        }
    }
}

/* --- partitions --- */

static struct pipeline_sink *find_report(
        const struct pipeline_stage *stage, const struct shuffle_partition *partition)
{
    struct pipeline_sink *found = NULL;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        struct pipeline_sink *sink = &stage->sinks[i];

        if (sink->is_standby || sink->report.progress.partition != partition->index) {
            continue;
        }
        /* A running worker has precedence, even if its claim has not been granted yet. */
        if (!sink->is_stale) {
            return sink;
        }
        found = sink->node == partition->holder.node ? sink : found;
    }
    return found;
}

/* Makes sure that a partition without a worker, or with an unreachable one, has a row. The
 * partitions of a finished job are free too, but nobody misses them. */
static void add_partition(struct pipeline_view *view, const struct node *n,
        struct pipeline_stage *stage, const struct shuffle_partition *partition)
{
    enum pipeline_presence presence = pipeline_presence_of(n, view, partition->holder.node);
    bool is_running = presence == PIPELINE_ANSWERED || presence == PIPELINE_SILENT;
    bool is_held = partition->holder.number != 0 && is_running;
    bool is_missing = !is_held && stage->wait.node != 0;
    struct pipeline_sink *report = find_report(stage, partition);

    if (report != NULL) {
        report->is_missing = is_missing && report->is_stale;
    } else if (is_missing || presence == PIPELINE_DEAD ||
               (is_held && presence == PIPELINE_SILENT)) {
        struct pipeline_sink sink = pipeline_sink_of(partition->holder.node, presence);

        sink.report.progress.partition = partition->index;
        sink.is_missing = is_missing;
        sink.is_stale = !is_held;
        pipeline_view_add_sink(view, stage, &sink);
    }
}

static void add_decided_stages(struct pipeline_view *view, const struct node *n)
{
    const struct shuffle_partitions *table = &n->commit.decided.partitions.entries;
    struct pipeline_stage *stage;

    for (size_t i = 0; i < n->commit.decided.placements_count; i++) {
        struct bytes name = bytes_text(n->commit.decided.placements[i].stage);

        /* A forgotten stage keeps its placement, which is no reason to list it. */
        if (node_has_forgotten_stage(n, NULL, name) && pipeline_view_find(view, name) == NULL) {
            continue;
        }
        stage = pipeline_view_stage(view, name);
        if (stage != NULL) {
            stage->is_exactly_once = true;
        }
    }
    for (size_t i = 0; i < table->count; i++) {
        stage = pipeline_view_stage(view, bytes_text(table->items[i].stage));
        if (stage != NULL) {
            stage->is_exactly_once = true;
            stage->partitions = table->items[i].count;
            add_partition(view, n, stage, &table->items[i]);
        }
    }
}

/* The nodes of a stage may be the very nodes that this node cannot query. The leader's reports show
 * such a broken link. */
static void add_broken_links(struct pipeline_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->commit.waiting.count; i++) {
        const struct stage_reason *wait = &n->commit.waiting.items[i];
        struct pipeline_stage *stage = wait->code == SHUFFLE_WAIT_DISCONNECTED
                                               ? pipeline_view_stage(view, wait->stage)
                                               : NULL;

        if (stage != NULL) {
            pipeline_view_note_wait(stage, n->options.id, n->now_ms - wait->since_ms,
                    (struct shuffle_wire_reason){wait->code, wait->node}, wait->text);
        }
    }
}

/* Reports do not survive a restart of their node, but a stage's destination does. The delay lets
 * running workers reconnect. */
static void add_stages_without_workers(struct pipeline_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        const struct node_destination *d = &n->destinations.items[i];
        struct pipeline_stage *stage;

        if (d->claim.is_held && !d->has_workers &&
                n->now_ms >= d->seen_ms + PIPELINE_COMMIT_WAIT_MS &&
                (stage = pipeline_view_stage(view, bytes_text(d->stage))) != NULL) {
            stage->is_exactly_once = true;
            stage->lacks_workers = true;
        }
    }
}

/* --- order --- */

/* Sorts by partition, node, directory and worker, so that rows keep their places. */
static int compare_sinks(const void *a, const void *b)
{
    const struct pipeline_sink *left = a;
    const struct pipeline_sink *right = b;
    uint64_t left_partition = left->report.progress.partition;
    uint64_t right_partition = right->report.progress.partition;
    uint64_t left_worker = row_known_or_zero(left->report.worker);
    uint64_t right_worker = row_known_or_zero(right->report.worker);

    if (left_partition != right_partition) {
        return left_partition < right_partition ? -1 : 1;
    }
    if (left->node != right->node) {
        return left->node < right->node ? -1 : 1;
    }
    if (bytes_equal(left->report.directory, right->report.directory)) {
        return (left_worker > right_worker) - (left_worker < right_worker);
    }
    return bytes_compare(left->report.directory, right->report.directory);
}

void pipeline_complete(struct pipeline_view *view, const struct node *n)
{
    add_absent_members(view, n);
    add_decided_stages(view, n);
    add_broken_links(view, n);
    add_stages_without_workers(view, n);
    pipeline_peers_complete(view, n);
    for (size_t i = 0; i < view->stages_count; i++) {
        struct pipeline_stage *stage = view->stages[i];
        const struct node_destination *d = node_find_destination(n, bytes_text(stage->name));

        stage->has_database |= d != NULL;
        if (stage->has_database) {
            pipeline_view_add_database(stage, d != NULL ? d->claim.tables : 0);
        }
        if (stage->nodes_count > 0) {
            qsort(stage->nodes, stage->nodes_count, sizeof(stage->nodes[0]), sort_compare_id);
        }
        if (stage->sinks_count > 0) {
            qsort(stage->sinks, stage->sinks_count, sizeof(stage->sinks[0]), compare_sinks);
        }
    }
}
