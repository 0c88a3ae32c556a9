/* Loss estimation: how many frames were lost when a connection without application-level
 * acknowledgements broke.
 *
 * A LaminarDB peer acknowledges nothing. When its connection breaks, the kernel still knows how
 * many written bytes were not sent, and how many TCP has not acknowledged. To convert bytes into
 * frames, each write stores a sample, called a mark, with the number of bytes and frames so far.
 * The latest SHUFFLE_SENT_MARKS marks are kept, at least SHUFFLE_SENT_STEP_BYTES apart. A mark
 * stores its frame count as a range, because a write may end inside a block of several frames. A
 * frame that was sent in part counts as lost. */
#pragma once

#include "base/frames/outbox.h"

enum {
    SHUFFLE_SENT_MARKS = 64,
    SHUFFLE_SENT_STEP_BYTES = 16 * 1024,
};

struct shuffle_sent_mark {
    uint64_t bytes; /* written since the connection started */
    uint64_t frames_min; /* lower bound on the frames that end within `bytes` */
    uint64_t frames_max; /* upper bound on the frames that end within `bytes` */
};

struct shuffle_sent {
    struct shuffle_sent_mark marks[SHUFFLE_SENT_MARKS]; /* a ring */
    size_t first;
    size_t count;
    uint64_t unsent_bytes; /* As reported by the kernel when the connection ended. */
    uint64_t unacked_bytes;
    bool has_kernel_counts; /* `unsent_bytes` and `unacked_bytes` are set */
};

/* Records the link's totals after a write. `frames` includes the frames that are still queued in
 * `out`. */
void shuffle_sent_note(
        struct shuffle_sent *sent, uint64_t bytes, uint64_t frames, const struct outbox *out);

/* Returns a lower bound on how many of the link's `frames` were not sent completely. */
uint64_t shuffle_sent_unsent(const struct shuffle_sent *sent, uint64_t frames);

/* Returns an upper bound on how many of the link's `frames` were not acknowledged, or UINT64_MAX
 * if that is unknown. */
uint64_t shuffle_sent_unacked(const struct shuffle_sent *sent, uint64_t frames);
