/* The verdict on a stage's peers. The stage's state, the console, `weft health STAGE` and the
 * metrics all report this verdict.
 *
 * 1. A stage is stalled if somebody has waited five seconds for credit or a barrier, and the chain
 *    of waits leads to no program that makes progress. The chain can pass through other stages. It
 *    ends at a program, at an absent peer, or in a cycle.
 * 2. A peer makes progress when it reads or sends a message of its stage. If it has read everything
 *    and owes at most a barrier, any work in another stage counts too. Otherwise that work counts
 *    only if its process is awaited or held back there, or reads a backlog there, so a heartbeat
 *    cannot hide a hang that leaves messages unread.
 * 3. A wait for a barrier is excused by any progress of the awaited peer. A wait for credit is
 *    excused only if that peer reads the same stage. A forgotten `resume` that holds back messages
 *    is never excused.
 * 4. A wait for more peers, or for any other `resume`, stalls the stage if none of its peers has
 *    made progress for five seconds.
 * 5. A program that makes progress is at worst slow.
 * 6. An open crash or a crash loop (crash_rules.h) makes the stage fail.
 *
 * A sender receives credit in large steps, so it cannot tell a slow receiver from a stuck one. The
 * receiver's progress reports therefore take precedence over the wait that the sender reports. A
 * wait for a connection is found by the nodes at its ends (shuffle/stalled.h), and is kept. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

/* Adds recent crashes and message losses to the view, and sets the state of every peer and the
 * verdict on every stage. Changes a stage's `wait` to blame the cause of a stall, or clears it if
 * it is mere back-pressure. */
void monitor_peers_complete(struct monitor_view *view, const struct node *n);
