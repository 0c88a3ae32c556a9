#include "gossip/kv.h"

#include <inttypes.h>

#include "base/macros.h"

/* --- writing ------------------------------------------------------------ */

static int check_key(struct bytes key, struct error *err)
{
    if (key.size == 0) {
        return error_set(err, ERR_INVALID, "the name of a KV entry cannot be empty");
    }
    if (key.size > GOSSIP_KEY_MAX_BYTES) {
        return error_set(err, ERR_INVALID,
                "the name of the KV entry is %zu bytes long; the limit is %d", key.size,
                GOSSIP_KEY_MAX_BYTES);
    }
    if (!bytes_is_utf8(key)) {
        return error_set(err, ERR_INVALID, "the name of the KV entry is not valid UTF-8");
    }
    return 0;
}

static int check_pair(struct bytes key, struct bytes value, size_t max_bytes, struct error *err)
{
    int code = check_key(key, err);

    if (code != 0) {
        return code;
    }
    if (value.size > max_bytes) {
        return error_set(err, ERR_INVALID, "the value of \"%.*s\" is %zu bytes long; %s is %zu",
                (int)key.size, (const char *)key.data, value.size,
                max_bytes == GOSSIP_PUBLISHED_MAX_BYTES ? "the limit" : "kv.max_value", max_bytes);
    }
    if (!bytes_is_utf8(value)) {
        return error_set(err, ERR_INVALID, "the value of \"%.*s\" is not valid UTF-8",
                (int)key.size, (const char *)key.data);
    }
    return 0;
}

/* Sets the error message if the write has failed, and otherwise queues GOSSIP_KEY. */
static int finish_write(struct gossip *g, int code, struct error *err)
{
    if (code != 0) {
        gossip_room_note_full(g, GOSSIP_LIMIT_OWN);
        return error_set(err, ERR_FULL,
                "this node's KV entries would exceed kv.max_node_state, which is %zu bytes",
                g->options.node_state_max_bytes);
    }
    gossip_members_add_event(&g->members, g->self, GOSSIP_KEY);
    return 0;
}

/* If a write failed only because tombstones use up the space, explains this in the error message.
 * `free_bytes` is the space that was available for the entry. */
static void blame_tombstones(const struct gossip *g, struct bytes key, struct bytes value,
        size_t free_bytes, struct error *err)
{
    const struct kv_state *s = &g->self->state;
    const struct kv_entry *old = kv_state_get(s, key);
    size_t more_bytes =
            old != NULL ? value.size - old->value.size : KV_ENTRY_BYTES + key.size + value.size;

    if (s->tombstone_bytes > 0 && more_bytes <= free_bytes + s->tombstone_bytes) {
        (void)error_set(err, ERR_FULL,
                "this node's KV entries would exceed kv.max_node_state, which is %zu bytes, "
                "because deleted and expired entries take up %zu bytes, each for %" PRIu64
                " s (gossip.tombstone_grace); wait, reuse names, or raise the limit",
                g->options.node_state_max_bytes, s->tombstone_bytes,
                g->options.tombstone_grace_ms / 1000);
    }
}

/* Writes a user's entry. The space reserved for internal entries is withheld from the budget during
 * the write, so that the user's entry cannot occupy it. */
static int set(struct gossip *g, struct bytes key, struct bytes value, enum kv_status status,
        uint64_t now_ms, struct error *err)
{
    int code = check_pair(key, value, g->options.value_max_bytes, err);
    size_t left = g->own_budget.max_bytes - g->own_budget.used_bytes;
    size_t reserve = MIN(left, GOSSIP_PUBLISH_RESERVE_BYTES);

    if (code != 0) {
        return code;
    }
    (void)budget_take(&g->own_budget, reserve);
    code = kv_state_set(&g->self->state, key, value, status, now_ms);
    budget_release(&g->own_budget, reserve);
    code = finish_write(g, code, err);
    if (code != 0) {
        blame_tombstones(g, key, value, left - reserve, err);
    }
    return code;
}

int gossip_kv_set(struct gossip *g, struct bytes key, struct bytes value, struct error *err)
{
    return set(g, key, value, KV_SET, 0, err);
}

int gossip_kv_set_with_ttl(
        struct gossip *g, uint64_t now_ms, struct bytes key, struct bytes value, struct error *err)
{
    return set(g, key, value, KV_DELETE_AFTER_TTL, now_ms, err);
}

int gossip_kv_publish(struct gossip *g, struct bytes key, struct bytes value, struct error *err)
{
    int code = check_pair(key, value, GOSSIP_PUBLISHED_MAX_BYTES, err);

    return code != 0 ? code
                     : finish_write(g, kv_state_set(&g->self->state, key, value, KV_SET, 0), err);
}

int gossip_kv_delete(struct gossip *g, uint64_t now_ms, struct bytes key, struct error *err)
{
    int code = check_key(key, err);

    if (code != 0) {
        return code;
    }
    if (kv_state_get(&g->self->state, key) == NULL) {
        return error_set(err, ERR_NOT_FOUND, "this node has no KV entry \"%.*s\"", (int)key.size,
                (const char *)key.data);
    }
    return finish_write(g, kv_state_delete(&g->self->state, key, now_ms), err);
}

/* --- reading ------------------------------------------------------------ */

bool gossip_kv_scan(const struct gossip *g, struct bytes key, size_t *next, uint64_t *node_id)
{
    while (*next < g->members.count) {
        const struct gossip_member *m = g->members.list[(*next)++];

        if (gossip_member_is_live(m) && gossip_members_newest(&g->members, m->id.node_id) == m &&
                kv_state_get(&m->state, key) != NULL && gossip_member_node_id(m, node_id)) {
            return true;
        }
    }
    return false;
}
