/* The state of a source, which is a local client that writes records to a stage.
 *
 *   attach ─► WAITING ───── enough sinks exist ─────► OPENING
 *                ▲                                       │ │ all sinks accept the OPEN
 *                └──────── a sink refuses the OPEN ──────┘ ▼
 *                                                       RUNNING
 *                                                          │ all input is routed (at-most-once)
 *                                                          │ or committed (exactly-once)
 *                                                          ▼
 *              (freed) ◄─── all streams are done ───── DRAINING
 *
 * A source is *established* in RUNNING and DRAINING: its records are routed, and its placement is
 * published. It can fail in any state.
 *
 * Any file may read a source, but only the file named above a field may write that field. This is
 * checked by tests/layers/owners.py. */
#pragma once

#include "base/stopwatch.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/tables/key_owners.h"
#include "shuffle/tables/marks.h"
#include "shuffle/wire/reason.h"

enum shuffle_source_state {
    SHUFFLE_SOURCE_WAITING,
    SHUFFLE_SOURCE_OPENING,
    SHUFFLE_SOURCE_RUNNING,
    SHUFFLE_SOURCE_DRAINING,
};

enum shuffle_input_state {
    SHUFFLE_INPUT_OPEN, /* the client may send more records */
    SHUFFLE_INPUT_COMPLETE, /* the client has sent MARK DRAIN */
    SHUFFLE_INPUT_ABANDONED, /* the client exited or failed before the end of its input */
};

/* What has been read from the client. */
struct shuffle_source_input {
    enum shuffle_input_state state;
    const char *abandon_reason; /* NULL unless the state is ABANDONED */
    uint64_t records; /* the number of records read so far */
    bool is_reading; /* reading from the client's socket is enabled */
    bool is_paused; /* a slow sink has asked the source to pause */
    bool may_end_unopened; /* The client may end its input before the source has sinks. */
    bool has_more; /* the latest frame was full, so more records probably follow */
    size_t announced_bytes; /* The size of the large record that a peer is sending, or 0. */
    uint8_t *header; /* the CSV header, or NULL */
    size_t header_bytes;
    /* If not NULL, the next record is too large for this stream, and the source must fail. */
    struct shuffle_outstream *too_large;
};

/* The *spill* is an overflow buffer for records that have been read but do not fit into their
 * streams yet. It may exceed the memory budget, so that no record is lost for lack of memory. The
 * client's socket is not read until the spill is empty. */
struct shuffle_source_spill {
    struct block *block; /* NULL while the spill is empty */
    size_t routed_bytes; /* how much of `block` has been routed */
    /* True while a cut that would move the stage to other sinks awaits its outcome. The records
     * after `hold_offset` must wait for the new placement. */
    bool is_held;
    size_t hold_offset;
    /* Uncommitted records whose sinks were lost. They are routed again before any others. */
    struct block_list replay;
};

/* The progress of the OPEN handshake, and what the client has been told about it. */
struct shuffle_source_opening {
    size_t unanswered; /* how many sinks have not accepted their stream yet */
    uint64_t retry_ms; /* the earliest time of the next attempt */
    unsigned quick_retries; /* How many retries have used a shortened back-off. */
    /* If a sink has refused this source because it does not list it, this is the sink's node.
     * Otherwise 0. An established source waits until that sink has exited. */
    uint64_t unlisted_at;
    struct stopwatch asked; /* Times the wait for this node to choose a placement. */
    struct shuffle_wire_sinks
            hint; /* A copy of the placement that a refusing sink has suggested. */
    char obstacle[192]; /* why the latest attempt failed; may be empty */
    uint64_t obstacle_node; /* the node that `obstacle` concerns, or 0 */
    uint64_t connecting; /* The node to which the source is waiting to connect, or 0. */
    struct shuffle_reason waits_for; /* the latest reason for waiting; its text may be empty */
    uint64_t next_status_ms; /* when `waits_for` is next sent to the client */
};

