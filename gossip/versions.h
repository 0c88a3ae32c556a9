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
 * Several members can share an address, for example after a restart. One of them is considered to
 * *run* there. A new member gets that role at once if the previous member's heartbeat has stopped
 * rising, and otherwise when its own heartbeat rises. If the running member falls silent or is
 * superseded, the next round passes the role to a member at that address whose heartbeat is rising.
 *
 * After GOSSIP_MISSES_MAX V1 Syns without a V1 message in return, this node falls back to V0 for
 * that address for GOSSIP_FALLBACK_MS. This does not apply to a Weft node whose heartbeat keeps
 * rising, because its replies can only have been delayed or lost.
 *
 * Form. Weft nodes send each other small datagrams (gossip/send.h), which chitchat and older Weft
 * nodes would misinterpret. An address supports them if its latest message had a trailer, or if the
 * member that runs there has published the entry weft:gossip. A Weft node writes that entry before
 * all others, so its absence is conclusive once any entry has arrived.
 *
 * Compact digests (gossip/digest.h). A member supports them if its weft:gossip entry has the value
 * GOSSIP_COMPACT_LEVEL. Full digests are sent nevertheless if the member is not live, has a newer
 * generation, or has not answered the previous Syn, because an older program may have taken over
 * its address. After a *mismatch*, when a compact digest could not be expanded, all members get
 * full digests for a few rounds.
 *
 * The records are indexed by address, because a datagram identifies its sender in no other way.
 * There is one record for each seed and for each address of a known member. Any other address gets
 * V0, because a fallback from V1 would need a record. When another member takes over an address,
 * the record is reset, since an older program may have replaced a newer one.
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

/* How messages must be sent to an address (gossip/send.h). */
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
    /* The identity hash of the current or most recent member at this address, or 0. */
    uint64_t member_hash;
    /* The member that `member_hash` identifies, or NULL once it has been removed. */
    const struct gossip_member *latest;

    /* A V1 message has arrived from this address. */
    bool has_sent_v1;
    unsigned unanswered; /* The number of V1 Syns sent since the last V1 message arrived. */
    /* Until this time, V0 is used instead of V1. 0 if there is no fallback. */
    uint64_t fallback_until_ms;
    uint64_t reported_until_ms; /* GOSSIP_UNANSWERED is not reported again before this time. */
    enum gossip_form form; /* The form of the latest message from this address. */
    /* The latest regular Syn to this address was compact, and no mismatch has been reported. */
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
    uint64_t full_until_ms; /* After a mismatch, all Syns carry full digests until this time. */
    struct prng prng; /* Generates the treap's priorities. */
};

/* Allocates room for `capacity` records, which must be at least 1. Returns 0 or ERR_FULL. */
int gossip_versions_init(
        struct gossip_versions *v, enum gossip_protocol protocol, size_t capacity, uint64_t seed);

/* Frees all memory. It is safe to call this twice. */
void gossip_versions_close(struct gossip_versions *v);

/* Replaces the seeds. `addrs` must contain no duplicates. */
void gossip_versions_seeds(struct gossip_versions *v, const struct addr *addrs, size_t count);

/* Registers the address of a new member. The address must satisfy addr_is_target, and the table
 * must have room. The member is borrowed until gossip_versions_member_removed. */
void gossip_versions_member_added(struct gossip_versions *v, const struct gossip_member *member);

/* Records that the member's heartbeat has started to rise, which shows that this member is the
 * current user of its address. */
void gossip_versions_member_beating(struct gossip_versions *v, const struct gossip_member *member);
void gossip_versions_member_removed(struct gossip_versions *v, const struct gossip_member *member);

/* Reassigns each address whose member has stopped running to a running member with the same
 * address. Call this once per round. An address can be assigned wrongly if delayed heartbeats of
 * its previous member arrive after those of the new member. */
void gossip_versions_reassign(struct gossip_versions *v, const struct gossip_members *members);

/* Updates the protocol version and the message form that the sender is known to support. Call this
 * after the members in the message have been added. */
void gossip_versions_message_received(
        struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* Returns the protocol version for a Syn to this address, and counts a V1 Syn as unanswered. Sets
 * `*is_new_fallback` if the address has just fallen back to V0. The flag is set at most once per
 * GOSSIP_FALLBACK_MS, because on a lossy network fallbacks start and end repeatedly. */
enum gossip_version gossip_versions_begin_syn(
        struct gossip_versions *v, const struct addr *to, uint64_t now_ms, bool *is_new_fallback);

/* Returns the version that gossip_versions_begin_syn would choose, without counting a Syn. */
enum gossip_version gossip_versions_peek(
        const struct gossip_versions *v, const struct addr *to, uint64_t now_ms);

/* Returns the form in which to send a Syn to this address. */
enum gossip_form gossip_versions_form(const struct gossip_versions *v, const struct addr *to);

/* Returns true if the next Syn to this address should have a compact digest, and records the
 * result. It is always false without `is_wanted`. Call this after gossip_versions_begin_syn. */
bool gossip_versions_choose_compact(struct gossip_versions *v, const struct gossip_members *members,
        const struct addr *to, bool is_wanted);

/* True if the latest regular Syn to this address was compact, and no mismatch has been reported. */
bool gossip_versions_was_compact(const struct gossip_versions *v, const struct addr *to);

/* Records that a compact digest exchanged with `from` could not be expanded, and disables compact
 * Syns to all peers until `until_ms`. */
void gossip_versions_mismatch(
        struct gossip_versions *v, const struct addr *from, uint64_t until_ms);

/* Records a Syn that is large enough for IP to fragment it. Returns true if the member at `to` is
 * live but has not answered the previous GOSSIP_MISSES_MAX such Syns, which suggests that the
 * network drops IP fragments. This is reported only once until the member replies again. */
bool gossip_versions_large_syn(struct gossip_versions *v, const struct addr *to);

/* Returns whether the sender of this message is Weft, chitchat or still unknown. */
enum gossip_reader gossip_versions_reader(
        const struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* Records a BadCluster message from this address. Returns true the first time that a seed sends
 * one. BadCluster from any other address is ignored. */
bool gossip_versions_foreign_seed(struct gossip_versions *v, const struct addr *from);

bool gossip_versions_is_seed(const struct gossip_versions *v, const struct addr *addr);

/* Returns the member that currently uses this address, or NULL if none is known. */
const struct gossip_member *gossip_versions_member(
        const struct gossip_versions *v, const struct addr *addr);

/* True if the address belongs to a seed or a known member. */
bool gossip_versions_has(const struct gossip_versions *v, const struct addr *addr);

/* Returns the static name of the policy: "v0", "v1" or "auto". */
const char *gossip_protocol_name(enum gossip_protocol protocol);

void gossip_versions_check(const struct gossip_versions *v);
