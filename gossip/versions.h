/* Version negotiation: chooses the protocol version and the form of the Syns sent to each
 * address.
 *
 * This node always decodes both versions, and replies in the version of the request, so only a Syn
 * involves a choice. Every implementation supports V0. A peer that supports only V0 silently drops
 * a V1 Syn, and receiving V0 from a peer does not reveal whether it also supports V1. The setting
 * therefore offers three policies:
 *
 *   PROTOCOL_V0    V0 only
 *   PROTOCOL_V1    V1; V0 for a while after three V1 Syns without a reply
 *   PROTOCOL_AUTO  as PROTOCOL_V1 if the address is known to read V1, else V0
 *
 * An address is known to support V1 if it has sent a V1 message, or if the member that runs there
 * has published the entry weft:protocol, which marks a Weft node.
 *
 * Several members can share an address. The one that *runs* there is the one added last, unless an
 * earlier member is still *beating* (its heartbeat has risen recently); in that case the new member
 * takes over once its own heartbeat rises. If the running member stops beating or is superseded by
 * a newer generation, another beating member at that address takes over in the next round.
 *
 * After GOSSIP_MISSES_MAX V1 Syns without a V1 message in return, this node falls back to V0 for
 * that address for GOSSIP_FALLBACK_MS. This does not apply to a Weft node whose heartbeat keeps
 * rising, because its replies can only have been delayed or lost.
 *
 * Form. Weft nodes send each other small datagrams (gossip/send.h), which chitchat and older Weft
 * nodes would misinterpret. An address supports them if its latest message had a trailer, or if the
 * member that runs there has published the entry weft:gossip. A Weft node writes that entry first,
 * so a member that has other entries but lacks weft:gossip does not support small datagrams.
 *
 * Compact digests (gossip/digest.h). A member supports them if its weft:gossip entry has the value
 * GOSSIP_COMPACT_LEVEL. That entry says nothing about later generations, so full digests are sent
 * whenever another program may have taken over the address: when the member is not live, has a
 * newer generation, or has not answered the previous Syn. After a *mismatch*, when a compact digest
 * could not be expanded, all members get full digests for a few rounds.
 *
 * The records are indexed by address, because a datagram identifies its sender in no other way.
 * There is one record for each seed and for each address of a known member. Any other address gets
 * V0, because there is nowhere to count its missing replies. When another member takes over an
 * address, the record is reset, since an older program may have replaced a newer one.
 *
 * Memory: a fixed table, allocated at init. Lookups are logarithmic. */
#pragma once

#include "gossip/delta.h"
#include "gossip/members/members.h"
#include "gossip/wire/message.h"
#include "kv/tree.h"

#define GOSSIP_COMPACT_LEVEL "2"

enum {
    /* The number of gossip intervals for which full digests are sent after a mismatch. */
    GOSSIP_MISMATCH_INTERVALS = 4,
    GOSSIP_MISSES_MAX = 3, /* Consecutive unanswered V1 Syns that trigger the fallback. */
    GOSSIP_FALLBACK_MS = 10 * 60 * 1000, /* How long the fallback to V0 lasts. */
};

/* The form of messages that an address supports; see gossip/send.h. */
enum gossip_form {
    GOSSIP_FORM_UNKNOWN,
    GOSSIP_FORM_WHOLE, /* Each message must be sent as a single datagram. */
    GOSSIP_FORM_SPANS, /* Messages may be divided into small datagrams. */
};

enum gossip_protocol {
    GOSSIP_PROTOCOL_V0,
    GOSSIP_PROTOCOL_V1,
    GOSSIP_PROTOCOL_AUTO,
};

/* What this node has learned about the program that runs at one address. */
struct gossip_version_record {
    struct kv_tree_node node; /* In the tree `by_addr`. */
    struct addr addr;
    bool is_seed;
    bool is_foreign; /* The seed has reported that it belongs to another cluster. */
    size_t member_count; /* The number of known members that have this address. */
    /* The identity hash of the member that last ran at this address, or 0 if none has. */
    uint64_t member_hash;
    /* The member that `member_hash` identifies, or NULL once it has been removed. */
    const struct gossip_member *latest;

    /* A V1 message has arrived from this address. */
    bool has_sent_v1;
    unsigned unanswered; /* The number of V1 Syns sent since the last V1 message arrived. */
    /* Until this time, V0 is used instead of V1. 0 if there is no fallback. */
    uint64_t fallback_until_ms;
    uint64_t reported_until_ms; /* Until this time, another fallback is not reported. */
    enum gossip_form form; /* The form of the latest message from this address. */
    /* The latest regular exchange used compact digests, and the peer reported no mismatch. */
    bool was_compact;
    unsigned large_misses; /* The number of large Syns sent since the last SynAck arrived. */
    struct gossip_version_record *next_free;
};

