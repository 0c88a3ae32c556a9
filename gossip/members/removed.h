/* A record of recently removed members, with their last heartbeats and addresses.
 *
 * Peers remove a dead member at different times, so a digest may still list one
 * that was removed here. Its entry must not bring the member back. Therefore
 * the heartbeat at removal is kept; only a higher one, which the member itself
 * must have produced, adds the member again. Identities are stored as 64-bit
 * hashes. The table holds the last `capacity` removed members. All operations
 * are logarithmic, because a whole member table may expire in one round.
 *
 * Two halves of a cluster that were partitioned for longer than the grace
 * period have removed each other. So that they find each other again without
 * seeds, the addresses of the latest removed members are tried from time to
 * time. */
#pragma once

#include "base/prng.h"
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
    struct gossip_removed_entry *entries; /* a ring */
    size_t capacity;
    size_t next; /* index of the oldest entry, which is replaced next */
    size_t count; /* entries in use */
    struct kv_tree_node *by_hash;
    struct prng chance; /* Generates the treap's priorities. */
};

/* Returns 0, or ERR_FULL without memory. `capacity` is at least 1. */
int gossip_removed_init(struct gossip_removed *r, size_t capacity, uint64_t seed);
void gossip_removed_close(struct gossip_removed *r);

void gossip_removed_put(struct gossip_removed *r, const struct gossip_id *id, uint64_t heartbeat);

/* Returns the entry for this identity, or NULL. The member may be added again only with a heartbeat
 * higher than the entry's. */
struct gossip_removed_entry *gossip_removed_find(
        const struct gossip_removed *r, const struct gossip_id *id);

/* Forgets an entry because its member has been added again. `entry` may be NULL. */
void gossip_removed_drop(struct gossip_removed *r, struct gossip_removed_entry *entry);

/* Returns the entry of a recent removal, where an `age` of 0 is the latest. The entry may be
 * unused. */
const struct gossip_removed_entry *gossip_removed_latest(
        const struct gossip_removed *r, size_t age);
