/* Bookkeeping for the marks of cuts.
 *
 * A MARK is a cut's barrier within one stream. It carries the number of the stream's records
 * before the cut. An incoming stream remembers its latest mark, and two small tables track the
 * marks that were sent to local clients:
 *
 *   shuffle_pending_outcomes  the cuts for which a client was sent MARK, but no final OUTCOME yet
 *   shuffle_pending_echoes    the MARKs that a sink must still echo, in order
 *
 * Each table holds SHUFFLE_PENDING_MAX entries. If a client is sent more MARKs without an
 * outcome, it receives no OUTCOME for the oldest. A sink that owes that many echoes is sent no
 * further MARK until it has echoed one. */
#pragma once

#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_PENDING_MAX = 8,
};

struct shuffle_mark {
    uint64_t cut_id; /* 0: the stream has none */
    uint64_t epoch;
    uint64_t next; /* records before the cut */
    bool is_final; /* the stream has no records after this mark */
};

struct shuffle_pending_outcomes {
    uint64_t cut_ids[SHUFFLE_PENDING_MAX]; /* the oldest first */
    size_t count;
};

/* Drops the oldest if there is no room. */
void shuffle_pending_outcomes_add(struct shuffle_pending_outcomes *pending, uint64_t cut_id);

/* True if the checkpoint's outcome is pending. A final outcome removes it;
 * `unknown` is followed by another one. */
bool shuffle_pending_outcomes_match(
        struct shuffle_pending_outcomes *pending, uint64_t cut_id, bool is_final);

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
