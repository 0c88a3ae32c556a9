/* Lets a service commit while the node of one of its sources is absent.
 *
 * An open stream from a node that takes no part in cuts blocks its stage. Giving the source up
 * would end the wait, but a source must survive a short outage. The node is therefore *left out*
 * instead: the sinks that have a stream from it are evicted, which discards their uncommitted
 * records, and its own sinks are reported as lost. If the source returns, it finds that all its
 * sinks were replaced, and resends its uncommitted records like after any loss of a sink. A wrong
 * suspicion thus costs only time.
 *
 *   PRESENT ──dies, or leaves the leader's list──► MISSING ──after its grace──► LEFT_OUT
 *      ▲                                              │                            │
 *      └──────────────── is live and listed again ────┴────────────────────────────┘
 *
 * The grace is 0 at first. It doubles from one second each time that the same process is left out,
 * so that a node that keeps pausing does not keep its stages rolling back.
 *
 * This applies only to sinks that never end, because the sink of a job has to know its sources. */
#pragma once

#include "shuffle/flow/context.h"

/* Advances the state of each member, and leaves out those whose grace is over. Sinks are evicted
 * only while no cut is undecided. */
void shuffle_absence_review(struct shuffle_streams *st);
