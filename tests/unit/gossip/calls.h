/* Calls on the gossip core that tests need and the node does not. */
#pragma once

#include "gossip/kv.h"

/* Sends a Syn to this address outside the rounds. */
static inline int gossip_test_send_syn(struct gossip *g, uint64_t now_ms, const struct addr *to)
{
    gossip_update_clock(g, now_ms);
    return gossip_send_syn(g, &(struct gossip_pending_syn){.to = *to});
}

static inline size_t gossip_test_dead_count(const struct gossip *g)
{
    size_t count = 0;

    for (size_t i = 0; i < g->members.count; i++) {
        count += g->members.list[i]->is_dead ? 1 : 0;
    }
    return count;
}

/* What chitchat's delete_after_ttl does: the key stays visible until it is collected. */
static inline int kv_test_delete_after_ttl(struct kv_state *s, struct bytes key, uint64_t now_ms)
{
    const struct kv_entry *entry = kv_state_get(s, key);

    return entry == NULL ? 0
                         : kv_state_receive(s, s->max_version,
                                   &(struct kv_update){.key = key,
                                           .value = entry->value,
                                           .version = s->max_version + 1,
                                           .status = KV_DELETE_AFTER_TTL},
                                   now_ms);
}

static inline int gossip_test_delete_after_ttl(struct gossip *g, uint64_t now_ms, struct bytes key)
{
    int code = kv_test_delete_after_ttl(&g->self->state, key, now_ms);

    gossip_members_add_event(&g->members, g->self, GOSSIP_KEY);
    return code;
}

/* The entry of a key, a tombstone too, or NULL. */
static inline const struct kv_entry *kv_test_entry(const struct kv_state *s, struct bytes key)
{
    /* The node is the first field of its entry. */
    return (const struct kv_entry *)(void *)kv_tree_find(s->by_key, key);
}
