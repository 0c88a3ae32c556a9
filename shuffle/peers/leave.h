/* Graceful departure: how the streams to a peer end when that peer stops on purpose.
 *
 *   peer             its node                 a sender's node            sender
 *    │─ GRANT LEAVING ─►│──── GRANT LEAVING ──────►│───── REASON 3 ───────►│
 *    │◄──── DATA ───────│◄──── DATA, MARK DRAIN ───│◄── DATA, MARK DRAIN ──│
 *    │◄── MARK DRAIN ───│───────── DONE ──────────►│──────── DONE ────────►│
 *
 * A node that shuts down asks the senders in the same way, and so ends as soon as nothing is in
 * flight. A peer that closes with nothing unread asks nobody, and only reports that fact. In both
 * cases the sender gets REASON 13 and FAIL instead of DONE, because programs of release 0.9 expect
 * RESET. That reason tells newer libraries that the stream has no gap.
 *
 * A handle reads REASON only inside a call, so its node ends an idle stream for it. If a record
 * crosses that end, the handle sees from the final count that it was lost. */
#pragma once

#include "shuffle/data_path/context.h"

/* --- at the node of the peer that stops --- */

/* Tells the senders' nodes how the handle stops. */
void shuffle_leave_announce(
        struct shuffle_streams *st, struct shuffle_sink *sink, enum shuffle_departure departure);

/* Breaks the streams of a leaving handle that would never finish. They come from ordinary sources
 * and from nodes of release 0.9. */
void shuffle_leave_break_endless(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* --- at the node of a sender --- */

/* Asks the source's program to end its input. */
void shuffle_leave_ask_to_finish(struct shuffle_streams *st, struct shuffle_source *source);

/* Handles the flags of a GRANT for the source. */
void shuffle_leave_on_grant(
        struct shuffle_streams *st, struct shuffle_source *source, uint32_t flags);

/* Ends the input of a handle that was asked to finish, and has been idle since. */
void shuffle_leave_end_if_idle(struct shuffle_streams *st, struct shuffle_source *source);

/* Tells the program that its source has ended with all records confirmed. */
void shuffle_leave_notify_end(struct shuffle_streams *st, const struct shuffle_source *source);
