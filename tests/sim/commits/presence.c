#include "tests/sim/commits/presence.h"

#include "shuffle/data_path/mode.h"
#include "tests/sim/harness.h"

static bool has_cut_link(struct world *w)
{
    for (uint64_t from = 1; from <= w->options.nodes; from++) {
        for (uint64_t to = 1; to <= w->options.nodes; to++) {
            if (!world_is_down(w, from) && !world_is_down(w, to) &&
                    world_is_tcp_cut_between(w, from, to)) {
                return true;
            }
        }
    }
    return false;
}

static void check_streams(const struct world *w, const struct world_node *n)
{
    for (const struct shuffle_source *s = n->core.streams.sources; s != NULL; s = s->next) {
        if (s->mode->is_exactly_once && s->streams_count > 0) {
            world_fail(w, n->number, "has an exactly-once stream although it has stepped aside");
        }
    }
}

static void count_changes(struct presence *p, struct world *w, const struct presence_node *seen,
        const struct commit *c)
{
    if (c->presence.number != seen->number) {
        p->counts[PRESENCE_STEPPED_ASIDE] += seen->is_present ? 1 : 0;
        p->counts[PRESENCE_SPLIT] += has_cut_link(w) ? 1 : 0;
    }
    if (!seen->is_present) {
        p->counts[PRESENCE_RETURNED] += c->presence.state == COMMIT_PRESENT ? 1 : 0;
        p->counts[PRESENCE_ELECTION] += c->acceptor.promised.round != seen->round ? 1 : 0;
        p->counts[PRESENCE_NEW_VOTERS] +=
                commit_roster_has_same_voters(&c->decided.roster, &seen->roster) ? 0 : 1;
    }
}

void presence_check_node(struct presence *p, struct world *w, const struct world_node *n)
{
    const struct commit *c = &n->core.commit;
    struct presence_node *seen = &p->nodes[n->number];

    if (seen->life == n->life && (seen->number > 0 || seen->is_present)) {
        count_changes(p, w, seen, c);
    }
    seen->life = n->life;
    seen->number = c->presence.number;
    seen->is_present = c->presence.state == COMMIT_PRESENT;
    seen->round = c->acceptor.promised.round;
    if (!seen->is_present) {
        seen->roster = c->decided.roster;
        check_streams(w, n);
    }
}
