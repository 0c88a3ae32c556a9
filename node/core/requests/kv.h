/* The requests of `weft kv`, watches, and the persistent KV entries that are set with --keep.
 *
 * Persistent entries are stored as one JSON object and restored at the next start. A request that
 * sets or deletes such an entry is answered once the change is on disk. */
#pragma once

#include "node/core/requests/answer.h"

enum {
    NODE_VALUES_MAX_BYTES = 1 << 20, /* The limit on the total size of names and values. */
};

/* --- persistent entries --- */

/* Sets the KV entries that an earlier run has stored. Returns ERR_INVALID if the file is damaged,
 * or if its entries exceed a limit that has since been lowered. */
int node_values_restore(struct node *n, struct error *err);
void node_values_close(struct node *n);

/* Retries a failed write. Otherwise an entry that has been deleted would return after a restart. */
void node_check_values(struct node *n);

/* Reports that a KV entry was set or deleted; `is_persistent` is true if it was set with --keep. Returns
 * the number of the change that must reach the disk, or 0 if the entry neither is nor was
 * persistent. */
uint64_t node_value_changed(struct node *n, struct bytes key, bool is_persistent);

/* Handles the end of a write: answers the clients that waited for it, and starts the next write if
 * there were more changes. `why` is NULL on success. */
void node_values_written(struct node *n, const char *why);

/* --- requests and watches --- */

node_handler node_kv_get;
node_handler node_kv_ls;
node_handler node_kv_change; /* Sets or deletes an entry. */
node_handler node_kv_watch;

/* Sends a changed or dropped KV entry to the clients that watch it. */
void node_notify_kv_changed(struct node *n, const struct gossip_action *event);

/* Sends the KV entries of a member that has become live or dead to the clients that watch them. */
void node_notify_liveness(struct node *n, const struct gossip_member *m);
