/* Pacing, which Flink calls buffer debloating. It limits the data queued ahead of a barrier to
 * about 0.4 seconds of the receiving program's work.
 *
 * *Work* is all time outside a waiting receive. A *period* ends at the first receive after
 * PEER_PACE_PERIOD_MS of work. Each sender has two *windows*, which limit its unread records and
 * its unread bytes, because the work may depend on either. At the end of a period, the windows are
 * resized to add up to what the program has taken, times the *target*, divided by the length of the
 * period. Seven eighths of this total are divided in proportion to each sender's traffic. The rest
 * is divided equally, so that a new sender can catch up. Within a period, the windows grow whenever
 * the program runs out of records, as in TCP's slow start.
 *
 * The target is 0.4 seconds, or three times the *fixed cost* if that is longer. The fixed cost is
 * the part of a period that a smaller window does not shorten, such as a bulk write or a timer.
 * Without this rule, the batches of such a program would shrink to one record.
 *
 * A sender does not start a new record once it has filled a window. To prevent deadlocks, this
 * limit is only advisory. It expires unless the receiver renews it (peer_link.h), and deadlock
 * avoidance may override it (peer_flow.h). Credit is the hard limit on memory
 * (shuffle/peers/credit.h).
 *
 * This file is pure arithmetic. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PEER_PACE_PERIOD_MS = 100,
    PEER_PACE_WINDOW_MAX = 64 << 20,
};

/* One window of one sender. All fields count either records or bytes. */
struct peer_pace {
    uint64_t window; /* 0 in a handle without WEFT_PEERS_PACE. */
    uint64_t limit; /* The latest limit that was sent to the sender, or 0 if it has none. */
    uint64_t period_start; /* What the program had taken when this period began. */
};

struct peer_period {
    uint64_t worked_ms;
    uint64_t taken; /* The records or bytes of all senders. */
};

/* A handle's estimate of the fixed cost. Initialize this with zeros. */
struct peer_pace_cost {
    uint64_t fixed_ms;
    struct peer_period earlier; /* The period with which later ones are compared. */
    unsigned age; /* The number of periods since `earlier`. */
};

/* Updates the estimate with a period of at least one record, and returns the target. `can_double`
 * means that the senders' credit would allow twice as much. */
uint64_t peer_pace_target_ms(
        struct peer_pace_cost *cost, struct peer_period period, bool can_double);

/* Grows the window to twice what was taken so far in this period. The program must have finished
 * processing everything up to `taken`. */
void peer_pace_grow(struct peer_pace *pace, uint64_t taken);

/* Sets the window at the end of a period. `is_held` means that the sender is at its limit. */
void peer_pace_resize(struct peer_pace *pace, uint64_t taken, struct peer_period period,
        size_t senders, uint64_t target_ms, bool is_held);

/* True if the limit should be renewed, because it is far from `taken + window`. */
bool peer_pace_is_outdated(const struct peer_pace *pace, uint64_t taken);
