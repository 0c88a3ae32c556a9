/* Decoder of gossip messages.
 *
 * A datagram is decoded completely before any of it is applied, so a message that is malformed
 * anywhere has no effect. Only its first error is counted. The decoder accepts the same messages as
 * chitchat, with three exceptions (docs/internals/gossip.md, "Gossip: what is malformed"):
 *
 * - A SetMaxVersion operation is malformed if an entry in the same node delta has a higher
 *   version. chitchat accepts it and then stops gossiping.
 * - A V1 digest that decompresses to more than GOSSIP_PLAIN_MAX_BYTES is malformed.
 * - A delta that decompresses to more than GOSSIP_PLAIN_MAX_BYTES is truncated after the last
 *   complete operation, as if the sender had stopped there. A correct peer can send such a delta,
 *   because senders limit only the compressed size. A trailing Node operation without entries is
 *   discarded, because it could reset a member's state without refilling it. An error before the
 *   point of truncation makes the message malformed as usual.
 *
 * The decoder allocates about 11 MiB when it is initialized. The kernel provides each page only
 * when it is first used, so a typical cluster needs less than 1 MiB. */
#pragma once

#include "gossip/wire/blocks.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_DIGEST_ENTRY_MIN_BYTES = GOSSIP_ID_MIN_BYTES + 24,
    GOSSIP_NODE_OP_MIN_BYTES = 1 + GOSSIP_ID_MIN_BYTES + 16,
    GOSSIP_KEY_VALUE_OP_MIN_BYTES = 14,

    /* The largest numbers of items that fit into GOSSIP_PLAIN_MAX_BYTES. */
    GOSSIP_DIGEST_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_DIGEST_ENTRY_MIN_BYTES,
    GOSSIP_NODES_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_NODE_OP_MIN_BYTES,
    GOSSIP_ENTRIES_MAX = GOSSIP_PLAIN_MAX_BYTES / GOSSIP_KEY_VALUE_OP_MIN_BYTES,
};

struct gossip_decoder {
    struct gossip_blocks_reader digest_blocks;
    struct gossip_blocks_reader delta_blocks;
    struct gossip_digest_entry *digest;
    struct gossip_node_delta *nodes;
    uint64_t *node_hashes; /* The identity hash of each node delta, used to detect duplicates. */
    struct gossip_entry *entries;
    enum gossip_drop why; /* The first error in the current datagram. */
};

void gossip_decoder_init(struct gossip_decoder *d);

/* Frees all memory. It is safe to call this twice. */
void gossip_decoder_close(struct gossip_decoder *d);

/* Decodes a datagram, or returns why it is malformed and leaves the message empty. The message
 * points into the datagram and the decoder, so it is valid until the next call. */
enum gossip_drop gossip_decode(
        struct gossip_decoder *d, struct bytes datagram, struct gossip_message *m);
