/* Invariants 10 and 11 of sim/check.c, which concern the KV entries that gossip reports to
 * the nodes. This file also counts false declarations of death.
 *
 * A hash table of fixed size holds two kinds of facts: the latest version of a KV entry that an
 * observer received, and the value that an owner wrote at a version. A new fact evicts the fact
 * in the same slot. */
#include "base/hash.h"
#include "sim/internal.h"

/* Returns the table slot for the fact that `parts` identify. The value of a new fact is 0. */
static struct world_fact *fact_of(struct world *w, const uint64_t *parts, size_t size)
{
    uint64_t hash = hash_xxh3(bytes_of(parts, size)) | 1;
    struct world_fact *fact = &w->facts[(hash >> 1) % w->facts_count];

    if (fact->hash != hash) {
        *fact = (struct world_fact){.hash = hash};
    }
    return fact;
}

static bool has_identity(const struct world_node *n, uint64_t id, uint64_t generation)
{
    return n->is_up && n->core.options.id == id && n->core.options.generation == generation;
}

const struct world_node *world_node_with_id(const struct world *w, const struct gossip_id *id)
{
    uint64_t node_id;
    uint64_t number;

    if (!gossip_node_id_parse(id->node_id, &node_id)) {
        return NULL;
    }
    number = world_number_of(w, node_id);
    if (number == 0 || number > w->options.nodes) {
        return NULL;
    }
    if (has_identity(w->nodes[number], node_id, id->generation)) {
        return w->nodes[number];
    }
    for (uint64_t i = 1; w->shares_ids && i <= w->options.nodes; i++) {
        if (has_identity(w->nodes[i], node_id, id->generation)) {
            return w->nodes[i];
        }
    }
    return NULL;
}

/* --- KV entries --- */

/* Records the value that the owner of a KV entry reports, and compares the other nodes' values
 * with it. */
static void check_written(struct world *w, const struct world_node *n,
        const struct gossip_member *m, const struct kv_entry *e)
{
    const struct world_node *owner = world_node_with_id(w, &m->id);
    const uint64_t parts[] = {gossip_id_hash(&m->id), hash_xxh3(e->node.key), e->version};
    struct world_fact *written = fact_of(w, parts, sizeof(parts));
    uint64_t value = 1 | (kv_entry_is_visible(e) ? hash_xxh3(e->value) : 0);

    if (m->is_self) {
        written->value = value;
        return;
    }
    if (written->value != 0 && written->value != value) {
        world_fail(w, n->number,
                "has %.*s of %.*s at version %" PRIu64 " with a value that its owner never wrote",
                (int)e->node.key.size, (const char *)e->node.key.data, (int)m->id.node_id.size,
                (const char *)m->id.node_id.data, e->version);
    }
    if (owner != NULL && e->version > owner->core.gossip.self->state.max_version) {
        world_fail(w, n->number, "has version %" PRIu64 " of %.*s, which has written %" PRIu64,
                e->version, (int)m->id.node_id.size, (const char *)m->id.node_id.data,
                owner->core.gossip.self->state.max_version);
    }
}

/* Versions may start again for a new process of the observer, and for a member that the
 * observer had removed. */
static void check_reported(struct world *w, const struct world_node *n,
        const struct gossip_member *m, const struct kv_entry *e)
{
    const uint64_t parts[] = {n->number, n->life, n->core.gossip.started_ms, gossip_id_hash(&m->id),
            m->added_ms, hash_xxh3(e->node.key)};
    struct world_fact *reported = fact_of(w, parts, sizeof(parts));

    if (e->version < reported->value) {
        world_fail(w, n->number,
                "receives version %" PRIu64 " of %.*s of %.*s after version %" PRIu64, e->version,
                (int)e->node.key.size, (const char *)e->node.key.data, (int)m->id.node_id.size,
                (const char *)m->id.node_id.data, reported->value);
    }
    reported->value = e->version;
}

/* --- members -------------------------------------------------------------------------- */

static void check_death(struct world *w, const struct world_node *n, const struct gossip_member *m)
{
    const struct world_node *other = world_node_with_id(w, &m->id);

    if (other != NULL && !other->is_paused && !world_is_cut_between(w, other->number, n->number)) {
        w->false_deaths++;
        world_trace(w, n->number, "finds %.*s dead, which is not", (int)m->id.node_id.size,
                (const char *)m->id.node_id.data);
    }
}

void world_check_gossip(struct world *w, struct world_node *n, const struct gossip_action *event)
{
    if (w->has_forger) {
        return;
    }
    if (event->kind == GOSSIP_PAUSED) {
        n->late_reports++;
    } else if (event->kind == GOSSIP_DEAD) {
        check_death(w, n, event->member);
    } else if (event->kind == GOSSIP_KEY && !w->repeats_ids) {
        check_written(w, n, event->member, event->entry);
        if (event->member->is_self) {
            world_check_key(w, n, event->entry);
        } else {
            check_reported(w, n, event->member, event->entry);
        }
    }
}
