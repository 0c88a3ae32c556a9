/* Connection pool of the shuffle: one outgoing link for each peer that this node
 * sends to.
 *
 * Records flow from the connecting to the accepting node. A node therefore opens
 * one connection to each peer that it has data for, at first contact, and accepts
 * one from each peer that has data for it. A connection is called a *link* here;
 * link numbers are never 0 and not soon reused.
 *
 * An outgoing link starts when `shuffle_pool_want`, a barrier or VnodeData needs
 * the peer. A registered address is tried first, then the one that the peer
 * publishes. If none is known, RESOLVE asks the node to read `shuffle:addr` and to
 * report it with `shuffle_pool_peer`, within `connect_timeout`. CONNECT gives the
 * address to the adaptor, which reports `_connected` or `_connect_failed`. After a
 * failure a discovered address is removed and resolved again; if there is no
 * other, the pool reports UNREACHABLE. While the peer is wanted, it is tried again
 * after a back-off of `reconnect_min` to `reconnect_max`, doubling, with jitter. A
 * new connection starts with:
 *
 *   laminar peer   Hello ►                        UP
 *   weft peer      Hello GREET ►  ◄ WELCOME       UP   (or ◄ Close: DOWN)
 *
 * An accepted link expects Hello, which identifies the peer. The next frame decides
 * the dialect: GREET is answered with WELCOME; any other frame is from a LaminarDB
 * peer, to which nothing is ever written on this link. Each wait has a deadline
 * (docs/wire.md, "Greeting between Weft nodes").
 *
 * `shuffle_pool_next` returns what was received until it returns false. It replaces
 * both `receive` and `drain_available` of LaminarDB 0.21. That implementation keeps
 * stale addresses for ever, has no deadlines, and sends barriers one by one until
 * the first failure; this one differs on purpose.
 *
 * A core: calls in, actions out, no system calls. The bytes given to
 * `shuffle_pool_received` are borrowed until `shuffle_pool_next` returns false;
 * until then only functions that queue frames may be called. Memory: the queue for
 * each peer is bounded by `queue_max_bytes`. Blocks, long frames and copies come
 * from `blocks`, whose budget is shared. `reserve_bytes` of the budget are reserved
 * at init, half for control frames to send and half for incomplete frames, so that
 * neither waits for memory. A peer that leaves 64 KiB of answers unread is not read
 * either. */
#pragma once

#include "base/actions.h"
#include "base/addr.h"
#include "base/block.h"
#include "base/error.h"
#include "base/prng.h"
#include "shuffle/link/link.h"
#include "shuffle/link/peer.h"
#include "shuffle/wire/count.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_LINKS_MAX = 4096, /* the largest allowed `links_max` */
    SHUFFLE_TEXT_BYTES = 192,
};

struct shuffle_pool_options {
    uint64_t id; /* of this node, not 0 */
    uint64_t generation; /* may rise; links that are up keep the old one */
    const char *cluster; /* outlives the pool */
    uint32_t vnodes;
    size_t max_frame_bytes; /* the largest payload, in and out */
    size_t queue_max_bytes; /* of VnodeData queued for one peer; small enough for the processor's cache */
    size_t reserve_bytes; /* of the budget, for control frames and incomplete frames */
    /* In both directions; at most three quarters are accepted ones. */
    uint32_t links_max;
    uint32_t links_per_host_max; /* accepted from one address */
    uint32_t peers_max;
    uint64_t connect_timeout_ms;
    uint64_t peer_timeout_ms;
    uint64_t reconnect_min_ms;
    uint64_t reconnect_max_ms;
    struct block_pool *blocks; /* outlives the pool */
    /* For DATA when `blocks` is exhausted: memory that the streams have granted for large
     * records. May be NULL; outlives the links. */
    struct block_pool *granted;
    /* Outlives the pool. Without keys, or NULL, nothing is encrypted. */
    const struct keyring *keys;
    bool is_insecure; /* also speaks to peers without a key */
    uint64_t seed;
};

/* The default settings. The caller sets id, generation, cluster, vnodes, blocks and
 * seed. */
