/* What the streams report about their stages, for `weft info`, the metrics and gossip. */
#pragma once

#include "shuffle/data_path/context.h"

/* Returns the number of the stage's sink if it belongs into `weft:sinks`, and otherwise 0. */
uint64_t shuffle_streams_published_number(const struct shuffle_streams *st, struct bytes name);

/* Lists the running local sinks of one delivery mode, sorted by stage, and returns their number.
 * The names are borrowed until the next call into the streams. Peers are left out, and so are sinks
 * with fixed partitions; see shuffle_streams_list_claims. */
size_t shuffle_streams_list_sinks(const struct shuffle_streams *st, bool commits,
        struct shuffle_member_sink sinks[], size_t sinks_max);

struct shuffle_stage_info {
    const struct shuffle_stage *stage;
    struct bytes name; /* borrowed until the next call into the streams */
    uint64_t sources; /* attached to this node */
    uint64_t sinks; /* programs that read the stage on this node */
    struct shuffle_wire_sinks placement; /* in force on this node; may be empty */
    uint32_t partitions; /* the number of fixed partitions, or 0 */
    const bool *is_held; /* for each partition, whether this node holds it; may be NULL if none */
    uint64_t records_in; /* from local sources */
    uint64_t bytes_in;
    uint64_t records_out; /* to the local sink */
    uint64_t bytes_out;
    uint64_t waiting_bytes; /* in spills, unsent frames and windows */
    uint64_t longest_without_credit_ms;
    uint64_t without_credit_ms; /* summed over all streams */
    uint64_t lost_records; /* unconfirmed records of failed local sources */
    /* The largest number of unacknowledged records in one outgoing stream. */
    uint64_t unconfirmed_records;
    uint64_t waits_for; /* the node at the other end of that stream, or 0 */
    const char *mode; /* "exactly-once", "at-most-once", or "" if no local program shows which */
    uint64_t last_commit_epoch; /* the latest epoch that committed local records, or 0 */
    uint64_t last_commit_ms; /* when this node learned of that commit */
    bool has_slow_sink; /* The local sink has repeatedly needed seconds to write to disk. */
};

/* Advances `info` to the next stage, in the order of their creation and with `laminar` last. Start
 * with `info->stage` set to NULL. Returns false after the last stage. */
bool shuffle_streams_next_stage(const struct shuffle_streams *st, struct shuffle_stage_info *info);

/* Counts of the records that the current local sources have sent to one node. */
struct shuffle_flow {
    uint64_t acked_records;
    uint64_t unacked_records;
};

struct shuffle_flow shuffle_streams_count_flow(const struct shuffle_streams *st, uint64_t node);

/* Returns the id of the stage's local at-most-once sink. Its number is 0 if there is no such sink
 * or it accepts no new streams. Sets `in_force` to the placement in force at the sink, which may be
 * empty. */
struct shuffle_sink_id shuffle_streams_find_sink(
        const struct shuffle_streams *st, struct bytes stage, struct shuffle_wire_sinks *in_force);

/* Returns how many sources have ended in the sink's run, apart from those counted by name. */
uint64_t shuffle_streams_count_ended(const struct shuffle_sink *sink);
