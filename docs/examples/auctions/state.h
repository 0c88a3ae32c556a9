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

/* Exits unless the input can continue the committed snapshot. This may read all of the input, so a
 * copy does it before it joins the others. */
void state_check_input(struct state *state, const struct store *store);

void state_clear_tables(struct state *state);
