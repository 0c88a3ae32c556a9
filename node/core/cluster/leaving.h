/* Decides when a node that has published the state `left` may exit.
 *
 * The other members must learn that state, or they would report the node as dead. Early rounds
 * normally get a confirmation from each of them within milliseconds. If one does not confirm,
 * because it is silent or runs chitchat or because the cluster is large, the node relies on three
 * regular rounds instead. The node also waits, for at most those three rounds, until its programs
 * have been sent their remaining output and its changes are on disk. */
#pragma once

#include "node/core/state/state.h"

bool node_may_exit(const struct node *n);
