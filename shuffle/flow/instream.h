/* Incoming stream: one source's records at the node of its sink. (Its memory is
 * shuffle/flow/window.h.)
 *
 *   OPEN ──MARK DRAIN and all its records──► DRAINED ──► DONE
 *     │
 *     └── FAIL, source node dead or restarted, timeout ──► LOST ──► FAILED
 *
 * An OPEN stream whose link has ended waits 3 × `connect_timeout` + 1 s for the
 * source to repeat its OPEN, and then goes on. DONE and FAILED streams are
 * remembered, so that a source whose link broke at that moment can still get
 * the answer: for `peer_timeout` longer, and SHUFFLE_ENDED_MAX of them. */
#pragma once

#include "base/block.h"
#include "shuffle/state/marks.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"

enum shuffle_instream_state {
    SHUFFLE_IN_OPEN,
    SHUFFLE_IN_DRAINED,
    SHUFFLE_IN_LOST,
    SHUFFLE_IN_DONE, /* remembered: DONE was sent */
    SHUFFLE_IN_FAILED, /* remembered: FAIL was sent */
};

struct shuffle_sink;
struct shuffle_streams;

struct shuffle_instream {
    struct shuffle_instream *next; /* of the sink, or of the remembered ones */
    struct shuffle_instream **at; /* what points to this one of the sink */
    struct shuffle_instream *next_due; /* of the sink */
    struct shuffle_instream **due_at; /* what points to it; NULL: none */
    struct shuffle_instream *next_in_bucket;
    struct shuffle_instream *next_of_source; /* in a bucket of sources */
    struct shuffle_sink *sink; /* NULL once it is only remembered */
    enum shuffle_instream_state state;
    uint32_t link; /* 0 while it is down */
    uint32_t number; /* given by the source's node, the same on every link */
    struct shuffle_source_id source;
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t placement_id; /* from the latest OPEN */
    uint8_t format;
    bool may_lack_keys; /* an earlier release may have removed the hashes */
    bool has_end; /* MARK DRAIN has arrived */
    bool got_data; /* in this turn */
    bool is_grant_due;
    bool is_grant_delayed; /* by one turn already */
    uint64_t end_next; /* records before the end */
    struct shuffle_mark mark; /* of the latest cut */
    uint64_t park_at; /* records from there on wait; UINT64_MAX: none do */

    /* At a committing sink. */
    uint64_t committed_records;
    uint8_t *header; /* of its CSV records; NULL = none */
    size_t header_bytes;
    uint64_t header_hash; /* 0 without a header */
    bool is_end_marked; /* it had ended when the sink got its latest own mark */
    bool is_shown; /* the client has handled the outcome of its last records */

    uint64_t received_records;
    uint64_t received_bytes;
    uint64_t delivered_records; /* to the local sink */
    uint64_t acked_records; /* by the local sink */
    uint64_t acked_bytes; /* of deliveries that are acked in full */
    uint64_t credit_limit; /* bytes since the start that the source may send */
    size_t window_bytes;
    struct budget *budget; /* the shared one, or `commit_budget` */
    size_t reserved_bytes; /* of it */
    uint64_t needed_limit; /* that the source waits for; 0 = none */
    size_t extra_bytes; /* reserved beyond the window, for a large record */
    struct budget *extra_budget; /* the shared one, or `record_budget` */

    struct block_list waiting; /* for the local sink's credit */
    /* records from there on wait with keys; UINT64_MAX: none do */
    uint64_t keyed_at;
    bool is_tail_full; /* no more records are added to the last block */
    uint64_t waiting_bytes;
    uint64_t expires_ms; /* without a link, or remembered; UINT64_MAX = never */
    enum shuffle_fail_code fail_code; /* LOST, FAILED: sent to the source */
};

/* Adds a stream with its first window to the sink; NULL when there is no
 * room. */
