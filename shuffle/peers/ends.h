/* Notification of abnormal ends: a peer that has sent to another peer gets RESET if that peer dies,
 * gives up, or discards its records, even after a flush.
 *
 * An open stream reports these events by breaking. A flush ends the stream, and the connection
 * between the nodes may close afterwards, so the news must travel by gossip:
 *
 *  - The node of the receiver lists the event in a KV entry (shuffle/tables/peer_ends.h).
 *  - The node of the sender keeps a *contact* for each sink to which a stream has ended well. It
 *    sends RESET to its handle when that sink appears in the entry, or when the sink's node dies or
 *    restarts while the sink is open.
 *
 * A sink that disappears without a row has closed normally, which nobody is told. A node that
 * publishes no entry gets no contacts, so this mechanism needs no protocol level.
 *
 * A handle can also be *abandoned*. The other peers are then told as of a crash, but no node counts
 * a crash, a gap or lost messages. */
#pragma once

#include "shuffle/data_path/context.h"

/* --- at the node of the peer that ends --- */

void shuffle_ends_on_attach(struct shuffle_streams *st);

/* Handles the flags in a GRANT of a handle's sink. */
void shuffle_ends_on_sink_grant(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint32_t flags);

/* Handles the notice that the program will never read so many records from `sender`. If the handle
 * stays open, the streams of that sender break, so that no flush confirms the records. */
void shuffle_ends_on_discard(
        struct shuffle_streams *st, struct shuffle_sink *sink, uint64_t sender, uint64_t records);

/* Call this when any sink stops accepting streams. */
void shuffle_ends_on_ending(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Call this before any sink is freed. */
void shuffle_ends_on_detach(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Removes the old rows from the node's table. */
void shuffle_ends_expire(struct shuffle_streams *st);

/* Writes the value of the node's KV entry as a C string. Returns false if it needs no entry. */
bool shuffle_ends_write(const struct shuffle_streams *st, char *text, size_t capacity);

/* --- at the node of a sender --- */

/* Records that the source's own handle has been abandoned. */
void shuffle_ends_abandon_source(struct shuffle_source *source);

/* True if either end of the source's stream has been abandoned. */
bool shuffle_ends_is_abandoned(const struct shuffle_source *source);

/* Returns why the source's receiver has ended its stream, as in "the peer on node 2 exited". */
const char *shuffle_ends_describe_receiver(const struct shuffle_source *source);

/* Call this when any source ends. A stream that has ended well adds a contact. A broken stream
 * removes it, because the handle reports RESET itself. */
void shuffle_ends_on_source_end(
        struct shuffle_streams *st, const struct shuffle_source *source, bool has_failed);

/* Call this when the KV entry of another node changes. */
void shuffle_ends_on_table(struct shuffle_streams *st, struct bytes before, struct bytes after);

/* Sends RESET for each of the handle's contacts that has ended abnormally. */
void shuffle_ends_review(struct shuffle_streams *st, struct shuffle_sink *sink);
