#include "shuffle/tables/pairs.h"

#include "base/array.h"
#include "base/macros.h"

struct shuffle_pair *shuffle_pairs_find(const struct shuffle_pairs *all, uint64_t node)
{
    return array_find_id(all->items, all->count, sizeof(*all->items), node);
}

static struct shuffle_pair *make_room(struct shuffle_pairs *all)
{
    struct shuffle_pair *oldest = all->items;

    if (all->count < SHUFFLE_PAIRS_MAX) {
        return ARRAY_PUSH(all->items, all->count);
    }
    for (size_t i = 1; i < all->count; i++) {
        if (all->items[i].touched_ms < oldest->touched_ms) {
            oldest = &all->items[i];
        }
    }
    return oldest;
}

struct shuffle_pair *shuffle_pairs_touch(struct shuffle_pairs *all, uint64_t node, uint64_t now_ms)
{
    struct shuffle_pair *pair = shuffle_pairs_find(all, node);

    if (pair == NULL) {
        pair = make_room(all);
        *pair = (struct shuffle_pair){.node = node};
    }
    pair->touched_ms = now_ms;
    return pair;
}

void shuffle_pair_add_wait(struct shuffle_pair *pair, uint64_t now_ms, uint64_t for_ms)
{
    uint64_t period = now_ms / SHUFFLE_PAIR_PERIOD_MS;
    uint64_t latest_ms = MIN(for_ms, now_ms % SHUFFLE_PAIR_PERIOD_MS);

    if (period != pair->period) {
        pair->waited_ms[1] = period == pair->period + 1 ? pair->waited_ms[0] : 0;
        pair->waited_ms[0] = 0;
        pair->period = period;
    }
    pair->waited_ms[0] += latest_ms;
    pair->waited_ms[1] = MIN(pair->waited_ms[1] + for_ms - latest_ms, SHUFFLE_PAIR_PERIOD_MS);
}

uint64_t shuffle_pair_wait_percent(struct shuffle_pair pair, uint64_t now_ms, uint64_t waiting_ms)
{
    uint64_t span_ms = SHUFFLE_PAIR_PERIOD_MS + now_ms % SHUFFLE_PAIR_PERIOD_MS;

    shuffle_pair_add_wait(&pair, now_ms, waiting_ms);
    return MIN(100 * (pair.waited_ms[0] + pair.waited_ms[1]) / span_ms, 100);
}
