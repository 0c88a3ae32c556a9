#include "node/monitor/stages/gather.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "node/admission/destinations.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/stages/backlog_gossip_json.h"
#include "node/monitor/stages/peer_states.h"
#include "node/monitor/stages/summary_json.h"

struct query {
    uint64_t peer;
    uint64_t until_ms;
};

struct node_gathering {
    struct monitor_view *view;
    uint64_t number; /* The number of all its queries. */
    size_t asked_count; /* The members of the view are asked in order. */
    struct query queries[NODE_GATHER_QUERIES_MAX]; /* The outstanding queries, oldest first. */
    size_t queries_count;
    node_gathered *done[NODE_GATHER_PURPOSES]; /* NULL where the view is not needed. */
};

enum monitor_presence monitor_presence_of(
        const struct node *n, const struct monitor_view *view, uint64_t id)
{
    const struct monitor_member *asked = monitor_view_member(view, id);
    const struct gossip_member *m;

    if (id == 0 || id == n->options.id || (asked != NULL && asked->has_answered)) {
        return MONITOR_ANSWERED;
    }
    m = node_member(n, id);
    if (m != NULL && node_member_has_left(m)) {
        return MONITOR_LEFT;
    }
    return m != NULL && gossip_member_is_live(m) ? MONITOR_SILENT : MONITOR_DEAD;
}

/* --- nodes that did not answer --- */

/* Adds a sink that a member has announced, unless the member has also gossiped a report, which is
 * then the last row of the stage. */
static void add_announced_sink(struct monitor_view *view, uint64_t node,
        enum monitor_presence presence, const struct shuffle_member_sink *announced)
{
    struct monitor_sink sink = monitor_sink_of(node, presence);
    struct monitor_stage *stage;

    if (presence != MONITOR_SILENT && !announced->commits) {
        return; /* An at-most-once sink leaves nothing behind. */
    }
    stage = monitor_view_stage(view, announced->stage);
    if (stage == NULL || (presence != MONITOR_SILENT && stage->has_database_worker)) {
        return; /* The other workers of a database take over a worker's batches. */
    }
    stage->is_exactly_once |= announced->commits;
    if (stage->sinks_count == 0 || stage->sinks[stage->sinks_count - 1].node != node) {
        sink.is_stale = presence != MONITOR_SILENT;
        monitor_view_add_sink(view, stage, &sink);
    }
}

static void add_absent_members(struct monitor_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;
        enum monitor_presence presence = monitor_presence_of(n, view, m->id);

        if (presence == MONITOR_ANSWERED || node_member(n, m->id) == NULL) {
            continue;
        }
        monitor_summary_read_gossip(view, n, m->id, presence);
        for (size_t k = 0; k < m->sinks_count; k++) {
            if (presence == MONITOR_SILENT ||
                    !node_has_forgotten_stage(n, node_member(n, m->id), m->sinks[k].stage)) {
                add_announced_sink(view, m->id, presence, &m->sinks[k]);
            }
        }
    }
}

/* --- partitions --- */

