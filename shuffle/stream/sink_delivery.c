/* Delivery of records to a sink's client, and its acks. */
#include "shuffle/stream/sink.h"

#include <assert.h>

#include "shuffle/stream/cuts.h"
#include "shuffle/stream/own_mark.h"
#include "shuffle/stream/pace.h"
#include "shuffle/stream/send.h"
#include "shuffle/stream/shares.h"
#include "shuffle/stream/streams.h"
#include "shuffle/stream/window.h"
#include "shuffle/wire/record.h"

/* ---- delivery ---- */

struct shuffle_delivery *shuffle_sink_delivery(struct shuffle_sink *sink, size_t index)
{
    return &sink->deliveries[(sink->deliveries_head + index) % SHUFFLE_DELIVERIES_MAX];
}

static struct shuffle_delivery *latest_of(struct shuffle_sink *sink)
{
    return shuffle_sink_delivery(sink, sink->deliveries_count - 1);
}

static bool joins(struct shuffle_sink *sink, const struct shuffle_instream *in)
{
    return sink->deliveries_count > 0 && latest_of(sink)->in == in &&
           latest_of(sink)->bytes < SHUFFLE_DELIVERY_BYTES;
}

static void count_delivered(struct shuffle_sink *sink, uint64_t records, size_t bytes)
{
    sink->delivered_records += records;
    sink->delivered_bytes += bytes;
    sink->stage->records_out += records;
    sink->stage->bytes_out += bytes;
}

/* `counted` is the size of the records in the stream, `bytes` what the client gets. */
static void note_delivery(struct shuffle_sink *sink, struct shuffle_instream *in, uint64_t records,
        size_t counted, size_t bytes)
{
    if (!joins(sink, in)) {
        assert(sink->deliveries_count < SHUFFLE_DELIVERIES_MAX);
        sink->deliveries_count++;
        *latest_of(sink) = (struct shuffle_delivery){.in = in};
    }
    in->delivered_records += records;
    latest_of(sink)->records += records;
    latest_of(sink)->bytes += counted;
    count_delivered(sink, records, bytes);
}

/* Moves the records that credit and marks allow to a new block; NULL when there
 * are none. */
static struct block *split_block(struct shuffle_streams *st, const struct shuffle_instream *in,
        struct block *block, uint64_t credit, uint64_t records_max)
{
    uint32_t count;
    size_t bytes = shuffle_records_prefix(
            block_bytes(block), shuffle_window_first_format(in), records_max, credit, &count);
    struct block *front = bytes == 0 ? NULL : block_new(&st->windows, bytes);

    if (front == NULL) {
        return NULL;
    }
    block_append(front, bytes_of(block_bytes(block).data, bytes));
    front->records = count;
    block_skip(block, bytes);
    block->records -= count;
    return front;
}

static uint64_t credit_of(const struct shuffle_sink *sink)
{
    return sink->credit_limit > sink->delivered_bytes ? sink->credit_limit - sink->delivered_bytes
                                                      : 0;
}

/* A large record is delivered without credit when all before it are acked. */
static bool is_large(const struct block *block)
{
    return block->records == 1 && block->size > SHUFFLE_RECORD_COMMON_MAX;
}

/* Returns the bytes that the client gets. HEADER comes first if these records have another one
 * than those before. */
static size_t hand_over(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_instream *in, struct block *block)
{
    size_t bytes = block->size;

    if (sink->header_hash != in->header_hash) {
        sink->header_hash = in->header_hash;
        shuffle_notify(st, sink->client, SHUFFLE_TAG_HEADER,
                &(struct shuffle_wire_header){bytes_of(in->header, in->header_bytes)});
    }
    if (sink->workers != NULL) {
        return shuffle_shares_deliver(st, sink, in, block);
    }
    shuffle_notify_records(st, sink->client, sink->delivered_records, block);
    return bytes;
}

/* Delivers one block of the stream; false when there is none, or no credit for
 * it. */
