/* The node's side of peers (docs/internals/local.md, "Peers").
 *
 * The *handle* of a peer consists of one at-most-once sink, and of a direct source (direct.h) for
 * each node that it sends to. They differ from other sources and sinks in these ways:
 *
 *  - A stream with a handle at either end is *uncut*. It carries no mark of a checkpoint, and can
 *    neither delay nor fail one. No checkpoint covers its records.
 *  - The sink is alone on its node, is in no placement, and accepts only direct sources.
 *  - The sink stays attached when its node rejoins the cluster, and only loses its streams.
 *  - The streams from the handles of one node are delivered one after another, in the order in
 *    which their sources attached (shuffle/data_path/sink_streams.h).
 *  - Each sender has its own credit (credit.h), and the sink can leave without a loss (leave.h).
 *
 * Other nodes recognize the sink by its number (SHUFFLE_SINK_HANDLE), and a source by the placement
 * id in its OPEN (SHUFFLE_PLACEMENT_HANDLE). */
#pragma once

#include "shuffle/data_path/context.h"

/* If the ATTACH is that of an invalid handle, or would make a handle share its stage with another
 * sink, fills in `why` and returns true. */
bool shuffle_handle_why_refused(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Returns a live node on which a handle reads the stage, or 0. */
uint64_t shuffle_handle_find_node(
        const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Sends ROSTER and PEERS to a handle's sink if the list has changed. A client that is not reading
 * is sent only the latest list, once it reads again. */
void shuffle_handle_update_peers(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Aborts the earlier streams that block `in` but can never finish, because their sources are gone.
 * Call this when the first records of `in` arrive. */
void shuffle_handle_drop_predecessors(
        struct shuffle_streams *st, const struct shuffle_instream *in);