/* Which marks a source has sent for the latest cut. To save frames, one idle source per stage sends
 * marks on behalf of all (SHARED). The other idle sources send none (OMITTED). */
enum shuffle_source_marks {
    SHUFFLE_MARKS_OWN,
    SHUFFLE_MARKS_SHARED,
    SHUFFLE_MARKS_OMITTED,
};

/* The source's part in checkpoints and epochs. */
struct shuffle_source_cut {
    /* Exactly-once only: the epoch of the first cut that included this source, or 0. */
    uint64_t first_epoch;
    uint64_t records; /* the number of records before the latest cut */
    bool is_final; /* the latest cut includes the end of the input */
    uint64_t positions; /* the number of positions that were reported before the latest cut */
    /* The latest cut has something to commit: records, a position or the end of the input. */
    bool has_changes;
    enum shuffle_source_marks marks;
    uint64_t placement_epoch; /* The placement's epoch when the source last sent marks. */
    uint64_t checksum; /* The sum of the hashes of the source's latest marks. */
    /* The client wants a MARK only if the cut includes new input from this source. */
    bool wants_own_marks;
    bool is_hurried; /* the client cannot continue until its changes are committed */
    struct shuffle_pending_outcomes outcomes; /* cuts whose outcome the client still expects */
    /* The undecided checkpoints that have paused the source's routing. */
    struct shuffle_pending_outcomes held_by;
};

/* A period in which an established source makes no progress. */
struct shuffle_source_stall {
    uint64_t since_ms; /* 0 if the source is not stalled */
    uint64_t found_ms; /* when the source was last found to be stalled */
    /* Exactly-once only: the number of committed records, and the time of the latest progress.
     * Having no uncommitted records also counts as progress. */
    uint64_t committed_records;
    uint64_t progress_ms;
    bool is_reported; /* the client has been told of the stall */
};

/* A *receipt* confirms that the program of a departing peer has read the whole stream. */
enum shuffle_receipt {
    SHUFFLE_RECEIPT_NONE,
    SHUFFLE_RECEIPT_WANTED,
    SHUFFLE_RECEIPT_DUE, /* All records were delivered, but the program may not have read them. */
};

/* The state for ending a peer's stream when the receiver or a node shuts down (peers/leave.h). */
struct shuffle_source_leave {
    enum shuffle_departure departure; /* How the peer that receives the records is stopping. */
    enum shuffle_receipt receipt;
    /* The time by which the sending peer must end this stream, or 0 if it has not been asked to. */
    uint64_t answer_by_ms;
};

struct shuffle_source {
    /* Written by source.c. */
    struct shuffle_source *next;
    struct shuffle_source **at; /* The pointer that leads to the source in the list of all. */
    struct shuffle_source *next_of_stage;
    struct shuffle_stage *stage;
    uint32_t number;
    uint32_t want; /* how many sinks the source waits for */
    uint64_t to_node; /* The node that receives all records of a direct source, or 0. */
    bool is_handle; /* The source belongs to the handle of a peer. */
    uint64_t incarnation; /* Distinguishes this handle from earlier ones on the node, or 0. */
    uint64_t attached_ms;
    uint8_t format;
    /* The deadline for the sinks to confirm that they have published the source's records. It is 0
     * until all records are committed. */
    uint64_t linger_until_ms;
    uint32_t receiver_flags; /* The flags of SHUFFLE_GRANT_RECEIVER_ENDS that have arrived. */

    /* Written by programs.c. */
    enum shuffle_source_state state;
    struct shuffle_program program; /* its `client` is 0 once the program has exited */

    /* Written by send.c. */
    uint32_t separators; /* The flags of SHUFFLE_GRANT_SEPARATORS that the program was told. */

    /* Written by open_send.c. */
    const struct shuffle_mode *mode;
    struct shuffle_placement placement; /* empty while the source is WAITING */
    /* One stream for each sink of `placement`, in the same order. The streams of earlier placements
     * follow. Those are still draining, or are kept only for the source's final report. */
    struct shuffle_outstream **streams;
    size_t streams_count;
    struct shuffle_source_opening opening;

