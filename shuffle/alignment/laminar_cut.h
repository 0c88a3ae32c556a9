/* Checkpoints of the stage `laminar`, whose nodes send barriers but no marks.
 *
 * A LaminarDB node sends its Barrier between its VnodeData frames, so whatever precedes the Barrier
 * on that link is before the cut. After the Barrier, the link is not read (LINK_HOLD) until this
 * node is aligned or the attempt ends. Records that the same read had already brought are kept with
 * the link. The node waits only for remotes with an open link that has brought VnodeData.
 *
 * The Barrier carries the announced number and epoch, which a LaminarDB leader may reuse after a
 * failed attempt. A Barrier that matches no announced or committed cut therefore holds its link
 * until a cut is announced, or for `align_timeout`.
 *
 * The sink is sent a MARK like any other sink. A source is sent a MARK with the number of records
 * that the connection pool has accepted, all of which precede our own Barrier. */
#pragma once

#include "shuffle/sources_sinks/laminar.h"

/* Handles a Barrier from a LaminarDB node, and holds its link unless the Barrier is late. */
void shuffle_laminar_on_barrier(struct shuffle_streams *st, uint32_t link, uint64_t node,
        const struct shuffle_wire_barrier *barrier);

/* Handles the end of an incoming link. */
void shuffle_laminar_on_link_down(struct shuffle_streams *st, uint32_t link);

/* Sends the sources the announced cut's MARK. */
void shuffle_laminar_mark_sources(struct shuffle_streams *st);

/* Resumes reading held links, and queues their records. `announced` selects the links that are held
 * for the announced cut, and `others` selects the rest. */
void shuffle_laminar_release(struct shuffle_streams *st, bool announced, bool others);

/* Iterates over the links whose Barrier the cut still waits for. Pass NULL to get the first.
 * Returns NULL after the last. */
const struct shuffle_laminar_link *shuffle_laminar_next_blocker(
        const struct shuffle_streams *st, const struct shuffle_laminar_link *after);

/* Releases links that were held for `align_timeout`. */
void shuffle_laminar_expire(struct shuffle_streams *st);

/* Returns the bytes of the records that wait after a cut. */
uint64_t shuffle_laminar_count_parked_bytes(const struct shuffle_streams *st);
