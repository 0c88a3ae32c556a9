/* Per-sender flow control between a node and the handle of a peer.
 *
 * A handle acknowledges records as soon as it has read them, and queues them for its program. Each
 * sender has a window of SHUFFLE_SENDER_WINDOW_BYTES in those queues, which the handle replenishes
 * with CREDIT. The streams of a sender that has used up its window are *held*: their records stay
 * in the node, and back-pressure then stops the sender. The handle can therefore always read its
 * socket, and no sender's backlog delays another sender or the list of peers.
 *
 * A sender can exceed its window by one frame. A large record for which memory is already reserved
 * is also delivered regardless of the window, along with the records before it.
 *
 * A handle may also *pace* its senders with much smaller windows (clients/c/peers/peer_pace.h). The
 * nodes do not enforce pacing. They convert each pacing window into a byte offset in the sender's
 * stream, and forward that offset to the sending handle. */
#pragma once

#include "shuffle/data_path/sink_state.h"

/* Starts tracking each sender's outstanding bytes. The handle must have promised to send CREDIT. */
void shuffle_credit_enable(struct shuffle_sink *sink, bool is_paced);

void shuffle_credit_close(struct shuffle_sink *sink);

/* Sets the initial pacing limit of a new stream, and suspends delivery from it if its sender has
 * used up its window. */
void shuffle_credit_on_stream_added(struct shuffle_instream *in);

/* Counts delivered bytes against their sender's window. */
void shuffle_credit_charge(struct shuffle_instream *in, size_t bytes);

/* Handles CREDIT. Returns false if it is malformed or returns more bytes than are outstanding. */
bool shuffle_credit_receive(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes payload);
