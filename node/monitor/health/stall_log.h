/* Logs a warning when a stage has been stalled for ten seconds, and a notice when the stall
 * ends. */
#pragma once

#include "node/core/state/state.h"

void node_check_waits(struct node *n);
