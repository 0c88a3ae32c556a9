/* Workers: the programs of one node that share a sink.
 *
 * Other nodes see one sink, with one number, one stream from each source, and one part in each
 * cut. Behind it, each key belongs to one worker:
 *
 *                       ┌─► worker 1
 *   streams ─► sink ────┼─► worker 2
 *                       └─► worker 3
 *
 * Frames. The sink addresses its workers as one client, whose number no program has. A frame
 * to that client is repeated for each worker. The sink gets an echo or a DONE when the last
 * worker has sent it. shuffle/endpoint/shares.h divides the records, and adds up the acks.
 *
 * Leaving. The others share the keys. Records that are not safe yet are treated as if the
 * whole sink had left: a committing one is left out, and all workers attach again. A plain
 * one fails the streams with unacked records, and goes on.
 *
 * A fixed number. Plain workers may name how many they are, so that no key moves while a source
 * runs. The sink then takes records only while all are attached: it refuses a further one, and
 * fails its open streams when one leaves. */
#pragma once

#include "shuffle/endpoint/sink.h"
#include "shuffle/flow/send.h"

enum {
    SHUFFLE_WORKERS_MAX = 256, /* of one sink */
    SHUFFLE_WORKER_SLOT_BITS = 10,
    SHUFFLE_WORKER_SLOTS = 1 << SHUFFLE_WORKER_SLOT_BITS,
    SHUFFLE_WORKER_SPANS = 64, /* without an ack; the last one grows then */
};

struct shuffle_worker {
    struct shuffle_worker *next; /* of the sink */
    struct shuffle_program program;
    struct shuffle_sink *sink;
    uint32_t number; /* from 1 on, and unique */
    bool is_active; /* it has a share of the keys */
    size_t slots_count;
    uint64_t delivered_records;
    uint64_t delivered_bytes;
    uint64_t acked_records;
    uint64_t credit_limit; /* of delivered_bytes, but for large records */
    uint32_t record_max;
    struct shuffle_pending_echoes echoes;
    struct block *part; /* of the block that is being divided */
    /* delivered_records behind each span */
    uint64_t ends[SHUFFLE_WORKER_SPANS];
};

/* Consecutive records of the sink. */
struct shuffle_worker_span {
    uint64_t end; /* delivered_records of the sink behind it */
    uint64_t bytes;
};

struct shuffle_workers {
    struct shuffle_worker *first;
    size_t count;
    size_t expected; /* the fixed number of them; 1 = any */
    /* the first of the list */
    struct shuffle_worker *active[SHUFFLE_WORKERS_MAX];
    size_t active_count;
    struct shuffle_worker *slots[SHUFFLE_WORKER_SLOTS];
    size_t done_count; /* that have ended with the input */
    bool needs_keys; /* there has been more than one */
    uint8_t *header; /* of CSV records, for workers that join; or NULL */
    size_t header_bytes;
    uint64_t acked_records; /* of the sink, in whole spans */
    struct shuffle_worker_span spans[SHUFFLE_WORKER_SPANS]; /* a ring */
    size_t spans_head;
    size_t spans_count;
};

/* Prepares a new sink to be shared by workers. Returns the client number that addresses all of
 * them. */
uint32_t shuffle_workers_open(struct shuffle_sink *sink);

/* The same for an attached one: its client becomes the first worker. */
void shuffle_workers_share(struct shuffle_streams *st, struct shuffle_sink *sink);

void shuffle_workers_close(struct shuffle_streams *st, struct shuffle_sink *sink);

/* NULL, or why the client cannot join the present sink of its stage; `text` is memory for the
 * reason. */
const char *shuffle_workers_objection(const struct shuffle_streams *st,
        const struct shuffle_sink *sink, const struct shuffle_wire_attach *attach, char *text,
        size_t text_bytes);

/* Adds a worker. It gets the number that it had before if that is free. The first one is active
 * at once. */
void shuffle_workers_add(struct shuffle_streams *st, struct shuffle_sink *sink, uint32_t client,
        const struct shuffle_wire_attach *attach);

/* How many more have to attach before the sink takes records. */
size_t shuffle_workers_missing(const struct shuffle_sink *sink);

/* True if workers of a plain sink get no records; `text` then has the reason. */
bool shuffle_workers_why_waiting(const struct shuffle_streams *st, const struct shuffle_sink *sink,
        char text[static SHUFFLE_MESSAGE_BYTES]);

/* GRANT, MARK, DONE or FAIL from its program. False: not possible. */
bool shuffle_worker_receive(struct shuffle_streams *st, struct shuffle_worker *worker, uint8_t tag,
        const union shuffle_wire_frame *frame);

/* Its program has ended before the end of the input. */
void shuffle_worker_gone(struct shuffle_streams *st, struct shuffle_worker *worker);

/* A frame to the client number of a sink with workers; the end of its connections. */
void shuffle_workers_notify(
        struct shuffle_streams *st, uint32_t client, enum shuffle_tag tag, const void *frame);
void shuffle_workers_notify_close(struct shuffle_streams *st, uint32_t client);

void shuffle_workers_check(const struct shuffle_sink *sink);
