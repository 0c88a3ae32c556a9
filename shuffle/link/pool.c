#include "shuffle/link/pool.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/link/internal.h"

enum {
    /* How many bytes of free blocks each reserved block pool may cache. */
    KEPT_BYTES = 1024 * 1024,
};

/* --- init and close --- */

struct shuffle_pool_options shuffle_pool_defaults(void)
{
    return (struct shuffle_pool_options){
            .max_frame_bytes = (size_t)64 * 1024 * 1024,
            .queue_max_bytes = (size_t)512 * 1024,
            .reserve_bytes = (size_t)16 * 1024 * 1024,
            .links_max = 1024,
            .links_per_host_max = 128,
            .remotes_max = 4096,
            .connect_timeout_ms = 3000,
            .peer_timeout_ms = 30000,
            .reconnect_min_ms = 100,
            .reconnect_max_ms = 10000,
    };
}

void shuffle_pool_init(
        struct shuffle_pool *pool, const struct shuffle_pool_options *options, uint64_t now_ms)
{
    bool is_reserved;

    assert(options->id != 0);
    assert(options->links_max > 0 && options->links_max <= SHUFFLE_LINKS_MAX);
    assert(options->reconnect_min_ms > 0);
    *pool = (struct shuffle_pool){
            .options = *options,
            .control_reserve = {.max_bytes = options->reserve_bytes / 2},
            .pieces_reserve = {.max_bytes = options->reserve_bytes / 2},
            .now_ms = now_ms,
            .deadline_ms = DEADLINE_NEVER,
    };
    is_reserved = budget_take(options->blocks->budget, options->reserve_bytes);
    assert(is_reserved);
    block_pool_init(&pool->control, &pool->control_reserve, KEPT_BYTES);
    block_pool_init(&pool->pieces, &pool->pieces_reserve, KEPT_BYTES);
    pool->pieces.fallback = options->granted;
    prng_init(&pool->prng, options->seed);
    actions_init(&pool->events, sizeof(struct shuffle_pool_action));
    pool->links = xcalloc(options->links_max, sizeof(pool->links[0]));
    pool->serials = xcalloc(options->links_max, sizeof(pool->serials[0]));
}

void shuffle_pool_close(struct shuffle_pool *pool)
{
    static const struct shuffle_ending ending = {
            SHUFFLE_CLOSE_LEAVING, SHUFFLE_DROP_COUNT, "leaving: this node has stopped"};

    pool->leaving = true;
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        if (pool->links[slot] != NULL) {
            shuffle_link_end(pool, pool->links[slot], &ending);
        }
    }
    for (size_t i = 0; i < pool->remotes.count; i++) {
        shuffle_connect_drop_pending(pool, pool->remotes.items[i], ERR_IO, ending.text);
        free(pool->remotes.items[i]);
    }
    free(pool->remotes.items);
    pool->remotes = (struct shuffle_remotes){0}; /* The streams still ask for conditions. */
    block_pool_close(&pool->pieces);
    block_pool_close(&pool->control);
    budget_release(pool->options.blocks->budget, pool->options.reserve_bytes);
    free(pool->decrypted);
    free(pool->links);
    free(pool->serials);
    actions_close(&pool->events);
}

/* --- actions --- */

struct shuffle_pool_action *shuffle_pool_emit(
        struct shuffle_pool *pool, enum shuffle_pool_action_type type)
{
    struct shuffle_pool_action *action = actions_push(&pool->events);

    *action = (struct shuffle_pool_action){.type = type};
    return action;
}

struct shuffle_pool_action *shuffle_pool_emit_result(struct shuffle_pool *pool,
        enum shuffle_pool_action_type type, uint64_t node, int code, const char *why)
{
    struct shuffle_pool_action *action = shuffle_pool_emit(pool, type);

    action->node = node;
    action->code = code;
    (void)snprintf(action->text, sizeof(action->text), "%.*s", (int)sizeof(action->text) - 1, why);
    return action;
}

/* Wipes the plaintext buffer if it contained a secret. No frame in it may still be in use. */
static void wipe_input(struct shuffle_pool *pool)
{
    if (pool->has_secret && pool->decrypted != NULL) {
        keyring_wipe(pool->decrypted, SHUFFLE_SECURE_BUFFER_BYTES);
    }
    pool->has_secret = false;
}

