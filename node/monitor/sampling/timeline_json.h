/* The timeline: the last 15 minutes of each stage's rates and backlog, the recent faults and
 * recoveries, and the recent joins, departures and crashes. Each node builds it from the samples
 * that it receives and from gossip, and keeps it only in memory.
 *
 * It holds the points of TIMELINE_STAGES_MAX stages, with 13 KiB for each. When it is full, a stage
 * that is not idle replaces the stage that has been idle for longest, if there is one. The events
 * cover all stages, and a new event replaces the oldest one. */
#pragma once

#include "node/monitor/programs/incidents_json.h"
#include "node/monitor/sampling/sample_json.h"

enum {
    TIMELINE_MS = 15 * 60 * 1000,
    TIMELINE_POINTS_MAX = TIMELINE_MS / SAMPLE_INTERVAL_MS,
    TIMELINE_STAGES_MAX = 64,
    TIMELINE_EVENTS_MAX = 64,
};

/* The rates are in records per second, and may be ROW_UNKNOWN. */
struct timeline_point {
    uint64_t at_ms;
    uint64_t rate_in;
    uint64_t rate_out;
    struct sample_figures figures;
};

struct timeline_series {
    char name[SHUFFLE_STAGE_MAX + 1];
    uint64_t active_ms; /* The time of the latest sample in which the stage was not idle, or 0. */
    size_t points_count; /* All points that were ever added. */
    struct timeline_point points[TIMELINE_POINTS_MAX]; /* A ring buffer. */
};

/* A change into, between or out of the fault states. A stage that is absent from a sample counts as
 * idle. */
struct timeline_event {
    uint64_t at_ms;
    enum monitor_state previous;
    struct sample_stage stage; /* The event owns its texts. */
};

enum timeline_node_change {
    TIMELINE_JOINED,
    TIMELINE_LEFT,
    TIMELINE_DIED,
    TIMELINE_CRASHED, /* A program on the node has crashed. */
};

struct timeline_node_event {
    int64_t at_ms; /* A crash may be older than this node's clock. */
    enum timeline_node_change kind;
    uint64_t node;
    /* Each of the following fields is empty or 0 if it is unknown or does not apply. */
    char name[NODE_PROGRAM_NAME_BYTES];
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t exit_code;
    uint64_t signal;
};

struct timeline {
    bool is_truncated; /* Some stage of the cluster is missing from the latest points. */
    struct timeline_series *series[TIMELINE_STAGES_MAX];
    size_t series_count;
    struct timeline_event events[TIMELINE_EVENTS_MAX]; /* A ring buffer. */
    size_t events_count; /* All events that were ever added. */
    struct timeline_node_event node_events[TIMELINE_EVENTS_MAX]; /* Newest first. */
    size_t node_events_count;
};

struct timeline *timeline_new(void);
void timeline_free(struct timeline *t);

/* Adds a sample. `before` is the previous sample, which must be older, or NULL. */
void timeline_add(struct timeline *t, const struct sample *before, const struct sample *sample);

/* Adds an event, unless the list is full of newer ones. An event with the same time, kind, node and
 * stage as a listed event replaces it, because an exit code can arrive later than its crash. */
void timeline_add_node_event(struct timeline *t, const struct timeline_node_event *event);

/* Returns the answer to the request `timeline`, which the caller frees. */
char *timeline_answer(const struct timeline *t, uint64_t now_ms);
