#include "shuffle/checkpoint/state/peers.h"

#include "base/array.h"
#include "base/sort.h"

/* Returns the member's index, or the index at which it would be inserted. */
static size_t index_of(const struct checkpoint *c, uint64_t id)
{
    return sort_position(&id, c->peers, c->peers_count, sizeof(*c->peers), sort_compare_id);
}

struct checkpoint_peer *checkpoint_peers_find(const struct checkpoint *c, uint64_t id)
{
    return sort_find_id(c->peers, c->peers_count, sizeof(*c->peers), id);
}

struct checkpoint_peer *checkpoint_peers_add(struct checkpoint *c, uint64_t id)
{
    size_t at = index_of(c, id);

    *ARRAY_PUSH_AT(c->peers, c->peers_count, at) = (struct checkpoint_peer){.facts.id = id};
    return &c->peers[at];
}

void checkpoint_peers_remove(struct checkpoint *c, struct checkpoint_peer *peer)
{
    array_remove(c->peers, &c->peers_count, (size_t)(peer - c->peers), 1, sizeof(*c->peers));
}

const char *checkpoint_peers_describe_loss(
        const struct checkpoint *c, uint64_t id, uint64_t generation)
{
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

    if (peer == NULL || peer->facts.generation == 0) {
        return "was removed";
    }
    if (peer->facts.generation > generation) {
        return "has restarted";
    }
    return peer->facts.generation < generation || peer->facts.live ? NULL : "is dead";
}

/* --- leader election --- */

bool checkpoint_peers_is_eligible(const struct checkpoint_peer *peer)
{
    return peer->facts.live && (peer->facts.active || peer->facts.draining) && !peer->is_suspended;
}

size_t checkpoint_peers_list(const struct checkpoint *c,
        bool (*is_listed)(const struct checkpoint_peer *peer), uint64_t *ids, uint64_t *generations)
{
    /* The position of this node in the list. */
    size_t at = index_of(c, c->options.id);
    size_t count = 0;

    for (size_t i = 0; i <= c->peers_count; i++) {
        if (i == at) {
            ids[count] = c->options.id;
            generations[count++] = c->options.generation;
        }
        if (i < c->peers_count && is_listed(&c->peers[i])) {
            ids[count] = c->peers[i].facts.id;
            generations[count++] = c->peers[i].facts.generation;
        }
    }
    return count;
}

bool checkpoint_peers_is_minority(
        const struct checkpoint *c, char reason[static CHECKPOINT_REASON_BYTES])
{
    size_t present = checkpoint_takes_part(c) ? 1 : 0;

    for (size_t i = 0; i < c->peers_count; i++) {
        present += checkpoint_peers_is_eligible(&c->peers[i]) ? 1 : 0;
    }
    if (c->options.expect == 0 || present > c->options.expect / 2) {
        return false;
    }
    checkpoint_reason_add(reason,
            "only %zu of %" PRIu32
            " expected nodes %s live, and a checkpoint needs a majority (checkpoint.expect)",
            present, c->options.expect, present == 1 ? "is" : "are");
    return true;
}

uint64_t checkpoint_peers_find_leader(const struct checkpoint *c, bool includes_self)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        const struct checkpoint_member *m = &c->peers[i].facts;

        if (m->live && m->active && (!includes_self || m->id < c->options.id)) {
            return m->id;
        }
    }
    return includes_self ? c->options.id : 0;
}

bool checkpoint_leads(const struct checkpoint *c)
{
    return c->leader == c->options.id && !c->is_fenced;
}