bool shuffle_pool_may_have_actions(const struct shuffle_pool *pool)
{
    return pool->events.count > 0 || pool->reading != 0 || pool->waiting != NULL ||
           pool->has_secret;
}

bool shuffle_pool_next(struct shuffle_pool *pool, struct shuffle_pool_action *action)
{
    for (;;) {
        if (pool->events.count > 0) {
            *action = *(const struct shuffle_pool_action *)actions_pop(&pool->events);
            return true;
        }
        if (pool->reading == 0) {
            wipe_input(pool);
            if (!shuffle_input_retry(pool)) {
                return false;
            }
        } else if (shuffle_input_next(pool, action)) {
            return true;
        }
    }
}

/* --- frames for a link --- */

static struct shuffle_link *weft_link(const struct shuffle_pool *pool, uint32_t number)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    if (link == NULL || link->state != SHUFFLE_LINK_UP || link->dialect != SHUFFLE_WEFT_DIALECT) {
        return NULL;
    }
    return link;
}

/* Returns how a frame with this tag is queued. DATA, OPEN, NEED and FAIL must stay in order with a
 * stream's records. All other frames may overtake them. */
static enum outbox_kind kind_of(uint8_t tag)
{
    switch (tag) {
    case SHUFFLE_TAG_DATA:
        return OUTBOX_BULK;
    case SHUFFLE_TAG_OPEN:
    case SHUFFLE_TAG_NEED:
    case SHUFFLE_TAG_FAIL:
        return OUTBOX_CONTROL;
    default:
        return OUTBOX_URGENT;
    }
}

/* Returns the first four bytes of the payload, which identify a stream or the run of a group. If a
 * stream and a group happen to have the same id, they merely share their turns. */
static uint32_t flow_of(struct bytes payload)
{
    struct reader r = reader_of(payload);

    return reader_u32le(&r);
}

/* Queues a NEED after the waiting records of its stream. Returns false if there are none, or if
 * there is no memory. */
static bool queue_need(struct shuffle_pool *pool, struct shuffle_link *link, struct bytes payload)
{
    struct block *block;

    if (!shuffle_fair_queue_has_flow(&link->streams, flow_of(payload))) {
        return false;
    }
    block = block_new(pool->options.blocks, payload.size);
    if (block == NULL) {
        return false;
    }
    block_append(block, payload);
    block_frame(block, SHUFFLE_TAG_NEED);
    shuffle_pool_block(pool, pool->now_ms, link->number, block);
    return true;
}

int shuffle_pool_frame(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, uint8_t tag,
        struct bytes head, struct bytes body)
{
    struct shuffle_link *link = weft_link(pool, number);
    struct outbox_frame frame = {.tag = tag, .head = head, .body = body};

    pool->now_ms = now_ms;
    if (link == NULL) {
        return ERR_NOT_FOUND;
    }
    if (tag == SHUFFLE_TAG_NEED && queue_need(pool, link, head)) {
        return 0;
    }
    frame.kind = kind_of(tag);
    if (frame.kind != OUTBOX_URGENT) {
        /* OPEN and FAIL wait for no turn, so that a stream's end precedes its successor's start. */
        shuffle_fair_queue_flush_flow(&link->streams, &link->out, flow_of(head));
    }
    if (shuffle_link_push(pool, link, &frame) != 0) {
        shuffle_link_reject(
                pool, link, SHUFFLE_CLOSE_BUSY, SHUFFLE_DROP_COUNT, "the send queue is full");
        return ERR_FULL;
    }
    return 0;
}

void shuffle_pool_block(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, struct block *block)
{
    struct shuffle_link *link = weft_link(pool, number);

    pool->now_ms = now_ms;
    if (link == NULL) {
        block_free(block);
        return;
    }
    shuffle_fair_queue_push(
            &link->streams, flow_of(bytes_skip(block_outline(block), FRAME_HEADER_BYTES)), block);
    shuffle_link_note_queued(pool, link);
    shuffle_congestion_measure(pool, link, SHUFFLE_MEASURE_RECORDS_MS);
}

void shuffle_pool_stream_open(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, bool is_open)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    pool->now_ms = now_ms;
    if (link == NULL) {
        return;
    }
    if (!is_open) {
        assert(link->streams_open > 0);
        link->streams_open--;
        return;
    }
    if (link->streams_open == 0) {
        link->received_ms = now_ms;
        shuffle_pool_arm(pool, now_ms);
    }
    link->streams_open++;
}

