/* Encoder of gossip messages. It guarantees that a message never exceeds its size limit.
 *
 *   gossip_encode_begin(&e, GOSSIP_V0, GOSSIP_SYN_ACK, no_cluster, datagram);
 *   for each member:
 *       if (!gossip_encode_digest_entry(&e, &entry)) break;
 *   gossip_encode_delta(&e);
 *   for each node delta:
 *       if (!gossip_encode_node(&e, &id, last_gc, from)) break;
 *       for each of its entries, in version order:
 *           if (!gossip_encode_entry(&e, &entry)) break out of both;
 *       if it has no entries: gossip_encode_max_version(&e, max_version);
 *   datagram = gossip_encode_finish(&e);
 *
 * Each call writes its item completely, or returns false if the message would exceed its limit. The
 * limit is at most GOSSIP_DATAGRAM_BYTES (docs/internals/gossip.md, "Gossip: budgets").
 *
 * If a Node operation starts at version 0 and has a nonzero last_gc, the receiver may clear its
 * copy of that node's state. The receiver should never clear a copy without starting to refill it.
 * The encoder therefore writes such an operation only together with the node's first entry or
 * SetMaxVersion. */
#pragma once

#include "gossip/wire/blocks.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_CLUSTER_MAX_BYTES = 255,
};

/* The part of the message that is being written. An Ack begins in DELTA, and a BadCluster in DONE.
 * A Syn has no delta, so it skips DELTA.
 *
 *   begin ─► DIGEST ─► DELTA ─► DONE
 *              └─────────────────▲ */
enum gossip_encoder_state {
    GOSSIP_ENCODER_DONE,
    GOSSIP_ENCODER_DIGEST,
    GOSSIP_ENCODER_DELTA,
};

struct gossip_encoder {
    /* The size limit of each message. The caller may lower it from GOSSIP_DATAGRAM_BYTES. */
    size_t limit_bytes;
    struct gossip_blocks_writer blocks; /* Writes a V1 digest, and is then reused for the delta. */
    enum gossip_encoder_state state;
    enum gossip_version version;
    enum gossip_type type;
    struct bytes cluster;
    struct writer out; /* Holds the part of the datagram that is finished. */
    size_t entry_count; /* The number of entries in the digest. */
    size_t plain_bytes; /* The uncompressed size of the digest. */
    struct gossip_node_delta node; /* The node delta that is being written. */
    bool is_node_held; /* The Node operation of `node` will be written with the next operation. */
};

void gossip_encoder_init(struct gossip_encoder *e);
void gossip_encoder_close(struct gossip_encoder *e);

/* Begins a message, and discards any unfinished message. `cluster` is used only in a Syn, and must
 * not exceed GOSSIP_CLUSTER_MAX_BYTES. `cluster` and `datagram` are borrowed until
 * gossip_encode_finish. */
void gossip_encode_begin(struct gossip_encoder *e, enum gossip_version version,
        enum gossip_type type, struct bytes cluster,
        uint8_t datagram[static GOSSIP_DATAGRAM_BYTES]);

/* Adds an entry to the digest of a Syn or SynAck. Entries must be added in ascending order. Returns
 * false and changes nothing if the entry would exceed the limit or GOSSIP_PLAIN_MAX_BYTES. */
bool gossip_encode_digest_entry(struct gossip_encoder *e, const struct gossip_digest_entry *entry);

/* Returns the uncompressed size of this member's digest entry. */
size_t gossip_digest_entry_bytes(const struct gossip_id *id);

/* Returns how many bytes of uncompressed entries fit into the digest, which must be empty. */
size_t gossip_encode_digest_room(const struct gossip_encoder *e);

/* Begins the delta. In a SynAck, this first finishes the digest. Returns the delta's budget, which
 * is the space left in the message. If that is less than GOSSIP_DELTA_MIN_BUDGET_BYTES, the delta
 * must stay empty. */
size_t gossip_encode_delta(struct gossip_encoder *e);

/* Each of these functions adds one operation to the delta, or returns false and changes nothing.
 * `id` must stay valid until the next operation has been added or the message is finished. Entries
 * must have ascending versions. Use SetMaxVersion only for a node without entries. */
bool gossip_encode_node(struct gossip_encoder *e, const struct gossip_id *id, uint64_t last_gc,
        uint64_t from_excluded);
bool gossip_encode_entry(struct gossip_encoder *e, const struct gossip_entry *entry);
bool gossip_encode_max_version(struct gossip_encoder *e, uint64_t max_version);

/* True if even an empty delta has no room for the Node operation and `entry`, which may be NULL. */
bool gossip_encode_is_too_large(const struct gossip_encoder *e, const struct gossip_id *id,
        const struct gossip_entry *entry);

/* Finishes the message and returns it. It points into the buffer passed to gossip_encode_begin. */
struct bytes gossip_encode_finish(struct gossip_encoder *e);
