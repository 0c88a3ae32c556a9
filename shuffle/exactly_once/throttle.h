/* Throttling of slow exactly-once sinks, so that other stages do not have to wait for them.
 *
 * A sink that was late for a cut must write its backlog before it takes part in another. In the
 * meantime its sources pause, and its stage is blocked (blocked.h), so that epochs skip it.
 *
 *   state     the sink                             next state
 *   PROMPT    takes part in every cut              EMPTYING when it is late for a cut
 *   EMPTYING  writes the records that have come    SYNCING when all are written
 *   SYNCING   syncs them to disk, for an own mark  READY, or PROMPT if that was quick
 *   READY     has nothing left to write            FILLING when it is sent the next cut's MARK
 *   FILLING   receives records for one second      EMPTYING, or PROMPT if it received none
 *
 * An *own mark* is a MARK that the node sends between two cuts, at most one at a time. A client
 * echoes a MARK only when all earlier records are on disk and all earlier outcomes are handled, so
 * the node can use one to wait for both. Its outcome is always "aborted", which leaves its records
 * to the next epoch.
 *
 * Some programs take a long time for every mark, even without new records. The leader cuts
 * their stages less often (commit/policy/proposal.h).
 *
 * A sink that stays in EMPTYING or SYNCING for almost `align_timeout` is evicted. A frozen sink
 * cannot be told from one that waits for a slow disk, so the node remembers that a sink of the
 * stage was evicted or has needed seconds for a mark. Until the stage's sink commits records
 * quickly again, it is given a minute. So is every sink while the node's own disk is slow. */
#pragma once

#include "shuffle/data_path/context.h"

/* Called when the sink has not written its part of the running cut in time. */
void shuffle_throttle_on_sink_late(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Returns how long the sink may take for a mark before it is evicted. */
uint64_t shuffle_throttle_patience_ms(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* True if a cut would have to wait for the sink. */
bool shuffle_throttle_is_blocking(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Called when the client is sent the MARK of a cut. */
void shuffle_throttle_on_mark_sent(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Sends the node's own mark if that is possible now, and returns true if it did. The echo will also
 * prove that the streams that have drained by now are published. */
bool shuffle_throttle_send_own_mark(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Handles the echo of any mark. Returns false if that mark was never sent. */
bool shuffle_throttle_on_echo(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);

/* Advances the states that end after a time, evicts sinks that are stuck, and passes a changed
 * commit interval on to the sources. Called at the end of each turn. */
void shuffle_throttle_end_turn(struct shuffle_streams *st);
