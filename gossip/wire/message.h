/* Gossip messages: Syn, SynAck, Ack and BadCluster as decoded values.
 *
 *   initiator                           responder
 *     Syn(digest, cluster)        --->
 *                                 <---    SynAck(digest, delta) or BadCluster
 *     Ack(delta)                  --->
 *
 * A digest has one entry per member: its heartbeat and how far its keys are
 * known. A delta has the keys that the peer lacks, in version order. This is
 * scuttlebutt reconciliation (van Renesse et al., 2008) in the UDP format of
 * chitchat 0.10 to 0.13. The two protocol versions differ only in how they pack
 * the digest. See docs/wire.md, "Gossip: messages".
 *
 * gossip/wire/decode.h and gossip/wire/encode.h convert between these values
 * and bytes.
 *
 * Weft nodes append a trailer after the last field, where chitchat and older Weft nodes ignore it.
 * The trailer shows that the sender supports *spans* (gossip/send.h), and says which range of the
 * sorted members the digest covers. The range starts after the digest's first entry and includes
 * its last entry. The first entry only marks the boundary, unless the span starts at the first
 * member. See docs/wire.md, "Gossip: spans". */
#pragma once

#include "gossip/wire/id.h"
#include "kv/state.h"

enum {
    GOSSIP_DATAGRAM_BYTES = 65507, /* the largest UDP payload over IPv4 */
    GOSSIP_HEADER_BYTES = 4, /* magic u16 LE, version, type */
    GOSSIP_MAGIC = 0xB053,
    GOSSIP_PLAIN_MAX_BYTES = 1048576, /* of one digest or delta, uncompressed */
    GOSSIP_DELTA_MIN_BUDGET_BYTES = 100, /* A delta with a smaller budget is left empty. */
};

/* A reply has the version of the message that it answers. */
enum gossip_version {
    /* the digest is a count and entries; all chitchats read it */
    GOSSIP_V0 = 0,
    GOSSIP_V1 = 1, /* the digest is a block stream; since chitchat 0.12 */
};

enum gossip_type {
    GOSSIP_SYN = 0,
    GOSSIP_SYN_ACK = 1,
    GOSSIP_ACK = 2,
    GOSSIP_BAD_CLUSTER = 3,
};

/* The operations of a delta (docs/wire.md, "Gossip: operations"):
 *
 *   Node           [0][id][last_gc u64][from_excluded u64]
 *   KeyValue       [1][key][value][version u64][status u8]
 *   SetMaxVersion  [2][max_version u64]
 *
 * A Node operation starts a node delta, to which the following ones belong.
 * Strings are u16 LE length and UTF-8. */
enum gossip_op {
    GOSSIP_OP_NODE = 0,
    GOSSIP_OP_KEY_VALUE = 1,
    GOSSIP_OP_SET_MAX_VERSION = 2,
};

struct gossip_digest_entry {
    struct gossip_id id;
    uint64_t heartbeat;
    uint64_t last_gc; /* the highest garbage-collected version */
    uint64_t max_version; /* the sender's copy is complete up to it */
};

/* One versioned key. The value of a tombstone is usually empty. */
struct gossip_entry {
    struct bytes key; /* any UTF-8, also empty */
    struct bytes value; /* UTF-8 */
    uint64_t version; /* at least 1 */
    enum kv_status status;
    struct bytes key_prefix; /* A prefix to write before the key. Empty in a decoded entry. */
};

/* All entries of a member above `from_excluded`, up to `max_version`. With
 * `from_excluded` 0 and a `last_gc` beyond the receiver's copy it is a reset:
 * the receiver clears its copy first. */
struct gossip_node_delta {
    struct gossip_id id;
    uint64_t last_gc;
    uint64_t from_excluded;
    uint64_t max_version; /* 0 without an entry or SetMaxVersion */
    size_t first_entry; /* index in the message's entries */
    size_t entry_count; /* may be 0 */
};

struct gossip_trailer {
    uint64_t cluster_hash; /* XXH3-64 of the cluster's name */
    bool is_from_first; /* the span includes all members before the first
            entry */
    bool is_to_last; /* The span includes all members after the last entry. */
    uint32_t place; /* The index of the span's first member in the sender's table. */
    uint32_t back_place; /* in a reply: `place` of the message it answers */
    bool back_is_to_last; /* in a reply: `is_to_last` of that message */
    bool has_more; /* the reply ended before everything was sent */
    bool is_misaddressed; /* a Syn, sent to an address that no member advertises */
    struct bytes wanted; /* the reply must list all members of this name */
};

enum {
    GOSSIP_TRAILER_MIN_BYTES = 4 + 1 + 8 + 4 + 4 + 1,
    GOSSIP_WANTED_MAX_BYTES = 64, /* longer than any `node-<id>` */
    GOSSIP_TRAILER_MAX_BYTES = GOSSIP_TRAILER_MIN_BYTES + GOSSIP_WANTED_MAX_BYTES,
};

struct gossip_message {
    enum gossip_version version;
    enum gossip_type type;
    struct bytes cluster; /* The name of the cluster. Only in a Syn. */
    /* Only in a Syn or SynAck. Sorted by identity, with one entry per member. */
    const struct gossip_digest_entry *digest;
    size_t digest_count;
    /* Only in a SynAck or Ack. In the order sent, with one node delta per member. */
    const struct gossip_node_delta *nodes;
    size_t node_count;
    /* The entries of all node deltas, which refer to them by `first_entry`. */
    const struct gossip_entry *entries;
    size_t entry_count;
    /* The delta was truncated at GOSSIP_PLAIN_MAX_BYTES. The next exchange fetches the rest. */
    bool is_truncated;
    bool has_trailer; /* True if the sender supports spans. */
    struct gossip_trailer trailer;
};

/* The digest entry of a member, or NULL. */
const struct gossip_digest_entry *gossip_digest_find(
        const struct gossip_message *m, const struct gossip_id *id);

void gossip_trailer_encode(struct writer *w, const struct gossip_trailer *t);

/* Returns false if the rest of the message is not a trailer. `t->wanted` points into the input. */
bool gossip_trailer_decode(struct reader *r, struct gossip_trailer *t);
