/* Gossip messages: Syn, SynAck, Ack and BadCluster as decoded values.
 *
 *   initiator                           responder
 *     Syn(digest, cluster)        --->
 *                                 <---    SynAck(digest, delta) or BadCluster
 *     Ack(delta)                  --->
 *
 * For each member, a digest lists the heartbeat and the highest KV version that the sender has. A
 * delta contains the KV entries that the peer lacks, in version order. This is scuttlebutt
 * reconciliation (van Renesse et al., 2008) in the UDP format of chitchat 0.10 to 0.13. The two
 * protocol versions differ only in how they encode the digest. See docs/internals/gossip.md,
 * "Gossip: messages".
 *
 * gossip/wire/decode.h and gossip/wire/encode.h convert between these values
 * and bytes.
 *
 * Weft nodes append a *trailer* after the last field. chitchat ignores it. The trailer shows that
 * the sender supports *spans* (gossip/send.h), which are digests that cover only a range of the
 * sorted members. A span ends with the digest's last entry. If `reaches_start` is set, the span
 * starts at the beginning of the member table. Otherwise the digest's first entry repeats the end
 * of the previous span, and the span starts after that entry. See docs/internals/gossip.md,
 * "Gossip: spans". */
#pragma once

#include "gossip/wire/id.h"
#include "kv/state.h"

enum {
    GOSSIP_DATAGRAM_BYTES = 65507, /* The largest UDP payload over IPv4. */
    /* The header holds the magic number (u16 LE), the version and the type. */
    GOSSIP_HEADER_BYTES = 4,
    GOSSIP_MAGIC = 0xB053,
    /* The limit on the uncompressed size of one digest or delta. */
    GOSSIP_PLAIN_MAX_BYTES = 1048576,
    /* A delta is left empty if less space than this remains. */
    GOSSIP_DELTA_MIN_BUDGET_BYTES = 100,
};

/* The protocol version. A reply uses the version of the request. */
enum gossip_version {
    /* The digest is a count followed by the entries. All releases of chitchat read this. */
    GOSSIP_V0 = 0,
    /* The digest is a compressed block stream. chitchat reads this version since 0.12. */
    GOSSIP_V1 = 1,
};

enum gossip_type {
    GOSSIP_SYN = 0,
    GOSSIP_SYN_ACK = 1,
    GOSSIP_ACK = 2,
    GOSSIP_BAD_CLUSTER = 3,
};

/* The operations of a delta (docs/internals/gossip.md, "Gossip: operations"):
 *
 *   Node           [0][id][last_gc u64][from_excluded u64]
 *   KeyValue       [1][key][value][version u64][status u8]
 *   SetMaxVersion  [2][max_version u64]
 *
 * A Node operation starts a node delta, which includes all operations up to the next Node
 * operation. A string is a u16 LE length followed by UTF-8. */
enum gossip_op {
    GOSSIP_OP_NODE = 0,
    GOSSIP_OP_KEY_VALUE = 1,
    GOSSIP_OP_SET_MAX_VERSION = 2,
};

struct gossip_digest_entry {
    struct gossip_id id;
    uint64_t heartbeat;
    uint64_t last_gc; /* The highest version that the sender has garbage-collected. */
    uint64_t max_version; /* The sender's copy is complete up to this version. */
};

/* One KV entry in a delta. The value of a tombstone is usually empty. */
struct gossip_entry {
    struct bytes key; /* Any UTF-8 text, which may be empty. */
    struct bytes value; /* Any UTF-8 text. */
    uint64_t version; /* At least 1. */
    enum kv_status status;
    struct bytes key_prefix; /* The encoder writes this before the key. Empty in a decoded entry. */
};

/* A node delta: the entries of one member with versions above `from_excluded`, up to `max_version`.
 * If the delta starts at version 0, the receiver may have to *reset*, or clear, its copy of the
 * member's state first (see kv_state_decide). */
struct gossip_node_delta {
    struct gossip_id id;
    uint64_t last_gc;
    uint64_t from_excluded;
    uint64_t max_version; /* 0 if the delta has neither an entry nor a SetMaxVersion. */
    size_t first_entry; /* The index of this delta's first entry in the message's `entries`. */
    size_t entry_count;
};

/* The fields that Weft appends to a chitchat message. */
struct gossip_trailer {
    uint64_t cluster_hash; /* The XXH3-64 hash of the cluster's name. */
    bool reaches_start; /* The digest's range extends to the start of the member table. */
    bool reaches_end; /* The digest's range extends to the end of the member table. */
    uint32_t start_index; /* The index of the span's first member in the sender's table. */
    uint32_t request_start_index; /* In a reply, the `start_index` of the request. */
    bool request_reaches_end; /* In a reply, the `reaches_end` of the request. */
    bool has_more; /* The reply reached its size limit before everything was sent. */
    bool is_misaddressed; /* This Syn was sent to an address that no member advertises. */
    /* In a SynAck, confirms that the two nodes have exchanged all entries and that the responder
     * considers the initiator live (gossip/early_rounds.h). */
    bool is_in_sync;
    /* A node name, or empty. The reply's digest must list the members that have this name. */
    struct bytes wanted;
};

enum {
    GOSSIP_TRAILER_MIN_BYTES = 4 + 1 + 8 + 4 + 4 + 1,
    GOSSIP_WANTED_MAX_BYTES = 64, /* Enough for any name of the form `node-<id>`. */
    GOSSIP_TRAILER_MAX_BYTES = GOSSIP_TRAILER_MIN_BYTES + GOSSIP_WANTED_MAX_BYTES,
};

/* The form in which the digest of a message arrived (gossip/digest.h). */
enum gossip_digest_form {
    GOSSIP_DIGEST_FULL,
    GOSSIP_DIGEST_COMPACT,
    GOSSIP_DIGEST_MISMATCHED, /* The digest was compact, and did not match this node's members. */
};

struct gossip_message {
    enum gossip_version version;
    enum gossip_type type;
    struct bytes cluster; /* The name of the cluster. Only in a Syn. */
    /* The digest of a Syn or SynAck, sorted by identity, with one entry per member. */
    const struct gossip_digest_entry *digest;
    size_t digest_count;
    enum gossip_digest_form digest_form;
    /* The delta of a SynAck or Ack, with one element per member, in the order sent. */
    const struct gossip_node_delta *nodes;
    size_t node_count;
    /* The KV entries of all node deltas. Each node delta refers to a range of this array. */
    const struct gossip_entry *entries;
    size_t entry_count;
    /* The delta was truncated at GOSSIP_PLAIN_MAX_BYTES. The next exchange fetches the rest. */
    bool is_truncated;
    bool has_trailer; /* The message ends with a trailer, so its sender is a Weft node. */
    struct gossip_trailer trailer;
};

/* Returns the message's digest entry for a member, or NULL. */
const struct gossip_digest_entry *gossip_digest_find(
        const struct gossip_message *m, const struct gossip_id *id);

void gossip_trailer_encode(struct writer *w, const struct gossip_trailer *t);

/* Returns false if the rest of the message is not a trailer. `t->wanted` points into the input. */
bool gossip_trailer_decode(struct reader *r, struct gossip_trailer *t);
