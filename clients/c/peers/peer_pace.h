/* Pacing, which Flink calls buffer debloating: limits what lies ahead of a barrier to about 0.4
 * seconds of the receiving program's work.
 *
 * The program *works* from a receive that returns a record until a receive that returns none. After
 * each PEER_PACE_PERIOD_MS of work, the senders' *windows* are set to twice what the program has
 * taken in that time. Most of a window follows from its own sender's traffic. An eighth of the
 * total is divided equally, so that a sender which starts late catches up with the others. Within a
 * period, a window can only grow, as in TCP's slow start.
 *
 * A sender starts no record beyond its window. That is only advice, which must not cause a
 * deadlock: it lapses unless it is renewed (peer_link.h), and a sender ignores it while others wait
 * for that sender (peer_flow.h). Credit still bounds the memory (shuffle/peers/credit.h).
 *
 * This file is pure arithmetic. _peers/pace.py is the counterpart in Python. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    PEER_PACE_PERIOD_MS = 200,
};

/* The pace of one sender. All fields but the window are positions in the sender's bytes. */
struct peer_pace {
    uint64_t window_bytes; /* 0 in a handle without WEFT_PEERS_PACE. */
    uint64_t limit; /* The sender was told to wait here. 0 means that it must be told again. */
    uint64_t period_start; /* What the program had taken when the current period began. */
};

/* What the program has done in a period that has ended. */
struct peer_period {
    uint64_t worked_ms;
    uint64_t mean_bytes; /* The average amount that it has taken from a sender. */
};

/* Widens the window when the program has finished its work on everything up to `taken`. */
void peer_pace_grow(struct peer_pace *pace, uint64_t taken);

/* Sets the window at the end of a period. */
void peer_pace_resize(struct peer_pace *pace, uint64_t taken, struct peer_period period);

/* True if the sender's limit is wrong by a quarter of its window, and should be renewed. */
bool peer_pace_is_outdated(const struct peer_pace *pace, uint64_t taken);

/* Renews the limit, and returns the window for CREDIT, which counts from `credited`. */
uint32_t peer_pace_renew(struct peer_pace *pace, uint64_t taken, uint64_t credited);