/* --- frames for a remote --- */

/* Sends a frame on the link to the remote, or queues it until that link is up. */
static int queue_for(
        struct shuffle_pool *pool, struct shuffle_remote *remote, const struct outbox_frame *frame)
{
    if (remote->state == SHUFFLE_REMOTE_LINKED) {
        pool->latest = remote->link;
        return shuffle_link_push(pool, shuffle_link_find(pool, remote->link), frame);
    }
    if (outbox_push(&remote->pending, frame) != 0) {
        pool->drops[SHUFFLE_DROP_QUEUE]++;
        return ERR_FULL;
    }
    if (remote->state == SHUFFLE_REMOTE_IDLE) {
        shuffle_connect_start(pool, remote);
    }
    return 0;
}

int shuffle_pool_send(struct shuffle_pool *pool, uint64_t now_ms, uint64_t id,
        const struct outbox_frame *frame, struct error *err)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, id);

    pool->now_ms = now_ms;
    if (remote == NULL || !shuffle_remote_is_known(remote)) {
        return error_set(err, ERR_NOT_FOUND, "node %" PRIu64 " is unknown", id);
    }
    if (remote->state == SHUFFLE_REMOTE_BACKOFF || remote->state == SHUFFLE_REMOTE_STOPPED) {
        return error_set(err, ERR_IO, "%s", remote->why);
    }
    if (pool->leaving) {
        return error_set(err, ERR_IO, "this node is leaving");
    }
    if (queue_for(pool, remote, frame) != 0) {
        return error_set(err, ERR_FULL, "the queue for node %" PRIu64 " is full", id);
    }
    return 0;
}

/* Fast path for consecutive small frames to the same remote. Returns false if it does not apply. */
static inline bool append_vnode_data(
        struct shuffle_pool *pool, uint64_t node, struct bytes head, struct bytes arrow)
{
    struct shuffle_link *link = shuffle_link_find(pool, pool->latest);

    if (link == NULL || !link->outgoing || link->node != node || link->state != SHUFFLE_LINK_UP ||
            !outbox_append(&link->out, SHUFFLE_TAG_VNODE_DATA, head, arrow)) {
        return false;
    }
    link->count.frames_out++;
    pool->count.frames_out++;
    return true;
}

int shuffle_pool_vnode_data(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        uint32_t vnode, struct bytes arrow, struct block *own, struct error *err)
{
    size_t payload = SHUFFLE_VNODE_HEAD_BYTES + arrow.size;
    bool is_copied = own == NULL || arrow.size <= OUTBOX_COPY_MAX_BYTES;
    uint8_t head[SHUFFLE_VNODE_HEAD_BYTES];
    struct writer w = writer_of(head, sizeof(head));
    int code = 0;

    if (payload > pool->options.max_frame_bytes) {
        return error_set(err, ERR_INVALID,
                "a frame of %zu bytes exceeds shuffle.max_frame, which is %zu", payload,
                pool->options.max_frame_bytes);
    }
    writer_u32le(&w, vnode);
    pool->now_ms = now_ms;
    if (!append_vnode_data(pool, node, bytes_of(head, sizeof(head)), arrow)) {
        const struct outbox_frame frame = {
                .kind = OUTBOX_BULK,
                .tag = SHUFFLE_TAG_VNODE_DATA,
                .head = writer_bytes(&w),
                .body = arrow,
                .own = is_copied ? NULL : own,
        };

        code = shuffle_pool_send(pool, now_ms, node, &frame, err);
    }
    if (code == 0 && is_copied && own != NULL) {
        block_free(own);
    }
    return code;
}

