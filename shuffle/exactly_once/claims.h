/* Workers with fixed partitions: their claims, and the choice of the worker for each record.
 *
 * A worker that attaches with a partition joins its stage's sink on this node, and the sink claims
 * the partition from the cluster. The cluster answers with its table of holders:
 *
 *   attach ─► waiting ──the table names this sink──► active ──DONE──► (gone)
 *                │                                      │ exits, or the table names another holder
 *                ▼ exits or is refused                  ▼
 *             (gone)                 the sink is evicted, and its other workers attach again
 *
 * A waiting worker receives only STATE and FAIL. It takes no part in cuts, and has no influence on
 * the sink's credit or on the end of its run. A sink with partitions is not published in gossip, so
 * no leader can place it without owners.
 *
 * Three rules keep each record with its partition:
 *
 *   1. A sink never loses a partition; it ends instead. Its sources then resend all its uncommitted
 *      records under a placement with the new holders.
 *   2. A sink may gain a partition, and a source may learn of that first. A stream therefore waits
 *      at a record whose partition has no active worker. It never skips such a record.
 *   3. While a sink has only ever claimed one partition, every record belongs to that partition, so
 *      keys are neither stored nor hashed again. From the moment a second partition is claimed, and
 *      so before any source can send a record for it, all streams keep their keys. */
#pragma once

#include "shuffle/exactly_once/tables/partition_list.h"
#include "shuffle/sources_sinks/workers.h"

enum {
    SHUFFLE_CLAIMS_MAX = 1024, /* the most partitions that one node claims, over all stages */
};

/* The state of a worker with a fixed partition. */
struct shuffle_worker_claim {
    uint64_t attached_ms;
    /* What the worker reported about its run in ATTACH; see struct shuffle_sink_options. */
    bool has_since;
    uint64_t since;
    uint64_t ended; /* once the worker is active, this includes its suspended run */
    uint64_t reason_hash; /* identifies the reason for waiting that the worker was last sent */
    uint64_t next_status_ms; /* when that reason is repeated */
    uint64_t cut_records; /* delivered before the latest cut */
    uint64_t committed_records;
};

/* The partitions of one sink. The active worker of partition I is in slot I of the workers. */
struct shuffle_claims {
    uint32_t first; /* the partition that the sink claimed first */
    /* A partition stays held until the sink ends, even if its worker has finished earlier. */
    bool is_held[SHUFFLE_PARTITIONS_MAX];
};

/* --- for the node --- */

/* Replaces the table of partitions with a copy of `table`. Activates the workers whose claims were
 * granted, and ends the sinks that contradict the table. Call it before the outcome and the
 * placements of the same epoch, and count the named sources that have ended afterwards. */
void shuffle_streams_set_partitions(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_partitions *table);

/* Lists up to `max` partitions that local sinks hold or wait for, and returns their number. Each
 * holder is the claiming sink. PUBLISH_SINKS announces changes of the list. */
size_t shuffle_streams_list_claims(
        const struct shuffle_streams *st, struct shuffle_partition *out, size_t max);

/* Tells the workers that wait for the claim why it has not been granted. If the reason is a
 * refusal, it never will be, and they are disconnected. */
void shuffle_streams_explain_claim(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_partition *claim, const struct shuffle_reason *why);

/* --- for the streams --- */

/* Returns the sink's claims, or NULL if it has no partitions. */
static inline struct shuffle_claims *shuffle_claims_of(const struct shuffle_sink *sink)
{
    return sink->workers == NULL ? NULL : sink->workers->claims;
}

/* If a sink's client conflicts with the partitions of its stage, fills in `why` and returns
 * true. */
bool shuffle_claims_why_refused(const struct shuffle_streams *st,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Like shuffle_stage_why_no_epochs, but also reports a fixed partition that has no worker. */
bool shuffle_claims_why_stage_waits(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, struct shuffle_reason *why);

/* Claims the partition of a worker that has just joined its sink. */
void shuffle_claims_add(struct shuffle_streams *st, struct shuffle_worker *worker,
        const struct shuffle_wire_attach *attach);

/* Called before the sink sends MARK DRAIN. If the sink has never had a source, its run has ended
 * only because a worker has resumed an earlier job, and the other workers may be starting a new
 * one. These become inactive, and attach again when the sink has ended. */
void shuffle_claims_defer_unfinished(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Removes a worker that has finished its run (`is_done`) or has exited. This may free the sink. */
void shuffle_claims_remove(struct shuffle_streams *st, struct shuffle_worker *worker, bool is_done);

/* True if the sink can receive records under a placement that includes it: both have the same
 * number of partitions or none, and the sink holds the partitions that are sent to it. */
bool shuffle_claims_match(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_sinks *sinks);

/* Notes that the workers are being sent the mark of a cut, and appends the partitions that have
 * uncommitted records before the mark to `written`. */
void shuffle_claims_on_mark(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_partitions *written);

/* Notes that the records before the latest mark are committed. */
void shuffle_claims_on_commit(const struct shuffle_sink *sink);
