/* A stage as this node sees it: its local sink, its counters, and what `weft
 * info` and the gossip KV report of it.
 *
 * A stage is created when the first client attaches to it here. Its counters
 * outlive its clients. At SHUFFLE_STAGES_MAX stages, a new one replaces the
 * oldest that has no client. */
#pragma once

#include "shuffle/state/members.h"

enum {
    SHUFFLE_STAGES_MAX = 1024,
    SHUFFLE_STAGE_BUCKETS = 256,
};

struct shuffle_sink;
struct shuffle_source;
struct shuffle_streams;

struct shuffle_stage {
    struct shuffle_stage *next;
    struct shuffle_stage *next_in_bucket;
    char name[SHUFFLE_STAGE_MAX + 1];
    struct shuffle_sink *sink; /* the local one, or NULL */
    struct shuffle_source *sources; /* attached here, the latest first */
    uint32_t sources_count;
    uint32_t established_count; /* of them */
    size_t kept_bytes; /* of its blocks that are sent and may be sent again */
    uint64_t records_in;
    uint64_t bytes_in;
    uint64_t records_out;
    uint64_t bytes_out;
    uint64_t longest_without_credit_ms;
    uint64_t without_credit_ms; /* of all streams, once each has credit again */
    uint64_t lost_records; /* of failed sources, not acked */
    /* A committing sink that was left out and attaches again goes on with its count. */
    uint64_t left_ended; /* sources that had ended */
    uint32_t left_want;
    uint64_t left_ms; /* when it was left out, plus 1; 0 = it has attached */
};

/* NULL when no client has used it here. */
struct shuffle_stage *shuffle_stage_find(const struct shuffle_streams *st, struct bytes name);

/* Makes a new stage known by its name. */
void shuffle_stage_add(struct shuffle_streams *st, struct shuffle_stage *stage);

/* Finds or creates the stage. */
struct shuffle_stage *shuffle_stage_of(struct shuffle_streams *st, struct bytes name);

void shuffle_stage_close_all(struct shuffle_streams *st);

/* The entries of `weft:sinks`, or of `weft:commits`, by ascending name; returns their
 * number. The names are borrowed until the next verb. */
size_t shuffle_streams_sinks(const struct shuffle_streams *st, bool commits,
        struct shuffle_member_sink sinks[], size_t sinks_max);

struct shuffle_stage_info {
    const struct shuffle_stage *stage;
    struct bytes name; /* borrowed until the next verb */
    size_t sources; /* here */
    size_t sinks; /* here; several may share a committing one */
    struct shuffle_wire_sinks placement; /* in force here; empty if none */
    uint64_t records_in; /* from local sources */
    uint64_t bytes_in;
    uint64_t records_out; /* to the local sink */
    uint64_t bytes_out;
    uint64_t waiting_bytes; /* packed or in windows, not yet handed on */
    uint64_t longest_without_credit_ms;
    uint64_t without_credit_ms; /* in total, of all streams */
    uint64_t lost_records; /* of failed local sources */
    uint64_t unconfirmed_records; /* of local sources, by the sink below */
    uint64_t waits_for; /* the sink node with the most of them; 0 = none */
};

/* Moves on to the next stage, in order of their creation, then `laminar`; from NULL to the
 * first. False beyond the last. */
bool shuffle_streams_next_stage(const struct shuffle_streams *st, struct shuffle_stage_info *info);

/* Records that present local sources have sent to the peer. */
struct shuffle_flow {
    uint64_t acked_records;
    uint64_t unacked_records;
};

struct shuffle_flow shuffle_streams_flow(const struct shuffle_streams *st, uint64_t peer);
