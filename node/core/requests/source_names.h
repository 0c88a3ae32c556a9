/* Named sources: the request `forget_source`, the log of removed names, and the count of named
 * sources that have ended. */
#pragma once

#include "node/core/state/state.h"

/* Begins to remove the name for a client that waits with LOCAL_WAIT_FORGET_SOURCE. */
void node_forget_name(struct node *n, uint32_t client, struct bytes stage, struct bytes name);

/* Repeats the client's request to the leader. Returns false once it has answered with an error. */
bool node_continue_forgetting_name(struct node *n, uint32_t client);

/* Logs the removal, and tells the streams and the waiting clients. */
void node_on_source_name_removed(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal);

/* Tells each sink that counts named sources how many of them have ended. */
void node_update_ended_sources(struct node *n);
