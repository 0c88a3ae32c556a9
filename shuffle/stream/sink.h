/* A sink: the one local client that reads a stage on this node. Several programs may share
 * it (shuffle/stream/workers.h).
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
 * when it has written everything before it (shuffle/stream/cuts.h).
 *
 * The sink of the stage `laminar` has no streams and no deliveries: its records come
 * from LaminarDB peers (shuffle/stream/laminar.h).
 *
 * When a source is lost, the client gets FAIL 5 behind that source's last
 * record, and the run goes on. With `want` 0 (`--follow`) the run never ends by
 * itself, and a stream gets DONE when all its records are acked. */
#pragma once

#include "shuffle/state/marks.h"
#include "shuffle/stream/instream.h"
#include "shuffle/stream/programs.h"
#include "shuffle/stream/stage.h"

enum {
    SHUFFLE_DELIVERIES_MAX = 1024,
    SHUFFLE_DELIVERY_BYTES = 32 << 10, /* up to which two of one stream join */
};

enum shuffle_sink_state {
    SHUFFLE_SINK_GATHERING, /* fewer workers have attached than they expect */
    SHUFFLE_SINK_RUNNING,
    SHUFFLE_SINK_ENDING, /* MARK DRAIN follows when all is delivered */
};

/* A local sink's part in the announced cut. */
enum shuffle_sink_cut {
    SHUFFLE_SINK_CUT_NONE, /* no cut, or the sink has written its part */
    SHUFFLE_SINK_CUT_PENDING, /* MARK follows when all before it is delivered */
    SHUFFLE_SINK_CUT_MARKED, /* the client must send the echo, or its DONE */
};

/* How fast a committing sink is (shuffle/stream/pace.h). */
enum shuffle_sink_pace {
    SHUFFLE_SINK_PROMPT,
    SHUFFLE_SINK_FILLING, /* slow; gets records */
    SHUFFLE_SINK_EMPTYING, /* writes what has arrived */
    SHUFFLE_SINK_SYNCING,
    SHUFFLE_SINK_READY, /* for a cut */
};

struct shuffle_delivery {
    struct shuffle_instream *in;
    uint64_t records; /* not yet acked */
    uint64_t bytes; /* as the stream's credit counts them */
};

struct shuffle_sink {
    struct shuffle_sink *next;
    struct shuffle_program program;
    struct shuffle_stage *stage;
    enum shuffle_sink_state state;
    uint32_t client;
    struct shuffle_workers *workers; /* that share it, or NULL */
    uint64_t number;
    uint32_t want; /* sources; 0 = follow */
    uint8_t format;
    bool is_waiting; /* STATE 1 was sent, and no STATE 0 since */
    bool is_end_sent; /* the client has MARK DRAIN */
    bool had_source; /* STATE 0 has reported it */
    bool is_removed; /* a checkpoint moved the stage off this sink */
    uint64_t adopted_epoch; /* of a placement that a cut brought; 0 = none */
    bool commits; /* shows records when they are committed */
    uint64_t header_hash; /* of the CSV header that the client has; 0 = none */
    uint64_t cut_records; /* delivered before the latest cut */
    uint64_t committed_records;
    enum shuffle_sink_pace pace;
    uint64_t pace_ms; /* since when */
    uint64_t paused_ms; /* when its sources were paused or resumed */
    uint64_t emptying_ms; /* when it began to write in advance */
    uint64_t wrote_ms; /* for how long it did so */
    uint64_t pause_cut; /* the one that ended its pause */
    uint64_t turn_ms; /* of the next cut, if it was late for that one */
    uint64_t own_mark; /* without a cut (shuffle/stream/own_mark.h); 0 = none */
    enum shuffle_sink_cut cut;
    struct shuffle_pending_outcomes outcomes;
    struct shuffle_pending_echoes echoes;
    uint64_t next_status_ms; /* of STATE 1 */
    uint64_t late_ms; /* since when sources run without it; 0 = none does */
    uint64_t ended; /* sources that have drained or failed */
    uint64_t named_ended; /* of these, with names; only if: */
    bool counts_names; /* the node counts them, with and without a stream here */
    uint64_t names_since; /* the epoch behind which they count */
    struct shuffle_instream *streams;
    size_t keyless_count; /* streams with `may_lack_keys` */
    struct shuffle_instream *due; /* those with something to do in this turn */
    uint64_t epoch; /* of the placement in force */
    uint64_t placement_id;
    uint8_t *packed; /* its sinks */
    size_t packed_bytes;
    struct shuffle_instream *turn; /* served next */
    uint64_t delivered_records;
    uint64_t delivered_bytes; /* as the client's credit counts them */
    uint64_t acked_records;
    uint64_t progress_ms; /* latest rise of acked_records */
    uint64_t credit_limit; /* of delivered_bytes, but for large records */
    uint32_t record_max; /* that its program takes; 0 = no large one */
    size_t deliveries_head;
    size_t deliveries_count;
    struct shuffle_delivery deliveries[SHUFFLE_DELIVERIES_MAX];
};

void shuffle_sink_attach(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_wire_attach *attach);

/* NULL when the client is no sink. */
struct shuffle_sink *shuffle_sink_find(const struct shuffle_streams *st, uint32_t client);

/* The first sink from there on that commits, or that does not; NULL if there is
 * none. */
struct shuffle_sink *shuffle_sink_from(struct shuffle_sink *first, bool commits);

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

/* Adds a stream to the run. The client gets STATE 0 with a text for the first
 * one, which may bring no record at all. */
void shuffle_sink_add(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct shuffle_instream *in);
void shuffle_sink_remove(struct shuffle_sink *sink, struct shuffle_instream *in);

/* The stream has records, acks or an end to pass on when the turn ends: a turn must not
 * cost more because other streams are idle. */
void shuffle_sink_serve(struct shuffle_instream *in);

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

/* A delivery that is not acked in full, by its order. */
struct shuffle_delivery *shuffle_sink_delivery(struct shuffle_sink *sink, size_t index);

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
