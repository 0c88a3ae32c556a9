/* The node's own output: queued actions, log messages, and the KV entries that it publishes. */
#pragma once

#include "node/core/state/state.h"

void node_queue_action(struct node *n, const struct node_action *action);

/* Queues a log message, or drops it if NODE_QUEUED_ACTIONS_MAX actions are already queued. */
void node_log(struct node *n, enum node_log_level urgency, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Limits a log message to once a minute. Returns true, and sets `*logged_ms` to the current
 * time, if the message was never logged or was last logged at least a minute ago. */
bool node_may_log_again(const struct node *n, uint64_t *logged_ms);

/* Sets one of the node's own KV entries, and logs an error if that fails. */
void node_publish(struct node *n, const char *key, const char *value);
void node_publish_number(struct node *n, const char *key, uint64_t number);
void node_unpublish(struct node *n, const char *key);

/* Publishes an order to all nodes, as an entry that expires. A repeated order is gossiped again
 * only if its number differs. */
void node_publish_order(struct node *n, const char *key, uint64_t number);

/* Removes the oldest queued action. Returns false if there is none. */
bool node_next_own_action(struct node *n, struct node_action *action);
