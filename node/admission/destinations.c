#include "node/admission/destinations.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"
#include "node/monitor/programs/sink_reports.h"
#include "shuffle/endpoint/sink.h"

enum {
    CHECK_MS = 500,
    FAILING_MS = 1000, /* A worker that still runs this long after an error is retrying. */
    SAVED_BYTES = 4096, /* The destinations that do not fit are not saved. */
    QUOTED_STAGE_MAX = 20, /* A message has no room to repeat a longer name of a stage. */
};

/* --- the table --- */

struct node_destination *node_find_destination(const struct node *n, struct bytes stage)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        if (bytes_equal_text(stage, n->destinations.items[i].stage)) {
            return &n->destinations.items[i];
        }
    }
    return NULL;
}

static struct node_destination *find_released(const struct node_destinations *table)
{
    for (size_t i = 0; i < table->count; i++) {
        if (table->items[i].lease.state == NODE_LEASE_RELEASED) {
            return &table->items[i];
        }
    }
    return NULL;
}

/* Finds or adds the stage. Returns NULL if its name is invalid or the table is full. */
static struct node_destination *destination_of(struct node *n, struct bytes stage)
{
    struct node_destinations *table = &n->destinations;
    struct node_destination *d = node_find_destination(n, stage);

    if (d != NULL || !shuffle_wire_is_stage(stage)) {
        return d;
    }
    if (table->count < NODE_REPORTS_MAX) {
        table->items = xreallocarray(table->items, table->count + 1, sizeof(*d));
        d = &table->items[table->count++];
    } else {
        d = find_released(table);
    }
    if (d != NULL) {
        *d = (struct node_destination){.until_ms = 0};
        memcpy(d->stage, stage.data, stage.size);
    }
    return d;
}

void node_destinations_close(struct node *n)
{
    free(n->destinations.items);
    n->destinations = (struct node_destinations){.count = 0};
}

/* --- local programs --- */

static bool admits(const struct node_lease *lease, const struct local_sink *sink)
{
    return lease->state == NODE_LEASE_RELEASED ||
           (sink->may_use_database && node_may_be_same_tables(lease->tables, sink->tables));
}

/* Iterates over the programs that are attached to the stage as sinks. */
static const struct local_sink *next_sink(const struct node *n, const char *stage, uint32_t *next)
{
    while (*next < n->local.clients_count) {
        uint32_t client = (*next)++;
        const struct local_sink *sink = &n->local.clients[client].sink;

        if (strcmp(sink->stage, stage) == 0 &&
                shuffle_program_find(&n->streams, node_program_of(client)) != NULL) {
            return sink;
        }
    }
    return NULL;
}

/* The programs of a node share one sink, so those that are admitted must attach again too. */
static void evict_other_sinks(struct node *n, const struct node_destination *d)
{
    const struct local_sink *sink;
    uint32_t next = 0;

    while ((sink = next_sink(n, d->stage, &next)) != NULL) {
        if (!admits(&d->lease, sink)) {
            node_log(n, NODE_WARNING,
                    "detaching a sink of stage %s that is not one of its PostgreSQL workers",
                    d->stage);
            shuffle_streams_enter(&n->streams, n->now_ms);
            shuffle_sink_evict(&n->streams,
                    shuffle_stage_find(&n->streams, bytes_text(d->stage))->sink,
                    "was detached, because the stage now belongs to PostgreSQL workers; to see its "
                    "records, run: python3 -m weft.postgres waiting STAGE DATABASE");
        }
    }
}

static bool is_of_running_worker(const struct node_report *report)
{
    return node_report_is_of_database(report) && report->client != LOCAL_NO_CLIENT;
}

/* Returns the state that the lease has if no other node is considered. */
static enum node_lease_state local_state(const struct node *n, const struct node_destination *d)
{
    enum node_lease_state state = n->now_ms < d->until_ms ? NODE_LEASE_HELD : NODE_LEASE_RELEASED;
    const struct local_sink *sink;
    uint32_t next = 0;

    if (d->lease.state == NODE_LEASE_RELEASED) {
        return NODE_LEASE_RELEASED;
    }
    for (size_t i = 0; i < n->programs.count; i++) {
        const struct node_report *report = &n->programs.reports[i];

        if (strcmp(report->stage, d->stage) == 0 && is_of_running_worker(report) &&
                node_may_be_same_tables(report->tables, d->lease.tables)) {
            if (!node_report_is_stale(n, report) && report->progress.batches != ROW_UNKNOWN) {
                return NODE_LEASE_REPORTING;
            }
            state = NODE_LEASE_RUNNING;
        }
    }
    while ((sink = next_sink(n, d->stage, &next)) != NULL) {
        if (sink->tables != 0 && sink->tables == d->lease.tables) {
            return NODE_LEASE_RUNNING;
        }
    }
    return state;
}

/* --- agreeing with other nodes --- */

