/* Per-sender flow control between a node and a peer's handle (handle.h).
 *
 * A handle acknowledges records as soon as it has read them, and queues them for its program. Each
 * sender may have SHUFFLE_SENDER_WINDOW_BYTES queued there. The handle sends CREDIT to replenish
 * this window. When a sender's window is used up, its streams are *held*: the node stops delivering
 * their records, and back-pressure stops the sender. The handle can therefore always read its
 * socket, and one sender's backlog cannot delay other senders or updates to the list of peers.
 *
 * A sender can exceed its window by one frame. The window is also ignored for a large record whose
 * memory is already reserved, and for the records that precede it.
 *
 * A handle may also *pace* its senders, which means that it asks them to obey much smaller windows
 * (clients/c/peers/peer_pace.h). The nodes do not enforce these windows. They only convert each
 * window into positions in the sender's stream, in bytes and in records, and forward those to the
 * sending handle.
 *
 * Until the program begins to read, its speed is unknown, so its handle asks for a *small start*.
 * This limit has a field of its own, because a send that is about to time out may exceed it. */
#pragma once

#include "shuffle/data_path/sink_state.h"

/* Notes how the handle paces its senders. `flags` is the set of flags in the handle's GRANT. */
void shuffle_credit_on_flags(struct shuffle_sink *sink, uint32_t flags);

/* Sets the initial pacing limit of a new stream. If the sender's window is already used up, also
 * suspends delivery from the stream. */
void shuffle_credit_on_stream_added(struct shuffle_instream *in);

/* Counts delivered bytes against their sender's window. */
void shuffle_credit_charge(struct shuffle_instream *in, size_t bytes);

/* Handles CREDIT. Returns false if the frame is malformed or credits more than is outstanding. */
bool shuffle_credit_receive(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes payload);
