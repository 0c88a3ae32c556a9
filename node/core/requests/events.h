#pragma once

#include "node/core/state/state.h"

/* The member has changed, apart from its heartbeat and load. NULL: no effect. */
void node_event_member(struct node *n, const struct gossip_member *m);

struct report_key;
void node_event_key(struct node *n, const struct report_key *key);

/* This node knows the outcome of a checkpoint. */
void node_event_checkpoint(struct node *n, const struct shuffle_cut_outcome *outcome);
