/* Graceful departure: how the streams to a peer end when that peer stops on purpose.
 *
 *   peer             its node                 a sender's node            sender
 *    │─ GRANT LEAVING ─►│──── GRANT LEAVING ──────►│───── REASON 3 ───────►│
 *    │◄──── DATA ───────│◄──── DATA, MARK DRAIN ───│◄── DATA, MARK DRAIN ──│
 *    │◄── MARK DRAIN ───│─── GRANT DELIVERED ─────►│───── REASON 14 ──────►│
 *    │─── PROGRESS ────►│───────── DONE ──────────►│──────── DONE ────────►│
 *
 * DONE is a *receipt*: it is sent only when PROGRESS shows that the peer's program has read
 * everything. If the peer dies earlier, its streams break as after any other crash. A flush of the
 * sender waits only for REASON 14. If one of the four parties is older than release 0.11, DONE is
 * sent as soon as the peer's handle has the messages.
 *
 * A node that shuts down asks the senders in the same way, and so ends as soon as nothing is in
 * flight. A peer that closes with no unread messages does not ask its senders to finish, and only
 * reports that it has read everything. In both cases the sender gets REASON 13 and FAIL instead of
 * DONE, because programs of release 0.9 expect RESET. REASON 13 tells newer libraries that the
 * stream has no gap.
 *
 * The sender's handle answers REASON 3 from its own thread if necessary. If it stays silent for ten
 * seconds, its stream breaks. An older handle reads REASON only inside a call, so its node ends a
 * stream that is idle for one second. If the handle sends a record just as the node ends the
 * stream, the older handle sees from the final count that the record was lost. */
#pragma once

#include "shuffle/data_path/context.h"

/* --- at the node of the peer that stops --- */

/* Tells the senders' nodes that the peer is stopping, and with which kind of departure. */
void shuffle_leave_announce(
        struct shuffle_streams *st, struct shuffle_sink *sink, enum shuffle_departure departure);

/* Fails the incoming streams of a leaving peer whose senders cannot be asked to finish: ordinary
 * sources, and handles on nodes of release 0.9. */
void shuffle_leave_break_endless(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Handles the flags of the MARK that ends a stream. */
void shuffle_leave_on_end(struct shuffle_streams *st, struct shuffle_instream *in, uint64_t flags);

/* True if the stream needs a receipt, and the program may not have read its messages. */
bool shuffle_leave_withholds_receipt(const struct shuffle_instream *in);

/* Ends the delivered streams that no longer have to wait for the program. */
void shuffle_leave_send_receipts(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if all senders have finished, and the handle has acknowledged their messages. */
bool shuffle_leave_has_all_messages(const struct shuffle_sink *sink);

/* --- at the node of a sender --- */

/* Asks the source's program to end its input. */
void shuffle_leave_ask_to_finish(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles the flags of a GRANT for the source. */
void shuffle_leave_on_grant(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t flags);

/* Checks on a handle that was asked to finish. Returns false if its stream must break. */
bool shuffle_leave_await_answer(struct shuffle_streams *st, struct shuffle_source *source);

/* Tells the program that its source has ended with all records confirmed. */
void shuffle_leave_notify_end(struct shuffle_streams *st, const struct shuffle_source *source);
