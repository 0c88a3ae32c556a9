/* Internal interface of the files in shuffle/link; not for other folders.
 *
 * pool.c contains the public functions, the action queue and the timers. link.c manages the
 * state and output of one connection, handshake.c establishes it, input.c handles its frames,
 * and timeouts.c checks its deadlines. connect.c chooses addresses and retries with back-off. */
#pragma once

#include "shuffle/link/pool.h"

enum {
    /* How long to wait for Close to be written, and how long to wait for the remote's EOF. */
    SHUFFLE_CLOSE_MS = 1000,
    SHUFFLE_RECONNECT_MS = 1000, /* The retry interval while a link to a remote is needed. */
    SHUFFLE_PING_AFTER_MS = 2000, /* idle time before a keepalive PING */
    /* The intervals at which a measuring PING joins the messages of commits, and records. */
    SHUFFLE_MEASURE_COMMITS_MS = 250,
    SHUFFLE_MEASURE_RECORDS_MS = 1000,
    /* The minimum speed of a partly received frame. Every 10 seconds, at least 16 KiB or 1/64 of
     * the frame must arrive, whichever is more. */
    SHUFFLE_UNFINISHED_MAX_MS = 10000,
    SHUFFLE_UNFINISHED_MIN_BYTES = 16 * 1024,
    SHUFFLE_UNFINISHED_TURNS = 64,
    SHUFFLE_RETRY_MS = 100, /* retry interval after an allocation has failed */
    /* Reading from an accepted link pauses while its queued replies exceed this size. */
    SHUFFLE_UNREAD_OUTPUT_BYTES = 64 * 1024,
    /* After a remote has reconnected, its old link is closed once no input arrives for this
     * long. */
    SHUFFLE_SUPERSEDED_QUIET_MS = 20,
};

/* The reason for closing a link, as reported in the DOWN action and in the Close frame. */
struct shuffle_ending {
    enum shuffle_close_reason reason;
    enum shuffle_drop drop; /* the counter to increment, or SHUFFLE_DROP_COUNT for none */
    const char *text;
};

/* --- shuffle/link/pool.c --- */

/* Queues an action, and returns it so that the caller can fill in its fields. */
struct shuffle_pool_action *shuffle_pool_emit(
        struct shuffle_pool *pool, enum shuffle_pool_action_type type);

/* Queues a BARRIER_SENT or UNREACHABLE action and returns it. `why` is copied. */
struct shuffle_pool_action *shuffle_pool_emit_result(struct shuffle_pool *pool,
        enum shuffle_pool_action_type type, uint64_t node, int code, const char *why);

/* Requests a tick no later than `deadline_ms`. */
void shuffle_pool_arm(struct shuffle_pool *pool, uint64_t deadline_ms);

/* --- shuffle/link/link.c --- */

/* Creates a link in state CONNECTING if it is outgoing, and otherwise in state HELLO. Returns NULL
 * if there are already `links_max` links. */
struct shuffle_link *shuffle_link_open(
        struct shuffle_pool *pool, bool outgoing, const struct addr *address);

/* Returns the link with this number, or NULL. This is inline because it runs for every frame. */
static inline struct shuffle_link *shuffle_link_find(
        const struct shuffle_pool *pool, uint32_t number)
{
    uint32_t slot = shuffle_link_slot(number);
    struct shuffle_link *link = slot < pool->options.links_max ? pool->links[slot] : NULL;

    return link != NULL && link->number == number ? link : NULL;
}

/* Returns the remote at the other end, or NULL if its Hello has not arrived yet. */
struct shuffle_remote *shuffle_link_remote(
        const struct shuffle_pool *pool, const struct shuffle_link *link);

/* Queues and returns an action that describes the link. `ending` is NULL unless the link ends. */
struct shuffle_pool_action *shuffle_link_emit(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_pool_action_type type, const struct shuffle_ending *ending);

void shuffle_link_stop_waiting(struct shuffle_pool *pool, struct shuffle_link *link);

/* Queues a WRITE action. Call it after adding a frame to an empty queue. */
void shuffle_link_request_write(struct shuffle_pool *pool, struct shuffle_link *link);

/* Counts a frame that has just been queued, and requests a write if it is the only one. */
void shuffle_link_note_queued(struct shuffle_pool *pool, struct shuffle_link *link);

/* Queues a frame. Returns ERR_FULL, and counts the drop, if the outbox rejects it. */
int shuffle_link_push(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct outbox_frame *frame);

/* Encodes a frame of the handshake, a PING or a PONG, and queues it ahead of all data. */
int shuffle_link_push_urgent(
        struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag, const void *fields);

/* Closes the connection at once and frees the link. */
void shuffle_link_end(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending);

/* Closes the link gracefully, sending Close first if its state and dialect allow that. The text of
 * `ending` must begin with the word of its reason. */
void shuffle_link_close(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending);

/* Like shuffle_link_close, but formats the text, and puts the word of the reason before it. */
void shuffle_link_reject(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_close_reason reason, enum shuffle_drop drop, const char *format, ...)
        __attribute__((format(printf, 5, 6)));

/* Closes the link after a protocol error, and reports the frame's tag and size. */
void shuffle_link_reject_frame(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_drop drop, uint8_t tag, size_t payload_bytes);

/* Ends a link whose encryption has failed, or that is unencrypted when encryption is required. */
void shuffle_link_end_insecure(
        struct shuffle_pool *pool, struct shuffle_link *link, enum shuffle_drop drop);

