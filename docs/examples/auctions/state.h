/* Saving and repartitioning of state. Each copy saves its own part of a snapshot. To restore one,
 * each copy reads all parts and keeps what it now owns, so the number of copies may differ. */
#pragma once

#include "input.h"
#include "query.h"
#include "store.h"

struct state {
    struct input input;
    struct table tables[QUERY_TABLES];
};

/* These two return false if other copies have deleted the snapshot, because they have a newer one.
 * state_save also writes the results that are final, and makes both files durable. */
bool state_save(struct state *state, const struct store *store, struct snapshot next, size_t rank);
bool state_restore(struct state *state, const struct store *store, struct snapshot head,
        const struct group *group);

void state_clear_tables(struct state *state);
