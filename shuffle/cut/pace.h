/* Slow sinks of committing stages, for which other stages should not wait.
 *
 * A sink that was late for a cut writes its records before the next one. Meanwhile its
 * sources pause, and its stage is blocked (shuffle/cut/blocked.h), so that epochs leave it
 * out.
 *
 *   PROMPT    takes part in every cut                     late ─► EMPTYING
 *   EMPTYING  writes the records that have arrived        all written ─► SYNCING
 *   SYNCING   has a mark without a cut, and so puts       returned ─► READY; soon: PROMPT
 *             them on disk (shuffle/cut/own_mark.h)
 *   READY     has nothing to write for the next cut       its MARK ─► FILLING
 *   FILLING   gets records, for as long as it has         ─► EMPTYING; without any: PROMPT
 *             written before
 *
 * Some programs need long for each mark, even without new records. Then SYNCING leads back to
 * FILLING until it is their turn again, so that others wait for a fifth of the time at most.
 * A client that does not get on for nearly `align_timeout` is left out. */
#pragma once

#include "shuffle/flow/context.h"

/* The sink has not written its part of the running cut in time. */
void shuffle_pace_late(struct shuffle_streams *st, struct shuffle_sink *sink);

/* True if a cut would have to wait for the sink. */
bool shuffle_pace_blocks(const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* The client gets the MARK of a cut. */
void shuffle_pace_marked(struct shuffle_streams *st, struct shuffle_sink *sink);

/* The client has returned the MARK of the running cut. */
void shuffle_pace_echoed(struct shuffle_streams *st, struct shuffle_sink *sink);

/* The client has returned the mark of the node. */
void shuffle_pace_written(struct shuffle_streams *st, struct shuffle_sink *sink);

/* End of a turn. */
void shuffle_pace_flush(struct shuffle_streams *st);