void shuffle_pool_barrier(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        const struct shuffle_wire_barrier *barrier)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);
    uint8_t payload[SHUFFLE_BARRIER_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));
    const struct outbox_frame frame = {
            .kind = remote != NULL && remote->facts.speaks_weft ? OUTBOX_URGENT : OUTBOX_CONTROL,
            .tag = SHUFFLE_TAG_BARRIER,
            .body = bytes_of(payload, sizeof(payload))};
    struct error err = {.text = ""};
    int code;

    shuffle_wire_encode(&w, SHUFFLE_TAG_BARRIER, barrier);
    if (remote == NULL || remote->state == SHUFFLE_REMOTE_LINKED) {
        code = shuffle_pool_send(pool, now_ms, node, &frame, &err);
    } else if (remote->barriers_count == SHUFFLE_REMOTE_BARRIERS_MAX) {
        code = error_set(&err, ERR_FULL, "%d barriers are already queued for node %" PRIu64,
                SHUFFLE_REMOTE_BARRIERS_MAX, node);
    } else {
        remote->barriers[remote->barriers_count++] = barrier->cut_id;
        code = shuffle_pool_send(pool, now_ms, node, &frame, &err);
        if (code == 0) {
            return; /* The end of the attempt to connect reports BARRIER_SENT. */
        }
        remote->barriers_count--;
    }
    shuffle_pool_emit_result(pool, SHUFFLE_POOL_BARRIER_SENT, node, code, err.text)->cut_id =
            barrier->cut_id;
}

bool shuffle_pool_is_encrypted(const struct shuffle_pool *pool, uint32_t number)
{
    const struct shuffle_link *link = shuffle_link_find(pool, number);

    return link != NULL && link->secure != NULL && link->secure->is_ready;
}

/* True if the link to the remote is encrypted, or will be once it is established. */
static bool will_encrypt(const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    return remote->state == SHUFFLE_REMOTE_LINKED ? shuffle_pool_is_encrypted(pool, remote->link)
                                                  : shuffle_connect_key(pool, remote) != NULL;
}

int shuffle_pool_control(struct shuffle_pool *pool, uint64_t now_ms, uint64_t node,
        enum shuffle_control_kind kind, struct bytes text, struct error *err)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);
    const uint8_t head[] = {(uint8_t)kind};
    const struct outbox_frame frame = {
            .kind = OUTBOX_URGENT,
            .tag = SHUFFLE_TAG_CONTROL,
            .head = bytes_of(head, sizeof(head)),
            .body = text,
    };

    assert(text.size < SHUFFLE_FRAME_MAX - sizeof(head));
    pool->now_ms = now_ms;
    if (remote == NULL || !remote->facts.speaks_weft) {
        return error_set(
                err, ERR_NOT_FOUND, "node %" PRIu64 " is unknown, or is not a Weft node", node);
    }
    if (kind == SHUFFLE_CONTROL_KEYS && !will_encrypt(pool, remote)) {
        return error_set(
                err, ERR_DENIED, "the connection to node %" PRIu64 " is not encrypted", node);
    }
    if (kind == SHUFFLE_CONTROL_COMMIT) {
        shuffle_congestion_measure(pool, shuffle_link_find(pool, shuffle_pool_link_to(pool, node)),
                SHUFFLE_MEASURE_COMMITS_MS);
    }
    return shuffle_pool_send(pool, now_ms, node, &frame, err);
}

/* --- input --- */

void shuffle_pool_pause(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, bool held)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    pool->now_ms = now_ms;
    if (link != NULL) {
        link->is_paused = held;
        shuffle_link_update_reading(pool, link);
    }
}

void shuffle_pool_pause_laminar(struct shuffle_pool *pool, uint64_t now_ms, bool paused)
{
    pool->now_ms = now_ms;
    pool->laminar_paused = paused;
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        if (pool->links[slot] != NULL) {
            shuffle_link_update_reading(pool, pool->links[slot]);
        }
    }
}

struct block *shuffle_pool_take(struct shuffle_pool *pool)
{
    struct shuffle_link *link = shuffle_link_find(pool, pool->reading);

    return link == NULL ? NULL : inbox_take(&link->in);
}

void shuffle_pool_wipe(struct shuffle_pool *pool)
{
    pool->has_secret = true;
}

void shuffle_pool_count_unused(struct shuffle_pool *pool, uint32_t number)
{
    if (shuffle_link_find(pool, number) != NULL) {
        pool->drops[SHUFFLE_DROP_UNUSED]++;
    }
}

static void close_if_up(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number,
        const struct shuffle_ending *ending)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    pool->now_ms = now_ms;
    if (link != NULL && link->state == SHUFFLE_LINK_UP) {
        shuffle_link_close(pool, link, ending);
    }
}

void shuffle_pool_no_memory(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number)
{
    close_if_up(pool, now_ms, number, &shuffle_link_no_memory);
}

