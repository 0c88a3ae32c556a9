/* Keys that outlive their node: `weft kv set --keep`. They are stored as a JSON object, and
 * set again at the next start. A request that sets or deletes one is answered when the change
 * is on disk. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_VALUES_MAX_BYTES = 1 << 20, /* of all these keys and values */
};

void node_values_init(struct node *n);

/* Sets the stored ones again. */
int node_values_restore(struct node *n, struct error *err);
void node_values_close(struct node *n);

/* Repeats a write that has failed. Otherwise a key that was deleted meanwhile would return. */
void node_check_values(struct node *n);

int node_check_kept_value(
        const struct node *n, struct bytes key, struct bytes value, struct error *err);

/* The key was set or deleted. Returns the number of the change that the disk should have; 0
 * if the key does not stay, and did not. */
uint64_t node_value_changed(struct node *n, struct bytes key, bool stays);

/* Handles the end of a write: answers the clients that waited for it, and starts the next write if
 * there were more changes. `why` is NULL on success. */
void node_values_written(struct node *n, const char *why);
