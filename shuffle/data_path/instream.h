/* An incoming stream: the records of one source, at the node of their sink. window.h manages its
 * memory.
 *
 *   OPEN ──MARK DRAIN and all its records──► DRAINED ──► DONE
 *     │
 *     └── FAIL, source node dead or restarted, timeout ──► LOST ──► FAILED
 *
 * If the link of an OPEN stream ends, the stream waits for four times `connect_timeout` plus
 * one second for the source to repeat its OPEN, and then resumes. DONE and FAILED streams are
 * remembered for that time plus `peer_timeout`, so that a source whose link broke at the wrong
 * moment can still learn the result. At most SHUFFLE_ENDED_MAX streams are remembered. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/tables/marks.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"

enum shuffle_instream_state {
    SHUFFLE_IN_OPEN,
    SHUFFLE_IN_DRAINED,
    SHUFFLE_IN_LOST,
    SHUFFLE_IN_DONE, /* DONE was sent, and only the result is remembered */
    SHUFFLE_IN_FAILED, /* FAIL was sent, and only the result is remembered */
};

/* The advisory send limit that the receiving handle has set for this stream. See
 * shuffle/peers/credit.h. */
struct shuffle_instream_pace {
    /* The total bytes of this stream that were charged to the sender's account. */
    uint64_t charged_bytes;
    uint64_t limit;
    uint32_t serial;
};

struct shuffle_sink;
struct shuffle_streams;

struct shuffle_instream {
    /* Each cut visits the first group of fields in every stream, so they share cache lines. */
    struct shuffle_instream *next; /* in the sink's list, or in the list of remembered streams */
    struct shuffle_sink *sink; /* NULL after the stream has ended */
    enum shuffle_instream_state state;
    uint32_t link; /* 0 while the stream has no link */
    uint32_t number; /* assigned by the source's node, and the same on every link */
    struct shuffle_source_id source;
    uint8_t format;
    bool may_lack_keys; /* an earlier release may have removed the hashes */
    bool is_from_handle; /* The source belongs to the handle of a peer. */
    bool is_held; /* The sender has used up its window in the handle (shuffle/peers/credit.h). */
    bool has_end; /* MARK DRAIN has arrived */
    bool got_data; /* records have arrived in this iteration of the event loop */
    bool is_grant_due;
    bool is_grant_delayed; /* the pending GRANT has already been postponed once */
    struct shuffle_mark mark; /* the mark of the latest cut */
    /* Records from this number onwards follow a cut, and are held back. UINT64_MAX if none are. */
    uint64_t park_at;
    uint64_t received_records;
    uint64_t delivered_records; /* records sent to the local sink */
    uint64_t committed_records; /* exactly-once only */
    uint64_t commits_count; /* The commits that have included this stream. */

    struct {
        struct shuffle_instream **at; /* the pointer to this stream in the sink's list */
        struct shuffle_instream *next_due; /* in the sink's list of due streams */
        struct shuffle_instream **due_at; /* the pointer to this stream in that list, or NULL */
        struct shuffle_instream *next_in_bucket;
        struct shuffle_instream *next_of_source; /* in the same bucket of `source_buckets` */
    } lists;
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t placement_id; /* from the latest OPEN */
    /* The number of the sink's streams that must end before this one is delivered. */
    uint32_t predecessors;
    struct shuffle_instream_pace pace;
    /* Distinguishes the sending handle from earlier ones on its node. 0 if it is not known. */
    uint64_t incarnation;
    bool needs_receipt; /* DONE waits until the program has read everything (peers/leave.h). */
    uint64_t total_records; /* the total number of records; valid if `has_end` is set */
    struct {
        uint8_t *data; /* the CSV header of the stream's records, or NULL */
        size_t size;
        uint64_t hash; /* 0 without a header */
        bool has_other_columns; /* The source was stopped because of its header. */
    } header;
    struct {
        /* The epoch of the source's first cut, as announced by the source. Without an announcement,
         * it is the epoch that was next when the stream was opened. */
        uint64_t first_epoch;
        bool is_source_absent; /* The sink was evicted because the source's node was absent. */
        /* The stream was already drained when this node sent the sink a mark of its own
     * (own_mark.c). */
        bool is_end_marked;
        bool is_published; /* the client has published the stream's last records */
    } exactly_once;

    uint64_t received_bytes;
    uint64_t acked_records; /* records that the local sink has acknowledged */
    uint64_t acked_bytes; /* counts only fully acknowledged deliveries */
    uint64_t credit_limit; /* how many bytes the source may send in total */
    /* The total credit that the source has returned. It has already been subtracted from
     * `credit_limit`. */
    uint64_t returned_bytes;
    uint64_t granted_ms; /* when GRANT last acknowledged records */
    size_t window_bytes;
    /* The number of the current sampling interval, and the bytes acknowledged in that interval and
     * in the previous one. */
    uint64_t recent_interval;
    uint64_t recent_bytes[2];
    size_t large_record_bytes; /* The size of the latest large record from a peer. */
    uint64_t period_ms; /* When the current period for measuring window usage began. */
    uint64_t period_bytes; /* the bytes that were acknowledged since then */
    struct budget *budget; /* backs the window: the shared budget or a reserve */
    size_t reserved_bytes; /* taken from `budget` */
    uint64_t needed_limit; /* the credit limit that NEED has requested, or 0 */
    uint64_t need_ticket; /* orders the requests that wait for memory; 0 if none is waiting */
    size_t extra_bytes; /* reserved beyond the window, for a large record */
    struct budget *extra_budget; /* backs `extra_bytes`: the shared budget or a reserve */

