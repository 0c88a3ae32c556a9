/* The KV store on top of gossip. A node writes its own entries and can read any node's entries.
 *
 * Reads use the generation that currently represents the node (gossip_members_newest). They never
 * fall back to an older generation, whose values are out of date. Members that are not named
 * `node-<id>` have no node id and cannot be read. */
#pragma once

#include "gossip/gossip.h"

enum {
    GOSSIP_KEY_MAX_BYTES = 255,
    GOSSIP_PUBLISHED_MAX_BYTES = 60 << 10, /* The largest value for gossip_kv_publish. */
};

/* These two functions write an entry of this node (see kv_state_set). They return ERR_INVALID
 * unless the key is 1 to GOSSIP_KEY_MAX_BYTES bytes of UTF-8 and the value is at most
 * `value_max_bytes` of UTF-8. They return ERR_FULL if the entries would exceed
 * `node_state_max_bytes`. */
int gossip_kv_set(struct gossip *g, struct bytes key, struct bytes value, struct error *err);
int gossip_kv_set_with_ttl(
        struct gossip *g, uint64_t now_ms, struct bytes key, struct bytes value, struct error *err);

/* Writes one of Weft's internal entries, such as a checkpoint's list of members. The value may be
 * up to GOSSIP_PUBLISHED_MAX_BYTES long. Unlike other writes, this write may use the reserve of
 * GOSSIP_PUBLISH_RESERVE_BYTES. */
int gossip_kv_publish(struct gossip *g, struct bytes key, struct bytes value, struct error *err);

/* Deletes an entry of this node. Returns ERR_NOT_FOUND if there is no such entry. */
int gossip_kv_delete(struct gossip *g, uint64_t now_ms, struct bytes key, struct error *err);

/* Finds the next live node that has an entry with this key. Nodes are visited in the order of their
 * names, and this node is included. `*next` is the index of the next member to examine, and starts
 * at 0. Returns false at the end. */
bool gossip_kv_scan(const struct gossip *g, struct bytes key, size_t *next, uint64_t *node_id);
