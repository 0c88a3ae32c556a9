/* Fragmentation and reassembly of messages that are larger than a *small datagram*, which holds at
 * most GOSSIP_SMALL_BYTES.
 *
 * A message that carries a large value does not fit into a small datagram. It is sent in parts,
 * each in a datagram of its own. Parts are identified by the hash of the whole message. Lost parts
 * can therefore be filled in when any peer sends the same message again.
 *
 * A part starts with chitchat's header. Its message type is 4, which only Weft understands. The
 * header is followed by the XXH3-64 hash of the message (u64 LE), the part's index (u8), the number
 * of parts (u8), and up to GOSSIP_PART_BYTES of data. Every part except the last is full. See
 * docs/internals/gossip.md, "Gossip: spans".
 *
 * Reassembly uses up to GOSSIP_REASSEMBLIES_MAX buffers of 64 KiB, each allocated when it is first
 * needed. When all are in use, the buffer that has waited longest for a part is reused. */
#pragma once

#include "gossip/wire/message.h"

enum {
    /* The maximum size of a small datagram before encryption (gossip/wire/envelope.h). Once
     * encrypted it is at most 1,200 bytes, which any IPv6 path can carry without fragmentation. */
    GOSSIP_SMALL_BYTES = 1200 - 80,
    GOSSIP_PART_HEADER_BYTES = GOSSIP_HEADER_BYTES + 8 + 1 + 1,
    GOSSIP_PART_BYTES = GOSSIP_SMALL_BYTES - GOSSIP_PART_HEADER_BYTES,
    GOSSIP_PARTS_MAX = (GOSSIP_DATAGRAM_BYTES + GOSSIP_PART_BYTES - 1) / GOSSIP_PART_BYTES,
    GOSSIP_REASSEMBLIES_MAX = 16,
};

/* A message that is being sent in parts. */
struct gossip_split {
    struct bytes message; /* The whole message, which is borrowed from the caller. */
    uint64_t hash;
    size_t next; /* The index of the next part to send. */
    uint8_t datagram[GOSSIP_SMALL_BYTES];
};

/* Begins to split a message of at most GOSSIP_DATAGRAM_BYTES. The message is borrowed until all
 * parts have been sent. */
void gossip_split_begin(struct gossip_split *s, struct bytes message);

/* Fetches the next part, which is valid until the next call. Returns false if there is none. */
bool gossip_split_next(struct gossip_split *s, struct bytes *datagram);

struct gossip_reassembly {
    uint64_t hash;
    uint64_t received; /* A bitmap of the parts that have arrived. */
    size_t count; /* The number of parts, or 0 if this slot is unused. */
    size_t size; /* The size of the message, which is known once its last part has arrived. */
    /* The value of `parts_added` when this message last received a part. Used for LRU eviction. */
    uint64_t last_used;
    /* A buffer for the largest possible message, or NULL until it is first needed. */
    uint8_t *memory;
};

struct gossip_reassembler {
    struct gossip_reassembly slots[GOSSIP_REASSEMBLIES_MAX];
    /* The number of parts received so far, which is the clock for `last_used`. */
    uint64_t parts_added;
};

void gossip_reassembler_close(struct gossip_reassembler *j);

/* True if the datagram is a fragment of a larger message. */
bool gossip_is_part(struct bytes datagram);

/* Adds a part. Returns false if it is inconsistent, or the message's hash does not match. Otherwise
 * `*message` is the whole message, valid until the next call, or empty if more parts are needed. */
bool gossip_reassembler_add(
        struct gossip_reassembler *j, struct bytes datagram, struct bytes *message);
