#include "shuffle/link/link.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/list.h"
#include "base/xmalloc.h"
#include "shuffle/link/internal.h"

uint32_t shuffle_link_slot(uint32_t number)
{
    return number & 0xffff;
}

bool shuffle_link_is_closing(const struct shuffle_link *link)
{
    return link->state == SHUFFLE_LINK_CLOSING || link->state == SHUFFLE_LINK_FINISHING;
}

/* For each state, a bit mask of the states that may follow it (see link.h). */
static const uint8_t next_states[] = {
        [SHUFFLE_LINK_CONNECTING] = 1 << SHUFFLE_LINK_GREETING | 1 << SHUFFLE_LINK_UP,
        [SHUFFLE_LINK_GREETING] = 1 << SHUFFLE_LINK_UP | 1 << SHUFFLE_LINK_CLOSING,
        [SHUFFLE_LINK_HELLO] = 1 << SHUFFLE_LINK_NAMED,
        [SHUFFLE_LINK_NAMED] =
                1 << SHUFFLE_LINK_HELD | 1 << SHUFFLE_LINK_UP | 1 << SHUFFLE_LINK_CLOSING,
        [SHUFFLE_LINK_HELD] = 1 << SHUFFLE_LINK_UP | 1 << SHUFFLE_LINK_CLOSING,
        [SHUFFLE_LINK_UP] = 1 << SHUFFLE_LINK_CLOSING,
        [SHUFFLE_LINK_CLOSING] = 1 << SHUFFLE_LINK_FINISHING,
        [SHUFFLE_LINK_FINISHING] = 0,
};

void shuffle_link_set_state(struct shuffle_link *link, enum shuffle_link_state state)
{
    assert((next_states[link->state] & 1 << state) != 0);
    link->state = state;
}

/* --- start and end --- */

static uint32_t free_slot(const struct shuffle_pool *pool)
{
    uint32_t slot = 0;

    while (slot < pool->options.links_max && pool->links[slot] != NULL) {
        slot++;
    }
    return slot;
}

/* Returns a new link number for the slot. The number is never 0. It is below INT32_MAX - 1, because
 * INT32_MAX - 1 and INT32_MAX are reserved for streams from this node to itself. */
static uint32_t next_number(struct shuffle_pool *pool, uint32_t slot)
{
    pool->serials[slot] = (uint16_t)(pool->serials[slot] % (INT16_MAX - 1) + 1);
    return (uint32_t)pool->serials[slot] << 16 | slot;
}

struct shuffle_link *shuffle_link_open(
        struct shuffle_pool *pool, bool outgoing, const struct addr *address)
{
    uint32_t slot = free_slot(pool);
    struct shuffle_link *link;

    if (slot == pool->options.links_max) {
        return NULL;
    }
    link = xcalloc(1, sizeof(*link));
    link->number = next_number(pool, slot);
    link->state = outgoing ? SHUFFLE_LINK_CONNECTING : SHUFFLE_LINK_HELLO;
    link->outgoing = outgoing;
    link->address = *address;
    link->received_ms = pool->now_ms;
    link->progress_ms = pool->now_ms;
    link->confirmed_ms = pool->now_ms;
    link->asked_ms = pool->now_ms;
    link->sample.frames_in = UINT64_MAX;
    link->deadline_ms = pool->now_ms + pool->options.connect_timeout_ms;
    inbox_init(&link->in, &pool->pieces, pool->options.blocks, pool->options.max_frame_bytes);
    outbox_init(&link->out, pool->options.blocks, &pool->control, pool->options.queue_max_bytes);
    pool->links[slot] = link;
    pool->links_count++;
    shuffle_pool_arm(pool, link->deadline_ms);
    return link;
}

struct shuffle_remote *shuffle_link_remote(
        const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    return link->node == 0 ? NULL : shuffle_remotes_find(&pool->remotes, link->node);
}

void shuffle_link_stop_waiting(struct shuffle_pool *pool, struct shuffle_link *link)
{
    if (!link->waits_for_memory) {
        return;
    }
    LIST_UNLINK(shuffle_link, &pool->waiting, link, next_waiting);
    link->waits_for_memory = false;
}

