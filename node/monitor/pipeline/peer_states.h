/* The diagnosis of a stage's peers: the state of each, and which of them holds up the others.
 *
 * One stuck peer makes many others wait, so a peer is blamed only if it is not itself waiting for
 * another peer. Back-pressure is not a fault. A sender receives credit in large steps, so it cannot
 * tell a slow receiver from a stuck one. The receiver's progress reports therefore take precedence
 * over the wait that the sender reports. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Adds recent crashes and message losses to the view, and sets the state of every peer. Also
 * changes each stage's `wait` to blame a stuck peer, or clears it if it is mere back-pressure. */
void pipeline_peers_complete(struct pipeline_view *view, const struct node *n);

/* Returns an unresponsive peer if there is one, or else a blocking peer, or else NULL. */
const struct pipeline_peer *pipeline_find_stuck_peer(const struct pipeline_stage *stage);
