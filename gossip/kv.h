/* Key-value state over gossip: this node's writes, and the keys of all nodes by
 * node id.
 *
 * A node is read through the generation that represents it (gossip_members_newest). If
 * that generation lacks a key, there is no value: an older generation's value
 * is out of date. Members that are not named `node-<id>` have no node id and
 * are not read.
 *
 * Values and changes are borrowed until the next call on the core that changes
 * it. */
#pragma once

#include "gossip/gossip.h"

enum {
    GOSSIP_KEY_MAX_BYTES = 255,
    GOSSIP_PUBLISHED_MAX_BYTES = 60 << 10, /* a value of gossip_kv_publish */
};

/* Writes a key of this node; see kv/state.h for no-ops. A key is UTF-8 of 1 to
 * GOSSIP_KEY_MAX_BYTES bytes, a value UTF-8 of up to `value_max_bytes`: else
 * ERR_INVALID. ERR_FULL beyond `node_state_max_bytes`. */
int gossip_kv_set(struct gossip *g, struct bytes key, struct bytes value, struct error *err);
int gossip_kv_set_with_ttl(
        struct gossip *g, uint64_t now_ms, struct bytes key, struct bytes value, struct error *err);

/* For the node's own records, such as a checkpoint's list of members. Values
 * have up to GOSSIP_PUBLISHED_MAX_BYTES, and GOSSIP_OWN_ROOM_BYTES are reserved
 * for them. */
int gossip_kv_publish(struct gossip *g, struct bytes key, struct bytes value, struct error *err);

/* ERR_NOT_FOUND if this node has no such key. */
int gossip_kv_delete(struct gossip *g, uint64_t now_ms, struct bytes key, struct error *err);

/* Reads a key of a node, live or dead. False if there is no value. */
bool gossip_kv_read(
        const struct gossip *g, uint64_t node_id, struct bytes key, struct bytes *value);

struct gossip_kv_cursor {
    size_t index; /* of a member; starts at 0 */
};

struct gossip_kv_found {
    uint64_t node_id;
    struct bytes value;
};

/* The next live node that has the key, this node included, in the order of the
 * names; false at the end. */
bool gossip_kv_scan(const struct gossip *g, struct bytes key, struct gossip_kv_cursor *cursor,
        struct gossip_kv_found *found);