/* Discards the link's input from now on. */
static void stop_input(struct shuffle_pool *pool, struct shuffle_link *link)
{
    shuffle_link_stop_waiting(pool, link);
    inbox_close(&link->in);
    if (pool->reading == link->number) {
        pool->reading = 0;
        pool->has_deferred = false;
    }
}

/* True for a link on which the remote does not acknowledge frames. */
static bool is_unacknowledged(const struct shuffle_link *link)
{
    return link->outgoing && link->dialect == SHUFFLE_LAMINAR_DIALECT;
}

struct shuffle_pool_action *shuffle_link_emit(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_pool_action_type type, const struct shuffle_ending *ending)
{
    struct shuffle_pool_action *action = shuffle_pool_emit(pool, type);

    action->link = link->number;
    action->node = link->node;
    action->outgoing = link->outgoing;
    action->dialect = link->dialect;
    action->address = link->address;
    action->scouted = link->scouted;
    if (ending != NULL) {
        action->unacked_frames = UINT64_MAX;
        action->reason = ending->reason;
        (void)snprintf(action->text, sizeof(action->text), "%s", ending->text);
    }
    if (ending != NULL && is_unacknowledged(link)) {
        action->unsent_frames = shuffle_sent_unsent(&link->sent, link->count.frames_out);
        action->unacked_frames = shuffle_sent_unacked(&link->sent, link->count.frames_out);
    }
    return action;
}

/* Reports the link as DOWN and detaches it from its remote. If a newer link from the same remote
 * was waiting for this link to end, WELCOME is sent on the newer link. */
static void detach_link(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending)
{
    struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    if (ending->drop < SHUFFLE_DROP_COUNT) {
        pool->drops[ending->drop]++;
    }
    stop_input(pool, link);
    if (link->outgoing && link->state == SHUFFLE_LINK_UP) {
        remote->traffic.was_stuck = shuffle_congestion_is_stuck(
                link, pool->now_ms, shuffle_congestion_timeout_ms(pool, link));
    }
    if (link->state == SHUFFLE_LINK_UP) {
        shuffle_link_emit(pool, link, SHUFFLE_POOL_DOWN, ending);
    }
    if (link->is_introduction) {
        shuffle_introduction_ended(pool, link, ending);
    } else if (remote != NULL && link->outgoing) {
        shuffle_connect_lost(pool, remote, ending);
    }
    if (link->is_superseded) {
        link->is_superseded = false;
        shuffle_handshake_welcome_held(pool, link->node);
    }
}

/* Frees the link and adds its counters to the remote's. */
static void free_link(struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    pool->drops[SHUFFLE_DROP_UNSENT] += link->out.queued_frames + link->streams.blocks_count;
    if (remote != NULL) {
        remote->count.frames_out += link->count.frames_out;
        remote->count.bytes_out += link->count.bytes_out;
        remote->accepted_count -= link->outgoing ? 0 : 1;
        shuffle_connect_free_remote(pool, remote);
    }
    outbox_close(&link->out);
    shuffle_fair_queue_close(&link->streams);
    shuffle_secure_close(link->secure);
    pool->links[shuffle_link_slot(link->number)] = NULL;
    pool->links_count--;
    free(link);
}

void shuffle_link_end(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending)
{
    if (!shuffle_link_is_closing(link)) {
        detach_link(pool, link, ending);
    }
    shuffle_pool_emit(pool, SHUFFLE_POOL_CLOSE)->link = link->number;
    free_link(pool, link);
}

/* Returns true if frames can be written to the link. In particular, a node never writes to a
 * connection that a LaminarDB node has opened. */
static bool may_write(const struct shuffle_link *link)
{
    if (link->secure != NULL && !link->secure->is_ready) {
        return false;
    }
    if (link->dialect == SHUFFLE_WEFT_DIALECT) {
        return link->state != SHUFFLE_LINK_CONNECTING;
    }
    return link->outgoing && link->state == SHUFFLE_LINK_UP;
}

