#include "shuffle/data_path/sink_state.h"

#include <assert.h>

#include "base/list.h"
#include "shuffle/data_path/context.h"

bool shuffle_sink_has_open_stream(const struct shuffle_sink *sink)
{
    for (const struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (in->state == SHUFFLE_IN_OPEN) {
            return true;
        }
    }
    return false;
}

struct shuffle_sink_id shuffle_committing_sink_on(
        const struct shuffle_streams *st, uint64_t node, struct bytes name)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(&st->members, node);
    const struct shuffle_stage *stage = shuffle_stage_find(st, name);

    if (node == st->options.id && stage != NULL && stage->sink != NULL &&
            stage->sink->mode->commits_records) {
        return (struct shuffle_sink_id){node, st->options.generation, stage->sink->number};
    }
    if (entry != NULL && entry->facts.live) {
        return shuffle_member_committing_sink(&entry->facts, name);
    }
    return (struct shuffle_sink_id){.number = 0};
}

bool shuffle_sink_is_committing(
        const struct shuffle_streams *st, struct bytes name, const struct shuffle_sink_id *id)
{
    const struct shuffle_sink_id found = shuffle_committing_sink_on(st, id->node, name);

    return found.number != 0 && shuffle_wire_is_same_sink(&found, id);
}

bool shuffle_sinks_have_committing(const struct shuffle_streams *st, struct bytes stage,
        const struct shuffle_wire_sinks *sinks)
{
    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id id = shuffle_wire_sink_at(sinks, i);

        if (shuffle_sink_is_committing(st, stage, &id)) {
            return true;
        }
    }
    return false;
}

/* ---- streams and deliveries ---- */

/* Returns an unacknowledged delivery. The oldest has index 0. */
static struct shuffle_delivery *delivery_at(struct shuffle_sink *sink, size_t index)
{
    return &sink->deliveries.items[(sink->deliveries.head + index) % SHUFFLE_DELIVERIES_MAX];
}

static struct shuffle_delivery *latest_delivery(struct shuffle_sink *sink)
{
    return delivery_at(sink, sink->deliveries.count - 1);
}

/* True if the stream's next delivery can be merged into the sink's latest delivery. */
static bool can_merge_delivery(struct shuffle_sink *sink, const struct shuffle_instream *in)
{
    return sink->deliveries.count > 0 && latest_delivery(sink)->in == in &&
           latest_delivery(sink)->bytes < SHUFFLE_DELIVERY_BYTES;
}

bool shuffle_sink_stream_precedes(
        const struct shuffle_instream *a, const struct shuffle_instream *b)
{
    if (!a->is_from_handle || !b->is_from_handle || a->source.node != b->source.node) {
        return false;
    }
    if (a->source.generation != b->source.generation) {
        return a->source.generation < b->source.generation;
    }
    return a->source.number < b->source.number;
}

static void count_predecessors(const struct shuffle_sink *sink, struct shuffle_instream *added)
{
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (shuffle_sink_stream_precedes(in, added)) {
            added->predecessors++;
        } else if (shuffle_sink_stream_precedes(added, in)) {
            in->predecessors++;
        }
    }
}

static void release_successors(
        const struct shuffle_sink *sink, const struct shuffle_instream *removed)
{
    for (struct shuffle_instream *in = sink->streams; in != NULL; in = in->next) {
        if (shuffle_sink_stream_precedes(removed, in)) {
            in->predecessors--;
        }
    }
}

void shuffle_sink_add(struct shuffle_sink *sink, struct shuffle_instream *in)
{
    in->sink = sink;
    in->waiting.keyed_at = UINT64_MAX;
    if (in->is_from_handle) {
        count_predecessors(sink, in);
    }
    LIST_INSERT_AT(&sink->streams, in);
}

void shuffle_sink_wake_stream(struct shuffle_instream *in)
{
    struct shuffle_instream **first = &in->sink->due;

    if (in->lists.due_at != NULL) {
        return;
    }
    in->lists.next_due = *first;
    in->lists.due_at = first;
    *first = in;
    if (in->lists.next_due != NULL) {
        in->lists.next_due->lists.due_at = &in->lists.next_due;
    }
}

void shuffle_sink_remove_due(struct shuffle_sink *sink, struct shuffle_instream *in)
{
    if (in->lists.due_at == NULL) {
        return;
    }
    *in->lists.due_at = in->lists.next_due;
    if (in->lists.next_due != NULL) {
        in->lists.next_due->lists.due_at = in->lists.due_at;
    }
    in->lists.due_at = NULL;
    if (sink->turn == in) {
        sink->turn = in->lists.next_due;
    }
}

void shuffle_sink_remove(struct shuffle_sink *sink, struct shuffle_instream *in)
{
    shuffle_sink_remove_due(sink, in);
    if (in->is_from_handle) {
        release_successors(sink, in);
    }
    LIST_REMOVE_AT(in);
    for (size_t i = 0; i < sink->deliveries.count; i++) {
        if (delivery_at(sink, i)->in == in) {
            delivery_at(sink, i)->in = NULL;
        }
    }
}

bool shuffle_sink_can_deliver(struct shuffle_sink *sink, const struct shuffle_instream *in)
{
    return sink->deliveries.count < SHUFFLE_DELIVERIES_MAX || can_merge_delivery(sink, in);
}

void shuffle_sink_add_delivery(struct shuffle_sink *sink, const struct shuffle_delivery *delivery)
{
    struct shuffle_instream *in = delivery->in;

    if (!can_merge_delivery(sink, in)) {
        assert(sink->deliveries.count < SHUFFLE_DELIVERIES_MAX);
        sink->deliveries.count++;
        *latest_delivery(sink) = (struct shuffle_delivery){.in = in};
    }
    sink->turn = in->lists.next_due != NULL ? in->lists.next_due : sink->due;
    in->delivered_records += delivery->records + delivery->dropped_records;
    latest_delivery(sink)->records += delivery->records;
    latest_delivery(sink)->dropped_records += delivery->dropped_records;
    latest_delivery(sink)->bytes += delivery->bytes;
}

void shuffle_sink_ack_deliveries(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t more)
{
    while (sink->deliveries.count > 0 && (more > 0 || delivery_at(sink, 0)->records == 0)) {
        struct shuffle_delivery *d = &sink->deliveries.items[sink->deliveries.head];
        uint64_t acked = d->records < more ? d->records : more;
        bool is_whole = acked == d->records;

        d->records -= acked;
        more -= acked;
        if (d->in != NULL && is_whole) {
            shuffle_instream_acked(st, d->in, acked + d->dropped_records, d->bytes);
        } else if (d->in != NULL) {
            shuffle_instream_acked(st, d->in, acked, 0);
        }
        if (is_whole) {
            sink->deliveries.head = (sink->deliveries.head + 1) % SHUFFLE_DELIVERIES_MAX;
            sink->deliveries.count--;
        }
    }
}
