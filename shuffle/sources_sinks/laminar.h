/* The stage `laminar`, which exchanges VnodeData with LaminarDB nodes. Their protocol has
 * neither acknowledgements nor credit. shuffle/alignment/laminar_cut.h describes its checkpoints.
 *
 * Receiving. Records wait here for the local sink (in format 3: node, vnode, bytes), even if no
 * sink is attached yet. At SHUFFLE_LAMINAR_WAITING_BYTES the node stops reading all LaminarDB
 * connections (LAMINAR_PAUSE) until half of the bytes have been delivered. Records after a
 * barrier do not count while their link is held, because they amount to one read at most, and
 * the barriers that they wait for arrive on other links. A long frame stays in the memory that
 * it was read into, and a short one is copied. If there is no memory for the copy, the
 * connection is closed so that it has no gap, and no LaminarDB connection is read until memory
 * is available.
 *
 * Sending. Each record of a local source is offered to the connection pool with the action
 * LAMINAR, and the node reports the result. A large record stays in the block that it was read
 * into, so a budget with room for one such record is enough. While the pool is full, the
 * source's client is not read, and the record is offered again in later turns.
 *
 * DONE means that everything was written to the socket, not that it has arrived. If the
 * connection ends earlier, the source fails with a lower and an upper bound on the number of
 * lost frames, and the number that the node's TCP stack has acknowledged. A source may write to
 * several nodes, but before it switches to another, it waits until everything for the previous
 * one is written. */
#pragma once

#include "base/frames/block.h"
#include "shuffle/sources_sinks/sink.h"
#include "shuffle/tables/actions.h"
#include "shuffle/tables/marks.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_LAMINAR_WAITING_BYTES = 1 << 20,
    SHUFFLE_LAMINAR_CLIENTS_MAX = 64, /* local sources of the stage */
};

struct shuffle_streams;

/* How many frames were outstanding on a link when it ended. */
struct shuffle_laminar_loss {
    uint64_t unsent_frames; /* at least this many were not sent */
    uint64_t unacked_frames; /* at most this many did not arrive; UINT64_MAX if unknown */
};

struct shuffle_laminar_source {
    uint32_t client;
    struct block_list records; /* the records that follow the offered one, one in each block */
    struct block *offered; /* the body of the record that is offered to the pool */
    uint64_t read_records;
    uint64_t sent_records;
    uint64_t progress_ms; /* when `sent_records` last increased */
    bool awaits_result; /* a LAMINAR or LAMINAR_FLUSH has no result yet */
    bool is_flushing; /* the pending action is LAMINAR_FLUSH */
    bool is_written; /* everything for `node` has been written to the socket */
    size_t offered_bytes; /* the size of the offered record with its head, or 0 */
    uint64_t offered_node;
    uint32_t offered_vnode;
    uint64_t node; /* the destination of the latest record that the pool accepted */
    uint64_t node_records; /* consecutive records that the pool accepted for `node` */
    uint64_t node_since; /* the stage's `records_in` before the first of these records */
    bool is_reading; /* the node has been told to read the client's socket */
    bool is_drained;
    struct shuffle_pending_outcomes outcomes;
};

/* A link that has brought VnodeData or a Barrier. */
struct shuffle_laminar_link {
    uint32_t link; /* 0 if the link has ended while it held records after the cut */
    uint64_t node;
    bool has_data;
    bool has_barrier; /* a Barrier has arrived, so the link is not read */
    uint64_t cut_id; /* the cut id in that Barrier */
    uint64_t epoch;
    uint64_t since_ms;
    struct block_list after_cut; /* records after the barrier, from the same read */
};

struct shuffle_laminar {
    struct shuffle_stage stage; /* always the last in the list of stages */
    struct block_list waiting; /* one record in each block */
    struct block_list after_cut; /* records after the cut, until the sink has its MARK */
    uint64_t waiting_bytes; /* including the records after a cut */
    uint64_t held_bytes; /* the part of `waiting_bytes` that is kept with held links */
    struct shuffle_laminar_link *links;
    size_t links_count;
    bool is_paused;
    bool is_out_of_memory; /* a frame could not be stored, and memory is still short */
    struct shuffle_laminar_source sources[SHUFFLE_LAMINAR_CLIENTS_MAX];
    size_t sources_count;
};

void shuffle_laminar_close(struct shuffle_streams *st);

/* Attaches a source. */
void shuffle_laminar_attach(struct shuffle_streams *st, uint32_t client);

/* Returns the source with that client number, or NULL. */
struct shuffle_laminar_source *shuffle_laminar_find(
        struct shuffle_laminar *laminar, uint32_t client);

/* Handles a frame from a source. `own` points to the block that contains the frame, or to NULL; it
 * is set to NULL if the block is taken over. Returns false if the frame violates the protocol. */
bool shuffle_laminar_client(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        uint8_t tag, const union shuffle_wire_frame *frame, struct block **own);
void shuffle_laminar_client_gone(struct shuffle_streams *st, uint32_t client);

/* Fills in a LAMINAR action with the record that its source offers. Returns false if the source is
 * gone. */
bool shuffle_laminar_fill_offer(
        struct shuffle_laminar *laminar, struct shuffle_streams_action *action);

/* Resumes reading from nodes if possible, and offers the sources' records again. Called in each
 * turn. */
void shuffle_laminar_flush(struct shuffle_streams *st);

/* Fails all sources. */
void shuffle_laminar_end(struct shuffle_streams *st, enum shuffle_fail_code code, const char *text);

/* Fails the sources whose latest records were for a node whose link has ended. */
void shuffle_laminar_node_lost(struct shuffle_streams *st, uint64_t node,
        const struct shuffle_laminar_loss *loss, const char *text);

/* Returns the entry of an incoming link, or NULL if it has none. */
struct shuffle_laminar_link *shuffle_laminar_find_link(
        const struct shuffle_laminar *laminar, uint32_t link);

/* Returns the entry of an incoming link, and creates it if necessary. */
struct shuffle_laminar_link *shuffle_laminar_link_of(
        struct shuffle_laminar *laminar, uint32_t link, uint64_t node);

/* Returns the queue for records that no link holds back. While the sink is still due its MARK, that
 * is the queue of records after the cut. */
struct block_list *shuffle_laminar_open_queue(struct shuffle_laminar *laminar);

/* Allows the records after the cut to be delivered, because the sink has its MARK or will get
 * none. */
void shuffle_laminar_unpark(struct shuffle_laminar *laminar);

/* --- for the node --- */

/* Queues VnodeData from a LaminarDB node. If `own` is not NULL, it is the block that contains the
 * data, and is taken over; otherwise the data is copied. Returns false if there is no memory for
 * the copy, in which case the connection must be closed. */
bool shuffle_streams_on_laminar_data(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t node, const struct shuffle_wire_vnode_data *data, struct block *own);

/* Reports the result of the client's LAMINAR or LAMINAR_FLUSH: 0, or an error code with a text.
 * After ERR_FULL, the action is repeated in a later turn. */
void shuffle_streams_on_laminar_sent(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t client, int code, const char *text);

/* Reports that a client has begun a DATA frame that is too long. Returns true if it is a source of
 * `laminar`, which is then failed with that reason. Otherwise the caller must close its socket and
 * call `shuffle_streams_on_client_closed`. */
bool shuffle_streams_client_too_long(struct shuffle_streams *st, uint64_t now_ms, uint32_t client);
