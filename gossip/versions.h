/* Protocol versions: the version and form of the Syns to each address.
 *
 * Both versions are always decoded, and a reply has the version of the message
 * it answers; only a Syn is a choice. Every node reads V0. A node that reads
 * only V0 drops a V1 Syn without a reply, and its V0 messages do not show
 * whether it reads V1. Therefore:
 *
 *   PROTOCOL_V0    V0 only
 *   PROTOCOL_V1    V1; V0 for a while after three V1 Syns without a reply
 *   PROTOCOL_AUTO  as PROTOCOL_V1 if the address is known to read V1, else V0
 *
 * An address is known to read V1 if it has sent V1 (it is *proven*), or if the
 * member that runs there is a Weft node: it has published the key
 * weft:protocol. The member that runs at an address is the latest one added,
 * unless an earlier one is still beating. Then the later one takes over when
 * its own heartbeat rises. If that one stops, or has a newer generation, a member
 * there that is still beating takes over in the next round.
 *
 * The next Syn after GOSSIP_MISSES_MAX V1 Syns without a V1 message from there is V0,
 * and V1 is refused for GOSSIP_REFUSED_MS.
 *
 * Form. Weft nodes send each other small datagrams (gossip/send.h), which
 * chitchat and older Weft nodes would misread. An address reads them if its
 * latest message had a trailer, or if the member there has published the key
 * weft:gossip. A Weft node writes this key first, so a copy that has keys, but
 * not this one, belongs to a node that does not read them.
 *
 * Records are kept by address, because a datagram identifies its sender only by
 * address. Each seed and each address of a known member has one. Other
 * addresses get V0, because misses could not be counted. When another member
 * takes over an address, its record is reset: an older program may have
 * replaced a newer one.
 *
 * Memory: a fixed table, allocated at init. Lookups are logarithmic. */
#pragma once

#include "gossip/delta.h"
#include "gossip/members/members.h"
#include "gossip/wire/message.h"
#include "kv/tree.h"

enum {
    GOSSIP_MISSES_MAX = 3, /* V1 Syns in a row without a reply */
    GOSSIP_REFUSED_MS = 10 * 60 * 1000, /* then V0 for this time */
};

/* The datagrams that an address reads; see gossip/send.h. */
enum gossip_form {
    GOSSIP_FORM_UNKNOWN,
    GOSSIP_FORM_WHOLE, /* one datagram per message */
    GOSSIP_FORM_SPANS, /* small datagrams */
};

enum gossip_protocol {
    GOSSIP_PROTOCOL_V0,
    GOSSIP_PROTOCOL_V1,
    GOSSIP_PROTOCOL_AUTO,
};

struct gossip_version_record {
    struct kv_tree_node node; /* by address */
    struct addr addr;
    bool is_seed;
    bool is_foreign; /* the seed has reported that it is in another cluster */
    size_t member_count; /* known members at this address */
    uint64_t member_hash; /* of the latest member that ran there; 0: none yet */
    const struct gossip_member *latest; /* that member, while it is known */

    bool is_proven;
    unsigned unanswered; /* V1 Syns since its latest V1 message */
    uint64_t refused_until_ms; /* 0: not refused */
    uint64_t reported_until_ms; /* no other event about a refusal before */
    enum gossip_form form; /* of its latest message */
    unsigned large_misses; /* large Syns since its latest SynAck */
    struct gossip_version_record *next_free;
};

struct gossip_versions {
    enum gossip_protocol protocol;
    struct gossip_version_record *records;
    size_t capacity;
    size_t made; /* records that were ever used, from the first */
    struct gossip_version_record *free; /* of those, the unused ones */
    struct kv_tree_node *by_addr;
    struct prng chance; /* shapes the tree */
};

/* `capacity` is at least 1. Returns 0, or ERR_FULL without memory. */
int gossip_versions_init(
        struct gossip_versions *v, enum gossip_protocol protocol, size_t capacity, uint64_t seed);

/* May be called twice. */
void gossip_versions_close(struct gossip_versions *v);

/* Replaces the seeds, which are distinct. */
void gossip_versions_seeds(struct gossip_versions *v, const struct addr *addrs, size_t count);

/* A member with a valid target address was added; borrowed until it is removed.
 * Asserts that there is room. */
void gossip_versions_member_added(struct gossip_versions *v, const struct gossip_member *member);

/* Its heartbeat has started to rise: it is the member that runs at its
 * address. */
void gossip_versions_member_beating(struct gossip_versions *v, const struct gossip_member *member);
void gossip_versions_member_removed(struct gossip_versions *v, const struct gossip_member *member);

/* Call once a round. The last heartbeats of an address's former member may arrive after
 * the first ones of its present member, which then has to take over again. */
void gossip_versions_reassign(struct gossip_versions *v, const struct gossip_members *members);

/* A message came from this address. To be called after its
 * members were added. */
void gossip_versions_message_received(
        struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* The version of a Syn that is now sent to this address. `*is_new_refusal` is
 * true if V1 is given up with this Syn, at most once in GOSSIP_REFUSED_MS. (In
 * a network that loses much, a late V1 message may end a refusal, and three
 * misses start the next one.) */
enum gossip_version gossip_versions_begin_syn(
        struct gossip_versions *v, const struct addr *to, uint64_t now_ms, bool *is_new_refusal);

/* The version that gossip_versions_begin_syn would return now. */
enum gossip_version gossip_versions_peek(
        const struct gossip_versions *v, const struct addr *to, uint64_t now_ms);

/* The form of a Syn to this address. */
enum gossip_form gossip_versions_form(const struct gossip_versions *v, const struct addr *to);

/* A large Syn is sent to this address. True if the GOSSIP_MISSES_MAX before it
 * had no reply although the member there is live according to others; once,
 * until it replies. */
bool gossip_versions_large_syn(struct gossip_versions *v, const struct addr *to);

/* The program that reads the reply to this message. */
enum gossip_reader gossip_versions_reader(
        const struct gossip_versions *v, const struct addr *from, const struct gossip_message *m);

/* A BadCluster came from this address. True for the first one of a seed; from other
 * addresses it has no meaning. */
bool gossip_versions_foreign_seed(struct gossip_versions *v, const struct addr *from);

bool gossip_versions_is_seed(const struct gossip_versions *v, const struct addr *addr);

/* The member that runs at this address, or NULL if none is known. */
const struct gossip_member *gossip_versions_member(
        const struct gossip_versions *v, const struct addr *addr);

/* True if there is a record of this address. */
bool gossip_versions_has(const struct gossip_versions *v, const struct addr *addr);

/* The setting's value: "v0", "v1" or "auto"; static. */
const char *gossip_protocol_name(enum gossip_protocol protocol);

/* Asserts the invariants of the records. */
void gossip_versions_check(const struct gossip_versions *v);