void shuffle_link_close(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct shuffle_ending *ending)
{
    const struct outbox_frame frame = {
            .kind = OUTBOX_CONTROL, .tag = SHUFFLE_TAG_CLOSE, .body = bytes_text(ending->text)};

    assert(!shuffle_link_is_closing(link));
    shuffle_fair_queue_fill(&link->streams, &link->out, SIZE_MAX); /* Close must come last. */
    if (!may_write(link) || shuffle_link_push(pool, link, &frame) != 0) {
        shuffle_link_end(pool, link, ending);
        return;
    }
    detach_link(pool, link, ending);
    shuffle_link_set_state(link, SHUFFLE_LINK_CLOSING);
    link->deadline_ms = pool->now_ms + SHUFFLE_CLOSE_MS;
    shuffle_pool_arm(pool, link->deadline_ms);
    shuffle_link_update_reading(pool, link);
}

/* Returns true if reading must pause because the remote has left too many replies unread. All links
 * share the memory for replies, so one remote could otherwise exhaust it. Only the accepting side
 * pauses, because the connection could deadlock if both sides did. */
static bool has_reply_backlog(const struct shuffle_link *link)
{
    return !link->outgoing && link->out.copied_bytes > SHUFFLE_UNREAD_OUTPUT_BYTES;
}

void shuffle_link_update_reading(struct shuffle_pool *pool, struct shuffle_link *link)
{
    bool is_laminar_source = !link->outgoing &&
                             (link->dialect == SHUFFLE_LAMINAR_DIALECT || link->has_vnode_data) &&
                             link->state == SHUFFLE_LINK_UP;
    bool is_read_stopped = link->waits_for_memory || link->is_paused || has_reply_backlog(link) ||
                           (pool->laminar_paused && is_laminar_source);

    if (is_read_stopped == link->is_read_stopped) {
        return;
    }
    link->is_read_stopped = is_read_stopped;
    /* Restart the timeouts, since the link was silent only because we stopped reading. */
    if (!is_read_stopped) {
        link->received_ms = pool->now_ms;
        link->sample.frames_in = UINT64_MAX;
        shuffle_pool_arm(pool, pool->now_ms + SHUFFLE_UNFINISHED_MAX_MS);
    }
    shuffle_link_emit(pool, link, SHUFFLE_POOL_READ, NULL)->on = !is_read_stopped;
}

/* --- endings with a reason --- */

const struct shuffle_ending shuffle_link_no_memory = {
        SHUFFLE_CLOSE_BUSY, SHUFFLE_DROP_MEMORY, "busy: no memory is left for this connection"};

const struct shuffle_ending shuffle_link_superseded = {SHUFFLE_CLOSE_SUPERSEDED,
        SHUFFLE_DROP_SUPERSEDED, "superseded: replaced by a newer connection"};

void shuffle_link_reject(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_close_reason reason, enum shuffle_drop drop, const char *format, ...)
{
    char text[SHUFFLE_TEXT_BYTES];
    int at = snprintf(text, sizeof(text), "%s: ", shuffle_close_reason_word(reason));
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text + at, sizeof(text) - (size_t)at, format, args);
    va_end(args);
    shuffle_link_close(pool, link, &(struct shuffle_ending){reason, drop, text});
}

void shuffle_link_end_insecure(
        struct shuffle_pool *pool, struct shuffle_link *link, enum shuffle_drop drop)
{
    char text[SHUFFLE_TEXT_BYTES];
    struct shuffle_ending ending = {SHUFFLE_CLOSE_LOST, drop, text};

    (void)snprintf(text, sizeof(text), "encryption failed: %s", shuffle_drop_name(drop));
    if (!link->outgoing) {
        struct shuffle_pool_action *action =
                shuffle_link_emit(pool, link, SHUFFLE_POOL_REFUSED, NULL);

        action->key = link->secure == NULL ? 0 : link->secure->key;
        action->code = (int)drop;
    }
    shuffle_link_end(pool, link, &ending);
}

void shuffle_link_reject_frame(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_drop drop, uint8_t tag, size_t payload_bytes)
{
    shuffle_link_reject(pool, link, SHUFFLE_CLOSE_PROTOCOL, drop, "%s (%s), tag %02x, %zu bytes",
            shuffle_drop_class(drop), shuffle_drop_name(drop), tag, payload_bytes);
}

/* --- output --- */