struct shuffle_pool_options shuffle_pool_defaults(void);

enum shuffle_pool_action_type {
    SHUFFLE_POOL_CONNECT, /* link, address */
    SHUFFLE_POOL_CLOSE, /* link: close it now; its number becomes invalid */
    SHUFFLE_POOL_FINISH, /* link: close the sending side after the output; go on reading */
    SHUFFLE_POOL_WRITE, /* link: there is output to write at the end of the turn */
    SHUFFLE_POOL_READ, /* link, on: start or stop reading */
    SHUFFLE_POOL_RESOLVE, /* peer: read shuffle:addr and report it with _peer */
    SHUFFLE_POOL_UP, /* link, peer, outgoing, dialect */
    SHUFFLE_POOL_DOWN, /* as UP, with reason and text; for an outgoing link to a LaminarDB peer also the number of lost frames */
    SHUFFLE_POOL_UNREACHABLE, /* peer, code, text, is_port_closed */
    SHUFFLE_POOL_FRAME, /* link, peer, tag, payload: 20 and 30 to 37 */
    SHUFFLE_POOL_LAMINAR, /* link, peer, dialect, tag, payload: 02, 04, 05 */
    SHUFFLE_POOL_BARRIER_SENT, /* peer, checkpoint, code, text */
    SHUFFLE_POOL_REFUSED, /* address, key, code: a connection without the right key */
};

/* Fields that the comment on the type does not name are not set. `text` is a
 * message; like `payload` it is borrowed until the next call. */
struct shuffle_pool_action {
    enum shuffle_pool_action_type type;
    uint32_t link;
    uint64_t peer;
    struct bytes payload;
    uint8_t tag;
    bool on;
    bool outgoing;
    bool is_port_closed; /* the system there has refused the connection */
    enum shuffle_dialect dialect;
    enum shuffle_reason reason;
    int code; /* 0, ERR_NOT_FOUND, ERR_IO, ERR_FULL or ERR_INVALID; REFUSED: an enum shuffle_drop */
    uint64_t key; /* fingerprint of the key that was used; 0 = none */
    uint64_t checkpoint;
    uint64_t unsent_frames; /* DOWN: at least this many were not sent */
    /* DOWN: at most this many did not arrive; UINT64_MAX = unknown. */
    uint64_t unacked_frames;
    struct addr address;
    const char *text;
};

struct shuffle_pool;

/* Takes `reserve_bytes` from the budget of `blocks`, which has them: asserted. */
void shuffle_pool_init(
        struct shuffle_pool *pool, const struct shuffle_pool_options *options, uint64_t now_ms);
void shuffle_pool_close(struct shuffle_pool *pool);

/* --- facts about peers, from gossip and from settings --- */

/* Reports a member's current facts. Call it after each change and after RESOLVE. An
 * invalid address, or this node's own, counts as none. A new generation or address
 * ends a back-off and a rejection. ERR_FULL above `peers_max`; this node's own id
 * is ignored. */
int shuffle_pool_peer(
        struct shuffle_pool *pool, uint64_t now_ms, const struct shuffle_peer_facts *facts);

/* The member was removed. A registered peer stays, and so do links that are up. */
void shuffle_pool_peer_gone(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer);

/* Registers a peer with a fixed address, or replaces it; a link to the old one
 * stays in use. ERR_INVALID: the id is 0 or this node's own, or the address is
 * invalid. */
int shuffle_pool_register(
        struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer, const struct addr *address);

/* --- sending --- */

/* Requests a link to the peer. UP follows unless it is up already, and UNREACHABLE
 * for every failed attempt. Attempts go on for three `connect_timeout`; another
 * call extends that, but does not shorten a back-off. */
void shuffle_pool_want(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer);

/* The outgoing link to the peer if it is up, otherwise 0. */
uint32_t shuffle_pool_link_to(const struct shuffle_pool *pool, uint64_t peer);

/* A link by which the Weft peer has connected to this node, or 0. */
uint32_t shuffle_pool_link_from(const struct shuffle_pool *pool, uint64_t peer);

