/* Attribution of waits to the network.
 *
 * A program is not blamed for data that has yet to cross a connection. If that connection is
 * *full*, the data moves, so the wait is no fault. If it is *stuck*, the wait is a stall.
 *
 * Records are judged for each stream, so that a stage that fills a connection cannot excuse the
 * sink of another stage. A request and its answer are judged by both connections with the node.
 *
 * A slow link also extends the drain of a stopping node, but only for *last records*. These are the
 * records that were accepted before the drain, and all records of a stream that is ending. Any
 * other stream could be endless, so waiting for it would only delay the stop. The node of a sink
 * has accepted the records for which it has granted credit. */
#pragma once

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/outstream.h"

#define SHUFFLE_NETWORK_ADVICE "look for a frozen node, a firewall or a wrong MTU"

/* Notes whether the stream's records are queued on a full connection. Call it once a second. */
void shuffle_network_sample(const struct shuffle_streams *st, struct shuffle_outstream *out);

/* Returns the condition of the connection if it holds up the stream, and otherwise CLEAR. */
enum shuffle_path shuffle_network_path_of(
        const struct shuffle_streams *st, const struct shuffle_outstream *out);

/* Describes a wait for the connection with the node. If `path` is CLEAR, only returns false. */
bool shuffle_network_describe(const struct shuffle_streams *st, enum shuffle_path path,
        uint64_t node, struct shuffle_reason *why);

/* Notes which records have been accepted, because the node begins to drain. */
void shuffle_network_begin_drain(struct shuffle_streams *st);

/* Lets each stage that has last records drain until `until_ms`, provided that the node does too.
 * Returns a node whose slow link is the bottleneck of last records that advance, or 0 if there is
 * no such node. A draining node calls this once a second. */
uint64_t shuffle_network_review_drain(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t until_ms);

/* Describes the connections with the node, and returns true, if they may delay its answer. */
bool shuffle_network_why_late(
        const struct shuffle_streams *st, uint64_t node, struct shuffle_reason *why);
