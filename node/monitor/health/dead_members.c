#include "node/monitor/health/dead_members.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "node/core/cluster/member_view.h"

enum {
    REMEMBERED_MS = 7 * 24 * 3600 * 1000,
};

/* Returns the member if it is among the remembered ones, or NULL. */
static const struct node_gone *find_gone(const struct node *n, uint64_t id)
{
    return array_find_id(n->gone.members, n->gone.count, sizeof(*n->gone.members), id);
}

static void drop(struct node *n, uint64_t id)
{
    const struct node_gone *gone = find_gone(n, id);

    if (gone != NULL) {
        array_remove(n->gone.members, &n->gone.count, (size_t)(gone - n->gone.members), 1,
                sizeof(*gone));
    }
}

/* --- dismissals --- */

static bool has_dismissal(const struct node *n, const struct gossip_member *m)
{
    uint64_t id = node_member_id(m);

    for (size_t i = 0; i < MIN(n->gone.dismissals_count, NODE_GONE_MAX); i++) {
        const struct node_dismissal *d = &n->gone.dismissals[i];

        if (id != 0 && d->id == id && d->generation == m->id.generation &&
                d->heartbeat == m->heartbeat) {
            return true;
        }
    }
    return false;
}

static void dismiss(struct node *n, uint64_t id, uint64_t replaced_ms)
{
    const struct gossip_member *m = node_member(n, id);
    struct node_dismissal *d = &n->gone.dismissals[n->gone.dismissals_count++ % NODE_GONE_MAX];

    drop(n, id);
    *d = (struct node_dismissal){.replaced_ms = replaced_ms};
    if (m != NULL) {
        d->id = id;
        d->generation = m->id.generation;
        d->heartbeat = m->heartbeat;
        d->heard_ms = m->phi.last_heartbeat_ms;
    }
}

static bool has_name(const struct gossip_member *m, struct bytes name)
{
    return name.size > 0 && bytes_equal(node_member_value(m, NODE_NAME_KEY), name);
}

static bool has_live_namesake(const struct node *n, const struct gossip_member *m)
{
    struct bytes name = node_member_value(m, NODE_NAME_KEY);

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *other = n->gossip.members.list[i];

        if (gossip_member_is_live(other) && has_name(other, name)) {
            return true;
        }
    }
    return false;
}

/* A node that never saw the member alive cannot tell whether a namesake came later. It leaves the
 * report to the nodes that saw the member die. */
bool node_is_dismissed(const struct node *n, const struct gossip_member *m)
{
    return has_dismissal(n, m) || (!m->was_declared_dead && has_live_namesake(n, m));
}

static bool has_new_id(const struct node *n, const struct gossip_member *m, uint64_t id)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *other = n->gossip.members.list[i];

        if (other != m && bytes_equal(other->id.node_id, m->id.node_id)) {
            return false;
        }
    }
    return find_gone(n, id) == NULL;
}

/* Returns the id of the namesake that had been silent the longest when `newcomer` appeared, or 0.
 * That member need not be dead yet, because a replacement can start before the failure detector
 * decides. */
static uint64_t find_replaced(const struct node *n, const struct gossip_member *newcomer)
{
    struct bytes name = node_member_value(newcomer, NODE_NAME_KEY);
    uint64_t heard_ms = newcomer->added_ms;
    const struct node_gone *gone;
    uint64_t found = 0;
    size_t next = 0;
    uint64_t id;

    while ((gone = node_next_gone(n, &next)) != NULL) {
        if (name.size > 0 && bytes_equal_text(name, gone->name)) {
            return gone->id;
        }
    }
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if ((m->is_live || m->was_declared_dead) && m->phi.last_heartbeat_ms < heard_ms &&
                has_name(m, name) && !node_member_has_left(m) && !has_dismissal(n, m) &&
                gossip_member_node_id(m, &id) && node_member(n, id) == m) {
            heard_ms = m->phi.last_heartbeat_ms;
            found = id;
        }
    }
    return found;
}

void node_gone_read_entry(
        struct node *n, const struct gossip_member *m, const struct kv_entry *entry)
{
    struct bytes key = entry->node.key;
    uint64_t id;

    if (!kv_entry_is_visible(entry)) {
        return;
    }
    if (bytes_starts_with(key, bytes_text(NODE_FORGET_MEMBER_PREFIX)) &&
            bytes_to_u64(bytes_skip(key, strlen(NODE_FORGET_MEMBER_PREFIX)), &id)) {
        dismiss(n, id, 0);
    } else if (bytes_equal_text(key, NODE_NAME_KEY) && gossip_member_node_id(m, &id) &&
               has_new_id(n, m, id)) {
        uint64_t replaced = find_replaced(n, m);

        if (replaced != 0) {
            dismiss(n, replaced, m->added_ms);
        }
    }
}

