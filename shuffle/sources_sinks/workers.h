/* Workers: the programs on one node that share a sink.
 *
 * Other nodes see a single sink, with one number, one stream from each source, and one part in
 * each cut. Within the node, each key belongs to one worker:
 *
 *                       ┌─► worker 1
 *   streams ─► sink ────┼─► worker 2
 *                       └─► worker 3
 *
 * The sink addresses all its workers through one client number that belongs to no program. A
 * frame to that number is repeated for each worker. In the other direction, the sink sees an
 * echo or DONE when the last worker has sent it. shares.h divides the records and combines the
 * acknowledgements.
 *
 * When a worker leaves, the others take over its keys. If it had unconfirmed records, an
 * exactly-once sink is evicted and all its workers attach again, whereas an at-most-once sink
 * fails the streams with unacknowledged records and keeps running.
 *
 * Workers may declare a fixed number, so that no key moves between them. The sink then accepts
 * records only while all of them are attached, and refuses additional workers. When one leaves, an
 * exactly-once sink is evicted, and an at-most-once sink fails its open streams.
 *
 * Workers with fixed partitions never take over each other's keys. The mode decides when they
 * become active (shuffle/exactly_once/claims.h). */
#pragma once

#include "shuffle/data_path/send.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/wire/record.h"

enum {
    SHUFFLE_WORKERS_MAX = 256, /* the most workers that can share one sink */
    SHUFFLE_WORKER_SLOT_BITS = 10,
    SHUFFLE_WORKER_SLOTS = 1 << SHUFFLE_WORKER_SLOT_BITS,
    /* The most unacknowledged spans. At this limit, the last span grows instead. */
    SHUFFLE_WORKER_SPANS = 64,
    SHUFFLE_ROUTES_MAX = SHUFFLE_DATA_FRAME_MAX / SHUFFLE_WHOLE_HEAD_BYTES,
};

struct shuffle_worker {
    struct shuffle_worker *next; /* the next worker of the same sink */
    struct shuffle_program program;
    struct shuffle_sink *sink;
    uint32_t number; /* unique among the sink's active workers, starting at 1 */
    bool is_active; /* it has a share of the keys */
    bool has_had_mark; /* it has been sent a MARK, and so expects outcomes */
    /* These two fields are used only with fixed partitions. `claim` is private to the mode. */
    uint32_t partition;
    struct shuffle_worker_claim *claim;
    size_t slots_count;
    struct shuffle_sink_output output; /* Its `header_hash` is not used. */
    uint32_t interval_ms; /* the commit interval in its latest GRANT */
    struct shuffle_pending_echoes echoes;
    struct block *part; /* this worker's records from the block that is being divided */
    /* The value of `delivered_records` at the end of each span. */
    uint64_t ends[SHUFFLE_WORKER_SPANS];
};

/* Consecutive records of the sink. */
struct shuffle_worker_span {
    uint64_t end; /* the sink's `delivered_records` at the end of the span */
    uint64_t bytes;
};

struct shuffle_workers {
    struct shuffle_worker *first;
    size_t count;
    size_t expected; /* the fixed number of workers, or 1 if any number may attach */
    uint32_t partitions; /* The number of the stage's fixed partitions, or 0. */
    struct shuffle_claims *claims; /* The mode's private state for fixed partitions, or NULL. */
    uint8_t *routes; /* The fixed partitions of the records that are being delivered. */
    /* The workers that have a share of the keys. Without fixed partitions, they are the first ones
     * in the list. */
    struct shuffle_worker *active[SHUFFLE_WORKERS_MAX];
    size_t active_count;
    size_t places; /* How many workers may have keys while a job is using them (shares.h). */
    struct shuffle_worker *slots[SHUFFLE_WORKER_SLOTS];
    size_t done_count; /* workers that have finished at the end of the input */
    bool needs_keys; /* the sink has had more than one worker, or partition, at some time */
    uint8_t *header; /* the CSV header for workers that join later, or NULL */
    size_t header_bytes;
    struct shuffle_worker_span spans[SHUFFLE_WORKER_SPANS]; /* a ring */
    size_t spans_head;
    size_t spans_count;
};

static inline bool shuffle_sink_has_partitions(const struct shuffle_sink *sink)
{
    return sink->workers != NULL && sink->workers->partitions != 0;
}

/* True if all workers of the sink are waiting for their partitions. */
static inline bool shuffle_workers_await_partitions(const struct shuffle_sink *sink)
{
    return shuffle_sink_has_partitions(sink) && sink->workers->active_count == 0;
}

/* Prepares a new sink to be shared by workers. Returns the client number that addresses all of
 * them. */
uint32_t shuffle_workers_open(struct shuffle_sink *sink);

/* Converts an attached sink into a shared one. Its client becomes the first worker. */
void shuffle_workers_share(struct shuffle_streams *st, struct shuffle_sink *sink);

void shuffle_workers_close(struct shuffle_streams *st, struct shuffle_sink *sink);

/* If the client cannot join the sink, fills in `why` and returns true. */
bool shuffle_workers_why_refused(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        const struct shuffle_wire_attach *attach, struct shuffle_reason *why);

/* Adds a worker, under its previous number if that is free. The first worker is active at once,
 * unless it has a fixed partition. */
void shuffle_workers_add(struct shuffle_streams *st, struct shuffle_sink *sink, uint32_t client,
        const struct shuffle_wire_attach *attach);

/* Makes all streams of the sink store the keys of their records from now on, so that the records
 * can be divided between workers. */
void shuffle_workers_keep_keys(struct shuffle_sink *sink);

/* Repeats the STATE frames that the sink has already sent to its other workers. */
void shuffle_workers_repeat_status(struct shuffle_streams *st, const struct shuffle_worker *worker);

/* Frees the worker. If it had a share of the keys, the caller must divide them again. */
void shuffle_worker_free(struct shuffle_streams *st, struct shuffle_worker *worker);

/* Ends and frees the sink after its last worker has left. */
void shuffle_workers_end_sink(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Returns how many more workers must attach before the sink accepts records. */
size_t shuffle_workers_missing(const struct shuffle_sink *sink);

/* True if the report of a lost source reaches the workers without keys too, or there are none. */
bool shuffle_workers_all_hear_of_losses(const struct shuffle_sink *sink);

/* If the sink is still gathering its workers, fills in `why` and returns true. */
bool shuffle_workers_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        struct shuffle_reason *why);

/* Handles GRANT, MARK, DONE or FAIL from a worker. Returns false if the frame violates the
 * protocol. */
bool shuffle_worker_receive(struct shuffle_streams *st, struct shuffle_worker *worker, uint8_t tag,
        const union shuffle_wire_frame *frame);

/* Handles a worker that has exited before the end of the input. This may free the sink. */
void shuffle_worker_gone(struct shuffle_streams *st, struct shuffle_worker *worker);

/* Repeats a frame for the workers of the shared sink with that client number. */
void shuffle_workers_notify(
        struct shuffle_streams *st, uint32_t client, enum shuffle_tag tag, const void *frame);

/* Closes the connections of all workers of the shared sink with that client number. */
void shuffle_workers_notify_close(struct shuffle_streams *st, uint32_t client);

void shuffle_workers_check(const struct shuffle_sink *sink);
