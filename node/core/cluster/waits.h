/* Logs each stage that waits for long, once, and the end of its wait. */
#pragma once

#include "node/core/state/state.h"

void node_check_waits(struct node *n);
