/* The receive window of a stream: its reserved memory, and the records that wait in it.
 *
 * The window is the number of bytes that the source may send beyond the acknowledged records. Its
 * memory is reserved before the credit is granted, so records within the credit always find room.
 * The reservation is twice the window plus one block, because a record may lie in a block of twice
 * its size. A window grows only if the memory that remains free is at least three times the
 * increase, and at least `max_frame_bytes`, which a node that sends without credit may need.
 *
 * A window grows only while at least half of it is used in a second. A source that uses much less
 * returns its credit, and the window shrinks. When that source lacks credit for a frame, it sends
 * NEED, and the window returns to its initial size, SHUFFLE_FIRST_WINDOW_BYTES (the "first
 * window").
 *
 * A frame may exceed the window. Its source requests the missing credit with NEED, and the memory
 * is returned when the sink has acknowledged the frame.
 *
 * Rule: a stream whose sink is reading never waits for the memory of other streams, because those
 * may be waiting for its barrier or its mark. If the budget is exhausted:
 *
 *  - A new stream begins with the minimum window, SHUFFLE_QUIET_WINDOW_BYTES.
 *  - A stream that sends NEED gets the first window, as long as a second budget, `commit_budget`,
 *    has room for it.
 *  - Beyond that, each sink receives one frame and one large record at a time. The large records
 *    of all sinks share a reserve for a few records of the largest size.
 *
 * A stream from release 0.10 or earlier must begin with the first window. That window may come from
 * `commit_budget` if the stream's sink is exactly-once, belongs to a peer, or has no other stream.
 *
 * Between peers, a window may grow to three large records, so that several travel in each round
 * trip. This extra growth is limited to the bytes that the receiver has acknowledged in the last 50
 * ms, because a larger window would delay barriers on their way to a slow program.
 *
 * A frame that arrives in its own block is stored without copying. Other records are copied once
 * from the read buffer. If the sink reads SHUFFLE_FORMAT_WHOLE, the copy omits the keys, unless
 * they are needed to divide the records between workers. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/wire/record.h"

struct shuffle_instream;
struct shuffle_sink;
struct shuffle_streams;

/* Charges `bytes` to `budget` before credit is granted, and allows connections to use that memory
 * for partly received frames. Returns false if the budget has no room. */
bool shuffle_window_reserve(struct shuffle_streams *st, struct budget *budget, size_t bytes);
void shuffle_window_unreserve(struct shuffle_streams *st, struct budget *budget, size_t bytes);

/* Reserves the window of a new stream from `node` to the sink. Returns false if there is no room,
 * which can happen only if that node is unknown or runs an earlier release. */
bool shuffle_window_open(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_sink *sink, uint64_t node);

/* Grows a small window to SHUFFLE_FIRST_WINDOW_BYTES. Returns false if there is no memory for
 * that. */
bool shuffle_window_restore(struct shuffle_streams *st, struct shuffle_instream *in);

/* Releases the reserved memory, and frees the waiting records. */
void shuffle_window_release(struct shuffle_streams *st, struct shuffle_instream *in);

/* Frees the undelivered records, as if they had never arrived. */
void shuffle_window_drop(struct shuffle_instream *in);

/* Notes that `bytes` more were acknowledged. If at least half of the window was used within a
 * second, doubles the window, up to the option `window_bytes` and as far as the budget allows. */
void shuffle_window_note_use(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t bytes);

/* Shrinks the window after the source has returned unused credit. */
void shuffle_window_fit_credit(struct shuffle_streams *st, struct shuffle_instream *in);

/* Returns the size of the largest record that the sink accepts, including its header. Returns 0 if
 * it accepts no large records, or if `sink` is NULL. */
uint32_t shuffle_window_record_max(
        const struct shuffle_streams *st, const struct shuffle_sink *sink);

/* Grants the credit that the source needs for its next frame, or tries again later. */
void shuffle_window_extend(struct shuffle_streams *st, struct shuffle_instream *in);

/* Releases the extra memory of large records that have been acknowledged. */
void shuffle_window_shrink(struct shuffle_streams *st, struct shuffle_instream *in);

/* The progress of copying one DATA frame into the window. */
struct shuffle_window_intake {
    struct shuffle_records records; /* the reader; its `failed` is set at a malformed record */
    uint64_t count;
    size_t bytes; /* the size that is charged to the stream's credit */
    bool is_out_of_memory;
};

/* Adds records to the window, and stops at the first malformed one. If `own` points to a block that
 * ends with these records, the window may take it over, and then sets the pointer to NULL. */
void shuffle_window_store(struct shuffle_streams *st, struct shuffle_instream *in,
        struct bytes records, struct block **own, struct shuffle_window_intake *intake);

/* Stops removing the keys from arriving records. */
void shuffle_window_keep_keys(struct shuffle_instream *in);

/* Returns the format in which newly arriving records are stored. */
uint8_t shuffle_window_format(const struct shuffle_instream *in);

/* Returns the format of the first waiting record. */
uint8_t shuffle_window_first_format(const struct shuffle_instream *in);

/* Takes over a block of records without copying. */
void shuffle_window_push(struct shuffle_instream *in, struct block *block);

/* Returns the size of the first `records` waiting records, or of all of them if there are fewer. */
uint64_t shuffle_window_bytes_before(const struct shuffle_instream *in, uint64_t records);

/* Returns how many bytes were saved by removing the keys from `records` waiting records. The
 * stream's credit counts these bytes, but the sink does not receive them. */
size_t shuffle_window_extra_bytes(const struct shuffle_instream *in, uint64_t records);