static bool deliver(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct shuffle_instream *in)
{
    uint64_t credit = credit_of(sink);
    uint64_t unparked = in->park_at - in->delivered_records;
    struct block *block = in->waiting.head;
    size_t bytes;
    size_t handed_bytes;
    uint32_t records;

    if (block == NULL || (sink->deliveries_count == SHUFFLE_DELIVERIES_MAX && !joins(sink, in))) {
        return false;
    }
    if (is_large(block) && sink->acked_records == sink->delivered_records) {
        credit = block->size;
    }
    if (block->size > credit || block->records > unparked) {
        block = split_block(st, in, block, credit, unparked);
        if (block == NULL) {
            return false;
        }
    } else {
        (void)block_list_pop(&in->waiting);
    }
    bytes = block->size;
    records = block->records;
    in->waiting_bytes -= bytes;
    handed_bytes = hand_over(st, sink, in, block);
    note_delivery(sink, in, records, bytes + shuffle_window_extra_bytes(in, records), handed_bytes);
    if (handed_bytes == 0) {
        shuffle_shares_grant(st, sink); /* a header alone, which no worker acks */
    }
    return true;
}

/* One block of each stream, beginning where the last round ended. */
static bool deliver_round(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct shuffle_instream *first = sink->turn != NULL ? sink->turn : sink->due;
    struct shuffle_instream *in = first;
    bool is_any = false;

    if (in == NULL) {
        return false;
    }
    do {
        struct shuffle_instream *next = in->next_due != NULL ? in->next_due : sink->due;

        if (deliver(st, sink, in)) {
            sink->turn = next;
            is_any = true;
        }
        in = next;
    } while (in != first);
    return is_any;
}

/* Delivers a record of the stage `laminar`, which has no streams. One above any credit
 * is delivered when all before it are acked. */
static bool deliver_laminar(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    struct block *block = st->laminar.waiting.head;
    bool is_all_acked = sink->acked_records == sink->delivered_records;
    size_t bytes;

    if (block == NULL || sink->credit_limit == 0 ||
            (!is_all_acked && sink->delivered_bytes + block->size > sink->credit_limit)) {
        return false;
    }
    bytes = block->size;
    shuffle_notify_records(
            st, sink->client, sink->delivered_records, block_list_pop(&st->laminar.waiting));
    st->laminar.waiting_bytes -= bytes;
    count_delivered(sink, 1, bytes);
    return true;
}

void shuffle_sink_deliver(struct shuffle_streams *st, struct shuffle_sink *sink)
{
    bool is_laminar = sink->format == SHUFFLE_FORMAT_LAMINAR;

    if (st->is_fenced) {
        return;
    }
    do {
        while (!shuffle_shares_hold(sink) &&
                (is_laminar ? deliver_laminar(st, sink) : deliver_round(st, sink))) {
        }
    } while (shuffle_cut_mark_sink(st, sink));
}

/* ---- acks ---- */

bool shuffle_sink_acked(struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t records)
{
    uint64_t more = records - sink->acked_records;

    if (records > sink->delivered_records) {
        return false;
    }
    if (records <= sink->acked_records) {
        return true; /* repeated */
    }
    sink->acked_records = records;
    sink->progress_ms = st->now_ms;
    while (more > 0 && sink->deliveries_count > 0) {
        struct shuffle_delivery *d = &sink->deliveries[sink->deliveries_head];
        uint64_t acked = d->records < more ? d->records : more;
        bool is_whole = acked == d->records;

        d->records -= acked;
        more -= acked;
        if (d->in != NULL) {
            shuffle_instream_acked(st, d->in, acked, is_whole ? d->bytes : 0);
        }
        if (is_whole) {
            sink->deliveries_head = (sink->deliveries_head + 1) % SHUFFLE_DELIVERIES_MAX;
            sink->deliveries_count--;
        }
    }
    return true;
}

bool shuffle_sink_granted(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_grant *grant)
{
    if (grant->limit > sink->credit_limit) {
        sink->credit_limit = grant->limit;
    }
    sink->record_max = grant->record_max;
    return shuffle_sink_acked(st, sink, grant->taken);
}

bool shuffle_sink_echoed(
        struct shuffle_streams *st, struct shuffle_sink *sink, const struct shuffle_wire_mark *mark)
{
    if (!shuffle_pending_echoes_match(&sink->echoes, mark)) {
        return false;
    }
    if (shuffle_cut_echoed(st, sink, mark)) {
        shuffle_pace_echoed(st, sink);
    }
    if (shuffle_own_mark_echoed(st, sink, mark)) {
        shuffle_pace_written(st, sink);
    }
    return shuffle_sink_acked(st, sink, mark->next);
}
