/* Debug tracing: with `log.level = debug`, the node logs the events of its connections, and the
 * messages of probes, elections and commits.
 *
 * A trace never quotes a payload. Even a message of the commit protocol can contain data of a
 * program, such as the position of a source. */
#pragma once

#include "node/core/state/state.h"

void node_trace_connection(struct node *n, const struct shuffle_pool_action *action);

/* `event` is a phrase such as "sent to", and `text` is the encoded message. */
void node_trace_commit_message(struct node *n, const char *event, uint64_t peer, struct bytes text);
