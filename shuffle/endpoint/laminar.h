/* The stage `laminar`: VnodeData from and to LaminarDB peers, which have
 * neither acks nor credit.
 *
 * Receiving. Records wait here for the local sink (format 3: peer, vnode,
 * bytes), even if there is none yet. At SHUFFLE_LAMINAR_WAITING_BYTES the node
 * stops reading all LaminarDB connections (LAMINAR_PAUSE) until half of them
 * have gone to the sink. Records behind a barrier do not count while their link
 * is held: they are one read at most, and the barriers that they wait for
 * arrive on other links. A long frame stays in the memory that it was read
 * into; a short one is copied. If there is no memory for the copy, the
 * connection ends, so that no frame is missing from the middle of it, and no
 * LaminarDB connection is read until there is memory.
 *
 * Sending. Each record of a local source goes to the connection pool as the
 * action LAMINAR; the node reports the result. A large record is not copied: it
 * stays in the block that it was read into, so that the largest one fits a
 * budget with room for one. While the pool is full, the source's client is not
 * read, and the record is offered again at the end of later turns. DONE means
 * that everything was written to the socket, not that it arrived. If the
 * connection ends before, the source fails with a range: from the frames that
 * were certainly not sent to all of them, and how many the peer's system has
 * acked. A source may write to several peers. Before it changes from one to the
 * next, it waits until everything for the first is written. */
#pragma once

#include "base/block.h"
#include "shuffle/endpoint/sink.h"
#include "shuffle/state/actions.h"
#include "shuffle/state/marks.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_LAMINAR_WAITING_BYTES = 1 << 20,
    SHUFFLE_LAMINAR_CLIENTS_MAX = 64, /* local sources of the stage */
};

struct shuffle_streams;

/* Frames on a link that has ended. */
struct shuffle_laminar_loss {
    uint64_t unsent_frames; /* lower bound */
    uint64_t unacked_frames; /* upper bound; UINT64_MAX = unknown */
};

struct shuffle_laminar_source {
    uint32_t client;
    struct block_list records; /* one in each block, behind the offered one */
    struct block *asked; /* body of the record that the node is to send */
    uint64_t read_records;
    uint64_t sent_records;
    uint64_t progress_ms; /* latest rise of sent_records */
    bool is_asked; /* a LAMINAR or LAMINAR_FLUSH has no result yet */
    bool asks_written; /* it is LAMINAR_FLUSH */
    bool is_written; /* everything for `peer` is */
    size_t asked_bytes; /* of that record with its head; 0 = none */
    uint64_t asked_peer;
    uint32_t asked_vnode;
    uint64_t peer; /* of the latest record that the pool took */
    uint64_t peer_records; /* taken for this peer in a row */
    uint64_t peer_since; /* `records_in` of all sources before those */
    bool is_read; /* what CLIENT_READ last asked for */
    bool is_drained;
    struct shuffle_pending_outcomes outcomes;
};

/* A link that has brought VnodeData or a Barrier. */
struct shuffle_laminar_link {
    uint32_t link; /* 0: it has ended, and what it brought is behind the cut */
    uint64_t peer;
    bool has_data;
    bool has_barrier; /* and is held */
    uint64_t checkpoint; /* of that barrier */
    uint64_t epoch;
    uint64_t since_ms;
    struct block_list behind; /* records that were read with the barrier */
};

struct shuffle_laminar {
    struct shuffle_stage stage; /* with the sink; always the last stage */
    struct block_list waiting; /* one record in each block */
    struct block_list behind; /* the MARK that the sink has yet to get */
    uint64_t waiting_bytes; /* including those behind a cut */
    uint64_t held_bytes; /* of them, with held links */
    struct shuffle_laminar_link *links;
    size_t links_count;
    bool is_paused;
    bool is_out_of_memory; /* since a frame was lost to it */
    struct shuffle_laminar_source sources[SHUFFLE_LAMINAR_CLIENTS_MAX];
    size_t sources_count;
};

void shuffle_laminar_close(struct shuffle_streams *st);

/* Attaches a source. */
void shuffle_laminar_attach(struct shuffle_streams *st, uint32_t client);

/* NULL when the client is no source of the stage. */
struct shuffle_laminar_source *shuffle_laminar_find(
        struct shuffle_laminar *laminar, uint32_t client);

/* A frame of a source. `own` is the block that the frame lies in, or NULL; it becomes
 * NULL if it is taken over. */
bool shuffle_laminar_client(struct shuffle_streams *st, struct shuffle_laminar_source *source,
        uint8_t tag, const union shuffle_wire_frame *frame, struct block **own);
void shuffle_laminar_client_gone(struct shuffle_streams *st, uint32_t client);

/* Points the action LAMINAR at its source's record; false when the source has
 * gone. */
bool shuffle_laminar_lend(struct shuffle_laminar *l, struct shuffle_streams_action *action);

/* End of a turn. */
void shuffle_laminar_flush(struct shuffle_streams *st);

/* Fails all sources. */
void shuffle_laminar_end(struct shuffle_streams *st, enum shuffle_fail_code code, const char *text);

/* Fails the sources whose latest records were for a peer whose link has ended. */
void shuffle_laminar_peer_lost(struct shuffle_streams *st, uint64_t peer,
        const struct shuffle_laminar_loss *loss, const char *text);

/* Returns the entry of an incoming link, or NULL if it has none. */
struct shuffle_laminar_link *shuffle_laminar_find_link(
        const struct shuffle_laminar *l, uint32_t link);

/* Returns the entry of an incoming link, and creates it if necessary. */
struct shuffle_laminar_link *shuffle_laminar_link_of(
        struct shuffle_laminar *l, uint32_t link, uint64_t peer);

/* Returns the queue for records that no link holds back. While the sink is still due its MARK, that
 * is the queue of records after the cut. */
struct block_list *shuffle_laminar_open_queue(struct shuffle_laminar *l);

/* --- for the node --- */

/* VnodeData from a LaminarDB peer, for the sink of the stage `laminar`. `own`
 * is the block that it lies in, which is taken over; NULL: it is copied. False:
 * there is no memory for the copy, and the connection must be closed. */
bool shuffle_streams_laminar(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t peer, const struct shuffle_wire_vnode_data *data, struct block *own);

/* The result of this client's LAMINAR or LAMINAR_FLUSH: 0, or a code with a
 * text. ERR_FULL: no room, or not all written; the action is repeated in a
 * later turn. */
void shuffle_streams_laminar_sent(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t client, int code, const char *text);

/* The client has begun a DATA frame above the maximum. True: it is a source of
 * `laminar`, which has failed and gets the reason. False: close its socket and
 * call `_client_gone`. */
bool shuffle_streams_client_too_long(struct shuffle_streams *st, uint64_t now_ms, uint32_t client);
