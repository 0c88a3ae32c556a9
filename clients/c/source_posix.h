/* Source functions that `weft send` uses and that libweft does not export. */
#pragma once

#include <stdbool.h>

#include "base/bytes.h"
#include "clients/c/weft.h"

/* Like weft_source_set_position, but the position also takes effect before the first record is
 * sent, so the caller must have passed all committed records. The position has 1 to
 * WEFT_POSITION_MAX bytes (asserted). It is dropped if the node does not store positions for
 * this source, or if the input has ended. */
void source_put_position(struct weft_source *source, struct bytes position);

/* Returns true if the node stores positions for this source, which is known once
 * weft_source_committed or weft_source_position has returned WEFT_OK. */
bool source_node_stores_positions(const struct weft_source *source);
