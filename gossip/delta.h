/* Delta computation for scuttlebutt reconciliation: which entries to send to a peer, and in which
 * order.
 *
 * Ranking. A member is a *candidate* if this node has newer entries for it than the peer's digest
 * shows. The entries are sent starting after the peer's max_version. If the peer has missed
 * tombstones that this node has already collected, they are sent from version 0, which resets the
 * peer's copy.
 *
 * - A SynAck uses chitchat's order. Members that the peer does not know come first, starting with
 *   the smallest max_version. The other members follow, starting with the most new entries.
 * - An Ack starts with the members that have the fewest new entries, and sends unknown members
 *   after them. The two orders differ to prevent starvation. A peer that cannot store some entries,
 *   or cannot list all members in its digest, appears to lack the same entries in every exchange.
 *   With a single order, those entries could fill every datagram.
 * - Members that this node considers dead and that the peer does not know come last, because they
 *   will probably be removed soon.
 * - Candidates of equal rank are sent in random order.
 *
 * A member's entries are sent in version order, and all of them are sent before the next member's.
 * A datagram that fills up therefore leaves the peer with an older but consistent state, from which
 * the next exchange resumes. If an entry is too large for any datagram, the delta omits it and all
 * later entries of the same member.
 *
 * Resets. A peer whose max_version is below its last_gc_version has been reset and is catching up.
 * This node sends it entries only if this node's max_version or last_gc_version has reached the
 * peer's last_gc_version, because an older copy could bring deleted entries back. The delta carries
 * the higher of the two nodes' last_gc_versions. With a lower value, the peer would reject each
 * datagram that ends below its own last_gc_version (rule 2 of kv_state_decide), and so could not
 * catch up in several steps.
 *
 * Spans. A message with a trailer (gossip/wire/message.h) covers only a range of the members, and
 * only that range is compared. Candidates that do not fit into one datagram are kept for the next
 * datagram of the same reply (gossip/send.h).
 *
 * Non-ASCII keys. chitchat stops gossiping when it receives an entry whose key starts with a
 * multibyte character. Such keys are therefore sent to chitchat with the prefix "weft:key:". Weft
 * strips the prefix on receipt, including from entries that chitchat has relayed. */
#pragma once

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

/* The implementation that will receive a delta, which determines how non-ASCII keys are sent. */
enum gossip_reader {
    GOSSIP_READER_WEFT,
    GOSSIP_READER_CHITCHAT,
    /* The peer may be either implementation. A member's first non-ASCII key and all its later
     * entries are withheld. */
    GOSSIP_READER_UNKNOWN,
};

/* The candidates for one reply, in order of priority. */
struct gossip_ranking {
    /* Sorted in reverse order, so that the next candidate to send is at the end. */
    struct gossip_candidate *list;
    bool is_sorted;
    size_t count;
    size_t capacity;
    enum gossip_reader reader; /* The caller sets this before writing the delta. */
    bool keeps_unsent; /* If set, candidates that do not fit are saved for the next datagram. */
    size_t first; /* The index of the first member that was compared. */
    size_t end; /* The index after the last member that was compared. */
    /* Rank the members with the fewest new entries first, as an Ack does. */
    bool prefers_fewest_entries;
};

/* Returns 0, or ERR_FULL if memory runs out. */
int gossip_ranking_init(struct gossip_ranking *r, size_t capacity);
void gossip_ranking_close(struct gossip_ranking *r);

/* Clears the ranking, and selects the sort order for a message of this type. */
void gossip_ranking_begin(struct gossip_ranking *r, enum gossip_type type);

/* Adds a member as a candidate if it has entries above version `floor`. `is_last` gives the
 * candidate the lowest priority, but has an effect only if `floor` is 0. */
void gossip_ranking_offer(struct gossip_ranking *r, const struct gossip_member *member,
        uint64_t floor, uint64_t last_gc, bool is_last, struct prng *prng);

/* Returns the next candidate to send, or NULL. To remove it, decrement `count`. */
struct gossip_candidate *gossip_ranking_first(struct gossip_ranking *r);

/* Compares the digest of `m` with this node's member table, and ranks the members for which the
 * peer lacks entries. Sets `is_selected` on each member that differs from the digest. */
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
