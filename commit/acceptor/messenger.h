/* The messages that this node sends, and the encoding of its state for them and for the disk. */
#pragma once

#include "commit/state/state.h"

enum {
    /* A state with at most this many entries in its log and tables is never abridged, because it
     * costs less than the request that a lagging receiver would have to make. */
    COMMIT_SMALL_STATE_ENTRIES = 64,
};

/* Sends a message, unless it is too long. In all functions of this file, `peer` may be 0 because
 * there is no leader, and nothing is sent then. */
void commit_messenger_send(struct commit *c, uint64_t peer, const struct epoch_message *msg);

/* These two send one message to many peers. The first encodes it into `c->text`, and returns false
 * if it is too long. */
bool commit_messenger_encode(struct commit *c, const struct epoch_message *msg);
void commit_messenger_send_encoded(struct commit *c, uint64_t peer);

/* Encodes this node's whole state as a STATE into `c->text`, with only the checksums of its
 * archive. Returns false if it is too long. */
bool commit_messenger_encode_state(struct commit *c);

/* Sends this node's state in a STATE, PROMISE or STATE_REQUEST. The peer answers a request unless
 * it has fewer epochs than this node. The state may be abridged (learner/catch_up.h). */
void commit_messenger_send_state(struct commit *c, uint64_t peer, enum epoch_kind kind);

/* Sends a STATE that is not abridged, to a peer that has shown that it needs one. If the peer lacks
 * too many buckets of the archive, it gets some of those first. */
void commit_messenger_send_whole_state(struct commit *c, uint64_t peer, struct bytes known_buckets);

/* Frees the copy that commit_messenger_send_whole_state keeps for further peers. */
void commit_messenger_drop_cached_state(struct commit *c);

/* Rejects the leader's attempt. The refusal carries this node's state, from which the leader can
 * tell the cause. */
void commit_messenger_refuse(struct commit *c, uint64_t leader, uint64_t attempt);

/* Returns the leader, or 0, and starts to measure how long it takes to answer. */
uint64_t commit_messenger_await_leader(struct commit *c, uint64_t now_ms);

/* Sends a request to the leader, and starts to wait for its answer. */
void commit_messenger_ask_leader(
        struct commit *c, uint64_t now_ms, const struct epoch_message *want);

/* Tells the peer that the sink is lost. */
void commit_messenger_send_lost_sink(
        struct commit *c, uint64_t peer, struct bytes stage, const struct shuffle_sink_id *sink);

/* --- postponed decisions --- */

/* Batching of decisions for the members that have stepped aside.
 *
 * A stage with a short interval commits up to a hundred times a second, and each commit would wake
 * every member. The leader therefore collects the decisions for idle members. It sends them after
 * COMMIT_POSTPONE_MS, or directly before any other message to one of these members.
 *
 * The messages to a member keep their order, so to the member this is only a slow network. */

enum {
    COMMIT_POSTPONE_MS = 50,
};

/* Postpones the encoded decision in `c->text` for these peers, of which there is at least one. */
void commit_messenger_postpone(
        struct commit *c, uint64_t now_ms, const uint64_t *peers, size_t count);

/* Sends the postponed decisions, if there are any. `c->text` is unchanged. */
void commit_messenger_flush(struct commit *c);

/* Returns when commit_messenger_flush must be called. */
uint64_t commit_messenger_deadline_ms(const struct commit *c);

void commit_messenger_drop_postponed(struct commit *c);
