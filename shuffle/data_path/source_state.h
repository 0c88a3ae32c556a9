/* The state of a source, which is a local client that writes records to a stage.
 *
 *   attach ─► WAITING ──enough sinks: OPEN to each──► OPENING
 *                ▲                                       │ │ all OPENED 0
 *                └────── refused: FAIL 1, 50–200 ms ─────┘ ▼
 *                                                       RUNNING
 *                                                          │ MARK DRAIN, or the final commit
 *                                                          ▼
 *              (gone) ◄── every stream DONE: DONE ──── DRAINING
 *
 * A source is *established* in RUNNING and DRAINING: its records are routed, and its placement is
 * published. It can fail in any state.
 *
 * Any file may read a source, but each field is written by the one file that is named above it.
 * tests/layers/owners.py enforces that. */
#pragma once

#include "base/stopwatch.h"
#include "shuffle/data_path/mode.h"
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/programs.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/tables/key_owners.h"
#include "shuffle/tables/marks.h"
#include "shuffle/tables/positions.h"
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
    bool is_reading; /* the node has been told to read the client's socket */
    bool is_paused; /* a slow sink has asked the source to pause */
    bool has_more; /* the latest frame was full, so more records probably follow */
    size_t announced_bytes; /* The size of the large record that a peer is sending, or 0. */
    uint8_t *header; /* the CSV header, or NULL */
    size_t header_bytes;
    /* Set to the stream for which the next record is too large. The source then fails. */
    struct shuffle_outstream *too_large;
};

/* Records that have been read, but that no stream could accept yet. The spill may exceed the memory
 * budget, so that no record is lost for lack of memory. The client's socket is not read until the
 * spill is empty. */
struct shuffle_source_spill {
    struct block *block; /* NULL while the spill is empty */
    size_t routed_bytes; /* the part of `block` that has been routed */
    /* True while an undecided cut moves the stage to other sinks. The records after
     * `hold_offset` must then wait for the new placement. */
    bool is_held;
    size_t hold_offset;
    /* Uncommitted records of lost sinks, which are routed again before any others. */
    struct block_list replay;
};

/* The progress of the OPEN handshake, and what the client has been told about it. */
struct shuffle_source_opening {
    size_t unanswered; /* sinks of the placement that have not accepted their stream yet */
    uint64_t retry_ms; /* the earliest time of the next attempt */
    unsigned quick_retries; /* How many retries have used a shortened back-off. */
    /* The node of a sink that has refused this source because its job does not list the source's
     * name, or 0. An established source then waits for that job to end (open_send.h). */
    uint64_t unlisted_at;
    struct stopwatch asked; /* Runs while the source waits for its node to choose a placement. */
    uint8_t *hint; /* the buffer that `hint_sinks` points into */
    struct shuffle_wire_sinks hint_sinks; /* the placement that the latest refusal suggested */
    char obstacle[192]; /* why the latest attempt failed; may be empty */
    uint64_t obstacle_node; /* the node that `obstacle` concerns, or 0 */
    uint64_t connecting; /* The node to which the source is waiting to connect, or 0. */
    struct shuffle_reason waits_for; /* the latest reason for waiting; its text may be empty */
    uint64_t next_status_ms; /* when the client is sent that reason again */
};

/* A *rerun* is a source that reuses the name of a finished source (named_source.h). The node offers
 * to reopen the name (OFFERED), and the client accepts by promising to report its end
 * (REPORTED). */
enum shuffle_rerun {
    SHUFFLE_RERUN_NONE,
    SHUFFLE_RERUN_OFFERED,
    SHUFFLE_RERUN_REPORTED,
};

/* The name under which a source resumes after a restart. */
struct shuffle_source_name {
    char text[SHUFFLE_STAGE_MAX + 1]; /* empty if the source has no name */
    bool is_granted; /* the nodes have agreed that this source holds the name */
    bool is_standby; /* the source is waiting because another source holds the name */
    uint64_t base_records; /* committed under the name by earlier sources */
    uint64_t base_ended; /* The epoch in which the name had finished before, or 0. */
    enum shuffle_rerun rerun;
    bool has_requested_end; /* A rerun last asked to finish the name, not to reopen it. */
    /* The client's positions in its input, at which it can resume. Their record counts exclude
     * `base_records`. */
    struct shuffle_positions positions;
    uint64_t reported_positions; /* how many positions the client has reported in total */
    uint64_t request_ms; /* when the name is requested next */
    struct stopwatch waiting; /* Starts when the name is first requested. */
};

/* Which marks a source has sent for the latest cut. To save frames, one idle source of each stage
 * sends marks on behalf of all idle sources (SHARED), and the others send none (OMITTED). */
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
    bool is_final; /* the input has ended, and all of it is before the latest cut */
    uint64_t positions; /* the number of positions that were reported before the latest cut */
    /* The latest cut has something to commit: records, a position or the end of the input. */
    bool has_changes;
    enum shuffle_source_marks marks;
    uint64_t placement_epoch; /* The placement's epoch when the source last sent marks. */
    uint64_t checksum; /* The sum of the hashes of the source's latest marks. */
    /* The client wants a MARK only for cuts that commit some of its own input. */
    bool wants_own_marks;
    bool is_hurried; /* the client cannot continue until its changes are committed */
    bool is_unread; /* the client has left earlier frames unread */
    struct shuffle_pending_outcomes outcomes; /* cuts whose outcome the client still expects */
    /* The undecided checkpoints that have paused the source's routing. */
    struct shuffle_pending_outcomes held_by;
};