    /* Written by route.c. */
    struct shuffle_source_input input;
    struct shuffle_source_spill spill;

    /* Written by outstream.c. */
    struct shuffle_outstream *unsent; /* the list of streams that have records to send */

    /* Written by named_source.c. */
    struct shuffle_source_name *name; /* Private to the exactly-once layer. NULL without a name. */
    uint64_t reported_positions; /* How many positions the client has reported in total. */

    /* Written by ends.c. */
    bool is_abandoned; /* The source's own handle has been abandoned. */

    /* Written by leave.c. */
    struct shuffle_source_leave leave;

    /* Written by cuts.c. */
    struct shuffle_source_cut cut;

    /* Written by coverage.c. */
    /* The undecided checkpoints that omit a sink to which this source has sent records.
     * `missing_node` is the node of the most recently omitted sink. */
    struct shuffle_pending_outcomes uncovered_by;
    uint64_t missing_node;

    /* Written by recovery.c. */
    /* True if the next commit should be requested at once, because the source has resent the
     * records of a lost sink or a partition has moved. */
    bool is_recovering;

    /* Written by stalled.c. */
    struct shuffle_source_stall stall;
};

/* False for the source of a peer, and for NULL. A loop with this condition therefore visits the
 * ordinary sources of the node, and no others. */
static inline bool shuffle_source_is_ordinary(const struct shuffle_source *source)
{
    return source != NULL && !source->is_handle;
}

static inline bool shuffle_source_is_established(const struct shuffle_source *source)
{
    return source->state == SHUFFLE_SOURCE_RUNNING || source->state == SHUFFLE_SOURCE_DRAINING;
}

/* True if the stage has a sink that does not list this source, so the source must wait. */
static inline bool shuffle_source_is_unlisted(const struct shuffle_source *source)
{
    return source->opening.unlisted_at != 0;
}

/* True if a cut can commit more of the source's input. That is impossible before the source is
 * established, and while it is resending the records of a lost sink. */
static inline bool shuffle_source_can_advance(const struct shuffle_source *source)
{
    return shuffle_source_is_established(source) && source->spill.replay.head == NULL;
}

/* True if the source sends all records to one node instead of routing by key (peers/direct.h). */
static inline bool shuffle_source_is_direct(const struct shuffle_source *source)
{
    return source->to_node != 0;
}

/* True if checkpoints ignore the source, because it or its sink belongs to a peer. */
static inline bool shuffle_source_is_uncut(const struct shuffle_source *source)
{
    return source->is_handle || (source->streams_count > 0 && source->streams[0]->is_to_handle);
}

/* Returns the word for the source's receiver in diagnostics: "peer" or "sink". */
static inline const char *shuffle_source_receiver_noun(const struct shuffle_source *source)
{
    return source->is_handle ? "peer" : "sink";
}

/* True if no more records will be read from the client. */
static inline bool shuffle_source_has_read_all(const struct shuffle_source *source)
{
    return source->input.state != SHUFFLE_INPUT_OPEN;
}

/* True if all of the source's records are committed, and it is only waiting for its sinks to
 * publish them. The wait ends at `linger_until_ms`. */
static inline bool shuffle_source_is_lingering(const struct shuffle_source *source)
{
    return source->linger_until_ms != 0;
}

/* Returns the number of streams, or 0 if the source sent no marks for the latest cut. */
static inline size_t shuffle_source_marked_streams(const struct shuffle_source *source)
{
    return source->cut.marks == SHUFFLE_MARKS_OMITTED ? 0 : source->streams_count;
}

/* Changes the state. An established source never returns to WAITING or OPENING. */
void shuffle_source_enter(struct shuffle_source *source, enum shuffle_source_state state);

/* True if the client has sent records or a position that are not committed. */
static inline bool shuffle_source_has_changes(const struct shuffle_source *source)
{
    return source->cut.has_changes || source->cut.records != source->input.records ||
           source->cut.positions != source->reported_positions;
}
