/* Outgoing stream: the records of one source for one sink node.
 *
 *   WANTED ──link up: OPEN──► OPENING ──OPENED 0──► OPEN ──DONE──► DONE
 *     ▲                          │                    │
 *     └────── link down ─────────┴────────────────────┘
 *
 * If a link ends before the source is established, the source withdraws its
 * OPENs. Afterwards the stream asks for another link and repeats OPEN. The sink
 * node answers with the number of records that it has received, and the stream
 * sends the following ones again: it keeps each block until its records are
 * acked.
 *
 * Credit: the sink node grants a limit in record bytes since the start of the
 * stream. For a large record, the stream asks for what is missing with NEED. Two
 * blocks hold what has not been sent: the one that is filling, and a full one
 * that waits for credit. */
#pragma once

#include "base/block.h"
#include "shuffle/wire/wire.h"

struct block_list;

enum {
    /* Records in a block of several; a whole frame takes 64 KiB. */
    SHUFFLE_PACK_BYTES = SHUFFLE_DATA_FRAME_MAX - SHUFFLE_DATA_HEAD_BYTES - 5,
    SHUFFLE_FILLING_MS = 4,
};

/* Pseudo-links to our own node: towards its sinks, and back to its sources. */
enum {
    SHUFFLE_LINK_SELF = INT32_MAX,
    SHUFFLE_LINK_SELF_BACK = INT32_MAX - 1,
};

enum shuffle_outstream_state {
    SHUFFLE_OUT_WANTED,
    SHUFFLE_OUT_OPENING,
    SHUFFLE_OUT_OPEN,
    SHUFFLE_OUT_LOST, /* a committing source's: its sink is lost */
    SHUFFLE_OUT_DONE,
};

struct shuffle_source;
struct shuffle_stage;
struct shuffle_streams;

struct shuffle_outstream {
    struct shuffle_source *source;
    struct shuffle_outstream *next_in_bucket;
    struct shuffle_outstream *next_unsent; /* of the source */
    struct shuffle_outstream **unsent_at; /* what points to it; NULL: none */
    bool is_done; /* of a committing source: the sink has ended the stream */
    bool is_end_sent; /* MARK DRAIN was sent on the present link */
    bool was_open; /* OPENED 0 has arrived once */
    bool is_leaving; /* no longer in the placement: it drains */
    bool is_paused; /* its sink should get nothing new now */
    bool has_cut_mark; /* the announced cut has a MARK in it */
    bool is_cut_mark_sent; /* on the present link */
    bool is_format_sent; /* in an OPEN, so it stays */
    uint8_t format; /* of its records: that of the source, or that without hashes */
    enum shuffle_outstream_state state;
    uint32_t number;
    uint32_t link; /* 0 while WANTED */
    struct shuffle_sink_id sink;

    uint64_t routed_records; /* packed since the start */
    uint64_t routed_bytes;
    uint64_t sent_records;
    uint64_t sent_bytes;
    uint64_t acked_records;
    uint64_t progress_ms; /* latest rise of acked_records */
    uint64_t credit_limit; /* of sent_bytes */
    uint64_t needed_limit; /* of the latest NEED on the present link */
    uint32_t record_max; /* with its header; 0 = no large one */

    /* Acks count records. `known_bytes` is a lower bound of the acked bytes;
     * when `next_known_records` are acked it becomes `next_known_bytes`. */
    uint64_t known_bytes;
    uint64_t next_known_records;
    uint64_t next_known_bytes;

    uint8_t *at; /* where the next record goes, in `filling` */
    uint8_t *end;
    uint32_t filling_records;
    uint64_t filling_ms; /* of its first record */
    struct block *filling;
    struct block *full;
    struct block *kept; /* sent and not acked, the oldest first */
    struct block *last_kept;
    uint64_t no_credit_ms; /* since when `full` waits, plus 1; or 0 */
    uint64_t connect_deadline_ms;
    uint64_t retry_ms; /* of OPEN, if the node had no memory; or 0 */
    uint64_t cut_next; /* records before the announced cut */
    uint64_t committed_records; /* of a committing source */
};

