#include "shuffle/data_path/network.h"

#include <inttypes.h>

#include "base/macros.h"
#include "shuffle/data_path/instream.h"
#include "shuffle/data_path/route.h"

enum {
    QUEUED_MS = 500, /* A stream is congested once its blocks have been queued for this long. */
    /* A finding lasts until the next sample, and until the last bytes in flight have arrived. */
    FINDING_MS = 2500,
};

void shuffle_network_sample(const struct shuffle_streams *st, struct shuffle_outstream *out)
{
    if (shuffle_outstream_is_queued(out) && st->now_ms >= out->queued_since_ms + QUEUED_MS &&
            shuffle_streams_condition(st, out->sink.node).outgoing == SHUFFLE_PATH_FULL) {
        out->congested_until_ms = st->now_ms + FINDING_MS;
    }
}

enum shuffle_path shuffle_network_path_of(
        const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    bool needs_answer = out->acked_records < out->routed_records || out->no_credit.is_running ||
                        out->is_end_sent;

    if (out->state == SHUFFLE_OUT_DONE || out->state == SHUFFLE_OUT_LOST) {
        return SHUFFLE_PATH_CLEAR;
    }
    if (needs_answer &&
            shuffle_streams_condition(st, out->sink.node).outgoing == SHUFFLE_PATH_STUCK) {
        return SHUFFLE_PATH_STUCK;
    }
    if (out->state == SHUFFLE_OUT_OPEN && st->now_ms < out->congested_until_ms) {
        return SHUFFLE_PATH_FULL;
    }
    return SHUFFLE_PATH_CLEAR;
}

bool shuffle_network_describe(const struct shuffle_streams *st, enum shuffle_path path,
        uint64_t node, struct shuffle_reason *why)
{
    if (path == SHUFFLE_PATH_FULL) {
        return shuffle_reason_set(why, SHUFFLE_WAIT_NETWORK_FULL, node, SHUFFLE_NETWORK_FULL_FORMAT,
                st->options.id, node);
    }
    return path == SHUFFLE_PATH_STUCK &&
           shuffle_reason_set(why, SHUFFLE_WAIT_NETWORK_STUCK, node,
                   "waiting for the network: nothing moves on the connection from node %" PRIu64
                   " to node %" PRIu64 "; " SHUFFLE_NETWORK_ADVICE,
                   st->options.id, node);
}

void shuffle_network_begin_drain(struct shuffle_streams *st)
{
    for (struct shuffle_instream *in = shuffle_instream_next(st, NULL); in != NULL;
            in = shuffle_instream_next(st, in)) {
        in->accepted_bytes = MAX(in->credit_limit, in->needed_limit) + in->returned_bytes;
        in->reviewed_records = in->received_records;
    }
    for (struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        shuffle_route_note_accepted(s);
    }
}

/* A stream between peers is ending, because the drain has asked its sender to finish. A source with
 * little to send returns its credit, but may keep two quiet windows. */
static bool awaits_last_records(const struct shuffle_instream *in)
{
    if (in->has_end || (in->is_from_handle && shuffle_sink_is_handle(in->sink))) {
        return true;
    }
    return in->received_bytes + in->returned_bytes + 2 * SHUFFLE_QUIET_WINDOW_BYTES <
           in->accepted_bytes;
}

/* The source of a peer is ending, because the drain has asked it to finish. */
static bool has_last_records(const struct shuffle_outstream *out)
{
    return out->source->is_handle || shuffle_source_has_read_all(out->source) ||
           out->acked_records < out->accepted_records;
}

/* True if the sink has acknowledged what had arrived by the previous review, and more is on its way
 * over a slow link. The source of an idle stream has returned its credit. */
static bool receives_slowly(const struct shuffle_streams *st, const struct shuffle_instream *in)
{
    if (in->state != SHUFFLE_IN_OPEN || in->link == 0 || in->acked_records < in->reviewed_records) {
        return false;
    }
    if (in->received_records == in->reviewed_records &&
            in->credit_limit - in->received_bytes <= SHUFFLE_QUIET_WINDOW_BYTES) {
        return false;
    }
    return shuffle_streams_condition(st, in->source.node).is_input_slow;
}

/* Returns how many of the stream's records the link has yet to write. */
static uint64_t count_queued_records(const struct shuffle_outstream *out)
{
    uint64_t records = 0;

    for (const struct block *b = out->kept.first; b != NULL; b = b->next_kept) {
        if (b->owners > 1) {
            records += b->records;
        }
    }
    return records;
}

/* True if most of the unacknowledged records wait in the queue of a slow link, and the sink keeps
 * acknowledging the others. If the sink were the bottleneck, they would wait at its node. */
static bool sends_slowly(const struct shuffle_streams *st, const struct shuffle_outstream *out)
{
    uint64_t queued = count_queued_records(out);
    uint64_t unacked = out->sent_records - out->acked_records;

    if (out->state != SHUFFLE_OUT_OPEN || queued == 0 || 2 * queued < unacked) {
        return false;
    }
    if (queued < unacked && st->now_ms >= out->progress_ms + FINDING_MS) {
        return false;
    }
    return shuffle_streams_condition(st, out->sink.node).is_output_slow;
}

static uint64_t review_input(struct shuffle_streams *st, uint64_t until_ms)
{
    uint64_t node = 0;

    for (struct shuffle_instream *in = shuffle_instream_next(st, NULL); in != NULL;
            in = shuffle_instream_next(st, in)) {
        if (!awaits_last_records(in)) {
            continue;
        }
        in->sink->stage->drain_until_ms = MAX(in->sink->stage->drain_until_ms, until_ms);
        if (receives_slowly(st, in)) {
            node = in->source.node;
        }
        in->reviewed_records = in->received_records;
    }
    return node;
}

static uint64_t review_output(struct shuffle_streams *st, uint64_t until_ms)
{
    uint64_t node = 0;

    for (const struct shuffle_source *s = st->sources; s != NULL; s = s->next) {
        for (size_t i = 0; i < s->streams_count; i++) {
            if (!has_last_records(s->streams[i])) {
                continue;
            }
            s->stage->drain_until_ms = MAX(s->stage->drain_until_ms, until_ms);
            if (sends_slowly(st, s->streams[i])) {
                node = s->streams[i]->sink.node;
            }
        }
    }
    return node;
}

uint64_t shuffle_network_review_drain(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t until_ms)
{
    uint64_t sender;
    uint64_t receiver;

    st->now_ms = now_ms;
    sender = review_input(st, until_ms);
    receiver = review_output(st, until_ms);
    return receiver != 0 ? receiver : sender;
}

bool shuffle_network_why_late(
        const struct shuffle_streams *st, uint64_t node, struct shuffle_reason *why)
{
    return shuffle_network_describe(st, shuffle_streams_condition(st, node).answers, node, why);
}
