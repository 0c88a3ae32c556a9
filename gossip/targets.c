#include "gossip/targets.h"

#include <assert.h>
#include <stdlib.h>

#include "base/macros.h"
#include "base/xmalloc.h"

void gossip_targets_init(struct gossip_targets *t, size_t members_max)
{
    t->live.addrs = xcalloc(3 * members_max, sizeof(struct addr));
    t->dead.addrs = t->live.addrs + members_max;
    t->known.addrs = t->dead.addrs + members_max;
}

void gossip_targets_close(struct gossip_targets *t)
{
    free(t->live.addrs);
    *t = (struct gossip_targets){0};
}

bool gossip_addrs_contain(const struct addr *addrs, size_t count, const struct addr *addr)
{
    for (size_t i = 0; i < count; i++) {
        if (addr_equal(&addrs[i], addr)) {
            return true;
        }
    }
    return false;
}

/* Chooses up to `count_max` random addresses, copies them to `targets`, and returns their number.
 * The chosen addresses also move to the front of the set. */
static size_t pick_random(
        struct gossip_addr_set *set, size_t count_max, struct prng *prng, struct addr *targets)
{
    size_t count = MIN(set->count, count_max);

    for (size_t i = 0; i < count; i++) {
        size_t at = i + prng_below(prng, set->count - i);

        targets[i] = set->addrs[at];
        set->addrs[at] = set->addrs[i];
        set->addrs[i] = targets[i];
    }
    return count;
}

static bool contains_seed(const struct addr *targets, size_t target_count, const struct addr *seeds,
        size_t seed_count)
{
    for (size_t i = 0; i < target_count; i++) {
        if (gossip_addrs_contain(seeds, seed_count, &targets[i])) {
            return true;
        }
    }
    return false;
}

static bool wants_dead(const struct gossip_targets *t, struct prng *prng)
{
    double p = (double)t->dead.count / (double)(t->live.count + 1);

    return t->dead.count > 0 && p > prng_unit(prng);
}

static bool wants_seed(const struct gossip_targets *t, size_t seed_count, struct prng *prng)
{
    size_t checked_count = t->live.count + t->dead.count;

    if (seed_count == 0) {
        return false;
    }
    return t->live.count == 0 || prng_unit(prng) <= (double)seed_count / (double)checked_count;
}

size_t gossip_targets_pick(struct gossip_targets *t, const struct addr *seeds, size_t seed_count,
        size_t fanout, struct prng *prng, struct addr targets[static GOSSIP_TARGETS_MAX])
{
    struct gossip_addr_set *from = t->live.count > 0 ? &t->live : &t->known;
    bool has_seed;
    size_t count;

    assert(fanout <= GOSSIP_FANOUT_MAX);
    count = pick_random(from, fanout, prng, targets);
    has_seed = contains_seed(targets, count, seeds, seed_count);
    if (wants_dead(t, prng)) {
        targets[count++] = t->dead.addrs[prng_below(prng, t->dead.count)];
    }
    if ((!has_seed || t->live.count < seed_count) && wants_seed(t, seed_count, prng)) {
        targets[count++] = seeds[prng_below(prng, seed_count)];
    }
    return count;
}
