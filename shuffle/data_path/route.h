/* Routing: distributes the records in a client's DATA frames to the streams of its source.
 *
 * This is the hot path. Each record costs one hash, one table look-up, and one copy into the frame
 * that is being filled for its sink. Frames are 64 KiB blocks from a pool. The sink's node does not
 * hash the key again.
 *
 * Backpressure: while a stream has a full frame and no credit, the client's socket is not read.
 * Records that have already been read are still added to the frames that are being filled. A record
 * that does not fit waits in an overflow buffer, the *spill*, until there is credit or memory. A
 * large record always goes through the spill. To avoid a copy, the spill then hands its whole block
 * to the stream. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/wire/wire.h"

struct shuffle_source;
struct shuffle_streams;

/* Routes the records of a DATA frame from the client, or adds them to the spill. `*own` is the
 * block that contains the frame, or NULL. If this function takes over the block, it sets `*own` to
 * NULL. Returns false if the frame is malformed or violates the protocol. */
bool shuffle_route_data(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_data *data, struct block **own);

/* Handles MARK DRAIN, the end of the client's input. Returns false if it violates the protocol. */
bool shuffle_route_mark(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_mark *mark);

/* Stores the client's CSV header, and sends it on all open streams. Returns false if the client has
 * already sent records or a header. */
bool shuffle_route_header(
        struct shuffle_streams *st, struct shuffle_source *source, struct bytes header);

/* Routes as much of the spill as possible. If that empties the spill, resumes reading the client's
 * socket, or ends the streams if the input has ended. */
void shuffle_route_resume(struct shuffle_streams *st, struct shuffle_source *source);

/* Reads the client's socket before the source has sinks, in case its input is empty. */
void shuffle_route_expect_early_end(struct shuffle_streams *st, struct shuffle_source *source);

bool shuffle_route_is_spilled(const struct shuffle_source *source);
size_t shuffle_route_spilled_bytes(const struct shuffle_source *source);

/* Returns the offset in the spill up to which records may be routed now. If a cut changes the
 * stage's sinks, the records after that cut must wait. While any new sink has yet to answer OPEN,
 * all records must wait. */
size_t shuffle_route_end(const struct shuffle_source *source);

/* Takes a cut at the current position: sets `records_before_cut` in each stream, and returns the
 * sum. The cut includes all routed records. A checkpoint also includes the spill up to
 * shuffle_route_end(). An epoch does not, because those records may need memory that is freed only
 * after the cut. */
uint64_t shuffle_route_cut(struct shuffle_source *source);

/* Sets `accepted_records` in each stream, and includes the stream's records in the spill. */
void shuffle_route_note_accepted(struct shuffle_source *source);

/* True if a full frame waits for credit, or for memory. */
bool shuffle_route_is_stuck(const struct shuffle_source *source);

/* Stops routing at `offset` in the spill. Records that are read later are also held back. */
void shuffle_route_hold(struct shuffle_source *source, size_t offset);

/* Undoes shuffle_route_hold(). Routing resumes in the next iteration of the event loop. */
void shuffle_route_release(struct shuffle_source *source);

/* Pauses routing for as long as the sink of any open stream asks for a pause. */
void shuffle_route_pause(struct shuffle_source *source);

/* Ends the input early. `reason` must be a string constant. */
void shuffle_route_abandon(struct shuffle_source *source, const char *reason);

/* Moves `records`, which were sent to lost sinks, to the front of the queue for resending. */
void shuffle_route_replay(struct shuffle_source *source, struct block_list *records);

void shuffle_route_close(struct shuffle_source *source);

/* Returns the pool from which to allocate a large record when the budget is exhausted. Returns NULL
 * while earlier records are still buffered or in flight. Always schedules a retry. Peers use
 * shuffle_route_announce instead. */
struct block_pool *shuffle_route_find_reserve(
        struct shuffle_streams *st, const struct shuffle_source *source);

/* Requests credit for a large record that a peer is about to send. Returns true if the record may
 * be read from the socket now. A record that is read without credit could tie up memory for a long
 * time. */
bool shuffle_route_announce(
        struct shuffle_streams *st, struct shuffle_source *source, size_t bytes);
