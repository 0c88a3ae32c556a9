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
    uint64_t cut_id; /* identifies the cut; 0 if the stream has no mark */
    uint64_t epoch;
    uint64_t records_before; /* the number of the stream's records before the cut */
    bool is_final; /* the stream has no records after this mark */
};

/* Returns what a mark contributes to an epoch's checksum. A stream without records contributes
 * nothing, because one of its ends may not know it yet. */
uint64_t shuffle_mark_hash(
        const struct shuffle_source_id *source, const struct shuffle_sink_id *sink, uint64_t next);

struct shuffle_pending_outcomes {
    uint64_t cut_ids[SHUFFLE_PENDING_MAX]; /* the oldest first */
    size_t count;
};

/* Notes that the client is owed the outcome of the cut. If the table is full, its oldest entry is
 * dropped. */
void shuffle_pending_outcomes_add(struct shuffle_pending_outcomes *pending, uint64_t cut_id);

/* Returns true if the client is owed the outcome of the cut. If `is_final` is set, also removes the
 * cut from the table. The outcome `unknown` is not final, because the real outcome follows it. */
bool shuffle_pending_outcomes_take(
        struct shuffle_pending_outcomes *pending, uint64_t cut_id, bool is_final);

struct shuffle_pending_echoes {
    struct shuffle_wire_mark marks[SHUFFLE_PENDING_MAX];
    size_t count;
};

bool shuffle_pending_echoes_is_full(const struct shuffle_pending_echoes *pending);
void shuffle_pending_echoes_add(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark);

/* If `mark` equals the oldest pending mark, removes it and returns true. Otherwise returns
 * false. */
bool shuffle_pending_echoes_take(
        struct shuffle_pending_echoes *pending, const struct shuffle_wire_mark *mark);
