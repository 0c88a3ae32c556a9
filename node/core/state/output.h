/* The functions for the node's output are declared in state.h. */
#pragma once

#include "node/core/state/state.h"
