/* Delivery modes: all the differences between at-most-once and exactly-once stages.
 *
 * Each source and sink points to one of two constant tables, which at_most_once.c and
 * exactly_once.c define. The code that moves records reads the table's properties, and reports
 * events through its callbacks. The mode decides when a cut begins and what its outcome means.
 *
 * None of the callbacks runs per record or per DATA frame. */
#pragma once

#include "shuffle/wire/wire.h"

struct shuffle_cut;
struct shuffle_instream;
struct shuffle_outstream;
struct shuffle_sink;
struct shuffle_source;
struct shuffle_stage;
struct shuffle_streams;
struct shuffle_worker;

struct shuffle_mode {
    /* --- properties --- */

    const char *name;
    bool is_exactly_once;

    /* If true, a source keeps its records until they are committed, and resends them if their sink
     * is lost. If false, it frees records once they are acknowledged, and never resends them to
     * another sink. */
    bool retains_records;

    /* If true, commits decide which sinks the stage uses. If false, the sources choose the sinks,
     * and checkpoints change that choice. */
    bool is_placed_by_epochs;

    /* If true, a source ends when its last record is committed, which may be after its program has
     * exited. If false, it ends by sending MARK DRAIN on each stream. */
    bool ends_with_commit;

    /* If true, a cut includes the records that a source has read but not routed yet. If false,
     * those records are left out, because they may need memory that is freed only after the cut. */
    bool cut_includes_spill;

    /* If true, workers receive a CSV header only in a HEADER frame, and never as a record. */
    bool sends_header_separately;

    /* If true, keys move between workers only when all delivered records are committed. If false,
     * they move as soon as all delivered records are acknowledged. */
    bool moves_keys_between_epochs;

    /* The FAIL code with which the sink's node tells a source that the source is considered
     * lost. */
    enum shuffle_fail_code lost_source_code;

    /* --- the cut --- */

    /* Returns the local state of this mode's current cut. */
    const struct shuffle_cut *(*cut)(const struct shuffle_streams *st);

    /* True if the running cut sends a MARK on the streams to `node`. */
    bool (*marks_node)(const struct shuffle_streams *st, uint64_t node);

    /* True if the running cut must send a MARK on this open stream. */
    bool (*needs_mark)(const struct shuffle_outstream *out);

    /* Returns the MARK of the running cut for the stream. */
    struct shuffle_wire_mark (*stream_mark)(
            const struct shuffle_streams *st, const struct shuffle_outstream *out);

    /* Sends the cut's MARK to the sink if all records before the cut have been delivered. Returns
     * true if the MARK was sent, which allows later records to be delivered. */
    bool (*mark_sink)(struct shuffle_streams *st, struct shuffle_sink *sink);

    /* Called just before the sink is sent its MARK. Returns false to withhold the MARK. */
    bool (*before_sink_mark)(struct shuffle_streams *st, struct shuffle_sink *sink);

    /* The sink's client has echoed a MARK. Returns false if that MARK was never sent. */
    bool (*sink_echoed)(struct shuffle_streams *st, struct shuffle_sink *sink,
            const struct shuffle_wire_mark *mark);

    /* --- events at a source --- */

    /* A sink has accepted the stream for the first time. */
    void (*stream_opened)(struct shuffle_streams *st, struct shuffle_outstream *out);
    /* Returns true if the stream must not send its OPEN yet. May be NULL. */
    bool (*withholds_open)(struct shuffle_streams *st, struct shuffle_outstream *out);

    /* All sinks have accepted the source. */
    void (*source_established)(struct shuffle_streams *st, struct shuffle_source *source);

    /* The sink's node has sent DONE. Returns false if that violates the protocol. */
    bool (*done_received)(struct shuffle_streams *st, struct shuffle_outstream *out,
            const struct shuffle_wire_done *done);

    /* The stream's sink is gone. Returns true if the source survives that. */
    bool (*sink_lost)(struct shuffle_streams *st, struct shuffle_outstream *out);

    /* The source is about to fail. `culprit` is the stream that caused the failure, or NULL. */
    void (*source_failed)(struct shuffle_streams *st, const struct shuffle_source *source,
            const struct shuffle_outstream *culprit, const char *why);

    /* A source has resent all records that were meant for lost sinks. NULL if `retains_records` is
     * false. */
    void (*replay_finished)(struct shuffle_streams *st);

    /* A source of the stage `laminar` has failed or exited, for the reason in `text`. This callback
     * is NULL in the exactly-once mode, because `laminar` is always at-most-once. */
    void (*laminar_source_lost)(struct shuffle_streams *st, const char *text);

    /* --- events at a sink --- */

    /* True if this OPEN must wait for the outcome of the cut, even if it resumes a stream. */
    bool (*defers_open)(
            const struct shuffle_streams *st, uint64_t peer, const struct shuffle_wire_open *open);

    /* True if a new stream of the stage must wait for the outcome of the cut. */
    bool (*defers_new_stream)(const struct shuffle_streams *st, const struct shuffle_stage *stage);

    /* Decides whether the sink accepts a new stream, given the placement in its OPEN frame. */
    enum shuffle_opened_code (*admit)(const struct shuffle_streams *st, struct shuffle_sink *sink,
            const struct shuffle_wire_open *open);

    /* A stream was added to the sink. */
    void (*stream_added)(struct shuffle_streams *st, struct shuffle_instream *in);

    /* The first records of a stream are about to be stored. */
    void (*first_records)(struct shuffle_streams *st, struct shuffle_instream *in);

    /* The client has acknowledged the last record of a drained stream. */
    void (*stream_drained)(struct shuffle_streams *st, struct shuffle_instream *in);

    /* The stream's source is lost. Called before the stream's state changes. */
    void (*source_lost)(struct shuffle_streams *st, struct shuffle_instream *in);

    /* True if a lost stream may be ended now. It may not be ended while the outcome of a cut could
     * still change which of its records the sink keeps. */
    bool (*is_loss_settled)(const struct shuffle_instream *in);

    /* A worker has exited. Returns false if the sink cannot continue without it. */
    bool (*worker_lost)(struct shuffle_streams *st, const struct shuffle_worker *worker);

    /* The sink is leaving before the end of its run. */
    void (*sink_left)(struct shuffle_streams *st, const struct shuffle_sink *sink);
};
