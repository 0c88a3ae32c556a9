/* Aligned barrier snapshot, inside the streams: what plain and committing stages share.
 *
 * A node has two cuts at most: one through all plain stages, for a checkpoint
 * (shuffle/cut/barriers.h), and one through committing stages, for an epoch
 * (shuffle/cut/commit.h). They differ in how the nodes find out that no mark is missing:
 * by a Barrier from each member, or by counts.
 *
 *   NONE ──begin──► ALIGNING ──► WRITING ──► WRITTEN ──outcome──► NONE
 *            │          │      ▲     │
 *            └ commits ─┼──────┘     │
 *                       └────────────┴── failed ──► FAILED ─────► NONE
 *
 * Sources. Each stream gets a MARK with the number of its records before the cut. If the cut
 * gives the stage another placement, the source is held: what it reads from then on waits for
 * the outcome.
 *
 * Sinks. Records behind a mark are parked in the stream's window. When the sink has all
 * records before the cut it gets a MARK too, and the parked ones flow on behind that. The sink
 * echoes it when everything before it is written.
 *
 * A stream has one mark: a later one replaces it, since its source's node has given up the
 * cut before. */
#pragma once

#include "shuffle/cut/modes.h"
#include "shuffle/state/cut.h"
#include "shuffle/state/waits.h"

enum shuffle_cut_phase {
    SHUFFLE_PHASE_NONE,
    SHUFFLE_PHASE_ALIGNING,
    SHUFFLE_PHASE_WRITING,
    SHUFFLE_PHASE_WRITTEN,
    SHUFFLE_PHASE_FAILED,
};

struct shuffle_cut_finished {
    uint64_t checkpoint;
    uint64_t announced;
    uint64_t epoch;
    bool is_committed;
};

struct shuffle_cut {
    const struct shuffle_mode *mode; /* of the stages that it cuts */
    enum shuffle_cut_phase phase;
    uint64_t checkpoint; /* the number in its marks; 0 = none */
    uint64_t announced; /* the one for LaminarDB members */
    uint64_t epoch; /* this, and what follows: of the latest cut */
    struct shuffle_waits moving; /* stages that get another placement */
    struct shuffle_waits without; /* stages that are not cut */
    struct shuffle_cut_finished finished[SHUFFLE_CUT_FINISHED_MAX]; /* a ring */
    size_t finished_count; /* since the start */
};

void shuffle_cut_close(struct shuffle_cut *cut);

/* The cut has begun, and has that number. */
bool shuffle_cut_is_current(const struct shuffle_cut *cut, uint64_t checkpoint);

/* ALIGNING or WRITING: the cut can still fail. */
bool shuffle_cut_is_running(const struct shuffle_cut *cut);

/* Running or WRITTEN: the outcome is unknown. */
bool shuffle_cut_is_undecided(const struct shuffle_cut *cut);

/* True if the stage is cut; and if it gets another placement. */
bool shuffle_cut_includes(const struct shuffle_cut *cut, const struct shuffle_stage *stage);
bool shuffle_cut_moves(const struct shuffle_cut *cut, const struct shuffle_stage *stage);

/* Its mark behind `next` records. */
struct shuffle_wire_mark shuffle_cut_mark(const struct shuffle_cut *cut, uint64_t next);

/* NULL when the cut is not among the finished ones. */
const struct shuffle_cut_finished *shuffle_cut_find_finished(
        const struct shuffle_cut *cut, uint64_t checkpoint);
void shuffle_cut_add_finished(struct shuffle_cut *cut, const struct shuffle_cut_finished *finished);

/* Removes all marks, and remembers the outcome. Held sources stay so until they have their
 * new placements: then _release_sources. */
void shuffle_cut_end(struct shuffle_streams *st, struct shuffle_cut *cut, bool is_committed);

/* --- at the sources --- */

/* Sends MARK on all open streams, and holds sources whose stage moves. */
void shuffle_cut_mark_sources(struct shuffle_streams *st, const struct shuffle_cut *cut);
void shuffle_cut_release_sources(struct shuffle_streams *st, const struct shuffle_cut *cut);

/* A stream opened for the first time, or a source was established. */
void shuffle_cut_stream_opened(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Sends the client of a source that was just established the MARK of the undecided cut, if any. */
void shuffle_cut_mark_new_source(struct shuffle_streams *st, struct shuffle_source *source);

/* Holds a source that was just established, if the cut moves its stage. */
void shuffle_cut_hold_new_source(struct shuffle_streams *st, struct shuffle_source *source);

/* --- at the sinks --- */

/* The next stream at sinks of the cut's kind; NULL behind the last. */
struct shuffle_instream *shuffle_cut_next_stream(const struct shuffle_streams *st,
        const struct shuffle_cut *cut, const struct shuffle_instream *after);

/* Parks the stream's records behind the mark, which replaces the one before. */
void shuffle_cut_park(struct shuffle_instream *in, const struct shuffle_wire_mark *mark);

/* Removes the stream's mark, or all of that number: what they parked flows on. */
void shuffle_cut_remove_mark(struct shuffle_instream *in);
void shuffle_cut_unmark(
        struct shuffle_streams *st, const struct shuffle_cut *cut, uint64_t checkpoint);

/* True if the stream has the cut's mark, or needs none. */
bool shuffle_cut_is_aligned(const struct shuffle_cut *cut, const struct shuffle_instream *in);

/* From now on the sinks get MARK when they have all records before the cut. */
void shuffle_cut_begin_writing(struct shuffle_streams *st, struct shuffle_cut *cut);

/* Sends the sink its MARK if that is due. True: parked records may be delivered now. */
bool shuffle_cut_mark_sink(struct shuffle_streams *st, struct shuffle_sink *sink);

/* True if the mark is the cut's, and the sink has written its part. */
bool shuffle_cut_echoed(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);

/* True if all sinks have written their part. */
bool shuffle_cut_is_written(const struct shuffle_streams *st, const struct shuffle_cut *cut);

/* Sends a MARK to the sink's client, which must echo it and is then owed an outcome. */
void shuffle_cut_send_mark(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);

/* Takes an echo from the sink's client. Returns false if no such mark is outstanding. */
bool shuffle_cut_match_echo(struct shuffle_sink *sink, const struct shuffle_wire_mark *mark);

/* --- outcomes --- */

/* Sends the outcome to the sink's client if it was sent the cut's MARK, or if `is_for_all` is
 * set. */
void shuffle_cut_notify_sink(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_outcome *outcome, bool is_for_all);

/* Sends the outcome to the source's client if it was sent the cut's MARK, or if `is_for_all` is
 * set. Returns true if it was sent the MARK. */
bool shuffle_cut_notify_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_outcome *outcome, bool is_for_all);

/* Returns true if the checkpoint has held the source. A final outcome also forgets that. */
bool shuffle_cut_match_hold(struct shuffle_source *source, uint64_t checkpoint, bool is_final);