    struct {
        struct block_list blocks; /* records that have not been delivered yet */
        /* Records from this number onwards are stored with their keys. UINT64_MAX if none are. */
        uint64_t keyed_at;
        bool is_tail_full; /* no more records are added to the last block */
        uint64_t bytes;
    } waiting;
    /* When a stream without a link is given up, or a remembered one is forgotten. Otherwise
     * UINT64_MAX. */
    uint64_t expires_ms;
    enum shuffle_fail_code fail_code; /* the code that the source is sent if the stream fails */
};

/* True if the sink has acknowledged every record of a stream whose input has ended. */
static inline bool shuffle_instream_is_delivered(const struct shuffle_instream *in)
{
    return in->state == SHUFFLE_IN_DRAINED && in->acked_records == in->total_records;
}

/* Creates a stream with its first window, and adds it to the sink. Returns NULL if the limit on
 * streams is reached or there is no memory. */
struct shuffle_instream *shuffle_instream_new(struct shuffle_streams *st,
        const struct shuffle_wire_open *open, struct shuffle_sink *sink);

/* Attaches the stream to a link, and detaches it from its former one. */
void shuffle_instream_bind(
        struct shuffle_streams *st, struct shuffle_instream *in, uint32_t link, uint32_t number);

/* Returns the stream with that number on that link, or NULL. */
struct shuffle_instream *shuffle_instream_find(
        const struct shuffle_streams *st, uint32_t link, uint32_t number);

/* Returns the first stream in the hash bucket of the source. The bucket is linked by
 * `next_of_source`, and also contains streams of other sources and remembered streams. */
struct shuffle_instream *shuffle_instream_of_source(
        const struct shuffle_streams *st, const struct shuffle_source_id *source);

/* Iterates over the streams of all local sinks. Pass NULL to get the first. Returns NULL after the
 * last. */
struct shuffle_instream *shuffle_instream_next(
        const struct shuffle_streams *st, const struct shuffle_instream *after);

/* Stores the records as shuffle_window_store does. Returns false if they are out of sequence,
 * exceed the credit, or are malformed. */
bool shuffle_instream_data(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_data *data, struct block **own);

/* Adds a block of records from a local source to the window, and takes over the block. */
void shuffle_instream_block(
        struct shuffle_streams *st, struct shuffle_instream *in, struct block *block);

/* Handles NEED. Returns false if it requests credit for a record that the sink would not accept. */
bool shuffle_instream_need(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_need *need);

/* Stores the stream's CSV header. Does nothing if a header is already stored, or if the new one is
 * empty or too long. */
void shuffle_instream_set_header(struct shuffle_instream *in, struct bytes header);

/* Notes that the stream ends after `records` records. */
void shuffle_instream_set_end(struct shuffle_instream *in, uint64_t records);

/* Handles FAIL from the source. A stream that never started is freed, and any other is lost. */
void shuffle_instream_fail(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_fail *fail);

/* Notes that the sink has acknowledged `records` more records. `bytes` is the size of the
 * deliveries that are now fully acknowledged. Sends GRANT at once if a quarter of the window is
 * free. */
void shuffle_instream_acked(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t records, uint64_t bytes);

/* Sends GRANT with the present counts. */
void shuffle_instream_report(
        struct shuffle_streams *st, const struct shuffle_instream *in, uint32_t link);

/* Sends DONE or FAIL for a stream that is lost or has ended. */
void shuffle_instream_report_end(
        struct shuffle_streams *st, const struct shuffle_instream *in, uint32_t link);

/* Sends a pending GRANT at the end of each iteration of the event loop. While data keeps arriving,
 * the GRANT may be delayed by one iteration if the source has credit for any record of ordinary
 * size. Small acknowledgements to or from a peer are combined for a few milliseconds. */
void shuffle_instream_flush(struct shuffle_streams *st, struct shuffle_instream *in);

void shuffle_instream_link_down(struct shuffle_streams *st, struct shuffle_instream *in);

/* Aborts the stream if its source's node is lost, or its link is down for too
 * long. */
void shuffle_instream_check_node(struct shuffle_streams *st, struct shuffle_instream *in);

/* Marks the source as lost. Sends nothing. */
void shuffle_instream_lose(struct shuffle_streams *st, struct shuffle_instream *in);

/* Marks the source as lost and sends it FAIL, because its node may be alive and should not keep
 * waiting. */
void shuffle_instream_abort(
        struct shuffle_streams *st, struct shuffle_instream *in, const char *text);

/* Sends DONE or FAIL, removes the stream from its sink, and keeps its result in case the source
 * reconnects. */
void shuffle_instream_end(struct shuffle_streams *st, struct shuffle_instream *in,
        enum shuffle_instream_state state, enum shuffle_fail_code code);

/* Frees the stream. Sends nothing. */
void shuffle_instream_free(struct shuffle_streams *st, struct shuffle_instream *in);

/* Frees the remembered streams that have expired, and the oldest ones in excess of `max`. Returns
 * when the next one expires. */
uint64_t shuffle_instream_expire(struct shuffle_streams *st, size_t max);

void shuffle_instream_check(const struct shuffle_instream *in);
