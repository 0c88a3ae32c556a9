/* The list of local programs on which a guarantee depends: PostgreSQL workers (destinations.h),
 * and pipes without a partition (handover.h).
 *
 * A program is listed from its first request `status` until its final report, or until it closes
 * that connection. The monitor reads the same requests, but may reject, hide or expire them, which
 * this list never does. It has at most one entry for each local client. */
#pragma once

#include "node/core/state/state.h"

/* Lists the client or updates its entry, unless the report is final or of another kind. */
void node_workers_read_report(struct node *n, uint32_t client, const struct request *r);

/* Handles the disconnection of any client. */
void node_workers_remove(struct node *n, uint32_t client);

/* Compares the ids of two workers' tables. The id 0 is unknown, and matches every id. */
bool node_may_be_same_tables(uint64_t a, uint64_t b);

/* Returns the state of the local PostgreSQL workers of that stage and those tables. */
enum node_workers node_workers_state(const struct node *n, const char *stage, uint64_t tables);

/* Returns the stage's local pipe with the lowest passed epoch, or NULL. The pipe with the absolute
 * path `ignored_directory` is left out. */
const struct node_worker *node_workers_find_slowest_pipe(
        const struct node *n, struct bytes stage, struct bytes ignored_directory);