/* Nodes that have not heard of each other may have chosen different tables. They all prefer known
 * tables, then running workers, and then the older lease. */
static bool precedes(const struct node_lease *a, const struct node_lease *b)
{
    if ((a->tables != 0) != (b->tables != 0)) {
        return a->tables != 0;
    }
    if ((a->state == NODE_LEASE_HELD) != (b->state == NODE_LEASE_HELD)) {
        return b->state == NODE_LEASE_HELD;
    }
    return a->epoch != b->epoch ? a->epoch < b->epoch : a->tables < b->tables;
}

static void merge(struct node_lease *best, struct node_lease other)
{
    if (other.state == NODE_LEASE_RELEASED) {
        return;
    }
    if (best->state != NODE_LEASE_RELEASED && best->tables == other.tables) {
        best->state = MAX(best->state, other.state);
        best->epoch = MIN(best->epoch, other.epoch);
    } else if (best->state == NODE_LEASE_RELEASED || precedes(&other, best)) {
        *best = other;
    }
}

/* An invalid value counts as a released lease. */
static struct node_lease decode(struct bytes value)
{
    struct node_lease lease = {.state = NODE_LEASE_RELEASED};
    uint64_t state;

    if (bytes_to_u64(bytes_cut(&value, ' '), &lease.tables) &&
            bytes_to_u64(bytes_cut(&value, ' '), &lease.epoch) && bytes_to_u64(value, &state) &&
            state <= NODE_LEASE_REPORTING) {
        lease.state = (enum node_lease_state)state;
    }
    return lease;
}

/* A node without a worker publishes only while no worker runs anywhere, for nodes that restart. */
static void publish(struct node *n, const char *key, const struct node_destination *d)
{
    enum node_lease_state state = local_state(n, d);
    struct bytes published = node_member_value(n->gossip.self, key);
    char value[sizeof("18446744073709551615 ") * 3] = "";

    if (state >= NODE_LEASE_RUNNING ||
            (state == NODE_LEASE_HELD && d->lease.state == state && !d->is_restored)) {
        (void)snprintf(value, sizeof(value), "%" PRIu64 " %" PRIu64 " %d", d->lease.tables,
                d->lease.epoch, (int)state);
    }
    if (value[0] == '\0' && published.size > 0) {
        (void)gossip_kv_delete(&n->gossip, n->now_ms, bytes_text(key), NULL);
    } else if (!bytes_equal_text(published, value)) {
        node_publish(n, key, value);
    }
}

/* Combines the leases of all live nodes, and applies the result. Only a running worker renews the
 * lease, so nodes that merely hold it cannot keep each other from releasing it. */
static void update(struct node *n, struct node_destination *d)
{
    char key[sizeof(NODE_DESTINATION_PREFIX) + SHUFFLE_STAGE_MAX];
    struct node_lease best = {d->lease.tables, d->lease.epoch, local_state(n, d)};
    struct gossip_kv_cursor cursor = {.index = 0};
    struct gossip_kv_found found;

    (void)snprintf(key, sizeof(key), NODE_DESTINATION_PREFIX "%s", d->stage);
    while (gossip_kv_scan(&n->gossip, bytes_text(key), &cursor, &found)) {
        const struct gossip_member *m = node_member(n, found.node_id);

        if (!m->is_self && !node_member_has_left(m)) {
            merge(&best, decode(node_member_value(m, key)));
        }
    }
    n->destinations.has_changed |=
            best.tables != d->lease.tables ||
            (best.state == NODE_LEASE_RELEASED && d->lease.state != best.state);
    d->lease = best;
    if (best.state >= NODE_LEASE_RUNNING) {
        d->is_restored = false;
        d->until_ms = n->now_ms + NODE_DESTINATION_HOLD_MS;
    }
    if (best.state == NODE_LEASE_REPORTING) {
        node_supersede_reports(n, d->stage, best.tables, NODE_REPORT_STALE_MS);
    }
    evict_other_sinks(n, d);
    publish(n, key, d);
}

/* Makes a worker's tables the destination, unless the stage has one or will refuse the worker. */
static void acquire(struct node *n, struct bytes stage, uint64_t tables)
{
    bool is_possible = n->state == NODE_ACTIVE && n->streams.options.can_commit &&
                       commit_find_partitions(&n->commit, stage) == NULL;
    struct node_destination *d = is_possible ? destination_of(n, stage) : NULL;

    if (d != NULL &&
            (d->lease.state == NODE_LEASE_RELEASED || (d->lease.tables == 0 && tables != 0))) {
        d->lease = (struct node_lease){tables, commit_head(&n->commit), NODE_LEASE_HELD};
        d->until_ms = n->now_ms + NODE_DESTINATION_HOLD_MS;
        update(n, d);
    }
}

/* --- restarts --- */

