/* Streaming programs on the library's real cores. Each has one thread and blocking sends. They
 * check these invariants:
 *
 *   - The messages of a pair arrive in order and at most once, and LOST precedes every hole.
 *     That includes a hole which a receiver leaves to its successor, unless the sender has exited.
 *   - Nothing of a paused sender is returned, and it gets no loan. Together with the first
 *     invariant, this makes every aligned cut consistent.
 *   - JOINED and LEFT alternate for each node.
 *   - An inbox stays within its bound.
 *   - Without faults there is no hole, no LOST and no RESET, no send gives up, and no flush
 *     fails. */
#pragma once

#include "tests/sim/peers/library.h"

enum streamer_shape {
    STREAMER_MESH, /* All send to all, and align their barriers in the recommended order. */
    STREAMER_EAGER_MESH, /* The same, but each program keeps sending after its barrier. */
    STREAMER_RING, /* Each sends several MiB to the next, and then passes on what it receives. */
    STREAMER_RELAY, /* The first sends without end, and each further program passes it on. */
    /* Each sends bursts, and passes on what it receives through a handle of a second stage. Most
     * records of a stage go to one node, as if a key were hot. */
    STREAMER_TWO_SHUFFLES,
    STREAMER_SHAPES,
};

enum streamer_phase {
    STREAMER_RUNNING,
    STREAMER_LEAVING,
    STREAMER_FLUSHING,
};

/* What a program knows about another node. */
struct streamer_peer {
    bool is_listed;
    bool is_paused;
    uint64_t credit_at_pause;
    bool has_no_hole; /* A message has arrived, and no LOST has followed it. */
    bool has_lost; /* LOST has arrived. */
};

/* A program's use of one handle. */
struct streamer {
    struct library *library; /* NULL while the program is not running. */
    enum streamer_phase phase;
    bool must_leave;
    uint64_t silent_until_us; /* The program makes no call before this time. */
    bool is_frozen; /* Its handle's thread does not run meanwhile either. */
    uint64_t work_ms; /* The time that it spends on each record that it receives. */
    uint64_t busy_until_us;
    uint64_t owed_records; /* It sends so many before it receives again. */
    uint64_t round;
    uint64_t bursts; /* The bursts of records that remain before this round's barrier. */
    bool has_sent_barrier;
    bool must_drain;
    uint64_t progress; /* Counts its complete cuts in a mesh, and otherwise its records. */
    struct streamer_peer peers[HANDLES_NODES_MAX + 1];
    /* The arguments of the call in progress. */
    struct peer_send sends[HANDLES_NODES_MAX];
    uint64_t barriers[HANDLES_NODES_MAX][3];
    uint8_t *record;
    struct weft_message message;
};

/* The programs of one stage. */
struct streamers {
    struct world *w;
    enum streamer_shape shape;
    bool has_faults;
    size_t record_bytes;
    uint64_t paced_percent; /* The chance that a new handle has WEFT_PEERS_PACE. */
    uint64_t hot_node;
    struct streamers *second; /* NULL, except in the first of two shuffles. */
    struct streamer programs[HANDLES_NODES_MAX + 1];
    /* The number of the latest message, indexed by the sending and the receiving node. */
    uint64_t sent[HANDLES_NODES_MAX + 1][HANDLES_NODES_MAX + 1];
    uint64_t received[HANDLES_NODES_MAX + 1][HANDLES_NODES_MAX + 1];
    /* The latest message of a sender that has exited or flushed, and so reports no earlier hole. */
    uint64_t excused[HANDLES_NODES_MAX + 1][HANDLES_NODES_MAX + 1];
    uint64_t records;
    uint64_t cuts;
    uint64_t losses;
    uint64_t loans; /* The messages that were taken from a queue with a loan. */
    uint64_t paced_records;
    uint64_t visited_records; /* The records that were taken from an inbox that visits had fed. */
    uint64_t overdrafts;
    uint64_t areas;
};

void streamer_start(struct streamers *all, uint64_t node);
void streamer_stop(struct streamers *all, uint64_t node, bool is_crash);

/* Lets a running program make up to `calls` calls. It may exit meanwhile. */
void streamer_step(struct streamers *all, uint64_t node, unsigned calls);