struct gossip_versions {
    enum gossip_protocol protocol;
    struct gossip_version_record *records;
    size_t capacity;
    size_t high_water; /* How many records, from the start of the array, have ever been used. */
    /* A free list of records that were used and then released. */
    struct gossip_version_record *free;
    struct kv_tree_node *by_addr;
    uint64_t full_until_ms; /* No Syn is compact before this time. */
    struct prng prng; /* Generates the treap's priorities. */
};

/* Allocates room for `capacity` records, which must be at least 1. Returns 0, or ERR_FULL if memory
 * runs out. */
int gossip_versions_init(
        struct gossip_versions *v, enum gossip_protocol protocol, size_t capacity, uint64_t seed);

/* Frees all memory. It is safe to call this twice. */
void gossip_versions_close(struct gossip_versions *v);

/* Replaces the seeds. `addrs` must contain no duplicates. */
void gossip_versions_seeds(struct gossip_versions *v, const struct addr *addrs, size_t count);

/* Registers a new member, whose address must be a valid target. The member is borrowed until it is
 * removed. The table must have room. */
void gossip_versions_member_added(struct gossip_versions *v, const struct gossip_member *member);

/* Records that the member's heartbeat has started to rise, which makes it the member that runs at
 * its address. */
void gossip_versions_member_beating(struct gossip_versions *v, const struct gossip_member *member);
void gossip_versions_member_removed(struct gossip_versions *v, const struct gossip_member *member);

/* Corrects which member runs at each address. Call this once per round. It is needed because the
 * last heartbeats of an address's former member may arrive after the first ones of its
 * successor. */
void gossip_versions_reassign(struct gossip_versions *v, const struct gossip_members *members);

/* Learns the version and form that an address supports from one of its messages. Call this after
 * the members in the message have been added. */
void gossip_versions_message_received(
        struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* Returns the version for a Syn that is about to be sent to this address, and counts that Syn. Sets
 * `*is_new_fallback` if this Syn starts a fallback to V0, but at most once per GOSSIP_FALLBACK_MS.
 * Without that limit a lossy network would cause repeated reports, because a late V1 message ends a
 * fallback and three more losses start the next. */
enum gossip_version gossip_versions_begin_syn(
        struct gossip_versions *v, const struct addr *to, uint64_t now_ms, bool *is_new_fallback);

/* Returns the version that gossip_versions_begin_syn would choose, without counting a Syn. */
enum gossip_version gossip_versions_peek(
        const struct gossip_versions *v, const struct addr *to, uint64_t now_ms);

/* Returns the form in which to send a Syn to this address. */
enum gossip_form gossip_versions_form(const struct gossip_versions *v, const struct addr *to);

/* Decides whether the Syn that gossip_versions_begin_syn has just counted is compact, and records
 * the decision. The result is false unless `is_wanted` is set. */
bool gossip_versions_choose_compact(struct gossip_versions *v, const struct gossip_members *members,
        const struct addr *to, bool is_wanted);

/* True if the latest regular exchange with this address was compact, and has had no mismatch. */
bool gossip_versions_was_compact(const struct gossip_versions *v, const struct addr *to);

/* Records that a compact digest exchanged with `from` could not be expanded, and disables compact
 * Syns to all peers until `until_ms`. */
void gossip_versions_mismatch(
        struct gossip_versions *v, const struct addr *from, uint64_t until_ms);

/* Counts a Syn to this address that is large enough for IP to fragment it. Returns true if the
 * previous GOSSIP_MISSES_MAX large Syns got no reply even though the member there is live, which
 * suggests that the network drops IP fragments. It returns true only once, until the address
 * replies again. */
bool gossip_versions_large_syn(struct gossip_versions *v, const struct addr *to);

/* Determines which implementation sent this message, and will therefore read the reply. */
enum gossip_reader gossip_versions_reader(
        const struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* Records a BadCluster message from this address. Returns true the first time that a seed sends
 * one. BadCluster from any other address is ignored. */
bool gossip_versions_foreign_seed(struct gossip_versions *v, const struct addr *from);

bool gossip_versions_is_seed(const struct gossip_versions *v, const struct addr *addr);

/* Returns the member that runs at this address, or NULL if none is known. */
const struct gossip_member *gossip_versions_member(
        const struct gossip_versions *v, const struct addr *addr);

/* True if there is a record of this address. */
bool gossip_versions_has(const struct gossip_versions *v, const struct addr *addr);

/* Returns the static name of the policy: "v0", "v1" or "auto". */
const char *gossip_protocol_name(enum gossip_protocol protocol);

/* Asserts the invariants of the records. */
void gossip_versions_check(const struct gossip_versions *v);
