/* Actions of the streams: what their node must do, queued as data
 * (base/actions.h). */
#pragma once

#include "base/actions.h"
#include "base/frames/block.h"
#include "shuffle/state/cut.h"
#include "shuffle/wire/wire.h"

/* The comment on each type lists the fields of the action that it sets. */
enum shuffle_streams_action_type {
    SHUFFLE_STREAMS_WANT, /* peer: connect; answer LINK_UP or UNREACHABLE */
    SHUFFLE_STREAMS_FRAME, /* link, tag, payload */
    SHUFFLE_STREAMS_BLOCK, /* link, block: one whole frame; the node owns it */
    SHUFFLE_STREAMS_LINK_USED, /* link, is_used: a stream starts or stops using the link */
    SHUFFLE_STREAMS_CLIENT_FRAME, /* client, tag, payload */
    SHUFFLE_STREAMS_CLIENT_BLOCK, /* client, block: as BLOCK */
    SHUFFLE_STREAMS_CLIENT_READ, /* client, should_read: start or stop reading */
    SHUFFLE_STREAMS_CLIENT_SUMMARY, /* client, rows: RESULT with id 0 */
    SHUFFLE_STREAMS_CLIENT_CLOSE, /* client: close after what is queued */
    SHUFFLE_STREAMS_PUBLISH_SINKS, /* `weft:sinks` has changed */
    SHUFFLE_STREAMS_PUBLISH_PLACE, /* stage, has_placement, sinks */
    SHUFFLE_STREAMS_PLACE, /* stage, count: the sinks that the source waits for; answer
            with shuffle_streams_placed */
    SHUFFLE_STREAMS_LAMINAR, /* client, peer, vnode, block: the body of a frame
            05; the pool takes the block, or it stays as it is */
    SHUFFLE_STREAMS_LAMINAR_FLUSH, /* client, peer: report when its output is written */
    SHUFFLE_STREAMS_LAMINAR_PAUSE, /* is_paused: pause or resume LaminarDB peers */
    SHUFFLE_STREAMS_LINK_HOLD, /* link, is_paused: pause or resume reading the link */
    SHUFFLE_STREAMS_BARRIER, /* peer, barrier: the frame 02 */
    SHUFFLE_STREAMS_COMMIT_WRITTEN, /* barrier, stream_checksum, is_written: if the cut has
            failed, the list of blocked stages has the reasons */
    SHUFFLE_STREAMS_COMMIT_WANTED, /* stage, has_lost_sink: if set, `sinks` holds that sink */
    SHUFFLE_STREAMS_NAME_WANTED, /* stage, name, count: the number of its source; answer
            with shuffle_streams_named, or _name_waits */
    SHUFFLE_STREAMS_COMMIT_BLOCKED, /* the list has changed, or is repeated */
    SHUFFLE_STREAMS_CUT, /* event, barrier, peer, text: progress of a cut */
};

/* How one stream of a source ended. */
struct shuffle_summary_row {
    uint64_t node; /* the sink's node */
    uint64_t records; /* records routed to the sink */
    uint64_t confirmed; /* records that the sink has confirmed */
    uint64_t bytes; /* bodies alone, as the client counts them */
};

/* The node takes over `block`. Everything else is borrowed until the next call into the streams. */
struct shuffle_streams_action {
    enum shuffle_streams_action_type type;
    uint32_t link;
    uint32_t client;
    uint64_t peer;
    uint32_t vnode;
    uint32_t count;
    uint8_t tag;
    union {
        bool is_used; /* LINK_USED */
        bool should_read; /* CLIENT_READ */
        bool is_paused; /* LAMINAR_PAUSE and LINK_HOLD */
        bool is_written; /* COMMIT_WRITTEN */
        bool has_lost_sink; /* COMMIT_WANTED */
    };
    bool has_placement; /* false: delete the key */
    struct bytes payload;
    struct bytes stage;
    struct bytes name; /* of a source */
    struct shuffle_wire_sinks sinks;
    const struct shuffle_summary_row *rows;
    size_t rows_count;
    struct block *block;
    struct shuffle_wire_barrier barrier;
    enum shuffle_cut_event event;
    uint64_t stream_checksum;
    struct bytes text; /* a NUL follows it */
};

void shuffle_actions_init(struct actions *q);

/* Frees the blocks of actions that were not popped. */
void shuffle_actions_close(struct actions *q);

/* Queues `action`, and copies what its payload, stage, sinks or rows point
 * at. */
void shuffle_actions_push(
        struct actions *q, const struct shuffle_streams_action *action, struct bytes copied);

/* Queues `action` with a copy of `text`. */
void shuffle_actions_push_text(
        struct actions *q, const struct shuffle_streams_action *action, const char *text);

/* Removes the oldest action. Returns false if the queue is empty. */
bool shuffle_actions_pop(struct actions *q, struct shuffle_streams_action *action);
