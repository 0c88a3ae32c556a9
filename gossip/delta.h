/* Delta computation for scuttlebutt reconciliation: which entries to send to a peer, and in which
 * order.
 *
 * Ranking. A member is a *candidate* if this node has newer entries for it than the peer's digest
 * shows. The entries are sent starting after the peer's max_version. However, the peer may have
 * missed tombstones that this node has already garbage-collected. In that case all entries are
 * sent, starting at version 0, and the peer resets its copy.
 *
 * - A SynAck uses chitchat's order. Members that the peer does not know come first, in ascending
 *   order of max_version. The other members follow, in descending order of their number of new
 *   entries.
 * - An Ack starts with the members that the peer knows, in ascending order of their number of new
 *   entries. Unknown members follow. The two orders differ to prevent starvation. A peer may appear
 *   to lack the same entries in every exchange, for example because it has no memory for them. With
 *   a single order, those entries could fill every datagram.
 * - Dead members that the peer does not know come last, because they will probably be removed soon.
 * - Candidates of equal rank are sent in random order.
 *
 * A member's entries are sent in version order, and all of them are sent before the next member's.
 * A datagram that fills up therefore leaves the peer with an older but consistent state, from which
 * the next exchange resumes. If an entry is too large for any datagram, the delta omits it and all
 * later entries of the same member.
 *
 * Resets. If a digest entry's max_version is below its last_gc_version, the peer has reset its copy
 * of that member and is catching up. An outdated copy could bring deleted entries back to that
 * peer. This node therefore sends entries only if its own max_version or last_gc_version has
 * reached the peer's last_gc_version. The delta carries the higher of the two nodes'
 * last_gc_versions. Otherwise the peer would reject a partial delta (rule 2 of kv_state_decide),
 * and could not catch up in several steps.
 *
 * Spans. A message with a trailer (gossip/wire/message.h) covers only a range of the members, and
 * only that range is compared. Candidates that do not fit into one datagram are kept for the next
 * datagram of the same reply (gossip/send.h).
 *
 * Non-ASCII keys. chitchat stops gossiping when it receives an entry whose key starts with a
 * multibyte character. Such keys are therefore sent to chitchat with the prefix "weft:key:". Weft
 * strips the prefix on receipt, including from entries that chitchat has relayed. */
#pragma once

#include "base/prng.h"
#include "gossip/members/members.h"
#include "gossip/wire/encode.h"

/* A member for which this node has entries that the peer lacks. */
struct gossip_candidate {
    const struct gossip_member *member;
    uint64_t floor; /* The peer already has all entries up to this version. */
    uint64_t last_gc; /* The last_gc_version to send in the delta. */
    uint64_t class; /* The primary sort key. A smaller class is sent first. */
    uint64_t rank; /* The secondary sort key. A smaller rank is sent first. */
    uint64_t tie; /* A random number that breaks ties. */
};

/* The candidates for one reply, in order of priority. */
struct gossip_ranking {
    /* Sorted in reverse order, so that the next candidate to send is at the end. */
    struct gossip_candidate *list;
    size_t count;
    size_t capacity;
    bool prefixes_keys; /* The peer is chitchat. The caller sets this before writing the delta. */
    bool keeps_unsent; /* If set, candidates that do not fit are saved for the next datagram. */
    size_t first; /* The index of the first member that was compared. */
    size_t end; /* The index after the last member that was compared. */
    /* Set for an Ack: the members with the fewest new entries are sent first. */
    bool prefers_fewest_entries;
};

void gossip_ranking_init(struct gossip_ranking *r, size_t capacity);
void gossip_ranking_close(struct gossip_ranking *r);

/* Compares the digest of `m` with this node's member table, and ranks the members for which the
 * peer lacks entries, in the order for a reply of this type. Sets `is_selected` on each member that
 * differs from the digest. */
void gossip_ranking_compare(struct gossip_ranking *r, enum gossip_type type,
        const struct gossip_members *members, const struct gossip_message *m, struct prng *prng);

/* Writes as many candidates as fit into the delta. Returns true if it wrote anything. */
bool gossip_delta_write(struct gossip_ranking *r, struct gossip_encoder *e);

/* Writes a single entry of the first candidate. This is used for an entry that is larger than
 * GOSSIP_SMALL_BYTES. If the entry is too large even for a full-size datagram, the candidate is
 * dropped. */
void gossip_delta_write_one(struct gossip_ranking *r, struct gossip_encoder *e);

/* Strips the prefix that was added to a non-ASCII key for chitchat, if there is one. */
struct bytes gossip_delta_original_key(struct bytes key);
