#pragma once

#include "node/core/state/state.h"

/* Queues an action of the node itself. */
void node_act(struct node *n, const struct node_action *action);

/* Queues a message for the operator. */
void node_log(struct node *n, enum node_urgency urgency, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* True if the latest such message is a minute old. Then sets `logged_ms` to now. */
bool node_may_log_again(const struct node *n, uint64_t *logged_ms);

/* Sets one of the node's own keys; logs a failure. */
void node_publish(struct node *n, const char *key, const char *value);

/* Removes the oldest queued action. Returns false if there is none. */
bool node_next_own_action(struct node *n, struct node_action *action);
