/* The action queue of the record streams (shuffle/streams.h). The streams perform no I/O, so
 * they describe each piece of work as an action, which the node removes from the queue
 * (base/actions.h) and carries out. */
#pragma once

#include "base/actions.h"
#include "base/frames/block.h"
#include "shuffle/tables/cut.h"
#include "shuffle/wire/wire.h"

/* The comment on each type says what the node must do, and names the fields that are set. */
enum shuffle_streams_action_type {
    /* Connect to `node`, and report the result with shuffle_streams_on_link_up or
     * shuffle_streams_on_unreachable. */
    SHUFFLE_STREAMS_WANT,
    SHUFFLE_STREAMS_FRAME, /* Send a frame with `tag` and `payload` on `link`. */
    SHUFFLE_STREAMS_BLOCK, /* Send `block`, which holds one whole frame, on `link`. */
    /* Note that a stream has started (`is_used`) or stopped using `link`. */
    SHUFFLE_STREAMS_LINK_USED,
    SHUFFLE_STREAMS_CLIENT_FRAME, /* Send a frame with `tag` and `payload` to `client`. */
    SHUFFLE_STREAMS_CLIENT_BLOCK, /* Send `block`, which holds whole frames, to `client`. */
    SHUFFLE_STREAMS_CLIENT_READ, /* Start (`should_read`) or stop reading from `client`. */
    /* Send the summary in `rows` to `client`, as a RESULT frame with id 0. */
    SHUFFLE_STREAMS_CLIENT_SUMMARY,
    /* Close the connection to `client` once its queued output is written. */
    SHUFFLE_STREAMS_CLIENT_CLOSE,
    /* Publish the sink of `stage`, which may have changed, and the table of ended peers. If only
     * that table has changed, `stage` may be empty. */
    SHUFFLE_STREAMS_PUBLISH_SINKS,
    /* Publish `sinks` as the placement of `stage`, or delete that placement if `sinks` is empty. */
    SHUFFLE_STREAMS_PUBLISH_PLACEMENT,
    /* Publish `name` as the gossip entry of the group `stage`, or delete that entry if `name` is
     * empty. */
    SHUFFLE_STREAMS_PUBLISH_GROUP,
    SHUFFLE_STREAMS_GROUP_WARNING, /* Log `text`, which says why a group fails or waits. */
    /* The run of the group `stage` has ended after `duration_ms`, and `has_failed` says how. */
    SHUFFLE_STREAMS_GROUP_ENDED,
    /* Find a placement of `stage` for a source that waits for `count` sinks, and answer with
     * shuffle_streams_on_placement_chosen. */
    SHUFFLE_STREAMS_PLACE,
    /* Offer `block`, a record of `client`, to the connection pool as VnodeData for `node` and
     * `vnode`. The block is left unchanged unless the pool accepts it. */
    SHUFFLE_STREAMS_LAMINAR,
    /* Report to the source `client` when the output for `node` has been written. */
    SHUFFLE_STREAMS_LAMINAR_FLUSH,
    /* Pause (`is_paused`) or resume reading from all LaminarDB nodes. */
    SHUFFLE_STREAMS_LAMINAR_PAUSE,
    SHUFFLE_STREAMS_LINK_HOLD, /* Pause (`is_paused`) or resume reading from `link`. */
    SHUFFLE_STREAMS_BARRIER, /* Send `barrier` to `node` in a Barrier frame. */
    /* Report that this node's part of the cut in `barrier` is on disk, with `stream_checksum`. */
    SHUFFLE_STREAMS_COMMIT_WRITTEN,
    /* Report that the cut in `barrier` has failed. The list of blocked stages has the reasons. */
    SHUFFLE_STREAMS_COMMIT_FAILED,
    /* Ask the leader to cut `stage`, whose commit interval is `interval_ms`, or the default if that
     * is 0. */
    SHUFFLE_STREAMS_COMMIT_WANTED,
    /* Tell the leader that `stage` has records, but that its `interval_ms` has not passed yet. */
    SHUFFLE_STREAMS_COMMIT_DEFERRED,
    /* The sink of `stage` has needed `interval_ms` for the cut `barrier.cut_id`. */
    SHUFFLE_STREAMS_SINK_WRITTEN,
    SHUFFLE_STREAMS_SINK_LOST, /* Tell the leader that `stage` has lost the sink in `sinks`. */
    /* Request `name` in `stage` for the source whose number is `count`, and answer with
     * shuffle_streams_on_name_granted or shuffle_streams_set_name_wait_reason. */
    SHUFFLE_STREAMS_NAME_WANTED,
    /* Ask the leader to reopen the name of the source whose number is `count`, or to finish it if that
     * source's input has ended. shuffle_named_rerun_request returns the request. */
    SHUFFLE_STREAMS_RERUN,
    /* A source is waiting until this node, which has stepped aside, takes part in cuts again. */
    SHUFFLE_STREAMS_RETURN_WANTED,
    /* Report the list of blocked stages, which has changed or is due to be repeated. */
    SHUFFLE_STREAMS_COMMIT_BLOCKED,
    /* Handle the `event` of the checkpoint in `barrier`. After a failure, `text` is the reason and
     * `node` is the node that caused it. */
    SHUFFLE_STREAMS_CUT,
};

/* How one stream of a source ended. */
struct shuffle_summary_row {
    uint64_t node; /* the sink's node */
    uint64_t records; /* records routed to the sink */
    uint64_t confirmed; /* records that the sink has confirmed */
    uint64_t bytes; /* the size of the record bodies, without their headers */
};

/* One action. The node takes ownership of `block`. All other pointers are borrowed until the next
 * call into the streams. */
struct shuffle_streams_action {
    enum shuffle_streams_action_type type;
    uint32_t link;
    uint32_t client;
    uint64_t node;
    uint32_t vnode;
    union {
        uint32_t count; /* a number of sinks, partitions or records */
        uint32_t number; /* the number of a source or of a stream */
        uint32_t interval_ms; /* a stage's commit interval, or 0 for the default */
        uint32_t duration_ms;
    };
    uint8_t tag;
    union {
        bool has_failed; /* GROUP_ENDED */
        bool is_used; /* LINK_USED */
        bool should_read; /* CLIENT_READ */
        bool is_paused; /* LAMINAR_PAUSE and LINK_HOLD */
    };
    struct bytes payload;
    struct bytes stage;
    struct bytes name; /* the name of a source */
    struct shuffle_wire_sinks sinks;
    const struct shuffle_summary_row *rows;
    size_t rows_count;
    struct block *block;
    struct shuffle_wire_barrier barrier;
    enum shuffle_cut_event event;
    uint64_t stream_checksum;
    struct bytes text; /* NUL-terminated; the size excludes the NUL */
};
