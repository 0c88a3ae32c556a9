/* Peers that all send to each other under random faults, beside periodic checkpoints. In addition
 * to the invariants of handles.h, this checks:
 *
 *   - Two *healthy* nodes, which no fault strikes or separates, lose no stream between them, even
 *     if their programs stop reading for a while.
 *   - After the last fault, every peer lists all peers and reaches each of them, every gap has been
 *     reported, and no stream is left over. */
#pragma once

#include "tests/sim/peers/handles.h"

enum {
    PEER_RECOVERY_MS = 45000, /* A silent connection is replaced only after 30 seconds. */
};

enum peer_event {
    PEER_CRASH,
    PEER_LEAVE,
    PEER_KILL,
    PEER_STOP,
    PEER_PAUSE,
    PEER_SPLIT,
    PEER_MOVE,
    PEER_RECONNECT,
    PEER_SILENCE, /* This is the last of the faults. */
    PEER_RECORDS,
    PEER_BARRIERS,
    PEER_LOSSES,
    PEER_CHECKPOINTS,
    PEER_EVENTS,
};

extern const char *const peer_event_names[PEER_EVENTS];

struct peer_faults {
    struct node_options settings;
    uint64_t first_healthy; /* This node and the next one are healthy. */
    uint64_t ordinary; /* The node that has an ordinary sink instead of a handle, or 0. */
    struct handles all;
    uint64_t counts[PEER_EVENTS];
    uint64_t
            recovery_ms; /* The time after the last fault until all peers had reached each other. */
};

/* Chooses a cluster of 3 to `nodes_max` nodes. The result refers to `f`. */
struct world_options peer_faults_choose(
        struct peer_faults *f, struct prng *chance, size_t nodes_max);

/* Causes this many faults in a world with those options, and frees the world. */
void peer_faults_run(struct peer_faults *f, struct world *w, size_t faults);