extern const struct shuffle_ending shuffle_link_no_memory;
extern const struct shuffle_ending shuffle_link_superseded;

/* Starts or stops reading the link, according to its current state. */
void shuffle_link_update_reading(struct shuffle_pool *pool, struct shuffle_link *link);

bool shuffle_link_has_output(const struct shuffle_link *link);

/* --- shuffle/link/congestion.c --- */

/* Called when all frames of a read have been handled. */
void shuffle_congestion_on_input(struct shuffle_pool *pool, struct shuffle_link *link);

void shuffle_congestion_on_pong(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);

/* Sends a PING on an outgoing link, unless one was sent within the interval. `link` may be NULL. */
void shuffle_congestion_measure(
        struct shuffle_pool *pool, struct shuffle_link *link, uint64_t interval_ms);

/* Notes that the link's remote has answered what this node sent at `asked_ms`. */
void shuffle_congestion_on_answer(
        struct shuffle_pool *pool, const struct shuffle_link *link, uint64_t asked_ms);

/* Returns how long to wait for an answer on the link, whose remote may still be unknown. */
uint64_t shuffle_congestion_timeout_ms(
        const struct shuffle_pool *pool, const struct shuffle_link *link);

bool shuffle_congestion_is_stuck(
        const struct shuffle_link *link, uint64_t now_ms, uint64_t timeout_ms);

/* --- shuffle/link/introduction.c --- */

/* Sends INTRODUCE, like shuffle_link_push. */
int shuffle_introduction_push(struct shuffle_pool *pool, struct shuffle_link *link,
        const struct shuffle_wire_greet *greet);
void shuffle_introduction_on_offer(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);
void shuffle_introduction_ended(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending);
void shuffle_introduction_receive(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);

/* --- shuffle/link/handshake.c --- */

/* Checks the greeting in a frame with this tag, and stores the remote's generation. Returns false
 * after a rejection. */
bool shuffle_handshake_check_greeting(
        struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag, struct bytes payload);

void shuffle_handshake_hello(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);
void shuffle_handshake_greet(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);
void shuffle_handshake_welcome(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame);

/* Completes the handshake once the dialect is known, and reports the link as UP. */
void shuffle_handshake_up(struct shuffle_pool *pool, struct shuffle_link *link);

/* Sends WELCOME on the remote's link in state HELD, unless an older link is still open. */
void shuffle_handshake_welcome_held(struct shuffle_pool *pool, uint64_t node);

/* Closes the links that a remote had opened before gossip showed that its release is too old. */
void shuffle_handshake_refuse_old_links(struct shuffle_pool *pool, uint64_t node);

/* --- shuffle/link/input.c --- */

/* Processes the next frame of the link `pool->reading`. Returns true if it has stored the frame in
 * `action` for the owner. Returns false if there is no frame, or if the pool has consumed it. */
bool shuffle_input_next(struct shuffle_pool *pool, struct shuffle_pool_action *action);

/* Returns how many bytes of an incomplete frame or encrypted message the link is holding. */
size_t shuffle_input_held_bytes(const struct shuffle_link *link);

/* Retries the allocation for the first link that waits for memory. Returns true on success. */
bool shuffle_input_retry(struct shuffle_pool *pool);

/* --- shuffle/link/timeouts.c --- */

/* Checks all of the link's deadlines. The link may be closed and freed as a result. */
void shuffle_link_check_timeouts(struct shuffle_pool *pool, struct shuffle_link *link);

/* Frees a scout: a test connection to the remote of an unresponsive link (see timeouts.c). If the
 * test shows that a network outage is over, also closes that link, so that a new one is opened. */
void shuffle_link_end_scout(
        struct shuffle_pool *pool, struct shuffle_link *scout, bool is_connected);

/* --- shuffle/link/connect.c --- */

/* Finds or adds the remote. Returns NULL if it is new and there are already `remotes_max`
 * remotes. */
struct shuffle_remote *shuffle_connect_add_remote(struct shuffle_pool *pool, uint64_t id);

/* Returns the cluster key for a connection to the remote, or NULL if there is none. */
const struct keyring_key *shuffle_connect_key(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote);

/* Starts connecting to the remote's next address, resolving the address first if necessary. */
void shuffle_connect_start(struct shuffle_pool *pool, struct shuffle_remote *remote);

/* Cancels the back-off for a remote that has just connected to this node. */
void shuffle_connect_remote_alive(struct shuffle_pool *pool, struct shuffle_remote *remote);

/* Called when the outgoing link to the remote has been established. */
void shuffle_connect_up(
        struct shuffle_pool *pool, struct shuffle_remote *remote, struct shuffle_link *link);

/* Called when the outgoing link to the remote has ended. */
void shuffle_connect_lost(struct shuffle_pool *pool, struct shuffle_remote *remote,
        const struct shuffle_ending *ending);

/* Drops the frames queued for the remote, and reports a failure for each barrier among them. */
void shuffle_connect_drop_pending(
        struct shuffle_pool *pool, struct shuffle_remote *remote, int code, const char *why);

/* Returns false if a connection would need a cluster key that the two nodes do not share. */
bool shuffle_connect_may_connect(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote);

/* Frees the remote, unless it is a member, is registered, or is connected or connecting. */
void shuffle_connect_free_remote(struct shuffle_pool *pool, struct shuffle_remote *remote);

/* Ends the wait for an address, or the back-off, if the remote's deadline has passed. A node that
 * is leaving waits for no address. */
void shuffle_connect_tick(struct shuffle_pool *pool, struct shuffle_remote *remote);