static struct monitor_sink *find_report(
        const struct monitor_stage *stage, const struct shuffle_partition *partition)
{
    struct monitor_sink *found = NULL;

    for (size_t i = 0; i < stage->sinks_count; i++) {
        struct monitor_sink *sink = &stage->sinks[i];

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
static void add_partition(struct monitor_view *view, const struct node *n,
        struct monitor_stage *stage, const struct shuffle_partition *partition)
{
    enum monitor_presence presence = monitor_presence_of(n, view, partition->holder.node);
    bool is_running = presence == MONITOR_ANSWERED || presence == MONITOR_SILENT;
    bool is_held = partition->holder.number != 0 && is_running;
    bool is_missing = !is_held && stage->wait.node != 0;
    struct monitor_sink *report = find_report(stage, partition);

    if (report != NULL) {
        report->is_missing = is_missing && report->is_stale;
    } else if (is_missing || presence == MONITOR_DEAD || (is_held && presence == MONITOR_SILENT)) {
        struct monitor_sink sink = monitor_sink_of(partition->holder.node, presence);

        sink.report.progress.partition = partition->index;
        sink.is_missing = is_missing;
        sink.is_stale = !is_held;
        monitor_view_add_sink(view, stage, &sink);
    }
}

static void add_decided_stages(struct monitor_view *view, const struct node *n)
{
    const struct shuffle_partitions *table = &n->commit.decided.partitions.entries;
    struct monitor_stage *stage;

    for (size_t i = 0; i < n->commit.decided.placements_count; i++) {
        struct bytes name = bytes_text(n->commit.decided.placements[i].stage);

        /* A forgotten stage keeps its placement, which is no reason to list it. */
        if (node_has_forgotten_stage(n, NULL, name) && monitor_view_find(view, name) == NULL) {
            continue;
        }
        stage = monitor_view_stage(view, name);
        if (stage != NULL) {
            stage->is_exactly_once = true;
        }
    }
    for (size_t i = 0; i < table->count; i++) {
        stage = monitor_view_stage(view, bytes_text(table->items[i].stage));
        if (stage != NULL) {
            stage->is_exactly_once = true;
            stage->partitions = table->items[i].count;
            add_partition(view, n, stage, &table->items[i]);
        }
    }
}

/* The nodes of a stage may be the very nodes that this node cannot query. The leader's reports show
 * such a broken link. */
static void add_broken_links(struct monitor_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->commit.waiting.count; i++) {
        const struct stage_reason *wait = &n->commit.waiting.items[i];
        struct monitor_stage *stage = wait->code == SHUFFLE_WAIT_DISCONNECTED
                                              ? monitor_view_stage(view, wait->stage)
                                              : NULL;

        if (stage != NULL) {
            monitor_view_note_wait(stage, n->options.id, n->now_ms - wait->since_ms,
                    (struct shuffle_wire_reason){wait->code, wait->node}, wait->text);
        }
    }
}

/* Reports do not survive a restart of their node, but a stage's destination does. The delay lets
 * running workers reconnect. */
static void add_stages_without_workers(struct monitor_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        const struct node_destination *d = &n->destinations.items[i];
        struct monitor_stage *stage;

        if (d->assignment.is_held && !d->has_workers &&
                n->now_ms >= d->seen_ms + MONITOR_COMMIT_WAIT_MS &&
                (stage = monitor_view_stage(view, bytes_text(d->stage))) != NULL) {
            stage->is_exactly_once = true;
            stage->lacks_workers = true;
        }
    }
}

/* --- order --- */

