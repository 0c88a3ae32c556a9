/* A record of recently removed members, with their last heartbeats and addresses.
 *
 * Peers remove a dead member at different times, so a digest may still list a member that this node
 * has removed. To keep such a digest from bringing the member back, this table remembers the
 * heartbeat that the member had when it was removed. The member is added again only with a higher
 * heartbeat, which only the member itself can have produced.
 *
 * The table holds the last `capacity` removed members, identified by 64-bit hashes. All operations
 * take logarithmic time, because every member of a cluster may expire in the same round.
 *
 * The addresses help to heal long partitions. If two sides of a cluster are separated for longer
 * than the grace period, each removes the other. Contacting recently removed addresses from time to
 * time lets them reunite without seeds. */
#pragma once

#include "gossip/wire/id.h"
#include "kv/tree.h"

struct gossip_removed_entry {
    struct kv_tree_node node; /* In the tree `by_hash`, keyed by the bytes of `id_hash`. */
    uint64_t id_hash;
    uint64_t heartbeat;
    struct addr addr;
    bool is_used;
};

struct gossip_removed {
    struct gossip_removed_entry *entries; /* A ring buffer with room for `capacity` entries. */
    size_t capacity;
    size_t next; /* The index of the oldest entry, which is replaced next. */
    struct kv_tree by_hash;
};

/* Allocates room for `capacity` entries, which must be at least 1. */
void gossip_removed_init(struct gossip_removed *r, size_t capacity);
void gossip_removed_close(struct gossip_removed *r);

/* Records that a member was removed when it had this heartbeat. The entry has an address only if
 * `keeps_addr` is set. */
void gossip_removed_put(
        struct gossip_removed *r, const struct gossip_id *id, uint64_t heartbeat, bool keeps_addr);

/* Returns the entry for this identity, or NULL. The member may be added again only with a heartbeat
 * higher than the entry's. */
struct gossip_removed_entry *gossip_removed_find(
        const struct gossip_removed *r, const struct gossip_id *id);

/* Forgets an entry because its member has been added again. `entry` may be NULL. */
void gossip_removed_drop(struct gossip_removed *r, struct gossip_removed_entry *entry);

/* Returns the entry of a recent removal. An `age` of 0 selects the latest removal, 1 selects the
 * previous removal, and so on. The entry may be empty, or belong to a member that has since been
 * added again. */
const struct gossip_removed_entry *gossip_removed_latest(
        const struct gossip_removed *r, size_t age);