/* Queues a frame of tag 20 or 30 to 36 on a Weft link that is up, copying head and
 * body. OPEN, DATA and FAIL keep their order. All others overtake queued frames, so
 * no MARK may be sent before the stream's OPENED has arrived. ERR_NOT_FOUND: the
 * link has ended. ERR_FULL: no room; the link is closed, since both ends would
 * disagree from now on. */
int shuffle_pool_frame(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, uint8_t tag,
        struct bytes head, struct bytes body);

/* Queues a block that is one whole frame (`block_frame`), in order, and takes
 * ownership. ERR_NOT_FOUND: the link has ended, and the caller keeps the block. It
 * cannot fail otherwise: the block's memory was bounded when it was made. */
int shuffle_pool_block(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, struct block *block);

/* A stream was opened on the link, or has ended. While there are any, the connecting
 * node sends PING, and the accepting node treats silence as a failure. */
void shuffle_pool_stream_open(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, bool is_open);

/* Sends a frame to the peer. If no link is up, one is made and the frame is queued.
 * ERR_NOT_FOUND: unknown peer. ERR_IO: not reachable now, in back-off; `err` says
 * why. ERR_FULL. 0 does not mean delivered. */
int shuffle_pool_send(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer,
        const struct outbox_frame *frame, struct error *err);

/* Sends VnodeData in the same way. `own` is NULL, or a block that holds only the Arrow
 * bytes: then they are not copied unless they are few. After 0 it belongs to the pool;
 * otherwise it is unchanged and the caller's. ERR_INVALID: larger than
 * `max_frame_bytes`. */
int shuffle_pool_vnode_data(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer,
        uint32_t vnode, struct bytes arrow, struct block *own, struct error *err);

/* Sends a barrier. BARRIER_SENT is reported once: 0 when it is queued on a link that is
 * up, otherwise an error as soon as the first attempt to reach the peer has failed. To a
 * LaminarDB peer it stays in order behind queued VnodeData; between Weft nodes it
 * overtakes. */
void shuffle_pool_barrier(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer,
        const struct shuffle_wire_barrier *barrier);

/* Sends a control message (docs/wire.md, "Checkpoints") to a Weft peer. If no link
 * is up, one is made and the message queued; it is lost if that attempt fails,
 * which UNREACHABLE reports. CONTROL, MARK and Barrier to one peer keep their
 * order. Keys are sent on encrypted links only. ERR_NOT_FOUND: no such Weft peer.
 * ERR_DENIED: the link would not be encrypted. ERR_IO: not reachable now. ERR_FULL. */
int shuffle_pool_control(struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer,
        enum shuffle_control_kind kind, struct bytes text, struct error *err);

/* True if the link's traffic is encrypted. */
bool shuffle_pool_is_encrypted(const struct shuffle_pool *pool, uint32_t link);

/* Pauses or resumes reading one link. After a pause, data of at most one read still
 * follows. */
void shuffle_pool_pause(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, bool held);

/* Pauses or resumes reading all LaminarDB peers. After a pause, data of at most one
 * read still follows. */
void shuffle_pool_pause_laminar(struct shuffle_pool *pool, uint64_t now_ms, bool paused);

/* Takes over the block of the latest FRAME or LAMINAR action, with the whole frame.
 * NULL if the frame is in shared memory and must be copied; long frames never are. */
struct block *shuffle_pool_take(struct shuffle_pool *pool);

/* The frame that was returned last had a secret: the buffer of decrypted input is wiped as
 * soon as it is free. */
void shuffle_pool_wipe(struct shuffle_pool *pool);

/* Counts a frame of this link that no component used. */
void shuffle_pool_count_unused(struct shuffle_pool *pool, uint32_t link);

/* There was no memory for a frame of this link: closes the link, so that the loss
 * is reported. */
void shuffle_pool_no_memory(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link);

/* The streams do not allow a frame of this link: closes it as a protocol error. May
 * be called while the link's frames are being returned. */
void shuffle_pool_reject(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link);

/* This host's address has changed: ends all connections, since their packets would
 * not arrive. */
void shuffle_pool_address_changed(struct shuffle_pool *pool, uint64_t now_ms);