/* A period in which an established source makes no progress. */
struct shuffle_source_stall {
    uint64_t since_ms; /* 0 if the source is not stalled */
    uint64_t found_ms; /* when the source was last found to be stalled */
    /* Exactly-once only: the number of committed records, and the last time at which that number
     * rose or nothing was waiting for a commit. */
    uint64_t committed_records;
    uint64_t progress_ms;
    bool is_reported; /* the client has been told */
};

/* A *receipt* is the confirmation, from a peer that is stopping, that its program has read the
 * whole stream. */
enum shuffle_receipt {
    SHUFFLE_RECEIPT_NONE,
    SHUFFLE_RECEIPT_WANTED,
    SHUFFLE_RECEIPT_DUE, /* All records were delivered, but the program may not have read them. */
};

/* How the stream of a handle ends when its receiver or its node stops (peers/leave.h). */
struct shuffle_source_leave {
    enum shuffle_departure departure; /* How the peer that receives the records is stopping. */
    enum shuffle_receipt receipt;
    /* The deadline for a handle that was asked to end this stream, or 0 if it was not asked. */
    uint64_t answer_by_ms;
};

struct shuffle_source {
    /* Written by source.c. */
    struct shuffle_source *next;
    struct shuffle_source *next_of_stage;
    struct shuffle_stage *stage;
    uint32_t number;
    uint32_t want; /* how many sinks the source waits for */
    uint64_t to_node; /* The node that receives all records of a direct source, or 0. */
    bool is_handle; /* The source belongs to the handle of a peer. */
    /* The handle answers the node even while its program is busy (SHUFFLE_GRANT_REPORTS). */
    bool always_answers;
    uint64_t incarnation; /* Distinguishes the handle from earlier handles on this node, or is 0. */
    uint64_t attached_ms;
    uint8_t format;
    /* Once all records are committed, the source waits until this time for its sinks to confirm
     * that they have published them. It is 0 before that. */
    uint64_t linger_until_ms;

    /* Written by source_state.c. */
    enum shuffle_source_state state;

    /* Written by programs.c. */
    struct shuffle_program program; /* its `client` is 0 once the program has exited */

    /* Written by open_send.c. */
    const struct shuffle_mode *mode;
    struct shuffle_placement placement; /* has no sinks while the source is WAITING */
    /* One stream for each sink of `placement`, in the same order. They are followed by the streams
     * of earlier placements, which are draining or are kept for the final summary. */
    struct shuffle_outstream **streams;
    size_t streams_count;
    struct shuffle_source_opening opening;

    /* Written by route.c. */
    struct shuffle_source_input input;
    struct shuffle_source_spill spill;

    /* Written by outstream.c. */
    struct shuffle_outstream *unsent; /* the list of streams that have records to send */

    /* Written by named_source.c. */
    struct shuffle_source_name name;

    /* Written by leave.c. */
    struct shuffle_source_leave leave;

    /* Written by cuts.c. */
    struct shuffle_source_cut cut;

    /* Written by coverage.c. */
    /* The undecided checkpoints that omit a sink to which this source has sent records.
     * `missing_node` is the node of the sink omitted by the latest such checkpoint. */
    struct shuffle_pending_outcomes uncovered_by;
    uint64_t missing_node;

    /* Written by recovery.c. */
    /* Set if the source has resent a lost sink's records, or a partition has moved, since the
     * latest commit. The next commit is then requested at once. */
    bool is_recovering;

    /* Written by stalled.c. */
    struct shuffle_source_stall stall;
};

static inline bool shuffle_source_is_established(const struct shuffle_source *source)
{
    return source->state == SHUFFLE_SOURCE_RUNNING || source->state == SHUFFLE_SOURCE_DRAINING;
}

/* True if the source waits for the end of a job that does not list its name. */
static inline bool shuffle_source_is_unlisted(const struct shuffle_source *source)
{
    return source->opening.unlisted_at != 0;
}

/* True if a cut can commit more of the source's input. The source must be established, and must
 * have no records of a lost sink left to resend. */
static inline bool shuffle_source_can_advance(const struct shuffle_source *source)
{
    return shuffle_source_is_established(source) && source->spill.replay.head == NULL;
}

/* True if the source sends to one node, outside the stage's placement (peers/direct.h). */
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

/* A source is "lingering" when all its records are committed, but it stays attached until its sinks
 * have published them or `linger_until_ms` has passed. */
static inline bool shuffle_source_is_lingering(const struct shuffle_source *source)
{
    return source->linger_until_ms != 0;
}

/* Returns the number of streams, or 0 if the source sent no marks for the latest cut. */
static inline size_t shuffle_source_marked_streams(const struct shuffle_source *source)
{
    return source->cut.marks == SHUFFLE_MARKS_OMITTED ? 0 : source->streams_count;
}

/* Returns the source with that client number, or NULL. */
struct shuffle_source *shuffle_source_find(const struct shuffle_streams *st, uint32_t client);

/* Returns the first source with that delivery mode in the list that starts at `first`, or NULL. */
struct shuffle_source *shuffle_source_with_mode(
        struct shuffle_source *first, const struct shuffle_mode *mode);

/* Changes the state. An established source never returns to WAITING or OPENING. */
void shuffle_source_enter(struct shuffle_source *source, enum shuffle_source_state state);

/* True if the client has sent records or a position that are not committed. */
static inline bool shuffle_source_has_changes(const struct shuffle_source *source)
{
    return source->cut.has_changes || source->cut.records != source->input.records ||
           source->cut.positions != source->name.reported_positions;
}