struct shuffle_instream *shuffle_instream_new(struct shuffle_streams *st,
        const struct shuffle_wire_open *open, struct shuffle_sink *sink);

/* Attaches the stream to a link, and detaches it from its former one. */
void shuffle_instream_bind(
        struct shuffle_streams *st, struct shuffle_instream *in, uint32_t link, uint32_t number);

/* NULL when no present stream has this number on this link. */
struct shuffle_instream *shuffle_instream_find(
        const struct shuffle_streams *st, uint32_t link, uint32_t number);

/* The first stream in the source's bucket, which has those of other sources too. Streams
 * that are only remembered have no sink. */
struct shuffle_instream *shuffle_instream_of_source(
        const struct shuffle_streams *st, const struct shuffle_source_id *source);

/* The stream behind `after` (NULL: the first) at any local sink; NULL behind
 * the last. */
struct shuffle_instream *shuffle_instream_next(
        const struct shuffle_streams *st, const struct shuffle_instream *after);

/* Copies the records into the window. False: out of sequence, beyond the
 * credit, or malformed. */
bool shuffle_instream_data(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_data *data);

/* The same for records from our own node. Takes over the block, which then counts as a
 * part of the window. */
void shuffle_instream_block(
        struct shuffle_streams *st, struct shuffle_instream *in, struct block *block);

/* NEED. False: for a record that the sink does not take. */
bool shuffle_instream_need(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_need *need);

/* Enters DRAINED if all records before the end have arrived. */
void shuffle_instream_settle(struct shuffle_instream *in);

/* Stores the CSV header of the stream's records, unless it has one or the header is too long. */
void shuffle_instream_set_header(struct shuffle_instream *in, struct bytes header);

/* Notes that the stream ends after `records` records. */
void shuffle_instream_set_end(struct shuffle_instream *in, uint64_t records);

void shuffle_instream_fail(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_fail *fail);

/* The sink has acked so many more records. `bytes` are those of deliveries that
 * are now acked in full. Sends GRANT at once if a quarter of the window is
 * free. */
void shuffle_instream_acked(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t records, uint64_t bytes);

/* Sends GRANT with the present counts. */
void shuffle_instream_report(
        struct shuffle_streams *st, const struct shuffle_instream *in, uint32_t link);

/* Sends DONE or FAIL of a stream that is lost or has ended. */
void shuffle_instream_report_end(
        struct shuffle_streams *st, const struct shuffle_instream *in, uint32_t link);

/* End of a turn: sends a due GRANT. While data arrives the GRANT may be delayed
 * by one turn, if the source has credit for the largest record. */
void shuffle_instream_flush(struct shuffle_streams *st, struct shuffle_instream *in);

void shuffle_instream_link_down(struct shuffle_streams *st, struct shuffle_instream *in);

/* Aborts the stream if its source's node is lost, or its link is down for too
 * long. */
void shuffle_instream_check_node(struct shuffle_streams *st, struct shuffle_instream *in);

/* Marks the source as lost. Sends nothing. */
void shuffle_instream_lose(struct shuffle_streams *st, struct shuffle_instream *in);

/* The same, after FAIL 3 to the source: its node may be alive, and should not
 * wait. */
void shuffle_instream_abort(
        struct shuffle_streams *st, struct shuffle_instream *in, const char *text);

/* Sends DONE or FAIL, and moves the stream from its sink to the remembered
 * ones. */
void shuffle_instream_end(struct shuffle_streams *st, struct shuffle_instream *in,
        enum shuffle_instream_state state, enum shuffle_fail_code code);

/* Frees the stream. Sends nothing. */
void shuffle_instream_free(struct shuffle_streams *st, struct shuffle_instream *in);

/* Frees remembered streams that have expired, and the oldest above `max`; returns when
 * the next one expires. */
uint64_t shuffle_instream_expire(struct shuffle_streams *st, size_t max);

void shuffle_instream_check(const struct shuffle_instream *in);
