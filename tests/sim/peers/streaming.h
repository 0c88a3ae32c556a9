/* The programs of streamers.h under random leaves and faults. Half of the trials have only leaves
 * and reconnections, and must lose nothing. After the last event, every program must make progress,
 * and then all must be able to leave. None, half or all of the handles are paced, and the consumers
 * change their speed before each event. */
#pragma once

#include "tests/sim/peers/counter_watch.h"
#include "tests/sim/peers/streamers.h"

enum {
    STREAMING_LIMIT_MS = 90000, /* A silent connection is replaced only after 30 seconds. */
};

enum streaming_event {
    STREAMING_LEAVE,
    STREAMING_SILENCE,
    STREAMING_RECONNECT, /* This is the last of the events that lose nothing. */
    STREAMING_CRASH,
    STREAMING_KILL,
    STREAMING_STOP,
    STREAMING_SPLIT, /* This is the last of the faults. */
    STREAMING_UNREAD_DEATHS,
    STREAMING_RECORDS,
    STREAMING_CUTS,
    STREAMING_LOSSES,
    STREAMING_LOANS,
    STREAMING_PACED,
    STREAMING_VISITED,
    STREAMING_OVERDRAFTS,
    STREAMING_AREAS,
    STREAMING_EVENTS,
};

extern const char *const streaming_event_names[STREAMING_EVENTS];

struct streaming {
    struct node_options settings;
    struct streamers all;
    struct streamers second; /* The second stage of STREAMER_TWO_SHUFFLES. */
    struct counter_watch counters;
    uint64_t slow_node;
    uint64_t stopping_node; /* It has had SIGTERM, or is 0. */
    bool is_ending; /* Programs that exit are no longer restarted. */
    uint64_t counts[STREAMING_EVENTS];
    uint64_t recovery_ms;
};

/* Chooses a shape, and a cluster of 2 to `nodes_max` nodes. The result refers to `t`. */
struct world_options streaming_choose(struct streaming *t, struct prng *chance, size_t nodes_max);

/* Causes this many events in a world with those options, and frees the world. */
void streaming_run(struct streaming *t, struct world *w, size_t events);
