/* Finds the newest placement that the sources of an at-most-once stage, or the sinks of a job,
 * use. */
#pragma once

#include "shuffle/data_path/context.h"

/* Replaces `sinks` if all sinks of `found` are present and its epoch is later. */
void shuffle_latest_placement_update(const struct shuffle_wire_sinks *present,
        const struct shuffle_wire_sinks *found, struct shuffle_wire_sinks *sinks);

/* Replaces `sinks` with the newest placement of the stage's local at-most-once sources and of its
 * local sink that uses keys, if that is newer. */
void shuffle_latest_placement_find_local(const struct shuffle_stage *stage,
        const struct shuffle_wire_sinks *present, struct shuffle_wire_sinks *sinks);

/* Replaces `sinks` with the newest placement that an established source of the stage uses, if that
 * is newer. Unless `present` is NULL, placements with a sink that is not in `present` are
 * ignored. */
void shuffle_latest_placement_find(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, const struct shuffle_wire_sinks *present,
        struct shuffle_wire_sinks *sinks);

/* True if another node publishes a placement of the stage, as it does while its sink uses keys. */
bool shuffle_latest_placement_is_published(
        const struct shuffle_streams *st, const struct shuffle_stage *stage);
