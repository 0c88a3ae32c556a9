/* Tracks a sink's incoming streams, and the deliveries that its client has not acknowledged yet. A
 * stream with pending work is called *due*, and is also kept in a second list. */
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

/* Marks the stream as due, because it has records, acknowledgements or its end to pass on. The
 * event loop visits only due streams, so idle ones cost nothing. */
void shuffle_sink_wake_stream(struct shuffle_instream *in);

/* Removes the stream from the list of due streams, if it is in that list. */
void shuffle_sink_remove_due(struct shuffle_sink *sink, struct shuffle_instream *in);

/* Sets the due stream with which the next round of deliveries begins. */
void shuffle_sink_set_turn(struct shuffle_sink *sink, struct shuffle_instream *in);

/* True if the ring of unacknowledged deliveries has room for another one from the stream. */
bool shuffle_sink_can_deliver(struct shuffle_sink *sink, const struct shuffle_instream *in);

/* Records a delivery. Records that were filtered out of it are acknowledged together with its last
 * record. */
void shuffle_sink_add_delivery(struct shuffle_sink *sink, const struct shuffle_delivery *delivery);

/* Passes the acknowledgement of `more` records on to the streams that they came from. */
void shuffle_sink_ack_deliveries(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t more);
