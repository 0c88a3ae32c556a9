#include "gossip/members/members.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/deadline.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"
#include "gossip/members/entry_keys.h"

enum {
    /* How long digests keep listing a dead member that was never seen alive, in multiples of
     * `max_interval_ms`. */
    UNSEEN_INTERVALS = 3,
    PREFETCH_AHEAD = 4, /* How many members ahead to prefetch. */
};

bool gossip_member_is_live(const struct gossip_member *m)
{
    return m->is_self || m->is_live;
}

bool gossip_member_is_scheduled_for_removal(
        const struct gossip_members *t, const struct gossip_member *m)
{
    return m->is_dead && t->now_ms - m->dead_since_ms > t->dead_grace_ms / 2;
}

/* True if this node has never seen the member alive, and has considered it dead for some time.
 * Digests omit such a member early. Otherwise each joining node would learn of the dead member and
 * list it in digests for half of the grace period, so the cluster might never forget it. */
static bool is_unseen_and_dead(const struct gossip_members *t, const struct gossip_member *m)
{
    return m->is_dead && !m->was_declared_dead &&
           t->now_ms - m->dead_since_ms >
                   (uint64_t)UNSEEN_INTERVALS * m->phi.options->max_interval_ms;
}

bool gossip_member_is_advertised(const struct gossip_members *t, const struct gossip_member *m)
{
    return !m->is_hidden && !is_unseen_and_dead(t, m) &&
           !gossip_member_is_scheduled_for_removal(t, m);
}

bool gossip_member_is_unconfirmed(const struct gossip_member *m)
{
    return !m->is_self && !m->phi.has_heartbeat && m->state.max_version == 0;
}

bool gossip_member_has_left(const struct gossip_member *m)
{
    const struct kv_entry *entry = kv_state_get(&m->state, bytes_text(NODE_STATE_KEY));

    return entry != NULL && bytes_equal_text(entry->value, "left");
}

bool gossip_member_silence_ms(const struct gossip_member *m, uint64_t now_ms, uint64_t *silence_ms)
{
    if (!m->phi.has_heartbeat) {
        return false;
    }
    *silence_ms = now_ms - m->phi.last_heartbeat_ms;
    return true;
}

bool gossip_member_node_id(const struct gossip_member *m, uint64_t *node_id)
{
    return gossip_node_id_parse(m->id.node_id, node_id);
}

/* --- table -------------------------------------------------------------- */

void gossip_members_init(
        struct gossip_members *t, size_t members_max, const struct gossip_phi_options *phi_options)
{
    t->capacity = members_max + 1;
    t->phi_options = phi_options;
    t->next_check_ms = DEADLINE_NEVER;
    t->suspended_until_ms = t->now_ms;
    ring_init(&t->queue);
    t->list = xcalloc(t->capacity, sizeof(struct gossip_member *));
    t->newest = xcalloc(1, sizeof(struct gossip_member *));
}

static void destroy(struct gossip_member *member)
{
    budget_release(member->state.budget, member->id.node_id.size);
    kv_state_close(&member->state);
    free(member);
}

static void free_removed(struct gossip_members *t)
{
    if (t->removed != NULL) {
        destroy(t->removed);
        t->removed = NULL;
    }
}

/* Frees the members that have been removed from the table but are still in the event queue. */
static void destroy_queued(struct gossip_members *t)
{
    struct ring *link = t->queue.next; /* This is NULL if the table was never initialized. */

    while (link != NULL && link != &t->queue) {
        struct gossip_member *member = RING_ITEM(link, gossip_member, queue_link);

        link = link->next;
        if ((member->events & 1U << GOSSIP_REMOVED) != 0) {
            destroy(member);
        }
    }
    free_removed(t);
}

void gossip_members_close(struct gossip_members *t)
{
    destroy_queued(t);
    for (size_t i = 0; i < t->count; i++) {
        destroy(t->list[i]);
    }
    free(t->list);
    free(t->newest);
    *t = (struct gossip_members){0};
}

static int compare_id(const void *id, const void *item)
{
    const struct gossip_member *const *member = item;

    return gossip_id_compare(id, &(*member)->id);
}

size_t gossip_members_index(const struct gossip_members *t, const struct gossip_id *id)
{
    return sort_position(id, t->list, t->count, sizeof(t->list[0]), compare_id);
}

