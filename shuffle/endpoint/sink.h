/* A sink: the one local client that reads a stage on this node. Several programs may share
 * it (shuffle/endpoint/workers.h).
 *
 *   attach ─► GATHERING ◄► RUNNING ──no open stream, `want` sources ended──► ENDING
 *                                                                              │
 *                              (gone) ◄── DONE to every stream ◄── client's DONE
 *
 * The sink is published while it is RUNNING. It takes records from its streams
 * round robin, a block at a time, within the credit that the client granted.
 * Each block is a *delivery*. The client acks records in the order of delivery,
 * so a FIFO of deliveries tells which stream an ack belongs to.
 * SHUFFLE_DELIVERIES_MAX may be unacked; further records wait in the windows.
 *
 * Records behind a cut wait until the client has got its MARK, which it echoes
 * when it has written everything before it (shuffle/cut/cuts.h).
 *
 * The sink of the stage `laminar` has no streams and no deliveries: its records come
 * from LaminarDB peers (shuffle/endpoint/laminar.h).
 *
 * When a source is lost, the client gets FAIL 5 behind that source's last
 * record, and the run goes on. With `want` 0 (`--follow`) the run never ends by
 * itself, and a stream gets DONE when all its records are acked. */
#pragma once

#include "shuffle/flow/sink_state.h"

void shuffle_sink_attach(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_wire_attach *attach);

/* Frames of the client: MARK is the echo of a cut's. False: not possible. */
bool shuffle_sink_granted(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_grant *grant);
bool shuffle_sink_echoed(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);
bool shuffle_sink_done(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_done *done);

/* The client has left before the end of its run: sends FAIL 2 to every
 * stream. */
void shuffle_sink_abandon(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Called for each new stream. The client is told about the first one, which may never bring a
 * record. */
void shuffle_sink_stream_added(struct shuffle_streams *st, struct shuffle_instream *in);

/* Puts the placement into force. */
void shuffle_sink_place(
        struct shuffle_sink *sink, const struct shuffle_wire_sinks *sinks, uint64_t placement_id);

/* Ends a committing sink whose records others take over. `why` completes "the sink of words
 * on node 2 …". */
void shuffle_sink_leave_out(struct shuffle_streams *st, struct shuffle_sink *sink, const char *why);

/* The same for one that has uncommitted records of a lost source. */
void shuffle_sink_go_back(struct shuffle_streams *st, struct shuffle_sink *sink);

/* A worker of a plain sink has left: fails the streams with unacked records, which may have been
 * its own, and with `is_for_open` all that may bring more. The sink goes on. */
void shuffle_sink_fail_streams(
        struct shuffle_streams *st, struct shuffle_sink *sink, bool is_for_open);

/* Back to GATHERING, unless the run is over. The sink has no open stream. */
void shuffle_sink_gather(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Delivers what credit and marks allow, a block of each stream in turn. */
void shuffle_sink_deliver(struct shuffle_streams *st, struct shuffle_sink *sink);

/* The client has written so many records since the start. False: more than it got. */
bool shuffle_sink_acked(struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t records);

bool shuffle_sink_has_open_stream(const struct shuffle_sink *sink);

/* True if no record that has arrived waits for the client's credit. */
bool shuffle_sink_has_delivered_all(const struct shuffle_sink *sink);

/* True if the sink gets no more records. */
bool shuffle_sink_is_run_over(const struct shuffle_sink *sink);

struct shuffle_sink_id shuffle_sink_id(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if the placement has this very sink, and not a former one of our
 * node. */
bool shuffle_sink_is_in(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks);

/* True if the OPEN names the placement in force, or none is in force, or it is that one
 * without sinks of dead nodes, which moves no other keys: then its own is adopted. */
bool shuffle_sink_accepts(const struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_open *open);

/* The placement that new streams have to name; empty if it may be any. */
struct shuffle_wire_sinks shuffle_sink_in_force(const struct shuffle_sink *sink);
struct shuffle_wire_sinks shuffle_sink_placement(const struct shuffle_sink *sink);

/* A cut brings a new placement, which replaces any that a peer has offered. If
 * the commit became known late (not `is_in_time`), an older placement is
 * ignored. A sink that the new placement drops ends its run with its last
 * stream. */
void shuffle_sink_adopt(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks, bool is_in_time);

/* This node was declared dead: fails the sink and all its streams. `fate`
 * completes "node 7 …". */
void shuffle_sink_declared_dead(
        struct shuffle_streams *st, struct shuffle_sink *sink, const char *fate);

/* End of a turn: delivers within the credit, sends what is due, ends a finished
 * run. */
void shuffle_sink_flush(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Members changed, or time has passed: sends STATE 1 or 0. */
void shuffle_sink_update(struct shuffle_streams *st, struct shuffle_sink *sink);

/* The node is leaving. `is_over`: the time to finish has passed. */
void shuffle_sink_drain(struct shuffle_streams *st, struct shuffle_sink *sink, bool is_over);

/* Frees the sink and its streams. Sends nothing. */
void shuffle_sink_close(struct shuffle_streams *st, struct shuffle_sink *sink);

void shuffle_sink_check(const struct shuffle_sink *sink);

/* Replaces the limits of a shared sink, which depend on its workers. */
void shuffle_sink_set_limits(struct shuffle_sink *sink, uint64_t credit_limit, uint32_t record_max);

/* True if sources are running under a placement that does not include this at-most-once sink. A
 * placement that a cut has replaced is ignored, because its publisher is about to replace it too. */
bool shuffle_sink_is_late(const struct shuffle_streams *st, struct shuffle_sink *sink);

/* Forgets which sinks the placement had, so that a later placement without this sink does not end
 * its run. */
void shuffle_sink_unplace(struct shuffle_sink *sink);

/* Notes that the placement no longer includes the sink. Its run ends with its last stream. */
void shuffle_sink_retire(struct shuffle_sink *sink);
