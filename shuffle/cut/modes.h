/* The two delivery modes. mode.h describes their fields. */
#pragma once

#include "shuffle/flow/mode.h"

extern const struct shuffle_mode shuffle_at_most_once;
extern const struct shuffle_mode shuffle_exactly_once;
