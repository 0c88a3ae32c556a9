/* OPEN handshake, source side: all sinks of a placement accept, or none counts.
 *
 * A source waits until enough nodes have a sink of its stage. Then it asks its node for
 * the placement, unless another source here or a refusal has named it. Beside nodes of
 * earlier releases it uses the placement in force if all its sinks are there, and else
 * all present sinks.
 * Each sink node gets OPEN. When every one has answered OPENED 0, the source is
 * established, and its placement is published. If one refuses or cannot be
 * reached, the others get FAIL 1. The source tries again after a random 50 to
 * 200 ms, with the placement that the refusal named, if any. The random delay
 * keeps two sources that start together from blocking each other for ever.
 *
 * Meanwhile the client gets STATE 1 with what the source waits for, at once and
 * every 10 s. */
#pragma once

#include "shuffle/flow/outstream.h"

struct shuffle_source;
struct shuffle_stage;
struct shuffle_streams;

/* Nodes whose sinks are left out of new placements, whatever those nodes publish. */
struct shuffle_excluded {
    const uint64_t *nodes;
    size_t count;
    bool has_self; /* this node is left out too */
};

/* Begins the handshake of a new source. It is at-most-once until it finds exactly-once sinks. */
void shuffle_open_send_start(struct shuffle_streams *st, struct shuffle_source *source);

/* Sends OPEN if the source waits and there are enough sinks. */
void shuffle_open_send_try(struct shuffle_streams *st, struct shuffle_source *source);

/* The answer to PLACE: see shuffle_streams_placed. */
void shuffle_open_send_placed(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_sinks *sinks);

/* Sends STATE 1 with what the source waits for, at most every SHUFFLE_STATUS_MS. */
void shuffle_open_send_notify(
        struct shuffle_streams *st, struct shuffle_source *source, const char *text);

/* The present sinks of the stage: those of all live, active nodes, by ascending id, up
 * to SHUFFLE_SINKS_MAX. They are in the scratch memory. */
struct shuffle_wire_sinks shuffle_open_send_sinks(const struct shuffle_streams *st,
        struct bytes stage, const struct shuffle_excluded *excluded);

/* Replaces `sinks` by the latest placement that established sources of the stage use, if
 * that is later. Those with a sink that is not `present` do not count; NULL: all do. */
void shuffle_open_send_latest(const struct shuffle_streams *st, const struct shuffle_stage *stage,
        const struct shuffle_wire_sinks *present, struct shuffle_wire_sinks *sinks);

/* Gives the source its first or another placement. Streams to sinks in both go on;
 * those to sinks in the old one alone end with MARK DRAIN; the others are opened. */
void shuffle_open_send_replace(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_sinks *sinks);

/* OPENED for a stream that was not open before. False: not a possible answer. */
bool shuffle_open_send_answered(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_opened *opened);

/* Sends FAIL 1 to all sinks and schedules the next try. The text is the reason,
 * which the next STATE 1 contains. */
void shuffle_open_send_withdraw(struct shuffle_streams *st, struct shuffle_source *source,
        const char *format, ...) __attribute__((format(printf, 3, 4)));

/* Tries again, or repeats OPEN to sink nodes that had no memory. */
void shuffle_open_send_tick(struct shuffle_streams *st, struct shuffle_source *source);

/* Sets the time by which the stream's node must be connected. */
void shuffle_open_send_deadline(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Frees the streams and the placement. Sends nothing. */
void shuffle_open_send_close(struct shuffle_streams *st, struct shuffle_source *source);

/* Publishes the latest placement of the stage's established sources, or deletes
 * it. */
void shuffle_open_send_publish(struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Changes of the connection to the stream's node. */
void shuffle_open_send_link_up(struct shuffle_streams *st, struct shuffle_outstream *out);

void shuffle_open_send_connecting(
        struct shuffle_streams *st, struct shuffle_outstream *out, const char *to);

/* Lets the next reason for waiting be sent to the client without delay. */
void shuffle_open_send_reset_status(
        const struct shuffle_streams *st, struct shuffle_source *source);
