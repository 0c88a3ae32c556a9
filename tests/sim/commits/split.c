#include "tests/sim/commits/split.h"

enum shape {
    SHAPE_DEAF, /* One node receives nothing. */
    SHAPE_MUTE, /* Nothing that one node sends arrives. */
    SHAPE_LINK, /* Two nodes cannot reach each other. */
    SHAPE_HALF_LINK, /* The same link is cut in one direction. */
    SHAPE_STAR, /* Only the links of one node work. */
    SHAPE_RANDOM, /* One link is cut in one direction, and so is a quarter of the others. */
    SHAPES,
};

/* `a` and `b` are the two nodes that the shape singles out. */
static bool is_cut_in_shape(
        struct trouble *t, enum shape shape, uint64_t a, uint64_t b, uint64_t from, uint64_t to)
{
    bool is_forward = from == a && to == b;

    switch (shape) {
    case SHAPE_DEAF:
        return to == a;
    case SHAPE_MUTE:
        return from == a;
    case SHAPE_LINK:
        return is_forward || (from == b && to == a);
    case SHAPE_HALF_LINK:
        return is_forward;
    case SHAPE_STAR:
        return t->nodes == 2 || (from != b && to != b);
    case SHAPE_RANDOM:
    case SHAPES:
        break;
    }
    return is_forward || prng_below(t->chance, 4) == 0;
}

struct split split_choose(struct trouble *t)
{
    struct split s = {.is_tcp_only = prng_below(t->chance, 4) == 0};
    enum shape shape = (enum shape)prng_below(t->chance, SHAPES);
    uint64_t victim = trouble_victim(t);
    uint64_t other = 1 + (victim + prng_below(t->chance, t->nodes - 1)) % t->nodes;
    bool is_reversed = shape == SHAPE_HALF_LINK && prng_below(t->chance, 2) == 0;
    uint64_t a = is_reversed ? other : victim;
    uint64_t b = is_reversed ? victim : other;

    for (uint64_t from = 1; from <= t->nodes; from++) {
        for (uint64_t to = 1; to <= t->nodes; to++) {
            if (from != to && is_cut_in_shape(t, shape, a, b, from, to)) {
                s.cut[from] |= split_bit(to);
            }
        }
    }
    return s;
}

static bool is_cut(const struct split *s, uint64_t from, uint64_t to)
{
    return (s->cut[from] & split_bit(to)) != 0;
}

void split_apply(struct world *w, const struct split *s)
{
    for (uint64_t from = 1; from <= w->options.nodes; from++) {
        for (uint64_t to = 1; to <= w->options.nodes; to++) {
            if (is_cut(s, from, to)) {
                (s->is_tcp_only ? world_set_tcp_cut : world_set_cut)(w, from, to, true);
            }
        }
    }
}

struct split split_of_network(struct world *w)
{
    struct split s = {.is_tcp_only = false};

    for (uint64_t from = 1; from <= w->options.nodes; from++) {
        for (uint64_t to = 1; to <= w->options.nodes; to++) {
            if (world_is_down(w, from) || world_is_paused(w, from) ||
                    world_is_tcp_cut_between(w, from, to)) {
                s.cut[from] |= split_bit(to);
            }
        }
    }
    return s;
}

bool split_is_one_way(const struct world *w, const struct split *s)
{
    for (uint64_t a = 1; a <= w->options.nodes; a++) {
        for (uint64_t b = 1; b < a; b++) {
            if (is_cut(s, a, b) != is_cut(s, b, a)) {
                return true;
            }
        }
    }
    return false;
}

/* Returns the set of nodes with which this node can exchange messages. */
static uint32_t peers_of(const struct world *w, const struct split *s, uint64_t node)
{
    uint32_t peers = 0;

    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        peers |= is_cut(s, node, other) || is_cut(s, other, node) ? 0 : split_bit(other);
    }
    return peers;
}

/* A voter that has lost its disk does not count. */
static bool includes_majority(const struct world *w, uint32_t nodes)
{
    const struct agreement *a = &recvs_of(w)->agreement;
    size_t votes = 0;

    for (size_t i = 0; i < a->roster.voters_count; i++) {
        const struct control_node *voter = &a->roster.voters[i];

        if ((nodes & split_bit(voter->id)) != 0 && a->nodes[voter->id].disk == voter->disk) {
            votes++;
        }
    }
    return commit_roster_is_majority(&a->roster, votes);
}

static bool sources_reach_sinks(
        const struct world *w, const struct split *s, const struct split_stage *stage)
{
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        if ((stage->sources & split_bit(node)) != 0 &&
                (stage->sinks & ~peers_of(w, s, node)) != 0) {
            return false;
        }
    }
    return true;
}

bool split_allows_commits(
        struct world *w, const struct split *s, const struct split_stage *stages, size_t count)
{
    uint32_t involved = 0;

    for (size_t i = 0; i < count; i++) {
        if (!sources_reach_sinks(w, s, &stages[i])) {
            return false;
        }
        involved |= stages[i].sources | stages[i].sinks;
    }
    /* Only a node with a disk can lead. */
    for (uint64_t node = 1; node <= w->options.nodes - w->options.diskless_nodes; node++) {
        uint32_t peers = peers_of(w, s, node);

        if ((involved & ~peers) == 0 && includes_majority(w, peers)) {
            return true;
        }
    }
    return false;
}
