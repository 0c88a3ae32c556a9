/* For tests and benchmarks that run the streams without a node to agree on placements. */
#pragma once

#include "shuffle/streams.h"

/* Works like shuffle_streams_next, but answers PLACE as a node does among members of an earlier
 * release, so that each source chooses its own placement. */
static inline bool self_placed_next(
        struct shuffle_streams *st, struct shuffle_streams_action *action)
{
    while (shuffle_streams_next(st, action)) {
        if (action->type != SHUFFLE_STREAMS_PLACE) {
            return true;
        }
        shuffle_streams_on_placement_chosen(st, st->now_ms, action->stage, NULL);
    }
    return false;
}
