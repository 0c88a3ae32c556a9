/* The node's side of peers (docs/internals/local.md, "Peers").
 *
 * The *handle* of a peer consists of one at-most-once sink, and of a direct source (direct.h) for
 * each node that it sends to. They differ from other sources and sinks in these ways:
 *
 *  - A stream with a handle at either end is *uncut*: checkpoints ignore it. It carries no marks,
 *    and can neither delay a checkpoint nor make one fail.
 *  - The sink is its stage's only sink on the node, owns no keys, and accepts only direct sources.
 *  - The sink stays attached when its node rejoins the cluster, although its streams break.
 *  - Streams from the same sending node are delivered one after another, in the order in which
 *    their sources attached (shuffle/data_path/sink_streams.h).
 *  - Each sender has its own credit (credit.h), and the sink can leave gracefully (leave.h).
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

/* Sends the list of peers (ROSTER and PEERS) to a handle's sink if it has changed. Updates are
 * skipped while the client is not reading its socket, and it later receives the latest list. */
void shuffle_handle_update_peers(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Aborts the earlier streams that block `in` but can never finish, because their sources are gone.
 * Call this when the first records of `in` arrive. */
void shuffle_handle_drop_predecessors(
        struct shuffle_streams *st, const struct shuffle_instream *in);
