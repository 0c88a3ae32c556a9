#include "shuffle/data_path/network.h"

#include <inttypes.h>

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

bool shuffle_network_why_late(
        const struct shuffle_streams *st, uint64_t node, struct shuffle_reason *why)
{
    return shuffle_network_describe(st, shuffle_streams_condition(st, node).answers, node, why);
}
