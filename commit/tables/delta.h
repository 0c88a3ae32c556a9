/* Delta encoding: a text as pieces that are new, and pieces that are copied from an earlier text.
 *
 * Consecutive Paxos values are nearly equal, but can be long, because each lists all stages that
 * its cut leaves out. The journal therefore stores only what is new in each value:
 *
 *   size of the text   u32
 *   until the text is complete:
 *     new bytes        u32 size, and the bytes
 *     copied bytes     u32 offset in the base, u32 size
 *
 * Numbers are little-endian. Like rsync, the encoder looks for blocks of the base at every offset
 * of the text. It needs time in proportion to the sizes of both, and allocates nothing. */
#pragma once

#include "base/reader.h"
#include "base/writer.h"

enum {
    /* A delta is at most this much longer than its text. */
    COMMIT_DELTA_OVERHEAD_BYTES = 16,
};

void commit_delta_encode(struct bytes base, struct bytes text, struct writer *w);

/* Reads one delta, and appends its text to `text`. Returns false if the delta is malformed or the
 * text does not fit. */
bool commit_delta_decode(struct bytes base, struct reader *r, struct writer *text);
