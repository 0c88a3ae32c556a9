/* Encoder of gossip messages that never exceed their size limit.
 *
 *   gossip_encode_begin(&e, GOSSIP_V0, GOSSIP_SYN_ACK, no_cluster, datagram);
 *   for each member:
 *       if (!gossip_encode_digest_entry(&e, &entry)) break;
 *   gossip_encode_delta(&e);
 *   for each node delta:
 *       if (!gossip_encode_node(&e, &id, last_gc, from)) break;
 *       for each of its entries, in version order:
 *           if (!gossip_encode_entry(&e, &entry)) break out of both;
 *       if there was none: gossip_encode_max_version(&e, max_version);
 *   datagram = gossip_encode_finish(&e);
 *
 * Each call writes its item completely, or returns false if the message would
 * exceed its limit, which is at most GOSSIP_DATAGRAM_BYTES (docs/wire.md,
 * "Gossip: budgets").
 *
 * A Node operation that may be a reset (from 0, with a last_gc) is held back
 * until an entry or SetMaxVersion of the same node fits with it. Otherwise the
 * receiver would clear its copy and fill nothing in. */
#pragma once

#include "gossip/wire/blocks.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_CLUSTER_MAX_BYTES = 255,
};

/* begin ─► DIGEST ─► DELTA ─► DONE      an Ack begins at DELTA, a BadCluster
 *            └─────────────────▲       at DONE; a Syn has no delta */
enum gossip_encoder_state {
    GOSSIP_ENCODER_DONE,
    GOSSIP_ENCODER_DIGEST,
    GOSSIP_ENCODER_DELTA,
};

struct gossip_encoder {
    size_t limit_bytes; /* of the next messages; set by the caller, and initially
            GOSSIP_DATAGRAM_BYTES */
    struct gossip_blocks_writer blocks; /* a V1 digest, and then the delta */
    enum gossip_encoder_state state;
    enum gossip_version version;
    enum gossip_type type;
    struct bytes cluster;
    struct writer out; /* the finished part of the datagram */
    size_t entry_count; /* of the digest */
    size_t plain_bytes; /* of the digest */
    struct gossip_node_delta node; /* the current one */
    bool is_node_held; /* its Node operation is not written yet */
};

/* Memory: that of one blocks writer. Returns 0 or ERR_FULL. */
int gossip_encoder_init(struct gossip_encoder *e);
void gossip_encoder_close(struct gossip_encoder *e);

/* Begins a message; an unfinished one is discarded. `cluster` is for a Syn, at
 * most GOSSIP_CLUSTER_MAX_BYTES. It is borrowed until finish, as is the memory
 * to which the message is written. */
void gossip_encode_begin(struct gossip_encoder *e, enum gossip_version version,
        enum gossip_type type, struct bytes cluster,
        uint8_t datagram[static GOSSIP_DATAGRAM_BYTES]);

/* For a Syn or SynAck. False, without effect, if the entry exceeds the limit or
 * GOSSIP_PLAIN_MAX_BYTES. Entries are added in ascending order. */
bool gossip_encode_digest_entry(struct gossip_encoder *e, const struct gossip_digest_entry *entry);

/* The uncompressed size of this member's digest entry. */
size_t gossip_digest_entry_bytes(const struct gossip_id *id);

/* The plain bytes of entries that fit without compression. The digest is empty. */
size_t gossip_encode_digest_room(const struct gossip_encoder *e);

/* For a SynAck or Ack: finishes the digest, begins the delta, and returns its budget,
 * the rest of the message. With less than GOSSIP_DELTA_MIN_BUDGET_BYTES the delta must
 * stay empty. */
size_t gossip_encode_delta(struct gossip_encoder *e);

/* Each adds its operation to the delta, or returns false without effect. The id is
 * borrowed until the node's first entry, the next node or finish. Versions rise from
 * entry to entry. SetMaxVersion is for a node without entries. */
bool gossip_encode_node(struct gossip_encoder *e, const struct gossip_id *id, uint64_t last_gc,
        uint64_t from_excluded);
bool gossip_encode_entry(struct gossip_encoder *e, const struct gossip_entry *entry);
bool gossip_encode_max_version(struct gossip_encoder *e, uint64_t max_version);

/* True if the Node operation, with this entry unless NULL, does not even fit
 * into an empty delta of this budget. */
bool gossip_encode_is_too_large(const struct gossip_encoder *e, const struct gossip_id *id,
        const struct gossip_entry *entry);

/* Returns the message, in the caller's memory. */
struct bytes gossip_encode_finish(struct gossip_encoder *e);
