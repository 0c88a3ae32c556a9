/* The verdict on a stage's peers. The stage's state, the console, `weft health STAGE` and the
 * metrics all report this verdict.
 *
 * 1. A stage is stalled if somebody has waited five seconds for credit or a barrier, and the chain
 *    of waits leads to no program that makes progress. The chain can pass through other stages. It
 *    ends at a program, at an absent peer, or in a cycle.
 * 2. A wait for a barrier is excused by any message that the awaited process reads or sends. A wait
 *    for credit is excused only if that process reads the same stage, and a forgotten `resume` is
 *    never excused. Activity elsewhere therefore cannot hide these deadlocks.
 * 3. A program that makes progress is at worst slow.
 * 4. A crash loop (peer_incidents.h) makes the stage fail.
 *
 * A sender receives credit in large steps, so it cannot tell a slow receiver from a stuck one. The
 * receiver's progress reports therefore take precedence over the wait that the sender reports. A
 * wait for a connection is found by the nodes at its ends (shuffle/stalled.h), and is kept. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Adds recent crashes and message losses to the view, and sets the state of every peer and the
 * verdict on every stage. Changes a stage's `wait` to blame the cause of a stall, or clears it if
 * it is mere back-pressure. */
void pipeline_peers_complete(struct pipeline_view *view, const struct node *n);
