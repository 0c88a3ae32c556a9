/* Internal interface of the files in shuffle/link; not for other folders.
 *
 * pool.c has the public functions, the queue of actions and the timers; link.c the
 * state and output of one connection; handshake.c its start; input.c its frames;
 * timeouts.c its deadlines; connect.c addresses, attempts and back-off. */
#pragma once

#include "shuffle/link/pool.h"

enum {
    /* Time to write Close, then to wait for the peer's end. */
    SHUFFLE_CLOSE_MS = 1000,
    SHUFFLE_PING_AFTER_MS = 2000, /* without data, while a stream is open */
    /* An incomplete frame must make progress in each period of this length: at
     * least 16 KiB, and at least a 64th of a longer frame. */
    SHUFFLE_UNFINISHED_MAX_MS = 10000,
    SHUFFLE_UNFINISHED_MIN_BYTES = 16 * 1024,
    SHUFFLE_UNFINISHED_TURNS = 64,
    SHUFFLE_RETRY_MS = 100, /* while there is no memory */
    /* A peer that leaves more unread is not read either. */
    SHUFFLE_UNREAD_OUTPUT_BYTES = 64 * 1024,
    /* After this silence an older link counts as read to its end. */
    SHUFFLE_SUPERSEDED_QUIET_MS = 20,
};

struct shuffle_pool_event {
    struct shuffle_pool_action action;
    char text[SHUFFLE_TEXT_BYTES];
};

/* Why a link ends: for the counters, the DOWN action and the peer. */
struct shuffle_ending {
    enum shuffle_reason reason;
    enum shuffle_drop drop; /* SHUFFLE_DROP_COUNT: nothing to count */
    const char *text;
};

/* --- shuffle/link/pool.c --- */

/* Queues an action and returns it to be filled in. */
struct shuffle_pool_event *shuffle_pool_emit(
        struct shuffle_pool *pool, enum shuffle_pool_action_type type);

/* The same for BARRIER_SENT and UNREACHABLE; `why` is copied. */
struct shuffle_pool_event *shuffle_pool_emit_result(struct shuffle_pool *pool,
        enum shuffle_pool_action_type type, uint64_t peer, int code, const char *why);

/* Makes sure that the next tick is not later than this. */
void shuffle_pool_arm(struct shuffle_pool *pool, uint64_t deadline_ms);

/* --- shuffle/link/link.c --- */

/* Creates a link, in state CONNECTING or HELLO; NULL at `links_max`. */
struct shuffle_link *shuffle_link_open(
        struct shuffle_pool *pool, bool outgoing, const struct addr *address);

/* NULL if there is no such link any more. Inline, like the next function: both run
 * for every frame. */
static inline struct shuffle_link *shuffle_link_find(
        const struct shuffle_pool *pool, uint32_t number)
{
    uint32_t slot = shuffle_link_slot(number);
    struct shuffle_link *link = slot < pool->options.links_max ? pool->links[slot] : NULL;

    return link != NULL && link->number == number ? link : NULL;
}

/* The peer at the other end; NULL before Hello. */
struct shuffle_peer *shuffle_link_peer(
        const struct shuffle_pool *pool, const struct shuffle_link *link);

/* Queues UP, or DOWN if there is an ending. */
void shuffle_link_emit(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_pool_action_type type, const struct shuffle_ending *ending);

/* Removes the link from the queue for memory. */
void shuffle_link_stop_waiting(struct shuffle_pool *pool, struct shuffle_link *link);

/* Requests a write, after a frame was queued in an empty outbox. */
void shuffle_link_request_write(struct shuffle_pool *pool, struct shuffle_link *link);

/* Queues a frame. ERR_FULL as for outbox_push. */
static inline int shuffle_link_push(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct outbox_frame *frame)
{
    bool was_empty = outbox_is_empty(&link->out);

    assert(link->outgoing || link->dialect == SHUFFLE_WEFT_DIALECT);
    if (outbox_push(&link->out, frame) != 0) {
        pool->drops[SHUFFLE_DROP_QUEUE]++;
        return ERR_FULL;
    }
    link->count.frames_out++;
    pool->count.frames_out++;
    if (was_empty) {
        shuffle_link_request_write(pool, link);
    }
    return 0;
}

