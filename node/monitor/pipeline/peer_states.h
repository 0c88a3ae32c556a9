/* The diagnosis of a stage's peers: the state of each, and which of them holds up the others.
 *
 * Waits spread, so a peer is blamed only if it waits for nobody itself. Back-pressure is no fault.
 * A sender gets credit in large steps, and cannot tell a slow receiver from a stuck one, so the
 * receiver's progress reports overrule the sender's wait. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Finds or adds a peer, which is valid until the next call. Returns NULL if the view is full. */
struct pipeline_peer *pipeline_peer_of(
        struct pipeline_view *view, struct pipeline_stage *stage, uint64_t node);

/* Adds the incidents, sets the states of all peers, and corrects the waits of their stages. */
void pipeline_peers_complete(struct pipeline_view *view, const struct node *n);

/* Returns a peer that is unresponsive or else one that is blocking, or NULL. */
const struct pipeline_peer *pipeline_find_stuck_peer(const struct pipeline_stage *stage);
