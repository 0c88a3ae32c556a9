/* Marks that the node sends to an exactly-once sink on its own initiative, outside any cut.
 *
 * A client echoes a MARK only when all earlier records are on disk and all earlier outcomes are
 * handled, so the node can use one to wait for both. The outcome of such a mark is always
 * "aborted", which leaves its records to the next epoch. A sink has at most one of these marks,
 * and is sent it only between two cuts. */
#pragma once

#include "shuffle/data_path/context.h"

/* Sends the mark if that is possible now, and returns true if it did. The echo will prove that the
 * streams that have drained by now are published. */
bool shuffle_own_mark_send(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Handles an echo. Returns true if it belongs to the node's own mark. */
bool shuffle_own_mark_on_echo(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);
