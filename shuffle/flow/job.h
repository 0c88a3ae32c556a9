/* Termination detection for jobs: a job succeeds only if every source that began in it has finished.
 *
 * A job is the run of an exactly-once sink that waits for a number of sources. A source has begun
 * in it once it has a stream to one of its sinks. The next cut records that in the decided state
 * (shuffle/state/unfinished.h), so it outlasts any sink or node. A source may be lost before that
 * cut, so each node also keeps a table of the losses that its own sinks have seen.
 *
 * When a sink has no open stream, each source of its job that is still in one of these tables has
 * this effect:
 *
 *   with a name            The job waits until that name has ended.
 *   with a forgotten name  The job fails, unless the name is used again before the job ends.
 *   without a name         The job fails, and the source counts as ended.
 *
 * A source that has finished with the position SHUFFLE_INCOMPLETE_POSITION also fails the job. */
#pragma once

#include "shuffle/flow/sink_state.h"
#include "shuffle/state/name_list.h"

/* Adds the notes about the sink's sources to the names of a cut. */
void shuffle_job_add_notes(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        uint64_t cut_id, struct shuffle_names *list);

/* Remembers that the source of an open stream was lost. */
void shuffle_job_on_source_lost(struct shuffle_streams *st, const struct shuffle_instream *in);

/* Called after each epoch, which may have changed the tables. */
void shuffle_job_on_epoch(struct shuffle_streams *st);

/* True if the stage has an unnamed source that has neither finished nor been lost at this node. */
bool shuffle_job_may_have_running_source(
        const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* Updates `sink->job`, and counts the lost sources as ended. */
void shuffle_job_review(struct shuffle_streams *st, struct shuffle_sink *sink);

/* If the job waits because of a named source, fills in `why` and returns true. */
bool shuffle_job_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why);

/* Tells the client if its job has failed. Call this just before the end of its input. */
void shuffle_job_report_failure(struct shuffle_streams *st, const struct shuffle_sink *sink);
