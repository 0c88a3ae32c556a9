/* Handling of received datagrams: reassembles fragments, applies digests and deltas, and prepares
 * the reply.
 *
 *   Syn      apply the digest; reply with a SynAck
 *   SynAck   apply the digest, then the delta; reply with an Ack
 *   Ack      apply the delta
 *
 * A Syn from another cluster is not applied, and is answered with a BadCluster message.
 *
 * The digest is applied first, because it adds the members that this node does not know yet. A
 * *node delta* is the part of a delta that concerns one member. It is skipped if it concerns this
 * node or an unknown member. For every other node delta, kv_state_decide determines whether to
 * apply it.
 *
 * Deferred messages. A reply may consist of many datagrams (gossip/send.h), whose deltas must be
 * applied in order. A delta has a *gap* if it depends on a datagram that has not arrived, such as
 * an earlier delta or the digest that introduces its member. A message with a gap is stored, and is
 * retried whenever another message adds a member or an entry. The store holds at most
 * GOSSIP_DEFERRED_MAX messages and GOSSIP_DEFERRED_BYTES. When it is full, the oldest message is
 * dropped, and a later exchange sends its entries again. */
#pragma once

#include "gossip/wire/parts.h"

enum {
    GOSSIP_DEFERRED_MAX = 64,
    GOSSIP_DEFERRED_BYTES = 128 * 1024,
};

/* A deferred message. Its bytes follow the struct in the same allocation. */
struct gossip_deferred {
    struct addr from;
    struct bytes bytes;
};

struct gossip_receiving {
    struct gossip_reassembler reassembler;
    struct gossip_deferred *deferred[GOSSIP_DEFERRED_MAX]; /* The oldest message comes first. */
    size_t deferred_count;
    size_t deferred_bytes;
    /* The latest message must be deferred, because its delta depends on data not yet received. */
    bool has_gap;
    /* A member or an entry was added since the deferred messages were last retried. */
    bool has_progress;
    struct addr progress_from; /* The peer whose message last set `has_progress`. */
    /* A received Syn has asked about this node's name. Joining nodes ask about their own names, so
     * that Syn may have come from this node itself, or from another node with the same name. */
    bool was_own_name_wanted;
};

void gossip_receiving_close(struct gossip_receiving *r);