/* Sends Close "leaving" on all Weft links and closes them; no new link is made or
 * accepted. Complete when `links_count` is 0. */
void shuffle_pool_leave(struct shuffle_pool *pool, uint64_t now_ms);

/* --- events of connections, from the adaptor --- */

/* A connection from `from` was accepted: sets its link. ERR_FULL at a limit or when
 * leaving: close it. */
int shuffle_pool_accepted(
        struct shuffle_pool *pool, uint64_t now_ms, const struct addr *from, uint32_t *link);

void shuffle_pool_connected(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link);

/* `why` is the system's error message. `is_port_closed`: the peer's system has refused the
 * connection. */
void shuffle_pool_connect_failed(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link,
        bool is_port_closed, const char *why);

/* Where the next bytes of the link can be read without a copy (see base/inbox.h);
 * NULL: use any buffer, of at most SHUFFLE_SECURE_INPUT_BYTES. */
uint8_t *shuffle_pool_room(const struct shuffle_pool *pool, uint32_t link, size_t *size);

void shuffle_pool_received(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, struct bytes bytes);

/* Call it right before `_closed`: how many written bytes the system has not sent,
 * and how many the peer's system has not acknowledged, unsent ones included. */
void shuffle_pool_unsent(
        struct shuffle_pool *pool, uint32_t link, uint64_t unsent_bytes, uint64_t unacked_bytes);

/* The connection has ended; `why` is NULL if the peer closed it normally. CLOSE
 * follows. */
void shuffle_pool_closed(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, const char *why);

/* What to write next (see `outbox_gather`), and how much of it was written. The
 * pieces are valid until then. WRITE is reported when an empty queue gets output;
 * after that the adaptor continues until it is empty. */
size_t shuffle_pool_output(struct shuffle_pool *pool, uint32_t link, struct bytes pieces[],
        size_t pieces_max, size_t bytes_max);
void shuffle_pool_written(struct shuffle_pool *pool, uint64_t now_ms, uint32_t link, size_t bytes);

/* True if there is output to write. */
bool shuffle_pool_has_output(const struct shuffle_pool *pool, uint32_t link);

/* --- time, actions, state --- */

void shuffle_pool_tick(struct shuffle_pool *pool, uint64_t now_ms);
bool shuffle_pool_next(struct shuffle_pool *pool, struct shuffle_pool_action *action);

/* The unused part of `reserve_bytes`. */
size_t shuffle_pool_idle_bytes(const struct shuffle_pool *pool);

/* Asserts the invariants. */
void shuffle_pool_check(const struct shuffle_pool *pool);

struct shuffle_pool {
    struct shuffle_pool_options options;
    struct budget control_reserve;
    struct block_pool control; /* for frames to send */
    struct budget pieces_reserve;
    struct block_pool pieces; /* for incomplete frames */
    uint8_t *decrypted; /* SHUFFLE_SECURE_BUFFER_BYTES, or NULL */
    bool has_secret; /* `decrypted` is to be wiped */
    struct prng prng;
    /* This node's own address, never connected to; set by the owner. */
    struct addr listening;
    struct shuffle_peers peers;
    struct shuffle_link **links; /* by slot; NULL = free */
    uint16_t *serials; /* by slot: serial number of the latest link there */
    uint32_t latest; /* link of the latest frame to a named peer, or 0 */
    uint32_t links_count; /* accepted ones included */
    uint32_t accepted_count;
    struct shuffle_link *waiting; /* first in the queue for memory */
    uint32_t reading; /* the link whose input is being returned, or 0 */
    struct frame deferred; /* of that link: to be handled after UP */
    bool has_deferred;
    bool laminar_paused;
    bool leaving;
    uint64_t now_ms; /* of the latest call */
    uint64_t deadline_ms; /* of the next tick; UINT64_MAX = none */
    struct shuffle_count count; /* totals */
    uint64_t drops[SHUFFLE_DROP_COUNT];
    struct actions events; /* struct shuffle_pool_event: actions to return */
    char text[SHUFFLE_TEXT_BYTES]; /* of the latest action */
};
