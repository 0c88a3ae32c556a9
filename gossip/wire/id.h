/* Member identities: chitchat's ChitchatId.
 *
 * An identity consists of a name, a generation and a gossip address. The generation rises each time
 * the node starts. Identities that differ in any of these fields belong to different members.
 *
 * The wire format is the name (u16 LE length, UTF-8), the generation (u64 LE) and the address
 * (family 4 or 6, octets in network order, port u16 LE). See docs/internals/gossip.md, "Gossip:
 * members".
 *
 * Weft names its nodes `node-<id>`, where the id is a decimal number from 1 to 2^64-1 without a
 * sign or leading zeros. A member with any other name takes part only in gossip, and has no node
 * id. */
#pragma once

#include "base/addr.h"
#include "base/bytes.h"
#include "base/reader.h"
#include "base/writer.h"
#include "gossip/wire/counters.h"

enum {
    GOSSIP_ID_MIN_BYTES = 17, /* The encoded size with an empty name and an IPv4 address. */
    GOSSIP_NODE_NAME_BYTES = 26, /* The size of the longest `node-<id>`, including its NUL. */
};

struct gossip_id {
    /* The member's name (chitchat's node id). It is borrowed UTF-8 of at most 65,535 bytes. */
    struct bytes node_id;
    uint64_t generation;
    struct addr addr; /* Must be IPv4 or IPv6 for the identity to be encoded. */
};

/* Defines the order of the member table and of digests: by name, compared bytewise (so node-10
 * precedes node-2), then by generation, then by address. */
int gossip_id_compare(const struct gossip_id *a, const struct gossip_id *b);

bool gossip_id_equal(const struct gossip_id *a, const struct gossip_id *b);

/* True if `a` is a lower generation of the same node as `b`. */
bool gossip_id_precedes(const struct gossip_id *a, const struct gossip_id *b);

/* Hashes the name, generation and address. The hash does not resist deliberate collisions. */
uint64_t gossip_id_hash(const struct gossip_id *id);

size_t gossip_id_bytes(const struct gossip_id *id);

/* Encodes an identity, whose address must be IPv4 or IPv6. The writer fails if the name is longer
 * than 65,535 bytes. */
void gossip_id_encode(struct writer *w, const struct gossip_id *id);

/* Decodes an identity, whose name points into the reader's input. Returns GOSSIP_DROP_TEXT for an
 * invalid name, GOSSIP_DROP_FAMILY for an invalid address, and otherwise GOSSIP_DROP_NONE.
 * Truncated input only sets `r->failed`. */
enum gossip_drop gossip_id_decode(struct reader *r, struct gossip_id *id);

/* Writes `node-<id>` as a NUL-terminated string, and returns `name`. The id must be at least 1. */
const char *gossip_node_name(uint64_t node_id, char name[static GOSSIP_NODE_NAME_BYTES]);

/* The inverse of gossip_node_name. Returns false for any other name. */
bool gossip_node_id_parse(struct bytes name, uint64_t *node_id);
