/* Deltas of scuttlebutt reconciliation: which entries a peer gets, and in which
 * order.
 *
 * Ranking. Each member of which this node knows more than the peer's digest
 * shows is a candidate. Its entries are sent from the peer's max_version on,
 * or, if the peer missed tombstones that are collected here, from 0 as a reset.
 *
 * - A SynAck sends members that the peer does not know first, the smallest
 *   max_version first; then those with the most new entries, as chitchat does.
 * - An Ack sends those with the fewest new entries first, then the unknown
 *   ones. A peer without memory for some keys, or without room for all members
 *   in its digest, seems to lack the same entries in every exchange. With one
 *   order, these would fill every datagram and block all others.
 * - Members that are dead here and unknown to the peer come last, because the
 *   peer is probably about to remove them. Equal candidates are in random
 *   order.
 *
 * A member's entries are sent in version order, and completely before the next
 * member starts. So a full datagram leaves a correct older state, and the next
 * exchange continues from there. If an entry does not fit into any datagram,
 * the delta skips it and all later entries of its member.
 *
 * Resets. A peer whose max_version is below its last_gc_version was reset and
 * is catching up. This node sends it entries only if its own copy is complete
 * up to that version; an older copy could restore deleted keys. (chitchat would
 * apply them.) If our own last_gc_version is lower, the delta states the peer's
 * instead. With ours, the peer would reject each delta that does not fit into one
 * datagram, and never catch up.
 *
 * Spans. A message with a trailer covers a part of the members, and only those
 * are compared. What does not fit into a datagram stays for the next one of the
 * same reply (gossip/send.h).
 *
 * Keys for chitchat. chitchat's gossip ends at a key that starts with a
 * character of several bytes. Therefore chitchat gets such a key with the
 * prefix "weft:key:", which Weft removes on receipt, also from copies that
 * chitchat has passed on. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/encode.h"

struct gossip_candidate {
    const struct gossip_member *member;
    uint64_t floor; /* the peer has all entries up to this version */
    uint64_t last_gc; /* the last_gc that the delta states */
    uint64_t class; /* smaller is sent first */
    uint64_t rank; /* within the class; smaller is sent first */
    uint64_t tie; /* random */
};

/* The program that reads a delta; it decides about keys beyond ASCII. */
enum gossip_reader {
    GOSSIP_READER_WEFT,
    GOSSIP_READER_CHITCHAT,
    GOSSIP_READER_UNKNOWN, /* gets a member's entries up to the first such
            key */
};

struct gossip_ranking {
    struct gossip_candidate *list; /* the first one last, once it is sorted */
    bool is_sorted;
    size_t count;
    size_t capacity;
    enum gossip_reader reader; /* set before writing */
    bool is_continued; /* candidates that do not fit stay for the next
            datagram */
    size_t first; /* index of the first member that was compared */
    size_t end; /* index after the last one */
    bool is_small_first;
};

/* Returns 0, or ERR_FULL without memory. */
int gossip_ranking_init(struct gossip_ranking *r, size_t capacity);
void gossip_ranking_close(struct gossip_ranking *r);

/* Clears the ranking for a message of this type. */
void gossip_ranking_begin(struct gossip_ranking *r, enum gossip_type type);

/* Adds a member if it has entries above `floor`. `is_last`: after all
 * others. */
void gossip_ranking_offer(struct gossip_ranking *r, const struct gossip_member *member,
        uint64_t floor, uint64_t last_gc, bool is_last, struct prng *chance);

/* The first candidate, or NULL. It is the last one in the list, and goes when the caller
 * lowers `count`. */
struct gossip_candidate *gossip_ranking_first(struct gossip_ranking *r);

/* Ranks the advertised members that the message covers against its digest.
 * Sets `is_selected` for those that differ from the sender's digest. */
void gossip_ranking_compare(struct gossip_ranking *r, enum gossip_type type,
        const struct gossip_members *members, const struct gossip_message *m, struct prng *chance);

/* Writes candidates as far as the delta's budget allows. True if any was
 * written. */
bool gossip_delta_write(struct gossip_ranking *r, struct gossip_encoder *e);

/* Writes only the next entry of a continued ranking, one that is too large for
 * a small datagram. If it is too large for this delta as well, its candidate is
 * dropped. */
void gossip_delta_write_one(struct gossip_ranking *r, struct gossip_encoder *e);

/* The key without the prefix for chitchat. */
struct bytes gossip_delta_original_key(struct bytes key);
