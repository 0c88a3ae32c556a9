/* Decoder of gossip messages.
 *
 * A datagram is decoded completely before anything is applied, so a message
 * that is malformed anywhere has no effect. It is counted under the first
 * error. The decoder accepts what chitchat accepts, except for (docs/wire.md,
 * "Gossip: what is malformed"):
 *
 * - SetMaxVersion below a version of the same node delta: malformed. chitchat
 *   accepts it, and its gossip ends.
 * - A V1 digest that decompresses beyond GOSSIP_PLAIN_MAX_BYTES: malformed.
 * - A delta that decompresses beyond GOSSIP_PLAIN_MAX_BYTES: cut after the last
 *   complete operation, as if the sender had stopped there, because correct
 *   peers budget compressed bytes and may send more. A Node operation without
 *   operations after it is cut too; as a reset it would clear a copy and fill
 *   nothing in. Errors before the cut still drop the message.
 *
 * Memory: about 11 MiB, allocated at init. The system provides a page when a
 * datagram first needs it; in a usual cluster that is less than 1 MiB. */
#pragma once

#include "gossip/wire/blocks.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_DIGEST_ENTRY_MIN_BYTES = GOSSIP_ID_MIN_BYTES + 24,
    GOSSIP_NODE_OP_MIN_BYTES = 1 + GOSSIP_ID_MIN_BYTES + 16,
    GOSSIP_KEY_VALUE_OP_MIN_BYTES = 14,

    /* The largest numbers of items that fit into GOSSIP_PLAIN_MAX_BYTES. The arrays below have room
     * for one more item, because a truncated item is written before it is detected. */
    GOSSIP_DIGEST_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_DIGEST_ENTRY_MIN_BYTES,
    GOSSIP_NODES_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_NODE_OP_MIN_BYTES,
    GOSSIP_ENTRIES_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_KEY_VALUE_OP_MIN_BYTES,
};

struct gossip_decoder {
    struct gossip_blocks_reader digest_blocks;
    struct gossip_blocks_reader delta_blocks;
    struct gossip_digest_entry *digest; /* GOSSIP_DIGEST_MAX of them */
    struct gossip_node_delta *nodes; /* GOSSIP_NODES_MAX of them */
    uint64_t *node_hashes; /* GOSSIP_NODES_MAX, to find duplicates */
    struct gossip_entry *entries; /* GOSSIP_ENTRIES_MAX of them */
    enum gossip_drop why; /* the first error in the present datagram */
};

/* Returns 0, or ERR_FULL without memory. */
int gossip_decoder_init(struct gossip_decoder *d);

/* May be called twice. */
void gossip_decoder_close(struct gossip_decoder *d);

/* Decodes a datagram. Returns 0, or ERR_INVALID with the reason in `*why` and an empty message. On
 * success `*why` is GOSSIP_DROP_NONE, and the message points into the datagram and the decoder, so
 * it is valid until the next call. */
int gossip_decode(struct gossip_decoder *d, struct bytes datagram, struct gossip_message *m,
        enum gossip_drop *why);