/* Sorts by partition, node, directory and worker, so that rows keep their places. */
static int compare_sinks(const void *a, const void *b)
{
    const struct monitor_sink *left = a;
    const struct monitor_sink *right = b;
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

void monitor_complete(struct monitor_view *view, const struct node *n)
{
    add_absent_members(view, n);
    add_decided_stages(view, n);
    add_broken_links(view, n);
    add_stages_without_workers(view, n);
    monitor_peers_complete(view, n);
    for (size_t i = 0; i < view->stages_count; i++) {
        struct monitor_stage *stage = view->stages[i];
        const struct node_destination *d = node_find_destination(n, bytes_text(stage->name));

        stage->has_database |= d != NULL;
        if (stage->has_database) {
            monitor_view_add_database(stage, d != NULL ? d->assignment.tables : 0);
        }
        if (stage->nodes_count > 0) {
            qsort(stage->nodes, stage->nodes_count, sizeof(stage->nodes[0]), sort_compare_id);
        }
        if (stage->sinks_count > 0) {
            qsort(stage->sinks, stage->sinks_count, sizeof(stage->sinks[0]), compare_sinks);
        }
    }
}

/* --- queries --- */

static void begin(struct node *n)
{
    struct node_gathering *g = xcalloc(1, sizeof(*g));
    char *own = monitor_summary_write(n, SIZE_MAX);

    g->view = monitor_view_new(n->now_ms);
    g->number = NODE_QUERY_SUMMARY | ++n->gatherings_count;
    (void)monitor_summary_read(g->view, n->options.id, bytes_text(own));
    free(own);
    for (size_t i = 0; i < n->streams.members.count; i++) {
        const struct shuffle_member *m = &n->streams.members.items[i].facts;

        if (m->speaks_weft && monitor_presence_of(n, g->view, m->id) == MONITOR_SILENT) {
            monitor_view_add_member(g->view, m->id);
        }
    }
    n->gathering = g;
}

void node_gathering_close(struct node *n)
{
    if (n->gathering != NULL) {
        monitor_view_free(n->gathering->view);
        free(n->gathering);
        n->gathering = NULL;
    }
}

static void finish(struct node *n)
{
    struct node_gathering *g = n->gathering;

    monitor_complete(g->view, n);
    for (size_t i = 0; i < COUNT_OF(g->done); i++) {
        if (g->done[i] != NULL) {
            g->done[i](n, g->view);
        }
    }
    node_gathering_close(n);
}

static void remove_query(struct node_gathering *g, size_t index)
{
    array_remove(g->queries, &g->queries_count, index, 1, sizeof(*g->queries));
}

/* A member that cannot be reached is not waited for. */
static void ask_more(struct node *n, struct node_gathering *g)
{
    uint64_t until_ms = MIN(n->now_ms + NODE_GATHER_QUERY_MS, g->view->began_ms + NODE_GATHER_MS);
    char text[sizeof("18446744073709551615")];

    (void)snprintf(text, sizeof(text), "%" PRIu64, g->number);
    while (n->now_ms < until_ms && g->queries_count < NODE_GATHER_QUERIES_MAX &&
            g->asked_count < g->view->members_count) {
        uint64_t peer = g->view->members[g->asked_count++].id;

        if (shuffle_pool_control(&n->pool, n->now_ms, peer, SHUFFLE_CONTROL_ASK_INFO,
                    bytes_text(text), NULL) == 0) {
            g->queries[g->queries_count++] = (struct query){peer, until_ms};
        }
    }
}

/* Gives up the oldest query, unless a full connection delays it and the gathering has time left. */
static void expire_query(const struct node *n, struct node_gathering *g)
{
    struct monitor_member *member = monitor_view_member(g->view, g->queries[0].peer);
    uint64_t end_ms = g->view->began_ms + NODE_GATHER_MS;

    remove_query(g, 0);
    member->is_congested =
            shuffle_streams_condition(&n->streams, member->id).answers == SHUFFLE_PATH_FULL;
    if (member->is_congested && n->now_ms < end_ms) {
        g->queries[g->queries_count++] = (struct query){member->id, end_ms};
    }
}

void node_continue_gathering(struct node *n)
{
    struct node_gathering *g = n->gathering;

    if (g == NULL) {
        return;
    }
    while (g->queries_count > 0 && n->now_ms >= g->queries[0].until_ms) {
        expire_query(n, g);
    }
    ask_more(n, g);
    if (g->queries_count == 0) {
        finish(n);
    }
}

uint64_t node_gathering_deadline_ms(const struct node *n)
{
    return n->gathering == NULL ? UINT64_MAX : n->gathering->queries[0].until_ms;
}

void node_receive_summary(struct node *n, uint64_t peer, uint64_t number, struct bytes text)
{
    struct node_gathering *g = n->gathering;

    for (size_t i = 0; g != NULL && number == g->number && i < g->queries_count; i++) {
        if (g->queries[i].peer == peer) {
            remove_query(g, i);
            monitor_view_member(g->view, peer)->has_answered =
                    text.size <= NODE_QUERY_ANSWER_BYTES &&
                    monitor_summary_read(g->view, peer, text);
            node_continue_gathering(n);
            return;
        }
    }
}

void node_gather(struct node *n, enum node_gather_purpose purpose, node_gathered *done)
{
    if (n->gathering != NULL) {
        n->gathering->done[purpose] = done;
        return;
    }
    begin(n);
    n->gathering->done[purpose] = done;
    node_continue_gathering(n);
}

void node_send_answer(struct node *n, uint64_t peer, uint64_t number, const char *json)
{
    size_t size = strlen(json) + sizeof("18446744073709551615 ");
    char *text = xmalloc(size);

    (void)snprintf(text, size, "%" PRIu64 " %s", number, json);
    (void)shuffle_pool_control(
            &n->pool, n->now_ms, peer, SHUFFLE_CONTROL_INFO, bytes_text(text), NULL);
    free(text);
}
