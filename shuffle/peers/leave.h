/* Graceful departure: how the streams to a peer end when that peer stops on purpose.
 *
 *   peer             its node                 a sender's node            sender
 *    │─ GRANT LEAVING ─►│──── GRANT LEAVING ──────►│───── REASON 3 ───────►│
 *    │◄──── DATA ───────│◄──── DATA, MARK DRAIN ───│◄── DATA, MARK DRAIN ──│
 *    │◄── MARK DRAIN ───│─── GRANT DELIVERED ─────►│───── REASON 14 ──────►│
 *    │─── PROGRESS ────►│───────── DONE ──────────►│──────── DONE ────────►│
 *
 * REASON 3 asks the sender to finish its stream. REASON 14 reports that the peer's handle
 * (handle.h) has received the whole stream, which completes a flush by the sender. DONE is a
 * *receipt*: it is sent only after PROGRESS has shown that the peer's program has read everything.
 * If the peer dies before that, its streams break as in any crash.
 *
 * If the peer's node shuts down, the senders are asked to finish in the same way. If a peer closes
 * its handle with no unread messages, the senders are not asked to finish. In both cases, a sender
 * receives FAIL instead of DONE, so that its program gets a RESET message. REASON 13 precedes the
 * FAIL, and reports that no message was lost.
 *
 * The sender must answer REASON 3 within ten seconds, or its stream breaks. If the program is busy,
 * its handle answers from a background thread. */
#pragma once

#include "shuffle/data_path/context.h"

/* --- at the node of the peer that stops --- */

/* Tells the senders' nodes that the peer is stopping. `departure` is the reason. */
void shuffle_leave_announce(
        struct shuffle_streams *st, struct shuffle_sink *sink, enum shuffle_departure departure);

/* Fails the streams from ordinary sources to a leaving peer, which cannot ask them to finish. */
void shuffle_leave_break_endless(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Handles the MARK that ends a stream, and records whether the sender wants a receipt. */
void shuffle_leave_on_end(struct shuffle_streams *st, struct shuffle_instream *in, uint64_t flags);

/* True if the sender wants a receipt (DONE), but the peer's program may have unread messages. */
bool shuffle_leave_withholds_receipt(const struct shuffle_instream *in);

/* Ends each fully delivered stream, unless shuffle_leave_withholds_receipt is true for it. */
void shuffle_leave_send_receipts(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if all senders have finished, and the handle has acknowledged their messages. */
bool shuffle_leave_has_all_messages(const struct shuffle_sink *sink);

/* --- at the node of a sender --- */

/* Asks the source's program to end its input. */
void shuffle_leave_ask_to_finish(struct shuffle_streams *st, struct shuffle_source *source);

void shuffle_leave_on_grant(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t flags);

/* Enforces the deadline of a handle that was asked to finish its stream. Returns false if the
 * handle has not answered in time, in which case the caller must fail the source. */
bool shuffle_leave_await_answer(struct shuffle_streams *st, struct shuffle_source *source);

/* Tells the program that its source has ended, and that all its records were acknowledged. */
void shuffle_leave_notify_end(struct shuffle_streams *st, const struct shuffle_source *source);