static struct gossip_member *member_at(
        const struct gossip_members *t, const struct gossip_id *id, size_t index)
{
    return index < t->count && gossip_id_equal(&t->list[index]->id, id) ? t->list[index] : NULL;
}

size_t gossip_members_index_after(const struct gossip_members *t, const struct gossip_id *id)
{
    size_t index = gossip_members_index(t, id);

    return member_at(t, id, index) != NULL ? index + 1 : index;
}

struct gossip_member *gossip_members_find(
        const struct gossip_members *t, const struct gossip_id *id)
{
    return member_at(t, id, gossip_members_index(t, id));
}

static void prefetch(const struct gossip_members *t, size_t index)
{
    const struct gossip_member *m;

    if (index < t->count) {
        m = t->list[index];
        __builtin_prefetch(m);
        __builtin_prefetch(&m->phi);
        __builtin_prefetch(m + 1); /* The name is stored directly after the member. */
    }
}

struct gossip_member *gossip_members_find_next(
        const struct gossip_members *t, const struct gossip_id *id, size_t *index)
{
    size_t end = *index;
    size_t step = 1;
    int order = -1;

    prefetch(t, end + PREFETCH_AHEAD);
    while (end < t->count && (order = gossip_id_compare(id, &t->list[end]->id)) > 0) {
        *index = end + 1;
        end += step;
        step *= 2;
    }
    if (order == 0) {
        *index = end;
        return t->list[end];
    }
    end = MIN(end, t->count);
    *index += sort_position(id, t->list + *index, end - *index, sizeof(t->list[0]), compare_id);
    return member_at(t, id, *index);
}

/* If a name has several generations, the generation with the highest rank represents the node. */
enum rank {
    RANK_UNCONFIRMED,
    RANK_SCHEDULED,
    RANK_DEAD,
    RANK_BEATING,
};

static enum rank rank_of(const struct gossip_members *t, const struct gossip_member *m)
{
    if (m->is_self || m->is_beating) {
        return RANK_BEATING;
    }
    if (gossip_member_is_unconfirmed(m)) {
        return RANK_UNCONFIRMED;
    }
    return gossip_member_is_scheduled_for_removal(t, m) ? RANK_SCHEDULED : RANK_DEAD;
}

static struct gossip_member *find_newest(const struct gossip_members *t, struct bytes name)
{
    const struct gossip_id last = {
            .node_id = name, .generation = UINT64_MAX, .addr = {.family = UINT8_MAX}};
    struct gossip_member *newest = NULL;
    enum rank best = RANK_UNCONFIRMED;
    size_t i = gossip_members_index(t, &last);

    while (i > 0 && best < RANK_BEATING && bytes_equal(t->list[i - 1]->id.node_id, name)) {
        struct gossip_member *m = t->list[--i];
        enum rank rank = rank_of(t, m);

        if (newest == NULL || rank > best) {
            newest = m;
            best = rank;
        }
    }
    return newest;
}

/* The result is cached, because a digest may list thousands of generations of one name, and this
 * function is called for every KV entry that is read. */
const struct gossip_member *gossip_members_newest(const struct gossip_members *t, struct bytes name)
{
    if (*t->newest == NULL || !bytes_equal((*t->newest)->id.node_id, name)) {
        *t->newest = find_newest(t, name);
    }
    return *t->newest;
}

bool gossip_member_is_superseded(const struct gossip_members *t, const struct gossip_member *m)
{
    const struct gossip_member *newest = gossip_members_newest(t, m->id.node_id);

    return gossip_member_is_live(newest) && newest->id.generation > m->id.generation;
}

void gossip_members_clear_cache(struct gossip_members *t)
{
    *t->newest = NULL;
}

