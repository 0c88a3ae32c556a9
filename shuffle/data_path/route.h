/* Routing: from a client's DATA frames to the streams of its source.
 *
 * This is the hot path. Each record costs one hash, one table look-up, and one copy into the frame
 * that is being filled for its sink. Frames are 64 KiB blocks from a pool. The sink's node does not
 * hash the key again.
 *
 * Backpressure: while a stream has a full frame and no credit, the client's socket is not read.
 * Records that have already been read are still added to the frames that are being filled. If a
 * record finds no room, it waits in the source's *spill*, an ordered overflow buffer, until there
 * is credit or memory. A large record always goes through the spill, whose block is then handed to
 * the stream so that the record is not copied. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/wire/wire.h"

struct shuffle_source;
struct shuffle_streams;

/* Routes the records of a DATA frame from the client, or adds them to the spill. `own` points to
 * the block that contains the frame, or to NULL; it is set to NULL if the block is taken over.
 * Returns false if the frame is malformed or violates the protocol. */
bool shuffle_route_data(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_data *data, struct block **own);

/* Handles MARK DRAIN, the end of the client's input. Returns false if it violates the protocol. */
bool shuffle_route_mark(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_mark *mark);

/* Stores the client's CSV header, and sends it on all open streams. Returns false if records or
 * another header came before it. */
bool shuffle_route_header(
        struct shuffle_streams *st, struct shuffle_source *source, struct bytes header);

/* Routes as much of the spill as possible. Once the spill is empty, marks the end of the streams if
 * the input has ended, and otherwise resumes reading the client's socket. */
void shuffle_route_resume(struct shuffle_streams *st, struct shuffle_source *source);

/* True while anything is in the spill. */
bool shuffle_route_is_spilled(const struct shuffle_source *source);
size_t shuffle_route_spilled_bytes(const struct shuffle_source *source);

/* Returns the offset in the spill up to which records may be routed now. Records after a checkpoint
 * that moves the stage to other sinks must wait, and all records must wait until the sinks of a new
 * placement have answered. */
size_t shuffle_route_end(const struct shuffle_source *source);

/* Sets `records_before_cut` of each stream to the number of its records before a cut that is taken
 * now, and returns their sum. The cut includes the routed records and, if the mode says so, those
 * in the spill that are not held back for a new placement. */
uint64_t shuffle_route_cut(struct shuffle_source *source);

/* True if a full frame waits for credit, or for memory. */
bool shuffle_route_is_stuck(const struct shuffle_source *source);

/* Holds back the records after `offset` in the spill, and all that are read later. */
void shuffle_route_hold(struct shuffle_source *source, size_t offset);

/* Ends a hold. The records are routed in the next iteration of the event loop. */
void shuffle_route_release(struct shuffle_source *source);

/* Stops routing until none of the source's open streams is paused. */
void shuffle_route_pause(struct shuffle_source *source);

/* Ends the input early. `reason` must be a string constant. */
void shuffle_route_abandon(struct shuffle_source *source, const char *reason);

/* Takes over records of lost sinks, and queues them ahead of any that are waiting to be resent. */
void shuffle_route_replay(struct shuffle_source *source, struct block_list *records);

/* Frees the spill, the records to resend, and the CSV header. */
void shuffle_route_close(struct shuffle_source *source);

/* Returns a pool for an ordinary source's large record that does not fit into the budget. Returns
 * NULL while earlier records are on their way, and requests a tick for the next attempt. */
struct block_pool *shuffle_route_find_reserve(
        struct shuffle_streams *st, const struct shuffle_source *source);

/* Notes that a peer's next record is large. Returns false if it must not be read yet, because it
 * would occupy memory while it waits for a slow receiver's credit. */
bool shuffle_route_announce(
        struct shuffle_streams *st, struct shuffle_source *source, size_t bytes);
