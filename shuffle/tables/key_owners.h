/* Key partitioning. The *placement* of a stage decides which node's sink owns each key.
 *
 * Keys are hashed to virtual nodes (vnodes) with XXH3-64(key) mod `vnodes`, as in LaminarDB.
 * Rendezvous hashing (Thaler and Ravishankar, 1998) assigns each vnode to the node with the largest
 * XXH3-64 over (vnode u64, node id u64). The larger id wins a tie. Adding or removing a node
 * therefore moves only the vnodes that this node gains or loses.
 *
 * A stage with N fixed partitions has N vnodes instead, and the leader supplies their owners.
 *
 * The placement id is a hash over everything that decides ownership, and over the generations and
 * numbers of the sinks. Two nodes with the same id send every key to the same sink
 * (docs/internals/streams.md, "Placement").
 *
 * A placement is immutable. Its table of owners takes 2 bytes for each vnode, and one hash for each
 * pair of vnode and sink. The table depends only on the ids of the sinks' nodes, so all placements
 * with the same nodes share it. Routing a record costs one hash and one look-up. */
#pragma once

#include "base/hash.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"

enum {
    /* The id in the OPEN of a stream that is outside its stage's placement (peers/direct.h). */
    SHUFFLE_PLACEMENT_DIRECT = 0,
    SHUFFLE_PLACEMENT_HANDLE = 1, /* The id of a direct stream whose source belongs to a handle. */
    SHUFFLE_UNUSED_TABLES_MAX = 16,
};

static inline bool shuffle_placement_is_direct(uint64_t id)
{
    return id == SHUFFLE_PLACEMENT_DIRECT || id == SHUFFLE_PLACEMENT_HANDLE;
}

/* A node's cache of the tables of owners. A table outlives its placements, so that short-lived
 * sources need not compute it again. Whenever a table is added, the unused tables beyond the
 * SHUFFLE_UNUSED_TABLES_MAX newest are freed. */
struct shuffle_owner_tables {
    uint32_t vnodes;
    struct shuffle_owner_table *newest;
};

struct shuffle_placement {
    struct shuffle_wire_sinks sinks; /* a copy without `owners` */
    uint64_t id;
    uint32_t vnodes;
    bool has_partitions; /* each vnode is a fixed partition */
    uint64_t vnode_mask; /* vnodes - 1 if `vnodes` is a power of two, otherwise 0 */
    size_t sinks_count;
    uint16_t *owners; /* for each vnode, the index of the sink that owns it */
    struct shuffle_owner_table *table; /* contains `owners`; NULL with fixed partitions */
};

/* All placements that use the tables must have been closed. */
void shuffle_owner_tables_close(struct shuffle_owner_tables *tables);

/* Builds a placement from a copy of `sinks`, which must contain 1 to SHUFFLE_SINKS_MAX sinks in
 * ascending order of node id. */
void shuffle_placement_init(struct shuffle_placement *p, struct shuffle_owner_tables *tables,
        const struct shuffle_wire_sinks *sinks);
void shuffle_placement_close(struct shuffle_placement *p);

/* Computes the id of a placement without building its table of owners. */
uint64_t shuffle_placement_id(uint32_t vnodes, const struct shuffle_wire_sinks *sinks);

/* Replaces `copy`, which is zeroed or an earlier copy, with `sinks`. */
void shuffle_placement_copy_with_owners(
        struct shuffle_wire_sinks *copy, const struct shuffle_wire_sinks *sinks);

/* Like shuffle_placement_copy_with_owners, but omits the `owners`. */
void shuffle_placement_copy_sinks(
        struct shuffle_wire_sinks *copy, const struct shuffle_wire_sinks *sinks);
void shuffle_placement_free_sinks(const struct shuffle_wire_sinks *copy);

/* Returns the largest share of the vnodes that any sink owns, where 100 means an equal share. The
 * result is rounded up. */
uint64_t shuffle_placement_fullest_percent(const struct shuffle_placement *p);

/* Returns the hash of the record's key. If `is_hashed` is set, the record contains the hash in
 * place of the key. */
static inline uint64_t shuffle_key_hash(const struct shuffle_record *record, bool is_hashed)
{
    struct reader key = reader_of(record->key);

    return is_hashed ? reader_u64le(&key) : hash_xxh3(record->key);
}

/* Returns the vnode that a key's hash belongs to. */
static inline uint32_t shuffle_placement_vnode(const struct shuffle_placement *p, uint64_t hash)
{
    return p->vnode_mask != 0 ? (uint32_t)(hash & p->vnode_mask) : (uint32_t)(hash % p->vnodes);
}

/* Returns the index of the sink that owns a key's hash. */
static inline size_t shuffle_placement_owner(const struct shuffle_placement *p, uint64_t hash)
{
    return p->owners[shuffle_placement_vnode(p, hash)];
}

/* Spare sinks (shuffle/sources_sinks/spare.h) own vnodes only if this is true. */
bool shuffle_placement_has_only_spares(const struct shuffle_wire_sinks *sinks);
