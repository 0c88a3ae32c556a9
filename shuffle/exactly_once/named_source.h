/* Named sources resume after the records that have been committed under their name.
 *
 *   WAITING ──NAME_WANTED──► all nodes agree ──shuffle_streams_on_name_granted──► OPENING
 *
 * A name belongs to one source at a time. The nodes agree on its holder, and on its record count
 * and position at each cut (commit/tables/decided.h). A program that starts again, on any
 * node, therefore learns where to resume.
 *
 * A name passes to another source, or is removed, only if its previous source has ended or its
 * node is considered dead. If that node returns, the previous source fails, and the sinks drop
 * its uncommitted records.
 *
 * Reruns. A source may be granted a name that has finished. The name stays finished until it gets
 * new records, or until its program promises to report its end. The name is then reopened, and
 * stays unfinished if that program fails. If it succeeds without a record and without a sink, an
 * epoch without a cut finishes the name again. Until the name gets new records, any later rerun may
 * finish it in this way.
 *
 * A name that finished long ago may have been condensed, so that nobody knows where to resume. Its
 * source is refused. */
#pragma once

#include "shuffle/exactly_once/tables/name_list.h"
#include "shuffle/exactly_once/tables/positions.h"
#include "shuffle/sources_sinks/source.h"

/* A *rerun* is a source that reuses the name of a finished source. In OFFERED, the
 * node has offered to mark the name as unfinished again. In REPORTED, the client has accepted that
 * offer, and has promised to report when it finishes. */
enum shuffle_rerun {
    SHUFFLE_RERUN_NONE,
    SHUFFLE_RERUN_OFFERED,
    SHUFFLE_RERUN_REPORTED,
};

/* The name under which a source resumes after a restart. */
struct shuffle_source_name {
    char text[SHUFFLE_STAGE_MAX + 1];
    bool is_granted; /* the nodes have agreed that this source holds the name */
    bool is_standby; /* the source is waiting because another source holds the name */
    uint64_t base_records; /* the records that earlier sources committed under this name */
    uint64_t base_ended; /* The epoch in which an earlier source finished under this name, or 0. */
    uint64_t beginning; /* The latest hash of the name's first records from the program, or 0. */
    /* This node's latest epoch when it first found the name condensed, or 0. */
    uint64_t condensed_epoch;
    enum shuffle_rerun rerun;
    bool has_requested_end; /* The latest request was to finish the name, not to reopen it. */
    /* The input positions at which the client can resume. The record count of each position
     * excludes `base_records`. */
    struct shuffle_positions positions;
    uint64_t request_ms; /* when the request for the name is next sent */
    struct stopwatch waiting; /* Starts when the name is first requested. */
};

static inline bool shuffle_named_is_granted(const struct shuffle_source *source)
{
    return source->name != NULL && source->name->is_granted;
}

/* True if the source is waiting because another source holds its name. */
static inline bool shuffle_named_is_standby(const struct shuffle_source *source)
{
    return source->name != NULL && source->name->is_standby;
}

/* Stores the name that a new source asks for. */
void shuffle_named_init(struct shuffle_source *source, struct bytes name);

/* Returns true if the source has no name, or has been granted its name. Otherwise requests the
 * name. */
bool shuffle_named_may_open(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles a GRANT from the source's program. */
void shuffle_named_on_grant(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_grant *grant);

/* Requests what a rerun needs next, and ends the source if its name has been finished without a
 * sink. Returns true if the source was freed. */
bool shuffle_named_review(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles a POSITION frame from the source's program. Returns false if the frame is invalid. */
bool shuffle_named_position(struct shuffle_source *source, struct bytes payload);

/* Returns the entry that the source's name will have if the epoch commits. `is_cut` says whether
 * the epoch includes the source. The position is empty unless the cut includes a reported
 * position. */
struct shuffle_name shuffle_named_at_cut(const struct shuffle_streams *st,
        const struct shuffle_source *source, bool is_cut, uint64_t epoch);

/* --- for the node --- */

/* Returns the request for SHUFFLE_STREAMS_RERUN, or false if the source has ended since. */
bool shuffle_named_rerun_request(
        const struct shuffle_streams *st, uint32_t number, struct shuffle_name *wanted);

/* Reports that the name now belongs to the source in `name`. `former` is its previous entry. */
void shuffle_streams_on_name_granted(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_name *name, const struct shuffle_name *former);

/* Reports that a name has been removed from the table. `name` is its last entry. */
void shuffle_streams_name_removed(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_name *name);

/* Reports that the name of the source with that number is condensed as of `epoch`. This node may
 * have missed a `weft forget source`, so the source is refused only when a later epoch shows the
 * same. Returns true if the source needs such an epoch. */
bool shuffle_streams_on_name_condensed(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t number, uint64_t epoch);

/* Reports why the source with that number has not been granted its name yet. `is_standby`
 * means that another source holds the name. */
void shuffle_streams_set_name_wait_reason(struct shuffle_streams *st, uint64_t now_ms,
        uint32_t number, bool is_standby, const struct shuffle_reason *why);