/* Updates NODE_DESTINATIONS_KEY, and returns true if it has changed. */
static bool save(struct node *n)
{
    char text[SAVED_BYTES];
    size_t size = 0;

    text[0] = '\0';
    for (size_t i = 0; i < n->destinations.count; i++) {
        const struct node_destination *d = &n->destinations.items[i];
        size_t added = (size_t)snprintf(text + size, sizeof(text) - size,
                "%s %" PRIu64 " %" PRIu64 " %d,", d->stage, d->lease.tables, d->lease.epoch,
                (int)MIN(d->lease.state, NODE_LEASE_HELD));

        size += d->until_ms != 0 && size + added < sizeof(text) ? added : 0;
    }
    /* After a rollback, release 0.5 restores this entry within the limits of a program's entry. */
    return !bytes_equal(node_member_value(n->gossip.self, NODE_DESTINATIONS_KEY),
                   bytes_of(text, size)) &&
           gossip_kv_set(
                   &n->gossip, bytes_text(NODE_DESTINATIONS_KEY), bytes_of(text, size), NULL) == 0;
}

void node_restore_destinations(struct node *n, struct bytes saved)
{
    struct bytes item;

    while ((item = bytes_cut(&saved, ',')).size > 0) {
        struct node_destination *d = destination_of(n, bytes_cut(&item, ' '));

        if (d != NULL) {
            d->lease = decode(item);
            d->until_ms = n->now_ms + NODE_DESTINATION_HOLD_MS;
            d->is_restored = true;
        }
    }
}

/* --- events --- */

bool node_admit_sink(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why)
{
    struct local_sink *sink = &n->local.clients[client].sink;
    const struct node_destination *d;
    const char *name;

    *sink = (struct local_sink){.tables = attach->options.destination,
            .may_use_database = attach->options.may_use_database && attach->want == 0};
    if (attach->role == SHUFFLE_ROLE_SOURCE || !shuffle_wire_is_stage(attach->stage) ||
            attach->options.is_malformed) {
        return true;
    }
    memcpy(sink->stage, attach->stage.data, attach->stage.size);
    if (sink->may_use_database && sink->tables != 0) {
        acquire(n, attach->stage, sink->tables);
    }
    d = node_find_destination(n, attach->stage);
    if (d == NULL || admits(&d->lease, sink)) {
        return true;
    }
    name = attach->stage.size <= QUOTED_STAGE_MAX ? d->stage : "STAGE";
    (void)shuffle_reason_set(why, SHUFFLE_WAIT_DESTINATION, 0,
            "waiting, because the stage belongs to PostgreSQL workers%s; to see its records, run: "
            "python3 -m weft.postgres waiting %s DATABASE; to move it, stop those workers and run: "
            "weft forget stage %s",
            sink->may_use_database ? " of other tables" : "", name, name);
    return false;
}

static void update_all(struct node *n)
{
    struct node_destinations *table = &n->destinations;

    for (size_t i = 0; i < n->programs.count; i++) {
        const struct node_report *report = &n->programs.reports[i];

        if (is_of_running_worker(report) &&
                (report->error[0] == '\0' ||
                        node_report_now(n, report).progress.error_ms >= FAILING_MS)) {
            acquire(n, bytes_text(report->stage), report->tables);
        }
    }
    for (size_t i = table->count; i-- > 0;) {
        struct node_destination *d = &table->items[i];

        if (d->lease.state != NODE_LEASE_RELEASED) {
            update(n, d);
        } else if (d->until_ms == 0 || node_stage_has_sink(n, d->stage)) {
            *d = table->items[--table->count];
        }
    }
}

bool node_check_destinations(struct node *n)
{
    if (n->now_ms < n->destinations.check_ms) {
        return false;
    }
    n->destinations.check_ms = n->now_ms + CHECK_MS;
    update_all(n);
    return save(n);
}

bool node_take_destinations_changed(struct node *n)
{
    bool has_changed = n->destinations.has_changed;

    n->destinations.has_changed = false;
    return has_changed;
}

void node_destinations_read_entry(struct node *n, const struct kv_entry *entry)
{
    struct bytes prefix = bytes_text(NODE_DESTINATION_PREFIX);
    struct node_destination *d =
            bytes_starts_with(entry->node.key, prefix)
                    ? destination_of(n, bytes_skip(entry->node.key, prefix.size))
                    : NULL;

    if (d != NULL) {
        update(n, d);
    }
}

void node_destinations_read_member(struct node *n, const struct gossip_member *m)
{
    struct bytes prefix = bytes_text(NODE_DESTINATION_PREFIX);

    for (const struct kv_entry *e = kv_state_first(&m->state, prefix); e != NULL && !m->is_self;
            e = kv_state_next(&m->state, e, prefix)) {
        node_destinations_read_entry(n, e);
    }
}

void node_forget_destination(struct node *n, struct bytes stage)
{
    struct node_destination *d = node_find_destination(n, stage);

    if (d != NULL) {
        d->until_ms = 0;
        update(n, d);
    }
}
