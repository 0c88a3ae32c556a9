/* The incoming streams of a sink: the list of all of them, the list of those that are due in this
 * turn, and the deliveries that the client has not acknowledged yet. */
#pragma once

#include "shuffle/data_path/sink_state.h"

/* True if both streams come from the handles of one node, and the source of `a` attached first. The
 * sink is then sent neither a record nor the loss of `b` until `a` has ended. */
bool shuffle_sink_stream_precedes(
        const struct shuffle_instream *a, const struct shuffle_instream *b);

/* Adds a new stream to the sink. */
void shuffle_sink_add(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct shuffle_instream *in);

/* Removes the stream. Later acknowledgements of its deliveries are ignored. */
void shuffle_sink_remove(struct shuffle_sink *sink, struct shuffle_instream *in);

/* Makes the stream due, because it has records, acknowledgements or its end to pass on. A turn
 * visits only the due streams, so that idle ones cost nothing. */
void shuffle_sink_wake_stream(struct shuffle_instream *in);

/* Removes the stream from the list of due streams, if it is in that list. */
void shuffle_sink_remove_due(struct shuffle_sink *sink, struct shuffle_instream *in);

/* Sets the due stream with which the next round of deliveries begins. */
void shuffle_sink_set_turn(struct shuffle_sink *sink, struct shuffle_instream *in);

/* True if the ring has room for another delivery from the stream. */
bool shuffle_sink_can_deliver(struct shuffle_sink *sink, const struct shuffle_instream *in);

/* Records a delivery. Its dropped records are acknowledged together with its last record. */
void shuffle_sink_add_delivery(struct shuffle_sink *sink, const struct shuffle_delivery *delivery);

/* Passes the acknowledgement of `more` records on to the streams that they came from. */
void shuffle_sink_ack_deliveries(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t more);