static struct gossip_member *create(
        const struct gossip_members *t, const struct gossip_id *id, struct budget *budget)
{
    size_t ring_bytes = t->phi_options->window * sizeof(uint32_t);
    size_t ring_at =
            (id->node_id.size + sizeof(uint32_t) - 1) / sizeof(uint32_t) * sizeof(uint32_t);
    struct gossip_member *member = malloc(sizeof(*member) + ring_at + ring_bytes);
    uint8_t *name;

    if (member == NULL || !budget_take(budget, id->node_id.size)) {
        free(member);
        return NULL;
    }
    name = (uint8_t *)(member + 1);
    *member = (struct gossip_member){.id = *id,
            .phi = {.options = t->phi_options, .intervals_ms = (uint32_t *)(name + ring_at)}};
    if (id->node_id.size > 0) {
        memcpy(name, id->node_id.data, id->node_id.size);
    }
    member->id.node_id = bytes_of(name, id->node_id.size);
    kv_state_init(&member->state, budget);
    return member;
}

bool gossip_members_is_full(const struct gossip_members *t)
{
    return t->count == t->capacity;
}

static void insert(struct gossip_members *t, struct gossip_member *member)
{
    size_t i = gossip_members_index(t, &member->id);

    assert(i == t->count || !gossip_id_equal(&t->list[i]->id, &member->id));
    array_insert(t->list, &t->count, i, sizeof(*t->list));
    t->list[i] = member;
}

static void remove_from_list(struct gossip_members *t, const struct gossip_member *member)
{
    size_t i = gossip_members_index(t, &member->id);

    assert(i < t->count && t->list[i] == member);
    array_remove(t->list, &t->count, i, 1, sizeof(*t->list));
}

struct gossip_member *gossip_members_add(
        struct gossip_members *t, const struct gossip_id *id, struct budget *budget)
{
    struct gossip_member *member = gossip_members_is_full(t) ? NULL : create(t, id, budget);

    if (member != NULL) {
        member->added_ms = t->now_ms;
        insert(t, member);
    }
    return member;
}

void gossip_members_remove(struct gossip_members *t, struct gossip_member *member)
{
    remove_from_list(t, member);
    gossip_members_add_event(t, member, GOSSIP_REMOVED);
}

void gossip_members_rename(struct gossip_members *t, struct gossip_member *member,
        uint64_t generation, const struct addr *addr)
{
    remove_from_list(t, member);
    member->id.generation = generation;
    member->id.addr = *addr;
    insert(t, member);
}

void gossip_members_add_event(
        struct gossip_members *t, struct gossip_member *member, enum gossip_event event)
{
    if (event == GOSSIP_LIVE || event == GOSSIP_DEAD) {
        member->events &= ~(1U << GOSSIP_LIVE | 1U << GOSSIP_DEAD);
    }
    member->events |= 1U << event;
    if (member->queue_link.next == NULL) {
        ring_append(&t->queue, &member->queue_link);
    }
}

static enum gossip_event first_of(unsigned events)
{
    unsigned event = 0;

    while ((events >> event & 1) == 0) {
        event++;
    }
    return (enum gossip_event)event;
}

bool gossip_members_next_event(struct gossip_members *t, struct gossip_action *action)
{
    free_removed(t);
    while (!ring_is_empty(&t->queue)) {
        struct gossip_member *m = RING_ITEM(t->queue.next, gossip_member, queue_link);

        if (m->events == 0) {
            ring_remove(&m->queue_link);
            continue;
        }
        *action = (struct gossip_action){.kind = first_of(m->events), .member = m};
        if (action->kind == GOSSIP_KEY) {
            action->entry = kv_state_next_change(&m->state);
        } else if (action->kind == GOSSIP_KEY_DROPPED) {
            action->entry = kv_state_next_dropped(&m->state);
        }
        if (action->entry != NULL) {
            return true;
        }
        m->events &= ~(1U << action->kind);
        if (action->kind == GOSSIP_REMOVED) {
            ring_remove(&m->queue_link);
            t->removed = m;
        }
        if (action->kind != GOSSIP_KEY && action->kind != GOSSIP_KEY_DROPPED) {
            return true;
        }
    }
    return false;
}

void gossip_members_check(const struct gossip_members *t)
{
    assert(t->count <= t->capacity);
    for (size_t i = 0; i < t->count; i++) {
        const struct gossip_member *m = t->list[i];

        assert(i == 0 || gossip_id_compare(&t->list[i - 1]->id, &m->id) < 0);
        assert(!(m->is_live && m->is_dead));
        assert(m->is_beating || !m->is_live);
        assert(m->events == 0 || m->queue_link.next != NULL);
        kv_state_check(&m->state);
    }
}
