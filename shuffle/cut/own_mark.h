/* Marks that the node sends to a committing sink by itself, without a cut.
 *
 * The client returns a MARK when all records before it are on disk, and when it has handled
 * the outcomes before it. The outcome of this one is always "aborted": its records belong to
 * the next epoch. A sink has at most one, and gets it only between two cuts. */
#pragma once

#include "shuffle/flow/context.h"

/* Sends the mark if that is possible now. Streams that have ended before it are shown when it
 * returns. */
bool shuffle_own_mark_send(struct shuffle_streams *st, struct shuffle_sink *sink);

/* True if the client has returned it now. */
bool shuffle_own_mark_echoed(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);
