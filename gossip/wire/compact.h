/* The wire format of compact digests, which replace the identities of a range of members (a *span*,
 * gossip/send.h) with their hash.
 *
 *   [53 b0 01 05][hash u64][first varint][size varint][bitmap][counters][message]
 *
 * `size` is the number of members in the span shifted left by one bit. Its low bit is set if a
 * bitmap follows that shows which members have an entry. Without a bitmap, every member has an
 * entry. An entry consists of the heartbeat, last_gc, and max_version minus last_gc. Each is
 * written as a zigzag varint of its difference from the same field of the previous entry, modulo
 * 2^64, so no value is ever truncated. The message is an ordinary Syn or SynAck with an empty
 * digest.
 *
 * This file knows nothing about the member table; gossip/digest.h supplies the identities. See
 * docs/internals/wire.md, "Gossip: compact digests". Nothing is allocated. */
#pragma once

#include "gossip/wire/parts.h"

enum {
    GOSSIP_COMPACT_MEMBERS_MAX = 512, /* The largest span. */
    GOSSIP_COMPACT_ID_MAX_BYTES = 4096, /* The largest encoded identity that can be hashed. */
};

/* A compact digest. To write one, zero the struct, set `first`, and add each member in order. */
struct gossip_compact {
    uint64_t hash; /* The hash of the identities of all members of the span. */
    uint64_t first; /* The number of members that a complete digest would list before the span. */
    /* The number of members in the span. A reply with a count of 0 means that the digest of the
     * request did not match the responder's member table. */
    size_t count;
    bool has_bitmap; /* The bitmap is transmitted, because some member has no entry. */
    uint8_t bitmap[GOSSIP_COMPACT_MEMBERS_MAX / 8];
    uint8_t counters[GOSSIP_SMALL_BYTES];
    size_t counters_bytes;
    struct gossip_digest_entry previous; /* The entry that was added last. */
};

/* Mixes the next identity into the running hash of a span. Pass 0 as `hash` for the first
 * identity. */
uint64_t gossip_compact_hash(uint64_t hash, const struct gossip_id *id);

/* Adds a member to the span, and its counters too if `has_entry` is set. Returns false and changes
 * nothing if the span is full or its encoding could exceed `room_bytes`. */
bool gossip_compact_add(struct gossip_compact *c, const struct gossip_digest_entry *entry,
        bool has_entry, size_t room_bytes);

/* Returns the number of bytes that precede the message. */
size_t gossip_compact_bytes(const struct gossip_compact *c);

/* Inserts the digest before the message at the start of `datagram`, and returns the result. The
 * buffer must have room for both. */
struct bytes gossip_compact_encode(
        const struct gossip_compact *c, uint8_t *datagram, size_t message_bytes);

bool gossip_is_compact(struct bytes datagram);

/* Decodes a compact digest, and sets `*message` to the rest of the datagram. Returns false if the
 * digest is malformed. */
bool gossip_compact_decode(struct gossip_compact *c, struct bytes datagram, struct bytes *message);

/* True if the member at this position of the span has an entry. */
bool gossip_compact_has_entry(const struct gossip_compact *c, size_t position);

/* Reads the next entry from a reader of `counters`. `*entry` must hold the previous entry, or zeros
 * before the first. Its identity is left unchanged. */
void gossip_compact_read_entry(struct reader *r, struct gossip_digest_entry *entry);
