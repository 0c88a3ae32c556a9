/* Placement of a stage: which sink node owns a key.
 *
 * Keys hash to vnodes: XXH3-64(key) mod `vnodes`, as in LaminarDB. Rendezvous
 * hashing (Thaler and Ravishankar, 1998) gives each vnode to the node with the
 * largest XXH3-64 over (vnode u64, node id u64), ties to the larger id. A node
 * that is added therefore takes over only the vnodes that it now owns, and a
 * node that is removed moves only its own.
 *
 * The placement id is a hash over everything that decides ownership, and over
 * the generations and numbers of the sinks. Two nodes with the same id place
 * every key alike (docs/wire.md, "Placement").
 *
 * The table of owners is computed once: 2 bytes a vnode, one hash for each
 * vnode and sink. A record then costs one hash and one look-up. A placement is
 * immutable. */
#pragma once

#include "shuffle/wire/wire.h"

struct shuffle_placement {
    uint64_t epoch;
    uint64_t id;
    uint32_t vnodes;
    uint64_t vnode_mask; /* vnodes - 1 when that is a mask, else 0 */
    size_t sinks_count;
    uint8_t *packed; /* the sinks in their wire encoding */
    uint16_t *owners; /* for each vnode, the index of the sink that owns it */
};

/* Copies `sinks`: 1 to SHUFFLE_SINKS_MAX, with ascending node ids. */
void shuffle_placement_init(
        struct shuffle_placement *p, uint32_t vnodes, const struct shuffle_wire_sinks *sinks);
void shuffle_placement_close(struct shuffle_placement *p);

/* Computes the id alone, without a table of owners. */
uint64_t shuffle_placement_id(uint32_t vnodes, const struct shuffle_wire_sinks *sinks);

/* Returns the placement's sinks, which are borrowed until the placement is closed. */
struct shuffle_wire_sinks shuffle_placement_sinks(const struct shuffle_placement *p);
struct shuffle_sink_id shuffle_placement_sink(const struct shuffle_placement *p, size_t index);

/* The index of that node's sink, or `sinks_count` when there is none. */
size_t shuffle_placement_find(const struct shuffle_placement *p, uint64_t node);

/* The vnode of a key's hash. */
static inline uint32_t shuffle_placement_vnode(const struct shuffle_placement *p, uint64_t hash)
{
    return p->vnode_mask != 0 ? (uint32_t)(hash & p->vnode_mask) : (uint32_t)(hash % p->vnodes);
}

/* The index of the sink that owns a key's hash. */
static inline size_t shuffle_placement_owner(const struct shuffle_placement *p, uint64_t hash)
{
    return p->owners[shuffle_placement_vnode(p, hash)];
}
