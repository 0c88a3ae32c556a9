/* Checkpoint coverage: which at-most-once sources a committed checkpoint covers.
 *
 * Programs save their state at a checkpoint's MARK. But a checkpoint also commits without the sinks
 * of a suspended node, and without sinks that have exited. It therefore covers a source only if
 * every sink that has records of that source takes part. Any other source is told that the
 * checkpoint was aborted, and keeps running.
 *
 * A sink that has left the source's placement receives no further records, so it is needed only
 * until it has taken part in one committed checkpoint. Normally that is the checkpoint that removed
 * it. If it exits before that, no later checkpoint covers the source. */
#pragma once

#include "shuffle/data_path/context.h"

/* Notes the sources that the running checkpoint will not cover. Their streams must be marked. */
void shuffle_coverage_on_cut(struct shuffle_streams *st);

/* Sends the outcome to the source's client like shuffle_cut_notify_source, but reports a commit
 * that does not cover the source as an abort. Call this before the cut ends. */
void shuffle_coverage_notify_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_outcome *outcome, bool is_for_all);
