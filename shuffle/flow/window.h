/* Receive window of a stream: reserved memory, and the records that wait in it.
 *
 * The window is what the source may send beyond the acked records. Its memory
 * is reserved before the credit is granted, so that records within the credit
 * always find room: twice the window, because a record may lie in a block of
 * twice its size, and one block more. The window grows while that leaves
 * `max_frame_bytes` of the budget free, for the largest frame of a peer without
 * credit, and three times what it takes, for other streams.
 *
 * A committing stage commits nothing while a source cannot send the records of a
 * lost sink to another one. So a committing sink accepts streams even if the budget
 * has no room for their first windows, until these take as much again. The same holds for
 * the first stream of any sink: the sources of a stopped program must not keep out others.
 *
 * A large record may exceed the window. Its source asks for the missing credit with NEED,
 * which is granted when the budget has room for it. If it has none, one such record of
 * the node may still pass. The memory is returned when the sink has acked the record.
 *
 * Records are copied here once, from the bytes as they were read, many at a
 * time. For a sink of format 1, the copy drops the key words of format 2, unless
 * the keys are still needed to divide the records between workers. */
#pragma once

#include "base/block.h"
#include "shuffle/wire/record.h"

struct shuffle_instream;
struct shuffle_sink;
struct shuffle_streams;

/* Reserves memory for the first window, beyond the budget if `is_urgent`. False: there is
 * no room. */
bool shuffle_window_open(struct shuffle_streams *st, struct shuffle_instream *in, bool is_urgent);

/* Returns the reserved memory and frees the waiting records. */
void shuffle_window_release(struct shuffle_streams *st, struct shuffle_instream *in);

/* Frees the records that the sink has not got, as if they had not arrived. */
void shuffle_window_drop(struct shuffle_instream *in);

/* Doubles the window, up to `window_bytes`, if the budget has room. */
void shuffle_window_grow(struct shuffle_streams *st, struct shuffle_instream *in);

/* The largest record that the sink takes, with its header. 0 = no large one,
 * or the sink is gone. */
uint32_t shuffle_window_record_max(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Grants the credit that the source needs for a large record, or tries again later. */
void shuffle_window_extend(struct shuffle_streams *st, struct shuffle_instream *in);

/* Returns the memory of large records that are acked. */
void shuffle_window_shrink(struct shuffle_streams *st, struct shuffle_instream *in);

/* What one DATA frame brought. */
struct shuffle_window_intake {
    struct shuffle_records records; /* `failed` when one was malformed */
    uint64_t count;
    size_t bytes; /* as the stream's credit counts them */
    bool is_out_of_memory;
};

/* Copies the records in front of the first malformed one. */
void shuffle_window_copy(struct shuffle_streams *st, struct shuffle_instream *in,
        struct bytes records, struct shuffle_window_intake *t);

/* From now on the window keeps records as the source has sent them, with their keys. */
void shuffle_window_keep_keys(struct shuffle_instream *in);

/* The format in which the window keeps records that arrive, and that of its first one. */
uint8_t shuffle_window_format(const struct shuffle_instream *in);
uint8_t shuffle_window_first_format(const struct shuffle_instream *in);

/* Takes over a block of records without copying. */
void shuffle_window_push(struct shuffle_instream *in, struct block *block);

/* Bytes of the first `records` that wait, or of all if there are fewer. */
uint64_t shuffle_window_bytes_before(const struct shuffle_instream *in, uint64_t records);

/* Bytes that the stream's credit counts and the local sink does not get. */
size_t shuffle_window_extra_bytes(const struct shuffle_instream *in, uint64_t records);
