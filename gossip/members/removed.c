#include "gossip/members/removed.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xmalloc.h"

void gossip_removed_init(struct gossip_removed *r, size_t capacity)
{
    assert(capacity > 0);
    *r = (struct gossip_removed){.capacity = capacity};
    r->entries = xcalloc(capacity, sizeof(r->entries[0]));
}

void gossip_removed_close(struct gossip_removed *r)
{
    free(r->entries);
    *r = (struct gossip_removed){0};
}

struct gossip_removed_entry *gossip_removed_find(
        const struct gossip_removed *r, const struct gossip_id *id)
{
    uint64_t id_hash = RB_EMPTY(&r->by_hash) ? 0 : gossip_id_hash(id);

    /* The cast is valid because the tree node is the first field of the entry. */
    return (struct gossip_removed_entry *)(void *)kv_tree_find(
            r->by_hash, bytes_of(&id_hash, sizeof(id_hash)));
}

void gossip_removed_drop(struct gossip_removed *r, struct gossip_removed_entry *entry)
{
    if (entry != NULL && entry->is_used) {
        kv_tree_remove(&r->by_hash, &entry->node);
        entry->is_used = false;
    }
}

void gossip_removed_put(
        struct gossip_removed *r, const struct gossip_id *id, uint64_t heartbeat, bool keeps_addr)
{
    struct gossip_removed_entry *entry = &r->entries[r->next];

    gossip_removed_drop(r, gossip_removed_find(r, id));
    gossip_removed_drop(r, entry);
    *entry = (struct gossip_removed_entry){.id_hash = gossip_id_hash(id),
            .heartbeat = heartbeat,
            .addr = keeps_addr ? id->addr : (struct addr){.family = ADDR_NONE},
            .is_used = true};
    entry->node.key = bytes_of(&entry->id_hash, sizeof(entry->id_hash));
    kv_tree_insert(&r->by_hash, &entry->node);
    r->next = (r->next + 1) % r->capacity;
}

const struct gossip_removed_entry *gossip_removed_latest(const struct gossip_removed *r, size_t age)
{
    return &r->entries[(r->next + r->capacity - 1 - age) % r->capacity];
}
