/* Invariants, checked after each call into a node's core:
 *
 *   1  the invariants of each core (`x_check`)
 *   2  a sink receives only records that were sent to its stage, each once, and those of
 *      one source in order
 *   3  each record is acknowledged, reported as lost, or on its way. A source that
 *      succeeds has all its records at sinks. One that fails has at sinks what was
 *      reported as acknowledged
 *   4  a committed checkpoint is a consistent cut: at each sink, the records before the
 *      MARK are those that their source counted before its own MARK. If one of these
 *      is missing, the source reports a failure
 *   5  a checkpoint (leader, generation, epoch) has one content and one outcome in all
 *      nodes, programs, KV entries and disks
 *   6  a member acks an epoch for one leader generation only, and never an epoch below
 *      one that it has acked. With its data_dir this holds across its restarts
 *   7  a checkpoint is committed only after all listed members have acked it
 *   8  buffered records fit into the windows of their streams
 *   9  a checkpoint ends within `align_timeout` and two seconds on each running node
 *  10  the versions of a KV entry never decrease for a process, so no deletion is undone
 *  11  only the owner writes a KV entry: (identity, name, version) has the same value
 *      everywhere, and no version exceeds the owner's
 *  12  bounds hold: queued bytes, KV entries of other nodes, members, size of datagrams
 *  13  committing stages: each record is in one committed epoch, with those of its key in
 *      order. An epoch is a consistent cut and has one outcome. What was reported as
 *      committed survives the loss of all hosts. A named source that resumes from its position
 *      sends each record once, and nodes at the same epoch hold the same table of names
 *  14  no node finds that others cannot reach it, unless it has moved without notice
 *  15  no key of an at-most-once stage has two owners at a time, unless nodes were cut off or
 *      paused
 *
 * This file checks invariants 1 to 4, 8, 12, 14 and 15, except that network.c checks the size of
 * datagrams. check_checkpoints.c checks 5 to 7 and 9, and check_gossip.c checks 10 and 11.
 * Scenarios have no exactly-once stages, so 13 is checked in tests/sim/commits/check.c. In the same
 * folder, agreement.h lists the invariants of the voters, and check_partitions.c lists the
 * invariants of fixed partitions.
 *
 * Above WORLD_SMALL_NODES nodes, invariant 1 is checked once per gossip interval and node. Checks
 * 10 and 11 use tables of fixed size: an evicted entry can hide a violation, but never causes a
 * report. */
#include "shuffle/tables/key_owners.h"
#include "sim/internal.h"

enum {
    LONG_CHECKS = 4, /* The expensive checks run this many times per gossip interval. */
};

/* --- owners of keys -------------------------------------------------------------- */

/* Returns true if the sink's node is running and the sink still accepts records. */
static bool is_present(const struct world *w, const struct shuffle_sink_id *id)
{
    const struct world_node *n = w->nodes[world_number_of(w, id->node)];
    const struct shuffle_sink *sink;

    if (!n->is_up || n->core.streams.options.generation != id->generation) {
        return false;
    }
    sink = n->core.streams.sinks;
    while (sink != NULL && sink->number != id->number) {
        sink = sink->next;
    }
    return sink != NULL && sink->state == SHUFFLE_SINK_RUNNING;
}

static bool sends_records(const struct shuffle_source *source)
{
    return source->state == SHUFFLE_SOURCE_RUNNING && !source->mode->is_exactly_once &&
           !shuffle_source_is_direct(source) && !source->spill.is_held &&
           source->opening.unanswered == 0;
}

/* Returns true if `other` contains every sink of `p` that is still present. */
static bool is_covered(const struct world *w, const struct shuffle_placement *p,
        const struct shuffle_placement *other)
{
    for (size_t i = 0; i < p->sinks_count; i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(&p->sinks, i);

        if (!shuffle_wire_has_sink(&other->sinks, &id) && is_present(w, &id)) {
            return false;
        }
    }
    return true;
}

static void compare_owners(
        const struct world *w, const struct shuffle_source *a, const struct shuffle_source *b)
{
    const struct shuffle_placement *p = &a->placement;
    const struct shuffle_placement *q = &b->placement;

    /* With rendezvous hashing, an absent sink does not affect the keys of the other sinks. */
    if (p->id == q->id || (is_covered(w, p, q) && is_covered(w, q, p))) {
        return;
    }
    for (uint32_t v = 0; v < p->vnodes; v++) {
        struct shuffle_sink_id x = shuffle_wire_sink_at(&p->sinks, p->owners[v]);
        struct shuffle_sink_id y = shuffle_wire_sink_at(&q->sinks, q->owners[v]);

        if (!shuffle_wire_is_same_sink(&x, &y) && is_present(w, &x) && is_present(w, &y)) {
            world_fail(w, 0,
                    "keys of %s have two owners: node %" PRIu64 " (epoch %" PRIu64
                    ") and node %" PRIu64 " (epoch %" PRIu64 ")",
                    a->stage->name, x.node, p->sinks.epoch, y.node, q->sinks.epoch);
        }
    }
}

