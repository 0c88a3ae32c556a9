/* Pacing, which Flink calls buffer debloating. It limits the data queued ahead of a barrier to
 * about 0.4 seconds of the receiving program's work.
 *
 * The program is *working* from the time that a receive returns a record until a receive returns no
 * record. Each sender has a *window*, which limits its unread bytes. After each PEER_PACE_PERIOD_MS
 * of work, the windows are resized to add up to twice the bytes consumed in that period. Seven
 * eighths of this total are divided in proportion to each sender's traffic. The rest is divided
 * equally, so that a new sender can catch up. Within a period, a window can only grow, as in TCP's
 * slow start.
 *
 * A sender does not start a new record once it has filled its window. To prevent deadlocks, this
 * limit is only advisory. It expires unless the receiver renews it (peer_link.h), and deadlock
 * avoidance may override it (peer_flow.h). Credit is the hard limit on memory
 * (shuffle/peers/credit.h).
 *
 * This file is pure arithmetic. _peers/pace.py is the counterpart in Python. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PEER_PACE_PERIOD_MS = 200,
};

/* The pacing state of one sender. `limit` and `period_start` are byte offsets in its data. */
struct peer_pace {
    uint64_t window_bytes; /* 0 in a handle without WEFT_PEERS_PACE. */
    /* The latest limit that was sent to the sender, or 0 if a new limit must be sent. */
    uint64_t limit;
    uint64_t period_start; /* The bytes that the program had consumed when this period began. */
};

struct peer_period {
    uint64_t worked_ms;
    uint64_t mean_bytes; /* The bytes consumed in the period, averaged over the senders. */
};

/* Grows the window to twice the bytes consumed so far in this period. The program must have
 * finished processing everything up to the offset `taken`. */
void peer_pace_grow(struct peer_pace *pace, uint64_t taken);

/* Sets the window at the end of a period. */
void peer_pace_resize(struct peer_pace *pace, uint64_t taken, struct peer_period period);

/* True if the limit should be renewed, because it differs from `taken + window_bytes` by more than
 * a quarter of the window. */
bool peer_pace_is_outdated(const struct peer_pace *pace, uint64_t taken);

/* Moves the limit to one window past `taken`. Returns the limit relative to the offset `credited`,
 * which is how CREDIT encodes it. */
uint32_t peer_pace_renew(struct peer_pace *pace, uint64_t taken, uint64_t credited);
