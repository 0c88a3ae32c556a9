/* Spare sinks: a sink that joins a running job takes no keys from the job's other sinks.
 *
 * A *spare* sink has SHUFFLE_SINK_SPARE in its number. It joins the placement like any other sink,
 * so it sees the sources end or fail, and exits with the job's result. It owns no vnodes, unless
 * the placement has only spare sinks (shuffle/tables/key_owners.h).
 *
 * The keys of a job are *in use* once one of its sinks has received a record. That sink's node then
 * publishes the placement, as the node of an at-most-once source does. A new sink of a job becomes
 * spare when it sees a published placement that lacks it. Gossip takes time, so each delivery mode
 * has a rule that keeps the sink out until then:
 *
 *   at-most-once  The sink does not offer itself to checkpoints. Between two sources, the sinks
 *                 that have received records keep their placement in force.
 *   exactly-once  The sink has SHUFFLE_SINK_NEW in its number, and a sink that has received records
 *                 fails each cut that would add it.
 *
 * A sink that resumes its part in a job is not new, and gets its keys back. The workers that share
 * one sink follow the same rule (shares.h). */
#pragma once

#include "shuffle/data_path/sink_state.h"

/* A worker asks for a number if it attaches again, or resumes the run of its directory. */
static inline bool shuffle_spare_is_resumed_by(const struct shuffle_wire_attach *attach)
{
    return attach->options.number != 0;
}

/* Returns the bits that the number of a new sink gets. */
uint64_t shuffle_spare_begin(struct shuffle_sink *sink, const struct shuffle_wire_attach *attach);

/* Notes how a sink that leaves has used its keys, in case its successor resumes it. */
void shuffle_spare_end(const struct shuffle_sink *sink);

/* Publishes the sink's placement while its keys are in use, and withdraws it afterwards. */
void shuffle_spare_publish(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Returns whether the sink must be spare from now on. */
bool shuffle_spare_is_required(const struct shuffle_streams *st, struct shuffle_sink *sink);

/* True if a checkpoint may put this at-most-once sink into a placement. */
bool shuffle_spare_may_offer(const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if the placement would move keys from this exactly-once sink to a new sink of a job. */
bool shuffle_spare_adds_new_sink(
        const struct shuffle_sink *sink, const struct shuffle_wire_sinks *next);

/* True if the sink is in a placement but has no keys. */
bool shuffle_spare_lacks_keys(const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* If a running sink has no keys, fills in `why` and returns true. */
bool shuffle_spare_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why);

/* Describes the wait of a sink or worker that has no keys. Returns true. */
bool shuffle_spare_explain(const struct shuffle_sink *sink, struct shuffle_reason *why);
