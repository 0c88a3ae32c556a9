/* Node support for *peers*: programs that exchange messages directly with programs on other nodes
 * (docs/internals/local.md, "Peers").
 *
 * A peer uses its node through a *handle*. A handle consists of one at-most-once sink, and one
 * direct source (direct.h) for each destination node. These sinks and sources are special:
 *
 *  - Checkpoints ignore a stream that has a handle at either end. Such an *uncut* stream carries no
 *    checkpoint marks, and cannot delay a checkpoint or make it fail.
 *  - The sink owns no keys and accepts only direct sources. Its stage has no other local sink.
 *  - The sink stays attached when its node rejoins the cluster, although its streams break.
 *  - Streams from the same sending node are delivered one after another, in the order in which
 *    their sources attached (shuffle/data_path/sink_state.h).
 *  - Each sender has its own credit (credit.h), and the sink can leave gracefully (leave.h).
 *  - If the sink ends abnormally, its senders are told even after a flush (ends.h).
 *
 * Other nodes recognize a handle's sink by its number (SHUFFLE_SINK_HANDLE), and a handle's source
 * by the placement id in its OPEN (SHUFFLE_PLACEMENT_HANDLE). */
#pragma once

#include "shuffle/data_path/context.h"

/* Returns true and fills in `why` if the ATTACH must be refused: either it describes an invalid
 * handle, or a handle and another sink would read the same stage on this node. */
bool shuffle_handle_why_refused(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Returns the id of a live node that has a handle for the stage, or 0. */
uint64_t shuffle_handle_find_node(
        const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Sends the list of peers (ROSTER and PEERS) to a handle's sink if the list has changed. If the
 * client is not reading its socket, the update is postponed until it reads again. */
void shuffle_handle_update_peers(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Call this when the first records of `in` arrive. Aborts earlier streams from the same node whose
 * sources are gone, because `in` would otherwise wait forever for them to finish. */
void shuffle_handle_drop_predecessors(
        struct shuffle_streams *st, const struct shuffle_instream *in);