/* Invariant 15: no key of an at-most-once stage has two owners at a time.
 *
 * The check compares the placements of every two sources that are currently sending records. A
 * source that is held by a checkpoint is not sending. Nodes that cannot reach each other, or
 * that are wrongly declared dead, place stages independently, so the check is disabled once that
 * has happened. */
static void check_owners(const struct world *w, const struct world_node *n)
{
    if (w->was_split || w->shares_ids || w->false_deaths > 0) {
        return;
    }
    for (const struct shuffle_source *s = n->core.streams.sources; s != NULL; s = s->next) {
        for (uint64_t i = 1; sends_records(s) && i <= w->options.nodes; i++) {
            const struct world_node *other = w->nodes[i];
            const struct shuffle_stage *stage =
                    other->is_up
                            ? shuffle_stage_find(&other->core.streams, bytes_text(s->stage->name))
                            : NULL;
            const struct shuffle_source *o = stage != NULL ? stage->sources : NULL;

            for (; o != NULL; o = o->next_of_stage) {
                if (sends_records(o)) {
                    compare_owners(w, s, o);
                }
            }
        }
    }
}

/* --- cores and bounds ------------------------------------------------------------ */

static void check_cores(const struct world *w, struct world_node *n)
{
    bool is_small = w->options.nodes <= WORLD_SMALL_NODES;
    uint64_t gap_us = w->interval_ms * 1000 / (is_small ? LONG_CHECKS : 1);
    bool is_due = w->now_us >= n->checked_us;

    if (is_due) {
        n->checked_us = w->now_us + gap_us;
        gossip_check(&n->core.gossip);
        shuffle_pool_check(&n->core.pool);
    }
    if (is_due || is_small) {
        shuffle_streams_check(&n->core.streams);
        shuffle_groups_check(&n->core.groups);
        checkpoint_check(&n->core.checkpoint);
        commit_check(&n->core.commit);
    }
}

static void check_bound(const struct world *w, const struct world_node *n, const char *what,
        uint64_t value, uint64_t most)
{
    if (value > most) {
        world_fail(w, n->number, "has %" PRIu64 " %s, of %" PRIu64, value, what, most);
    }
}

static void check_reached(struct world *w, struct world_node *n)
{
    const struct addr address = world_gossip_addr(n->address);
    bool is_there = addr_equal(&n->core.options.gossip_addr, &address);

    if (!gossip_is_unreachable(&n->core.gossip)) {
        n->was_at_address = is_there;
    } else if (is_there && n->was_at_address) {
        world_fail(w, n->number, "finds that no other node reaches it");
    }
}

void world_check_node(struct world *w, struct world_node *n)
{
    const struct gossip *g = &n->core.gossip;
    const struct shuffle_streams *st = &n->core.streams;

    check_cores(w, n);
    check_bound(w, n, "bytes in its memory budget", n->core.budget.used_bytes,
            n->core.budget.max_bytes);
    check_bound(w, n, "bytes of loans", st->headroom.lent_bytes, headroom_lent_max(&st->headroom));
    check_bound(w, n, "bytes of keys of other nodes", g->remote_budget.used_bytes,
            g->options.remote_max_bytes);
    check_bound(w, n, "members", g->members.count, g->options.members_max + 1);
    check_bound(w, n, "bytes of buffered records", shuffle_streams_count_parked_bytes(st),
            (uint64_t)st->instreams_count * shuffle_streams_window_max(st));
    if (w->has_forger) {
        return;
    }
    check_reached(w, n);
    world_check_checkpoints(w, n);
    if (w->options.nodes <= WORLD_SMALL_NODES) {
        check_owners(w, n);
    }
    if (w->options.hook != NULL) {
        w->options.hook(w->options.owner, n->number);
    }
}

/* --- records --------------------------------------------------------------------- */

