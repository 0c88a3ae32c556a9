/* What the streams report about their stages, for `weft info`, the metrics and gossip. */
#pragma once

#include "shuffle/flow/context.h"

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

/* The stage's plain sink here, with number 0 if it takes no new streams; and the placement
 * in force there, or none. */
struct shuffle_sink_id shuffle_streams_sink(
        const struct shuffle_streams *st, struct bytes stage, struct shuffle_wire_sinks *in_force);
