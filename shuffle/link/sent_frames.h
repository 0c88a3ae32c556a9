/* Loss estimation: how many frames were lost when a connection to a LaminarDB node broke.
 *
 * LaminarDB does not acknowledge frames. However, the kernel reports how many written bytes are
 * unsent and how many are unacknowledged by TCP. To convert those bytes into frames, the link
 * records a *mark* after each write: the total bytes and frames written so far. The latest
 * SHUFFLE_SENT_MARKS marks are kept, at least SHUFFLE_SENT_STEP_BYTES apart. The frame count of a
 * mark is a range, because a write may end inside a block that contains several frames. A partly
 * sent frame counts as lost. */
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
    struct shuffle_sent_mark marks[SHUFFLE_SENT_MARKS]; /* the oldest first */
    size_t count;
    uint64_t unsent_bytes; /* the kernel's count when the connection ended */
    uint64_t unacked_bytes;
    bool has_kernel_counts; /* `unsent_bytes` and `unacked_bytes` are set */
};

/* Records the link's totals after a write. `frames` includes the frames still queued in `out`. */
void shuffle_sent_note(
        struct shuffle_sent *sent, uint64_t bytes, uint64_t frames, const struct outbox *out);

/* Returns a lower bound on how many of the link's `frames` were not sent completely. */
uint64_t shuffle_sent_unsent(const struct shuffle_sent *sent, uint64_t frames);

/* Returns an upper bound on how many of the link's `frames` were not acknowledged, or UINT64_MAX
 * if that is unknown. */
uint64_t shuffle_sent_unacked(const struct shuffle_sent *sent, uint64_t frames);
