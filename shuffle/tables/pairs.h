/* Statistics about the local peer of a stage and each other peer: waits for credit or barriers, and
 * losses. They outlast the streams, which a flush or a failure ends. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SHUFFLE_PAIRS_MAX = 128, /* A full table evicts its least recently used entry. */
    SHUFFLE_PAIR_PERIOD_MS = 5000,
};

struct shuffle_pair {
    uint64_t node;
    uint64_t touched_ms;
    uint64_t period;
    uint64_t waited_ms[2]; /* The waits for that peer in `period`, and in the one before. */
    uint64_t lost_messages; /* These were sent to that peer, and never acknowledged. */
    uint64_t lost_ms; /* The time of the latest such loss. */
    uint64_t published_messages; /* The part of `lost_messages` that the node has published. */
    uint64_t gaps; /* Counts the streams from that peer that have broken. */

    /* The counts in the node's latest warning, and the earliest time for its next one. */
    uint64_t logged_messages;
    uint64_t logged_gaps;
    uint64_t next_log_ms;
};

/* Initialize this with zeros. Its owner frees `items`. */
struct shuffle_pairs {
    struct shuffle_pair *items;
    size_t count;
};

/* Returns the entry of a peer, or NULL. */
struct shuffle_pair *shuffle_pairs_find(const struct shuffle_pairs *all, uint64_t node);

/* Finds or adds the entry of a peer. It is valid until the next call. */
struct shuffle_pair *shuffle_pairs_touch(struct shuffle_pairs *all, uint64_t node, uint64_t now_ms);

/* Adds a wait that ends now. */
void shuffle_pair_add_wait(struct shuffle_pair *pair, uint64_t now_ms, uint64_t for_ms);

/* Returns the share of the last five to ten seconds that was spent waiting, including a wait that
 * has lasted `waiting_ms` so far. */
uint64_t shuffle_pair_wait_percent(struct shuffle_pair pair, uint64_t now_ms, uint64_t waiting_ms);
