/* Point-to-point delivery: a *direct* source sends all its records to the at-most-once sink on one
 * node, whatever their keys are.
 *
 * Such a source has one stream, and ignores the stage's *placement*, which assigns keys to sinks.
 * Its OPEN frame carries the special placement id SHUFFLE_PLACEMENT_DIRECT, which a sink accepts
 * under any placement. The source publishes no placement, and is neither paused nor redirected when
 * a checkpoint changes the placement. Its stream carries checkpoint marks, unless the source or the
 * sink belongs to a peer's handle (handle.h). The source fails if its sink is lost.
 *
 * This file decides whether a waiting direct source can start. open_send.h opens its stream. */
#pragma once

#include "shuffle/data_path/context.h"

/* If the node cannot accept the ATTACH of a direct source, fills in `why` and returns true. */
bool shuffle_direct_why_invalid(
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Returns true and fills in `why` if a waiting source cannot start and must be refused. */
bool shuffle_direct_why_refused(const struct shuffle_streams *st,
        const struct shuffle_source *source, struct shuffle_reason *why);

/* Fills in `why` for a source that is waiting because its destination node has no usable sink. Also
 * schedules a tick, so that the source is refused if that node is not discovered in time. */
void shuffle_direct_describe_wait(struct shuffle_streams *st, const struct shuffle_source *source,
        struct shuffle_reason *why);
