/* Bookkeeping of barriers in streams.
 *
 * MARK is a cut's barrier in one stream: it has the number of the stream's
 * records that come before the cut. An incoming stream remembers the latest one.
 * Two small tables follow those of the local clients:
 *
 *   shuffle_pending_outcomes  of a client: cuts whose MARK it got, and whose
 *                             OUTCOME it must still receive
 *   shuffle_pending_echoes    of a sink: MARKs that it must still send back, in
 *                             order
 *
 * Both hold SHUFFLE_PENDING_MAX entries. A client that got more MARKs without an
 * outcome receives no OUTCOME for the oldest. A sink that owes as many echoes
 * gets no further MARK until it has sent one. */
#pragma once

#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_PENDING_MAX = 8,
};

struct shuffle_mark {
    uint64_t checkpoint; /* 0: the stream has none */
    uint64_t epoch;
    uint64_t next; /* records before the cut */
    bool is_final; /* no others will follow */
};

struct shuffle_pending_outcomes {
    uint64_t checkpoints[SHUFFLE_PENDING_MAX]; /* the oldest first */
    size_t count;
};

/* Drops the oldest if there is no room. */
void shuffle_pending_outcomes_add(struct shuffle_pending_outcomes *pending, uint64_t checkpoint);

/* True if the checkpoint's outcome is pending. A final outcome removes it;
 * `unknown` is followed by another one. */
bool shuffle_pending_outcomes_match(
        struct shuffle_pending_outcomes *pending, uint64_t checkpoint, bool is_final);

struct shuffle_pending_echoes {
    struct shuffle_wire_mark marks[SHUFFLE_PENDING_MAX];
    size_t count;
};

bool shuffle_pending_echoes_is_full(const struct shuffle_pending_echoes *pending);
void shuffle_pending_echoes_add(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark);

/* Removes the first mark if `mark` equals it; false if it does not. */
bool shuffle_pending_echoes_match(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark);
