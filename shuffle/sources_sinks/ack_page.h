/* The node's side of a handle's acknowledgements in shared memory (struct shuffle_ack_page).
 *
 * The node reads the page only when somebody waits for an acknowledgement, when the handle's
 * streams end, and at most SHUFFLE_POSTPONE_MS after a delivery. The program can write anything to
 * the page, so a number that GRANT could not contain is ignored. All functions accept a sink that
 * has no page. */
#pragma once

#include "shuffle/data_path/context.h"
#include "shuffle/data_path/sink_state.h"

/* Offers a page to the handle, unless it has one or the node has no shared memory. */
void shuffle_ack_page_offer(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Applies the acknowledgement that the page contains. */
void shuffle_ack_page_read(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Call this after a delivery. If the acknowledgement `is_awaited`, the node reads the page, and
 * makes the handle send GRANT for the remaining records. Otherwise the timer does that later. */
void shuffle_ack_page_review(
        struct shuffle_streams *st, struct shuffle_sink *sink, bool is_awaited);