void shuffle_pool_reject(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number)
{
    static const struct shuffle_ending ending = {SHUFFLE_CLOSE_PROTOCOL, SHUFFLE_DROP_WRONG_STATE,
            "protocol: a frame that its stream does not allow"};

    close_if_up(pool, now_ms, number, &ending);
}

void shuffle_pool_address_changed(struct shuffle_pool *pool, uint64_t now_ms)
{
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL) {
            shuffle_pool_closed(pool, now_ms, link->number, "this host's address has changed");
        }
    }
}

void shuffle_pool_leave(struct shuffle_pool *pool, uint64_t now_ms)
{
    static const struct shuffle_ending ending = {
            SHUFFLE_CLOSE_LEAVING, SHUFFLE_DROP_COUNT, "leaving: this node is shutting down"};

    pool->now_ms = now_ms;
    pool->leaving = true;
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        struct shuffle_link *link = pool->links[slot];

        if (link != NULL && !shuffle_link_is_closing(link)) {
            shuffle_link_close(pool, link, &ending);
        }
    }
    for (size_t i = pool->remotes.count; i > 0; i--) {
        shuffle_connect_tick(pool, pool->remotes.items[i - 1]);
    }
}

/* --- timers --- */

void shuffle_pool_arm(struct shuffle_pool *pool, uint64_t deadline_ms)
{
    pool->deadline_ms = MIN(pool->deadline_ms, deadline_ms);
}

void shuffle_pool_tick(struct shuffle_pool *pool, uint64_t now_ms)
{
    pool->now_ms = now_ms;
    if (now_ms < pool->deadline_ms) {
        return;
    }
    pool->deadline_ms = DEADLINE_NEVER;
    for (size_t i = pool->remotes.count; i > 0; i--) {
        shuffle_connect_tick(pool, pool->remotes.items[i - 1]);
    }
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        if (pool->links[slot] != NULL) {
            shuffle_link_check_timeouts(pool, pool->links[slot]);
        }
    }
    if (pool->waiting != NULL) {
        shuffle_pool_arm(pool, now_ms + SHUFFLE_RETRY_MS);
    }
}

/* --- state --- */

size_t shuffle_pool_idle_bytes(const struct shuffle_pool *pool)
{
    return pool->control_reserve.max_bytes - pool->control_reserve.used_bytes +
           pool->pieces_reserve.max_bytes - pool->pieces_reserve.used_bytes;
}

uint32_t shuffle_pool_link_to(const struct shuffle_pool *pool, uint64_t id)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, id);

    return remote != NULL && remote->state == SHUFFLE_REMOTE_LINKED ? remote->link : 0;
}

uint32_t shuffle_pool_link_from(const struct shuffle_pool *pool, uint64_t id)
{
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL && link->node == id && !link->outgoing &&
                weft_link(pool, link->number) != NULL) {
            return link->number;
        }
    }
    return 0;
}

static void check_link(const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    bool may_write = link->outgoing || link->dialect == SHUFFLE_WEFT_DIALECT;
    const struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    assert(may_write || outbox_is_empty(&link->out));
    assert(link->outgoing || link->node == 0 || remote != NULL);
}

static void check_remote(const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    bool has_link =
            remote->state == SHUFFLE_REMOTE_CONNECTING || remote->state == SHUFFLE_REMOTE_LINKED;
    bool is_waiting =
            remote->state == SHUFFLE_REMOTE_CONNECTING || remote->state == SHUFFLE_REMOTE_RESOLVING;

    assert(has_link == (shuffle_link_find(pool, remote->link) != NULL));
    assert(is_waiting || outbox_is_empty(&remote->pending));
    assert(is_waiting || remote->barriers_count == 0);
    assert(remote->state != SHUFFLE_REMOTE_RESOLVING || remote->is_member);
    /* An unknown remote is freed as soon as its last link has ended. */
    assert(shuffle_remote_is_known(remote) || has_link || remote->accepted_count > 0);
}

void shuffle_pool_check(const struct shuffle_pool *pool)
{
    uint32_t links_count = 0;

    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL) {
            links_count++;
            check_link(pool, link);
        }
    }
    assert(links_count == pool->links_count);
    for (size_t i = 0; i < pool->remotes.count; i++) {
        check_remote(pool, pool->remotes.items[i]);
    }
}
