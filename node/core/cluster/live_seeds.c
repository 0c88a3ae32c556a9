#include "node/core/cluster/live_seeds.h"

#include <stdio.h>
#include <string.h>

#include "agreement/commit/policy/quorum.h"
#include "node/core/cluster/joining.h"
#include "node/core/cluster/member_view.h"

/* The members that the entries lead to, and what the commit core is told about them. */
struct survey {
    const struct gossip_member *members[COMMIT_SEEDS_MAX];
    size_t members_count;
    struct commit_seeds seeds;
};

static const struct gossip_member *find_live_member(
        const struct node *n, const struct node_seed *seed)
{
    const struct gossip_member *self = n->gossip.self;

    if (seed->is_own || gossip_addrs_contain(seed->addrs, seed->addrs_count, &self->id.addr)) {
        return self;
    }
    for (size_t i = 0; i < seed->addrs_count; i++) {
        const struct gossip_member *m =
                gossip_versions_member(&n->gossip.versions, &seed->addrs[i]);

        if (node_member_is_present(m)) {
            return m;
        }
    }
    return NULL;
}

static bool has_answered_for_other_address(const struct node *n, const struct node_seed *seed)
{
    for (size_t i = 0; i < seed->addrs_count; i++) {
        if (gossip_versions_member(&n->gossip.versions, &seed->addrs[i]) == NULL &&
                gossip_versions_form(&n->gossip.versions, &seed->addrs[i]) != GOSSIP_FORM_UNKNOWN) {
            return true;
        }
    }
    return false;
}

static bool is_counted(const struct survey *s, const struct gossip_member *m)
{
    for (size_t i = 0; i < s->members_count; i++) {
        if (bytes_equal(s->members[i]->id.node_id, m->id.node_id)) {
            return true;
        }
    }
    return false;
}

static const struct gossip_member *find_uncounted_member(
        const struct node *n, const struct survey *s)
{
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (!m->is_self && !node_member_has_left(m) && !is_counted(s, m)) {
            return m;
        }
    }
    return NULL;
}

static void count_live(struct survey *s, const struct gossip_member *m)
{
    s->members[s->members_count++] = m;
    s->seeds.live[s->seeds.live_count++] = node_member_id(m);
    s->seeds.count++;
}

static void count_missing(struct commit_seeds *seeds, const struct node_seed *seed)
{
    size_t size = strlen(seeds->missing);
    size_t room = sizeof(seeds->missing) - size;

    if ((size_t)snprintf(seeds->missing + size, room, " %s", seed->text) >= room) {
        seeds->missing[size] = '\0';
    }
    seeds->count++;
}

static void count_seeds(const struct node *n, struct survey *s)
{
    const struct node_seed *unmatched[COMMIT_SEEDS_MAX];
    size_t unmatched_count = 0;

    for (size_t i = 0; i < n->seeds.count; i++) {
        const struct gossip_member *m = find_live_member(n, &n->seeds.entries[i]);

        if (m == NULL) {
            unmatched[unmatched_count++] = &n->seeds.entries[i];
        } else if (!is_counted(s, m)) {
            count_live(s, m);
        }
    }
    for (size_t i = 0; i < unmatched_count; i++) {
        const struct gossip_member *m = NULL;

        if (has_answered_for_other_address(n, unmatched[i])) {
            m = find_uncounted_member(n, s);
        }
        if (m != NULL) {
            count_live(s, m);
        } else {
            count_missing(&s->seeds, unmatched[i]);
        }
    }
}

/* A member can be live before its KV entries have arrived, which would show its history. The node
 * therefore listens for a while after it has found most seeds, unless it is the only seed. */
void node_report_live_seeds(struct node *n)
{
    struct survey s;

    if (!n->options.checkpoint.has_disk || !commit_quorum_needs_seeds(&n->commit)) {
        return;
    }
    s = (struct survey){.members_count = 0};
    count_seeds(n, &s);
    if (s.seeds.live_count <= s.seeds.count / 2) {
        n->seeds.settled_ms = 0;
    } else if (s.seeds.count == 1 && s.members[0]->is_self) {
        s.seeds.are_settled = true;
    } else if (n->seeds.settled_ms == 0) {
        n->seeds.settled_ms = n->now_ms + NODE_LISTEN_INTERVALS * n->options.gossip.interval_ms;
    } else {
        s.seeds.are_settled = n->now_ms >= n->seeds.settled_ms;
    }
    commit_set_seeds(&n->commit, &s.seeds);
}