void shuffle_link_request_write(struct shuffle_pool *pool, struct shuffle_link *link)
{
    link->progress_ms = pool->now_ms;
    link->queued_since_ms = pool->now_ms;
    shuffle_pool_arm(pool, pool->now_ms + SHUFFLE_PING_AFTER_MS);
    shuffle_pool_emit(pool, SHUFFLE_POOL_WRITE)->link = link->number;
}

void shuffle_link_note_queued(struct shuffle_pool *pool, struct shuffle_link *link)
{
    link->count.frames_out++;
    pool->count.frames_out++;
    if (link->out.queued_frames + link->streams.blocks_count == 1) {
        shuffle_link_request_write(pool, link);
    }
}

int shuffle_link_push(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct outbox_frame *frame)
{
    assert(link->outgoing || link->dialect == SHUFFLE_WEFT_DIALECT);
    if (outbox_push(&link->out, frame) != 0) {
        pool->drops[SHUFFLE_DROP_QUEUE]++;
        return ERR_FULL;
    }
    shuffle_link_note_queued(pool, link);
    return 0;
}

int shuffle_link_push_urgent(
        struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag, const void *fields)
{
    uint8_t payload[sizeof(uint64_t) + ADDR_TEXT_BYTES + SHUFFLE_GREET_MAX]; /* INTRODUCE fits. */
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode(&w, tag, fields);
    assert(!w.failed);
    return shuffle_link_push(pool, link,
            &(struct outbox_frame){.kind = OUTBOX_URGENT, .tag = tag, .body = writer_bytes(&w)});
}

bool shuffle_link_has_output(const struct shuffle_link *link)
{
    if (link->streams.blocks_count > 0) {
        return true;
    }
    return link->secure == NULL ? !outbox_is_empty(&link->out)
                                : shuffle_secure_has_output(link->secure, &link->out);
}

/* Encrypts the next output into `piece`. Returns 1, or 0 if there is nothing to write. */
static size_t encrypt_output(
        struct shuffle_pool *pool, struct shuffle_link *link, struct bytes *piece, size_t bytes_max)
{
    *piece = shuffle_secure_output(
            link->secure, &link->out, bytes_max, pool->options.blocks, &pool->control);
    if (link->secure->is_starved) {
        shuffle_pool_arm(pool, pool->now_ms + SHUFFLE_RETRY_MS);
    }
    piece->size = piece->size < bytes_max ? piece->size : bytes_max;
    return piece->size > 0 ? 1 : 0;
}

size_t shuffle_pool_output(struct shuffle_pool *pool, uint32_t number, struct bytes pieces[],
        size_t pieces_max, size_t bytes_max)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    if (link == NULL) {
        return 0;
    }
    shuffle_fair_queue_fill(&link->streams, &link->out, bytes_max);
    return link->secure == NULL ? outbox_gather(&link->out, pieces, pieces_max, bytes_max)
                                : encrypt_output(pool, link, &pieces[0], bytes_max);
}

bool shuffle_pool_has_output(const struct shuffle_pool *pool, uint32_t number)
{
    const struct shuffle_link *link = shuffle_link_find(pool, number);

    return link != NULL && shuffle_link_has_output(link);
}

void shuffle_pool_written(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, size_t bytes)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    pool->now_ms = now_ms;
    if (link == NULL || bytes == 0) {
        return;
    }
    if (link->secure == NULL) {
        outbox_advance(&link->out, bytes);
    } else {
        shuffle_secure_advance(link->secure, bytes);
    }
    link->progress_ms = now_ms;
    if (link->is_read_stopped) {
        shuffle_link_update_reading(pool, link);
    }
    link->count.bytes_out += bytes;
    pool->count.bytes_out += bytes;
    if (is_unacknowledged(link)) {
        shuffle_sent_note(&link->sent, link->count.bytes_out, link->count.frames_out, &link->out);
    }
    if (!shuffle_link_has_output(link) && link->state == SHUFFLE_LINK_CLOSING) {
        shuffle_link_set_state(link, SHUFFLE_LINK_FINISHING);
        link->deadline_ms = now_ms + SHUFFLE_CLOSE_MS;
        shuffle_pool_arm(pool, link->deadline_ms);
        shuffle_pool_emit(pool, SHUFFLE_POOL_FINISH)->link = number;
    }
}