/* Queues the written payload as an urgent frame. */
int shuffle_link_push_urgent(struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag,
        const struct writer *payload);

/* The same for Hello, PING and PONG. */
int shuffle_link_push_number(
        struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag, uint64_t number);

/* Closes the connection at once and frees the link. */
void shuffle_link_end(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending);

/* Sends Close first, if the link's state and dialect allow it. */
void shuffle_link_close(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending);

/* Closes the link after a protocol error. `text` begins with the reason's word. */
void shuffle_link_reject(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_drop drop, const char *text);

/* The same, with tag and size of the rejected frame. */
void shuffle_link_reject_frame(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_drop drop, uint8_t tag, size_t payload_bytes);

/* Ends a link whose encryption has failed. */
void shuffle_link_end_insecure(
        struct shuffle_pool *pool, struct shuffle_link *link, enum shuffle_drop drop);

extern const struct shuffle_ending shuffle_link_no_memory;
extern const struct shuffle_ending shuffle_link_superseded;

/* Starts or stops reading the link, according to its current state. */
void shuffle_link_update_reading(struct shuffle_pool *pool, struct shuffle_link *link);

/* True if there is something to write. */
bool shuffle_link_has_output(const struct shuffle_link *link);

/* --- shuffle/link/handshake.c --- */

void shuffle_handshake_hello(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);
void shuffle_handshake_greet(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);
void shuffle_handshake_welcome(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);

/* The dialect is known: reports the link as UP. */
void shuffle_handshake_up(struct shuffle_pool *pool, struct shuffle_link *link);

/* An older link of the peer has ended: welcomes the newer one that waited for it. */
void shuffle_handshake_welcome_held(struct shuffle_pool *pool, uint64_t peer);

/* --- shuffle/link/input.c --- */

/* The next frame of the link that is being read. False if there is none, or if it
 * was handled here. */
bool shuffle_input_next(struct shuffle_pool *pool, struct shuffle_pool_action *action);

/* Bytes of an incomplete frame, or of an encrypted message that is incomplete. */
size_t shuffle_input_held_bytes(const struct shuffle_link *link);

/* Gives free memory to the first link in the queue for it; true if that queued an
 * action. */
bool shuffle_input_retry(struct shuffle_pool *pool);

/* --- shuffle/link/timeouts.c --- */

/* Checks all deadlines of the link, which may end it. */
void shuffle_link_check_timeouts(struct shuffle_pool *pool, struct shuffle_link *link);

/* --- shuffle/link/connect.c --- */

/* Finds or adds the peer; NULL at `peers_max`. */
struct shuffle_peer *shuffle_connect_add_peer(struct shuffle_pool *pool, uint64_t id);

/* The key to encrypt a connection to the peer with; NULL: none. */
const struct keyring_key *shuffle_connect_key(
        const struct shuffle_pool *pool, const struct shuffle_peer *peer);

/* Starts to connect. The peer is IDLE. */
void shuffle_connect_start(struct shuffle_pool *pool, struct shuffle_peer *peer);

/* The peer has connected to this node: ends a back-off. */
void shuffle_connect_peer_alive(struct shuffle_pool *pool, struct shuffle_peer *peer);

/* The outgoing link is up. */
void shuffle_connect_up(
        struct shuffle_pool *pool, struct shuffle_peer *peer, struct shuffle_link *link);

/* The outgoing link has ended. */
void shuffle_connect_lost(
        struct shuffle_pool *pool, struct shuffle_peer *peer, const struct shuffle_ending *ending);

/* This node is leaving: ends a wait for the peer's address. */
void shuffle_connect_leave(struct shuffle_pool *pool, struct shuffle_peer *peer);

/* Drops the frames queued for the peer and reports each barrier among them as
 * failed. */
void shuffle_connect_drop_pending(
        struct shuffle_pool *pool, struct shuffle_peer *peer, int code, const char *why);

/* Frees a peer that is neither a member, nor registered, nor connected. */
void shuffle_connect_free_peer(struct shuffle_pool *pool, struct shuffle_peer *peer);

/* Checks the peer's deadline, which may free it. */
void shuffle_connect_tick(struct shuffle_pool *pool, struct shuffle_peer *peer);
