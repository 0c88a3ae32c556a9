/* Sends changes of members, the leader, KV entries and checkpoints to clients that subscribe to
 * events. A client that does not read its events is disconnected. */
#pragma once

#include "node/core/requests/answer.h"
#include "node/core/state/state.h"

/* Sends each member now, and again whenever node_event_member reports it. */
node_handler node_members_watch;

/* Reports a member, unless only its heartbeat or load has changed since the last event about it.
 * `m` may be NULL. */
void node_event_member(struct node *n, const struct gossip_member *m);

/* Reports the leader if it has changed since the previous call. */
void node_check_leader(struct node *n);

struct report_kv_entry;
void node_event_kv_entry(struct node *n, const struct report_kv_entry *entry);

/* Counts and reports a checkpoint whose outcome this node has just learned. */
void node_event_checkpoint(struct node *n, const struct shuffle_cut_outcome *outcome);
