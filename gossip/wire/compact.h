/* The wire format of compact digests. A compact digest covers a range of members, called a *span*
 * (gossip/send.h), and carries one hash in place of their identities.
 *
 *   [53 b0 01 05][hash u64][first varint][size varint][bitmap][counters][message]
 *
 * `size` is twice the number of members in the span, plus 1 if the bitmap is present. The bitmap
 * shows which members have an entry in `counters`. Without a bitmap, every member has an entry. An
 * entry has three fields: the heartbeat, last_gc, and max_version minus last_gc. Each field is
 * written as its difference from the same field of the previous entry, modulo 2^64, in a zigzag
 * varint. The message is an ordinary Syn or SynAck with an empty digest.
 *
 * This file knows nothing about the member table; gossip/digest.h supplies the identities. See
 * docs/internals/gossip.md, "Gossip: compact digests". Nothing is allocated. */
#pragma once

#include "gossip/wire/parts.h"

enum {
    GOSSIP_COMPACT_MEMBERS_MAX = 512, /* The most members that one compact digest can cover. */
    GOSSIP_COMPACT_ID_MAX_BYTES = 4096, /* The largest encoded identity that can be hashed. */
};

/* A compact digest. To write one, zero the struct, set `first`, and add each member in order. */
struct gossip_compact {
    uint64_t hash; /* The hash of the identities of all members of the span. */
    /* The position of the span's first member among all members that appear in digests. */
    uint64_t first;
    /* The number of members in the span. A responder sends 0 to report that the hash in the request
     * did not match its member table. */
    size_t count;
    bool has_bitmap; /* Some member of the span has no entry, so the bitmap must be sent. */
    uint8_t bitmap[GOSSIP_COMPACT_MEMBERS_MAX / 8];
    uint8_t counters[GOSSIP_SMALL_BYTES];
    size_t counters_bytes;
    struct gossip_digest_entry previous; /* The entry that was added last. */
};

/* Returns the running hash of a span after adding `id`. Start with a `hash` of 0. */
uint64_t gossip_compact_hash(uint64_t hash, const struct gossip_id *id);

/* Adds a member's identity to the span's hash. If `has_entry` is set, also adds the member's
 * heartbeat and versions. Returns false and changes nothing if the span is full or its encoding
 * could exceed `room_bytes`. */
bool gossip_compact_add(struct gossip_compact *c, const struct gossip_digest_entry *entry,
        bool has_entry, size_t room_bytes);

/* Returns the encoded size of the compact digest, without the message that follows it. */
size_t gossip_compact_bytes(const struct gossip_compact *c);

/* Inserts the digest in front of the message in `datagram`, and returns both together. The message
 * is `message_bytes` long, and the buffer must have room for the digest as well. */
struct bytes gossip_compact_encode(
        const struct gossip_compact *c, uint8_t *datagram, size_t message_bytes);

bool gossip_is_compact(struct bytes datagram);

/* Decodes a compact digest, and sets `*message` to the rest of the datagram. Returns false if the
 * digest is malformed. */
bool gossip_compact_decode(struct gossip_compact *c, struct bytes datagram, struct bytes *message);

/* True if the member at this position of the span has an entry. */
bool gossip_compact_has_entry(const struct gossip_compact *c, size_t position);

/* Decodes the next entry from `r`, a reader over the `counters` of a compact digest. Entries are
 * encoded as differences, so `*entry` must hold the previous entry, or zeros at the start.
 * `entry->id` is left unchanged. */
void gossip_compact_read_entry(struct reader *r, struct gossip_digest_entry *entry);