struct shuffle_outstream *shuffle_outstream_new(struct shuffle_streams *st,
        struct shuffle_source *source, const struct shuffle_sink_id *sink);

/* Frees the stream and its blocks. Sends nothing. */
void shuffle_outstream_free(struct shuffle_streams *st, struct shuffle_outstream *out);

struct shuffle_outstream *shuffle_outstream_find(
        const struct shuffle_streams *st, uint32_t link, uint32_t number);

/* Sends OPEN if there is a link, else asks the node for one. */
void shuffle_outstream_open(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Sends the records from number `next` on again. False: they are not kept, or there
 * is no memory. */
bool shuffle_outstream_resume(
        struct shuffle_streams *st, struct shuffle_outstream *out, uint64_t next);

/* A committing sink shows the first `records`: their blocks are dropped. */
void shuffle_outstream_committed(
        struct shuffle_streams *st, struct shuffle_outstream *out, uint64_t records);

/* Ends the stream, and appends the records that are not committed to `to`. False: there
 * is no memory. */
bool shuffle_outstream_take_back(
        struct shuffle_streams *st, struct shuffle_outstream *out, struct block_list *to);

/* Back to WANTED. */
void shuffle_outstream_unlink(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Enters DONE. */
void shuffle_outstream_finish(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Makes room at `at` for a record of that size. False: no credit, or no
 * memory, or the record is large. */
bool shuffle_outstream_make_room(
        struct shuffle_streams *st, struct shuffle_outstream *out, size_t bytes);

/* Finishes the filling block. False: an earlier one waits for credit. */
bool shuffle_outstream_finish_filling(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Adds a large record, after _finish_filling. Takes over its block, which has nothing
 * else. */
void shuffle_outstream_add_large(
        struct shuffle_streams *st, struct shuffle_outstream *out, struct block *block);

/* The sink node has acked so many records since the start. False: more than
 * were sent. */
bool shuffle_outstream_acked(
        struct shuffle_streams *st, struct shuffle_outstream *out, uint64_t records);

/* Sends the full block if there is credit for it. Whatever the sink node
 * grants, at most two of our own windows are in flight: a node that grants
 * everything and reads nothing would otherwise fill our memory. */
void shuffle_outstream_pump(struct shuffle_streams *st, struct shuffle_outstream *out);

/* End of a turn: sends the block that is filling, too. */
void shuffle_outstream_flush(struct shuffle_streams *st, struct shuffle_outstream *out);

/* The same for all streams of the source that have something to send. While a source with
 * several sinks has more records, each block goes on filling for up to SHUFFLE_FILLING_MS. */
void shuffle_outstream_flush_all(struct shuffle_streams *st, struct shuffle_source *source);

/* Sends MARK DRAIN, with the number of all routed records, once on each
 * link. */
void shuffle_outstream_mark_end(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Sends the CSV header of the source, if it has one, ahead of the next records. */
void shuffle_outstream_send_header(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Sends the announced cut's MARK, with `cut_next`, once on each link. */
void shuffle_outstream_mark_cut(struct shuffle_streams *st, struct shuffle_outstream *out);

/* True if a MARK, of the cut or of the end, has not been sent yet. */
bool shuffle_outstream_owes_mark(const struct shuffle_outstream *out);

/* Sends FAIL if the sink node has got OPEN. */
void shuffle_outstream_fail(struct shuffle_streams *st, struct shuffle_outstream *out,
        enum shuffle_fail_code code, const char *text);

/* Returns the memory that other stages leave for the blocks that this stage has sent, and keeps
 * until their ack or their epoch. The stage uses at most three quarters of it. All stages together
 * have half of the budget, as long as 4 MiB stay free, or two thirds of what is not reserved. */
size_t shuffle_outstream_room(const struct shuffle_streams *st, const struct shuffle_stage *stage);

/* True if the sink node gives credit for what is packed, and memory is short. */
bool shuffle_outstream_lacks_memory(
        const struct shuffle_streams *st, const struct shuffle_outstream *out);

/* Bytes that are packed and not sent. */
size_t shuffle_outstream_waiting_bytes(const struct shuffle_outstream *out);

void shuffle_outstream_check(const struct shuffle_outstream *out);
