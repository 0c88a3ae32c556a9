/* Processor pressure: finding the nodes that lack processor time.
 *
 * Disks and connections are judged by the clock, so a node that is throttled by a quota, or shares
 * an overloaded host, would seem to have a slow disk or a full connection. A node is *starved* if
 * its thread has waited for a processor for most of the last few seconds. It says so in gossip,
 * because it may be too slow to answer a query. Being starved is no fault, and only explains other
 * waits. */
#pragma once

#include "node/core/state/state.h"

#define NODE_STARVED_TEXT "lacks processor time"

/* Judges the waits that the event loop has measured. Call this about once a second. */
void node_check_pressure(struct node *n);

/* Returns true if the node is running and has published that it is starved. */
bool node_is_starved(const struct node *n, uint64_t id);
