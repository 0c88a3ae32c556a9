/* Version negotiation: chooses the protocol version and the form of the Syns sent to each
 * address.
 *
 * This node always decodes both versions, and replies in the version of the request, so only a Syn
 * involves a choice. Every implementation supports V0. A peer that supports only V0 silently drops
 * a V1 Syn, and receiving V0 from a peer does not reveal whether it also supports V1. There are
 * therefore three policies:
 *
 *   PROTOCOL_V0    Always send V0.
 *   PROTOCOL_V1    Send V1, but fall back to V0 if the peer does not reply.
 *   PROTOCOL_AUTO  Act like PROTOCOL_V1 if the address is known to support V1. Otherwise send V0.
 *
 * An address is known to support V1 if it has sent a V1 message, or if the member there has
 * published the entry weft:protocol. Only Weft nodes publish that entry.
 *
 * Several members can share an address, for example after a restart. Only one of them *owns* the
 * address. A new member becomes the owner immediately if the previous owner is silent. Otherwise it
 * takes over when its own heartbeat rises. If the owner falls silent or is superseded, the next
 * round reassigns the address to a member whose heartbeat is rising.
 *
 * After GOSSIP_MISSES_MAX V1 Syns without a V1 message in return, this node falls back to V0 for
 * that address for GOSSIP_FALLBACK_MS. There is no fallback for a Weft node whose heartbeat keeps
 * rising. Such a node supports V1, so its replies must have been delayed or lost.
 *
 * Form. Weft nodes send each other small datagrams (gossip/send.h), which chitchat would
 * misinterpret. An address supports small datagrams if its latest message had a trailer
 * (gossip/wire/message.h), or if its owner has published the entry weft:gossip. A Weft node writes
 * that entry first. So if other entries have arrived without it, the member does not support small
 * datagrams.
 *
 * Compact digests (gossip/digest.h). A member supports them if its weft:gossip entry has the value
 * GOSSIP_COMPACT_LEVEL. Even so, the member is sent full digests if it is not live, has a newer
 * generation, or has not answered the previous Syn. In those cases, chitchat may have taken
 * over its address. A *mismatch* occurs when the receiver cannot expand a compact digest. After a
 * mismatch, all members are sent full digests for a few rounds.
 *
 * What this node learns is stored in one record per address, because a datagram identifies its
 * sender in no other way. Only seeds and known members have records. Any other address is sent V0,
 * because there is nowhere to count its unanswered Syns. When another member takes over an address,
 * the record is reset, since the new member may run chitchat.
 *
 * The table has a fixed size and is allocated at init. Lookups take logarithmic time. */
#pragma once

#include "gossip/members/members.h"
#include "gossip/wire/message.h"
#include "kv/tree.h"

#define GOSSIP_COMPACT_LEVEL "2"

enum {
    /* The number of gossip intervals for which full digests are sent after a mismatch. */
    GOSSIP_MISMATCH_INTERVALS = 4,
    GOSSIP_MISSES_MAX = 3, /* After this many unanswered V1 Syns in a row, V0 is used. */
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
    bool has_been_seed; /* The address is or was a seed while this record has existed. */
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
    struct kv_tree by_addr;
    uint64_t full_until_ms; /* After a mismatch, all Syns carry full digests until this time. */
};

/* Allocates room for `capacity` records, which must be at least 1. */
void gossip_versions_init(
        struct gossip_versions *v, enum gossip_protocol protocol, size_t capacity);

/* Frees all memory. It is safe to call this twice. */
void gossip_versions_close(struct gossip_versions *v);

/* Replaces the seeds. `addrs` must contain no duplicates. */
void gossip_versions_seeds(struct gossip_versions *v, const struct addr *addrs, size_t count);

/* Registers the address of a new member. The address must satisfy addr_is_target, and the table
 * must have room. The member is borrowed until gossip_versions_member_removed. */
void gossip_versions_member_added(struct gossip_versions *v, const struct gossip_member *member);

/* Records that the member's heartbeat has started to rise, which shows that this member now owns
 * its address. */
void gossip_versions_member_beating(struct gossip_versions *v, const struct gossip_member *member);
void gossip_versions_member_removed(struct gossip_versions *v, const struct gossip_member *member);

/* If the member that owns an address has stopped running, assigns the address to another member
 * that is running there. Call this once per round. This corrects a wrong assignment, which can
 * occur when delayed heartbeats of the old member arrive after the new member's. */
void gossip_versions_reassign(struct gossip_versions *v, const struct gossip_members *members);

/* Updates the protocol version and the message form that the sender is known to support. Call this
 * after the members in the message have been added. */
void gossip_versions_message_received(
        struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* Returns the protocol version for a Syn to this address. */
enum gossip_version gossip_versions_peek(
        const struct gossip_versions *v, const struct addr *to, uint64_t now_ms);

/* Counts a Syn in that version as unanswered, if it is V1. Returns true if the address has just
 * fallen back to V0, but at most once per GOSSIP_FALLBACK_MS, because a lossy network causes
 * frequent fallbacks. */
bool gossip_versions_count_syn(struct gossip_versions *v, const struct addr *to, uint64_t now_ms);

/* Returns the form in which to send a Syn to this address. */
enum gossip_form gossip_versions_form(const struct gossip_versions *v, const struct addr *to);

/* Decides whether the next Syn to this address gets a compact digest, and records the decision.
 * Always returns false if `is_wanted` is false. Call this after gossip_versions_count_syn. */
bool gossip_versions_choose_compact(struct gossip_versions *v, const struct gossip_members *members,
        const struct addr *to, bool is_wanted);

/* Records that a compact digest exchanged with `from` could not be expanded, and disables compact
 * Syns to all peers until `until_ms`. */
void gossip_versions_mismatch(
        struct gossip_versions *v, const struct addr *from, uint64_t until_ms);

/* Records that a Syn is large enough to be fragmented by IP. Returns true if the member at `to` is
 * live but has not answered the previous GOSSIP_MISSES_MAX large Syns. This suggests that the
 * network drops IP fragments. It does not return true again until the member has replied. */
bool gossip_versions_large_syn(struct gossip_versions *v, const struct addr *to);

/* Records a BadCluster message from this address. Returns true the first time that a seed sends
 * one. BadCluster from any other address is ignored. */
bool gossip_versions_foreign_seed(struct gossip_versions *v, const struct addr *from);

/* Returns the record of this address, or a blank record if the address is unknown. */
const struct gossip_version_record *gossip_versions_record(
        const struct gossip_versions *v, const struct addr *addr);

/* Returns the member that currently uses this address, or NULL if none is known. */
const struct gossip_member *gossip_versions_member(
        const struct gossip_versions *v, const struct addr *addr);

/* True if the address belongs to a seed or a known member. */
bool gossip_versions_has(const struct gossip_versions *v, const struct addr *addr);

/* Returns the static name of the policy: "v0", "v1" or "auto". */
const char *gossip_protocol_name(enum gossip_protocol protocol);

void gossip_versions_check(const struct gossip_versions *v);