/* Returns a pointer to the lowest record number that the sink may receive next from the source. */
static uint64_t *next_of(struct world_program *sink, size_t source)
{
    while (sink->nexts_count <= source) {
        *ARRAY_PUSH(sink->nexts, sink->nexts_count) = 0;
    }
    return &sink->nexts[source];
}

void world_check_record(struct world *w, struct world_program *sink)
{
    const struct world_record *r = &sink->records[sink->records_count - 1];
    struct world_program *source = w->programs[r->source];
    uint64_t *next = next_of(sink, r->source);

    if (strcmp(source->stage, sink->stage) != 0) {
        world_fail(w, 0, "sink %zu of %s was sent a record of %s", sink->number, sink->stage,
                source->stage);
    }
    if (r->number < *next) {
        world_fail(w, 0,
                "sink %zu was sent record %" PRIu64 " of source %zu, and is beyond %" PRIu64,
                sink->number, r->number, r->source, *next);
    }
    *next = r->number + 1;
    if (source->seen[r->number]) {
        world_fail(w, 0, "record %" PRIu64 " of source %zu has come twice", r->number, r->source);
    }
    source->seen[r->number] = true;
    source->delivered++;
}

void world_check_source_end(struct world *w, const struct world_program *p)
{
    if (p->taken > p->delivered || (p->state == WORLD_DONE && p->delivered != p->sent)) {
        world_fail(w, 0,
                "source %zu has sent %" PRIu64 " records, %" PRIu64 " were confirmed, and %" PRIu64
                " are at sinks",
                p->number, p->sent, p->taken, p->delivered);
    }
    if (p->state == WORLD_DONE && p->lacking_epoch != 0) {
        world_fail(w, 0,
                "source %zu has succeeded, but committed epoch %" PRIu64 " lacks records of it",
                p->number, p->lacking_epoch);
    }
}

/* --- cuts ---------------------------------------------------------------------------- */

const struct world_mark *world_mark_of(const struct world_program *c, uint64_t checkpoint)
{
    return array_find_id(c->marks, c->marks_count, sizeof(c->marks[0]), checkpoint);
}

/* Counts the source's records before the cut at this sink. A sink without the mark may
 * have records on both sides of the cut. */
static uint64_t count_before(
        struct world *w, struct world_program *sink, size_t source, const struct world_mark *cut)
{
    const struct world_mark *mark = world_mark_of(sink, cut->checkpoint);
    uint64_t count = 0;

    for (size_t i = 0; i < sink->records_count; i++) {
        const struct world_record *r = &sink->records[i];
        bool is_before = r->number < cut->records;

        if (r->source != source) {
            continue;
        }
        if (mark != NULL && is_before != (i < mark->records)) {
            world_fail(w, 0,
                    "epoch %" PRIu64 " is no cut: source %zu has sent %" PRIu64
                    " records before its mark, and its record %" PRIu64
                    " is %s the mark of sink %zu",
                    cut->epoch, source, cut->records, r->number, is_before ? "behind" : "before",
                    sink->number);
        }
        count += is_before ? 1 : 0;
    }
    if (mark != NULL && *next_of(sink, source) < cut->records) {
        *next_of(sink, source) = cut->records;
    }
    return count;
}

void world_check_cut(struct world *w, struct world_program *source, uint64_t checkpoint)
{
    const struct world_mark *cut = world_mark_of(source, checkpoint);
    uint64_t count = 0;

    if (cut == NULL || source->role != WORLD_SOURCE) {
        return;
    }
    for (size_t i = 0; i < w->programs_count; i++) {
        struct world_program *sink = w->programs[i];

        if (sink->role == WORLD_SINK && strcmp(sink->stage, source->stage) == 0) {
            count += count_before(w, sink, source->number, cut);
        }
    }
    if (count == cut->records) {
        return;
    }
    /* This is allowed if the source lost a stream after its mark, provided that it is notified
     * later. */
    world_trace(w, source->node,
            "source: epoch %" PRIu64 " has %" PRIu64 " of the %" PRIu64
            " records before the mark of source %zu",
            cut->epoch, count, cut->records, source->number);
    source->lacking_epoch = cut->epoch;
    world_check_source_end(w, source);
}

void world_check_end(struct world *w)
{
    for (size_t i = 0; i < w->programs_count; i++) {
        const struct world_program *c = w->programs[i];

        if (c->role == WORLD_SOURCE && c->lacking_epoch != 0 && c->state == WORLD_RUNNING) {
            world_fail(w, 0,
                    "source %zu runs and was not notified, but committed epoch %" PRIu64
                    " lacks records of it",
                    i, c->lacking_epoch);
        }
    }
}