void node_forget_member(struct node *n, uint64_t id)
{
    char key[sizeof(NODE_FORGET_MEMBER_PREFIX) + FORMAT_TEXT_BYTES];

    dismiss(n, id, 0);
    (void)snprintf(key, sizeof(key), NODE_FORGET_MEMBER_PREFIX "%" PRIu64, id);
    node_publish_order(n, key, n->now_ms);
}

/* --- removed members --- */

/* Returns the number of members that were alive when `lost` was last heard. Gossip still lists
 * them, because any that have died did so later. */
static size_t size_before_loss(const struct node *n, const struct gossip_member *lost)
{
    uint64_t heard_ms = lost->phi.last_heartbeat_ms;
    size_t size = 1;

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (m != lost && m->added_ms <= heard_ms &&
                (gossip_member_is_live(m) || m->phi.last_heartbeat_ms > heard_ms)) {
            size++;
        }
    }
    return size;
}

/* Counts the nodes that came after this loss, but have replaced a namesake that died earlier. */
static size_t count_other_replacements(const struct node *n, const struct node_gone *gone)
{
    size_t count = 0;

    for (size_t i = 0; i < MIN(n->gone.dismissals_count, NODE_GONE_MAX); i++) {
        const struct node_dismissal *d = &n->gone.dismissals[i];

        count += d->heard_ms <= gone->heard_ms && gone->heard_ms < d->replaced_ms;
    }
    return count;
}

void node_drop_replaced(struct node *n)
{
    size_t live = 0;

    if (n->gone.count == 0) {
        return;
    }
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        live += node_member_is_present(m);
    }
    for (size_t i = n->gone.count; i > 0; i--) {
        const struct node_gone *gone = &n->gone.members[i - 1];

        if (live >= gone->cluster_size &&
                live - gone->cluster_size >= count_other_replacements(n, gone)) {
            drop(n, gone->id);
        }
    }
}

void node_note_removed(struct node *n, const struct gossip_member *m)
{
    struct bytes name = node_member_value(m, NODE_NAME_KEY);
    struct node_gone *gone;
    uint64_t id;

    if (!gossip_member_node_id(m, &id) || node_member(n, id) != NULL) {
        return; /* Another generation of the node is still known. */
    }
    drop(n, id);
    if (!m->was_declared_dead || node_member_has_left(m) || has_dismissal(n, m)) {
        return;
    }
    if (n->gone.count == NODE_GONE_MAX) {
        drop(n, n->gone.members[0].id);
    }
    gone = &n->gone.members[n->gone.count++];
    *gone = (struct node_gone){.id = id,
            .heard_ms = m->phi.last_heartbeat_ms,
            .removed_ms = n->now_ms,
            .cluster_size = SIZE_MAX};
    if (node_member_value(m, NODE_EPOCHS_KEY).size == 0) {
        gone->cluster_size = size_before_loss(n, m);
    }
    if (name.size < sizeof(gone->name)) {
        (void)snprintf(
                gone->name, sizeof(gone->name), "%.*s", (int)name.size, (const char *)name.data);
    }
}

/* An unconfirmed member does not count as having returned, because any datagram can mention a
 * member. */
static bool is_still_missing(const struct node *n, const struct node_gone *gone)
{
    const struct gossip_member *m = node_member(n, gone->id);

    return n->now_ms - gone->removed_ms < REMEMBERED_MS &&
           (m == NULL || gossip_member_is_unconfirmed(m));
}

const struct node_gone *node_next_gone(const struct node *n, size_t *next)
{
    while (*next < n->gone.count) {
        const struct node_gone *gone = &n->gone.members[(*next)++];

        if (is_still_missing(n, gone)) {
            return gone;
        }
    }
    return NULL;
}

bool node_remembers_member(const struct node *n, uint64_t id)
{
    return find_gone(n, id) != NULL || node_member(n, id) != NULL;
}

bool node_is_known_diskless(const struct node *n, uint64_t id)
{
    const struct gossip_member *m = node_member(n, id);
    const struct node_gone *gone = find_gone(n, id);

    if (m != NULL && node_member_value(m, NODE_STATE_KEY).size > 0) {
        return node_member_value(m, NODE_EPOCHS_KEY).size == 0;
    }
    return gone != NULL && gone->cluster_size != SIZE_MAX;
}
