/* Converts a peer's messages for an ordinary sink. A peer sends barriers and loss notices as
 * special records called *envelopes* (shuffle/wire/peer_frames.h), which only other peers
 * understand. The node removes the envelopes, so that any sink can receive from a peer.
 * Blocks passed to these functions must contain well-formed records of format 1. */
#pragma once

#include "base/frames/block.h"

enum {
    SHUFFLE_GAP_REASON_BYTES = 256,
};

/* A sender's report that some of its messages may be missing. */
struct shuffle_gap {
    bool is_reported;
    char reason[SHUFFLE_GAP_REASON_BYTES]; /* The text is valid UTF-8, and may be empty. */
};

/* Counts the block's records up to and including the first LOST envelope. */
uint32_t shuffle_envelopes_count_to_gap(const struct block *block);

/* Replaces each RECORD envelope in the block with the record that it contains, and drops all other
 * envelopes, which may leave the block empty. Fills in `gap` if there is a LOST envelope. */
void shuffle_envelopes_unwrap(struct block *block, struct shuffle_gap *gap);
