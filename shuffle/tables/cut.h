/* Aligned barrier snapshots: the checkpoint protocol as the streams of one node see it. A *cut*
 * divides the records of every stream into two parts, before and after the checkpoint. The method
 * is from Chandy and Lamport (1985), with in-band, aligned barriers as in Carbone et al. (2015).
 * docs/internals/agreement.md, "Checkpoints", describes the messages.
 *
 * The leader sends Prepare to every participant, which then cuts its streams:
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
 * Only one cut is announced at a time, so beginning a cut ends the previous one. MARKs and Barriers
 * of a finished or discarded cut are ignored.
 *
 * Some nodes may take no part in a checkpoint. An OPEN from such a node is deferred until the
 * outcome is known, and an open stream from it is treated as lost. A source with an open stream to
 * it fails, unless all records of that stream are acknowledged. The leader excludes only suspended
 * members. If `is_exact` is set and a connected node that is neither listed nor excluded has a
 * stream here, the attempt fails before anything is marked, and no records are lost.
 *
 * The headers in shuffle/alignment describe the other cases: marks that arrive before their Prepare
 * (alignment.h), a source whose sink takes no part (coverage.h), a checkpoint that *rotates* stages
 * to a new placement (rotate.h), and LaminarDB members, which send no MARK (laminar_cut.h). */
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

/* The parameters of a checkpoint's cut, taken from the leader's Prepare. The streams copy
 * everything that they keep. */
struct shuffle_cut_order {
    uint64_t cut_id; /* identifies this attempt in MARK and in Weft's Barrier frame */
    uint64_t announced; /* the number in the Barrier frames of LaminarDB members */
    uint64_t epoch;
    const struct shuffle_cut_member *members; /* the other participants, sorted by id */
    size_t members_count;
    const uint64_t *excluded; /* the ids of the suspended members, in ascending order */
    size_t excluded_count;
    /* If set, the cut fails if a node that is neither listed nor excluded has a stream here. */
    bool is_exact;
    const struct bytes *rotate; /* the names of the stages that get a new placement */
    size_t rotate_count;
};

/* The new placement of a stage, taken from the leader's Commit message. */
struct shuffle_cut_placement {
    struct bytes stage;
    struct shuffle_wire_sinks sinks;
};

struct shuffle_cut_outcome {
    uint64_t cut_id;
    uint64_t epoch;
    enum shuffle_outcome_code code;
    /* The reason for an abort, which is passed to the clients, or an empty string. It must fit into
     * SHUFFLE_REASON_BYTES, including its NUL. */
    const char *text;
    const struct shuffle_cut_placement *placements;
    size_t placements_count;
};

/* The progress of a cut. The node receives each event at most once, in this order. */
enum shuffle_cut_event {
    SHUFFLE_CUT_MARKED, /* Our MARKs are sent and our Barriers are queued. */
    SHUFFLE_CUT_ALIGNED, /* Every MARK and Barrier has arrived. */
    /* All local sinks have echoed the MARK, so the node may acknowledge the checkpoint. */
    SHUFFLE_CUT_WRITTEN,
    /* The node must reject the checkpoint. The action's `text` is the reason, and its `node` is the
     * node that caused the failure. */
    SHUFFLE_CUT_FAILED,
};

/* A description of what the announced cut is waiting for, such as "barrier of node 3; stage words,
 * 41 KiB unread". */
struct shuffle_cut_blockers {
    char text[SHUFFLE_CUT_TEXT_BYTES]; /* empty if the cut is not waiting for anything */
    const uint64_t *nodes; /* the nodes whose Barrier or MARK is missing; borrowed */
    size_t nodes_count;
    bool is_network_slow; /* The cut waits only for full connections. */
};
