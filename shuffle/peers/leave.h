/* Graceful departure: how the streams to a peer end when that peer stops on purpose.
 *
 *   peer             its node                 a sender's node            sender
 *    │─ GRANT LEAVING ─►│──── GRANT LEAVING ──────►│───── REASON 3 ───────►│
 *    │◄──── DATA ───────│◄──── DATA, MARK DRAIN ───│◄── DATA, MARK DRAIN ──│
 *    │◄── MARK DRAIN ───│─── GRANT DELIVERED ─────►│───── REASON 14 ──────►│
 *    │─── PROGRESS ────►│───────── DONE ──────────►│──────── DONE ────────►│
 *
 * REASON 3 asks the sender to finish its stream. REASON 14 reports that the peer's handle has
 * received the whole stream, which is all that a flush waits for. DONE is a *receipt*: it is sent
 * only when PROGRESS shows that the peer's program has read everything. If the peer dies before
 * that, its streams break as in any crash. If one of the four parties is older than release 0.11,
 * DONE is sent as soon as the peer's handle has received the messages.
 *
 * When a peer's node shuts down, it asks the senders to finish in the same way. When a peer closes
 * with no unread messages, it only reports that it has read everything. In both cases the sender
 * receives REASON 13 and FAIL instead of DONE, because programs of release 0.9 expect a RESET
 * message. REASON 13 tells newer libraries that no message was lost.
 *
 * If the sending program is busy, the handle's background thread answers REASON 3. Without an
 * answer in ten seconds, the stream breaks. An older handle reads REASON only during a call, so its
 * node ends the stream for it after one idle second. A record sent at that moment is lost, which
 * the handle detects from the final record count. */
#pragma once

#include "shuffle/data_path/context.h"

/* --- at the node of the peer that stops --- */

/* Tells the senders' nodes that the peer is stopping, and with which kind of departure. */
void shuffle_leave_announce(
        struct shuffle_streams *st, struct shuffle_sink *sink, enum shuffle_departure departure);

/* Fails the incoming streams of a leaving peer whose senders cannot be asked to finish: ordinary
 * sources, and handles on nodes of release 0.9. */
void shuffle_leave_break_endless(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Handles the MARK that ends a stream, and records whether the sender wants a receipt. */
void shuffle_leave_on_end(struct shuffle_streams *st, struct shuffle_instream *in, uint64_t flags);

/* True if the stream needs a receipt, and the program may not have read its messages. */
bool shuffle_leave_withholds_receipt(const struct shuffle_instream *in);

/* Ends each fully delivered stream, unless its receipt must wait for the program to read it. */
void shuffle_leave_send_receipts(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if all senders have finished, and the handle has acknowledged their messages. */
bool shuffle_leave_has_all_messages(const struct shuffle_sink *sink);

/* --- at the node of a sender --- */

/* Asks the source's program to end its input. */
void shuffle_leave_ask_to_finish(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles the flags of a GRANT for the source. */
void shuffle_leave_on_grant(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t flags);

/* Enforces the deadline of a handle that was asked to finish its stream. Returns false if the
 * handle has not answered in time, in which case the caller must fail the source. */
bool shuffle_leave_await_answer(struct shuffle_streams *st, struct shuffle_source *source);

/* Tells the program that its source has ended with all records confirmed. */
void shuffle_leave_notify_end(struct shuffle_streams *st, const struct shuffle_source *source);
