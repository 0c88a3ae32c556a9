/* Aligned barrier snapshot: what one checkpoint asks of the streams of a node.
 * (Chandy and Lamport, 1985; in-band and aligned as in Carbone et al., 2015.
 * docs/wire.md, "Checkpoints", has the messages.)
 *
 * The leader's Prepare reaches every participant, and each cuts its streams:
 *
 *   (none) ──begin──► ALIGNING ──► WRITING ──► WRITTEN ──outcome──► (none)
 *                         └────────────┴── failed, cancelled ───────►
 *
 *   begin     Every stream of a local source gets a MARK with the number of
 *             records before the cut: those that were read from its client by
 *             now. The number makes it safe for MARK to overtake them. Barrier
 *             (02) follows the MARKs to every other participant.
 *   ALIGNING  Records after a MARK are parked in the stream's window. The node
 *             is aligned when every open stream at a local sink has its MARK,
 *             and the Barrier of every other Weft participant has arrived.
 *   WRITING   Each local sink gets MARK after its last record before the cut,
 *             and echoes it when it has written all of them. Parked records
 *             are delivered after that MARK: they do not wait for the outcome.
 *   WRITTEN   All sinks have echoed; the node may ack the checkpoint. Failures
 *             from here on are after the cut. MARKs and Barrier are repeated
 *             on a link that was replaced, until there is an outcome. They are
 *             not repeated after a local source has failed: its records may be
 *             missing, and the Barrier would claim that none are.
 *
 * One cut is announced at a time; another `begin` ends the one before it. MARKs
 * and Barriers may arrive before their Prepare. They are kept for
 * `align_timeout` at most, and until the same member sends those of another cut.
 * MARKs and Barriers of a cut that is finished or was discarded are ignored.
 *
 * Nodes that take no part. An OPEN from such a node is deferred until the
 * outcome. An open stream from one is lost; a source with an open stream to one
 * fails, unless all records of that stream are acked. The leader excludes
 * suspended members only. If `is_exact` is set, a linked peer with a stream
 * that is neither listed nor excluded fails the attempt before anything is
 * marked, and loses nothing.
 *
 * Rotation changes the placement of the stages that `begin` names. Their
 * sources are held between the mark and the outcome. A commit brings the new
 * placements: streams to nodes that are no longer in one end with MARK DRAIN,
 * new ones are opened, the others continue. A sink that is no longer in one ends
 * its run when all its streams have drained. After `aborted` or `unknown` the
 * old placement stays in force. If the commit of an `unknown` checkpoint
 * becomes known later, the sources of these stages fail here (FAIL 3), so that
 * no key moves anywhere but at the cut.
 *
 * LaminarDB members send no MARK. The node waits for the Barrier of such a
 * member only if an open link has brought VnodeData; the link stays unread
 * after the Barrier until the node is aligned or the attempt ends. The stage
 * `laminar` is cut like any other. */
#pragma once

#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_CUT_FINISHED_MAX = 64, /* the number of ended cuts that are remembered */
    SHUFFLE_CUT_TEXT_BYTES = 256,
};

struct shuffle_cut_member {
    uint64_t id;
    bool speaks_weft;
};

/* What Prepare asks of the streams. Everything is copied. */
struct shuffle_cut_order {
    uint64_t cut_id; /* identifies this attempt in MARK and in Weft's Barrier frame */
    uint64_t announced; /* the number in the Barrier frames of LaminarDB members */
    uint64_t epoch;
    const struct shuffle_cut_member *members; /* all others; ascending ids */
    size_t members_count;
    const uint64_t *excluded; /* ascending ids of suspended members */
    size_t excluded_count;
    bool is_exact; /* fail if any other node has a stream here */
    const struct bytes *rotate; /* names of stages */
    size_t rotate_count;
};

/* The new placement of a stage, from Commit. */
struct shuffle_cut_placement {
    struct bytes stage;
    struct shuffle_wire_sinks sinks;
};

struct shuffle_cut_outcome {
    uint64_t cut_id;
    uint64_t epoch;
    enum shuffle_outcome_code code;
    const char *text; /* for clients: why it was aborted; or empty. With its NUL
            at most SHUFFLE_REASON_BYTES, which is asserted */
    const struct shuffle_cut_placement *places;
    size_t places_count;
};

/* Progress of a cut. The node gets each event once, in this order. */
enum shuffle_cut_event {
    SHUFFLE_CUT_MARKED, /* our MARKs are sent, our Barriers queued */
    SHUFFLE_CUT_ALIGNED, /* every MARK and Barrier has arrived */
    SHUFFLE_CUT_WRITTEN, /* all local sinks have echoed: ack the checkpoint */
    SHUFFLE_CUT_FAILED, /* reject it; text: the reason; peer: its cause */
};

/* What the announced cut waits for: "barrier of node 3; stage words, 41 KiB
 * unread". */
struct shuffle_cut_blockers {
    char text[SHUFFLE_CUT_TEXT_BYTES]; /* empty: nothing */
    const uint64_t *nodes; /* the nodes whose Barrier or MARK is missing; borrowed */
    size_t nodes_count;
};
