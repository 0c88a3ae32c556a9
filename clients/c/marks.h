/* The latest checkpoint marks of a source or sink.
 *
 * The oldest mark is dropped when there are MARKS_MAX; its outcome is no longer
 * expected then. A mark stays after its outcome, because an outcome may arrive twice
 * (unknown, then known). */
#pragma once

#include "shuffle/wire/wire.h"

enum {
    MARKS_MAX = 16,
};

struct mark {
    struct shuffle_wire_mark wire; /* as received from the node */
    bool is_echoed; /* a sink has sent it back to the node */
};

struct marks {
    struct mark items[MARKS_MAX]; /* oldest first */
    size_t count;
};

void marks_add(struct marks *marks, const struct shuffle_wire_mark *wire);

/* Returns the mark of this checkpoint, or NULL. */
const struct mark *marks_find(const struct marks *marks, uint64_t cut_id);

/* Returns the oldest mark that has not been echoed, provided that at most `acked` records precede
 * it. Otherwise returns NULL. */
struct mark *marks_next_to_echo(struct marks *marks, uint64_t acked);
