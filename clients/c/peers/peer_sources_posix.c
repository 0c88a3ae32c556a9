#include "clients/c/peers/peer_sources_posix.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>

#include "base/macros.h"

enum {
    QUEUE_BYTES = 256 << 10, /* A send waits while a peer's buffer holds so much. */
    KEPT_BUFFER_BYTES = 2 << 20, /* A larger buffer is freed when it is empty. */
    BUSY_RETRY_MS = 20,
};

static bool is_connected(const struct peer_source *s)
{
    return s->socket.client.fd >= 0;
}

/* --- the table --- */

/* Returns the index of the first peer whose id is at least `node`. */
static size_t position_of(const struct peer_sources *pool, uint64_t node)
{
    size_t low = 0;
    size_t high = pool->count;

    while (low < high) {
        size_t middle = (low + high) / 2;

        if (pool->items[middle]->socket.key < node) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct peer_source *find(const struct peer_sources *pool, uint64_t node)
{
    size_t at = position_of(pool, node);

    if (at == pool->count || pool->items[at]->socket.key != node) {
        return NULL;
    }
    return pool->items[at];
}

static bool forget_one(struct peer_sources *pool)
{
    for (size_t i = 0; i < pool->count; i++) {
        if (!is_connected(pool->items[i])) {
            pool->has_forgotten_break |= pool->items[i]->link.owes_lost;
            free(pool->items[i]);
            pool->count--;
            memmove(&pool->items[i], &pool->items[i + 1],
                    (pool->count - i) * sizeof(pool->items[0]));
            return true;
        }
    }
    return false;
}

static struct peer_source *find_or_add(struct peer_sources *pool, uint64_t node, struct error *err)
{
    struct peer_source *s = find(pool, node);
    size_t at;

    if (s != NULL) {
        return s;
    }
    if (pool->count == PEER_SOURCES_MAX && !forget_one(pool)) {
        (void)error_set(err, 0, "the handle is already connected to %d peers", PEER_SOURCES_MAX);
        return NULL;
    }
    s = malloc(sizeof(*s));
    if (s == NULL) {
        (void)error_set(err, 0, CLIENT_NO_MEMORY);
        return NULL;
    }
    *s = (struct peer_source){
            .socket = {.client.fd = -1, .key = node}, .link.owes_lost = pool->has_forgotten_break};
    at = position_of(pool, node);
    memmove(&pool->items[at + 1], &pool->items[at], (pool->count - at) * sizeof(pool->items[0]));
    pool->items[at] = s;
    pool->count++;
    return s;
}

/* --- to the node --- */

/* Without any capacity, the next record takes the slow path. */
static void close_frame(struct peer_source *s)
{
    client_queue_reserved(&s->socket.client, packer_close(&s->packer));
    s->packer.capacity = 0;
}

static void write_source(struct peer_sources *pool, struct peer_source *s)
{
    struct client *c = &s->socket.client;
    size_t before;
    size_t left;

    close_frame(s);
    before = client_queued_bytes(c);
    if (!is_connected(s)) {
        return;
    }
    client_flush(c);
    left = client_queued_bytes(c);
    pool->sent_bytes += before - left;
    pool->has_unsent |= left > 0;
    if (before >= QUEUE_BYTES && left < QUEUE_BYTES && (s->socket.events & EPOLLOUT) != 0) {
        pool->changes++;
    }
    if (left == 0 && c->out.capacity > KEPT_BUFFER_BYTES) {
        free(c->out.data);
        c->out = (struct client_buffer){.data = NULL};
    }
    (void)peer_socket_watch(
            &s->socket, pool->sockets, left > 0 ? EPOLLIN | EPOLLOUT : EPOLLIN, NULL);
}

void peer_sources_write(struct peer_sources *pool)
{
    if (!pool->has_unsent) {
        return;
    }
    pool->has_unsent = false;
    for (size_t i = 0; i < pool->count; i++) {
        write_source(pool, pool->items[i]);
    }
}

static void send_end(struct peer_sources *pool, struct peer_source *s)
{
    close_frame(s);
    peer_socket_queue(&s->socket, SHUFFLE_TAG_MARK,
            &(struct shuffle_wire_mark){
                    .records_before = s->packer.records, .flags = SHUFFLE_FLAG_DRAIN});
    write_source(pool, s);
}

static void finish_source(struct peer_sources *pool, struct peer_source *s)
{
    peer_link_finish(&s->link);
    send_end(pool, s);
}

static int open_source(struct peer_sources *pool, struct peer_source *s, struct error *err)
{
    char name[1 + sizeof("18446744073709551615:" SHUFFLE_HANDLE_OPTION)];
    int size = snprintf(
            name, sizeof(name), "%c%" PRIu64 ":" SHUFFLE_HANDLE_OPTION, '\0', s->socket.key);
    const struct shuffle_wire_attach attach = {
            .role = SHUFFLE_ROLE_SOURCE, .want = 1, .name = bytes_of(name, (size_t)size)};
    int rc = peer_socket_open(&s->socket, pool->sockets, attach, err);

    if (rc == 0) {
        s->number = ++pool->last_number;
        peer_link_open(&s->link, client_now_ms());
        write_source(pool, s);
    }
    return rc;
}

/* --- from the node --- */

static void perform(struct peer_sources *pool, struct peer_source *s, enum peer_link_event event)
{
    const char *reason = s->link.reason.text;

    pool->changes++;
    if (event == PEER_LINK_NO_EVENT) {
        return;
    }
    if (event == PEER_LINK_NODE_LEAVES) {
        finish_source(pool, s);
        return;
    }
    if (event != PEER_LINK_ENDED) {
        peer_inbox_push_notice(pool->inbox, WEFT_MESSAGE_RESET, s->socket.key, bytes_text(reason));
    }
    if (event == PEER_LINK_BROKE_WITH_LOSS && pool->loss.text[0] == '\0') {
        (void)error_set(&pool->loss, 0, "messages to node %" PRIu64 " may have been lost: %s",
                s->socket.key, reason);
    }
    peer_socket_close(&s->socket, pool->sockets);
    s->packer = (struct packer){.frame = NULL};
}

static void read_source(struct peer_sources *pool, struct peer_source *s)
{
    struct client *c = &s->socket.client;
    struct error err;
    struct frame frame;
    int rc;

    if (!is_connected(s)) {
        return;
    }
    rc = client_receive(c, &err);
    while (rc >= 0 && (rc = client_next_frame(c, &frame, &err)) == 1) {
        perform(pool, s, peer_link_on_frame(&s->link, client_now_ms(), &frame, s->packer.records));
        if (!is_connected(s)) {
            return;
        }
    }
    if (rc == 0 && c->ended) {
        rc = error_set(&err, ERR_IO, "the local node closed the connection");
    }
    if (rc < 0) {
        perform(pool, s, peer_link_on_disconnect(&s->link, err.text, s->packer.records));
    }
}

void peer_sources_advance(struct peer_sources *pool, uint64_t node)
{
    struct peer_source *s = find(pool, node);

    if (s != NULL) {
        write_source(pool, s);
        read_source(pool, s);
    }
}

void peer_sources_on_sign_of_life(struct peer_sources *pool, uint64_t node)
{
    struct peer_source *s = find(pool, node);

    if (s != NULL && s->link.state != PEER_LINK_RUNNING) {
        peer_link_on_sign_of_life(&s->link, client_now_ms());
    }
}

/* --- sending --- */

bool peer_sources_append(struct peer_sources *pool, uint64_t node, struct bytes record)
{
    struct peer_source *s = find(pool, node);

    return s != NULL && s->packer.capacity > 0 && !shuffle_is_envelope(record) &&
           packer_add_whole(&s->packer, record);
}

/* Completes a frame with one large record, whose content belongs at `to`. The content is written
 * from the program's memory, and only the part that the socket does not accept is copied. */
static void write_large(
        struct peer_sources *pool, struct peer_source *s, uint8_t *to, struct bytes content)
{
    struct client *c = &s->socket.client;
    struct iovec parts[2];
    ssize_t result;
    size_t written;
    size_t skipped;

    close_frame(s);
    parts[0] = (struct iovec){c->out.data + c->out.start, client_queued_bytes(c) - content.size};
    parts[1] = (struct iovec){(void *)content.data, content.size};
    result = sendmsg(c->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL);
    written = (size_t)MAX(result, 0);
    skipped = written - MIN(written, parts[0].iov_len);
    memcpy(to + skipped, content.data + skipped, content.size - skipped);
    c->out.start += written;
    pool->sent_bytes += written;
}

static size_t envelope_bytes(enum shuffle_envelope_kind kind, struct bytes content)
{
    if (kind == SHUFFLE_ENVELOPE_RECORD && !shuffle_is_envelope(content)) {
        return 0;
    }
    return SHUFFLE_ENVELOPE_HEAD_BYTES;
}

/* Begins a new frame with the message. Returns false if there is no memory. */
static bool pack(struct peer_sources *pool, struct peer_source *s, enum shuffle_envelope_kind kind,
        struct bytes content)
{
    size_t envelope = envelope_bytes(kind, content);
    size_t head = SHUFFLE_WHOLE_HEAD_BYTES + envelope;
    size_t room = MAX(PACKER_HEAD_BYTES + head + content.size, PACKER_ROOM_BYTES);
    uint8_t *memory;
    struct writer w;

    close_frame(s);
    memory = client_reserve(&s->socket.client, room);
    if (memory == NULL) {
        return false;
    }
    packer_begin(&s->packer, memory, room);
    w = writer_of(packer_reserve(&s->packer, head, content.size), head + content.size);
    assert(w.data != NULL);
    writer_u32le(&w, (uint32_t)(envelope + content.size));
    if (envelope > 0) {
        shuffle_envelope_put_head(&w, kind);
    }
    if (room > PACKER_ROOM_BYTES) {
        write_large(pool, s, w.data + w.size, content);
    } else {
        writer_put(&w, content);
    }
    pool->has_unsent = true;
    return true;
}

static int send_in_stream(struct peer_sources *pool, struct peer_source *s,
        enum shuffle_envelope_kind kind, struct bytes content, struct error *err)
{
    size_t size_max = s->link.record_max - SHUFFLE_WHOLE_HEAD_BYTES - envelope_bytes(kind, content);
    const struct bytes gap = bytes_text("an earlier stream from that node has broken");

    if (content.size > size_max) {
        return error_set(err, WEFT_ERROR,
                "the record has %zu bytes, but shuffle.max_frame and shuffle.memory_budget of the "
                "two nodes allow only %zu",
                content.size, size_max);
    }
    if (client_queued_bytes(&s->socket.client) >= QUEUE_BYTES) {
        return error_set(err, WEFT_AGAIN, "%s", s->link.reason.text);
    }
    if (s->link.owes_lost && pack(pool, s, SHUFFLE_ENVELOPE_LOST, gap)) {
        peer_link_announce_loss(&s->link);
    }
    if (s->link.owes_lost || !pack(pool, s, kind, content)) {
        perform(pool, s, peer_link_on_disconnect(&s->link, CLIENT_NO_MEMORY, s->packer.records));
        return error_set(err, WEFT_ERROR, CLIENT_NO_MEMORY);
    }
    if (kind == SHUFFLE_ENVELOPE_BARRIER) {
        write_source(pool, s);
    }
    return WEFT_OK;
}

/* The stream of an idle source may have broken long ago. The source is read before each new buffer,
 * so that the message goes into a new stream instead of vanishing. */
static void prepare_to_send(struct peer_sources *pool, struct peer_source *s)
{
    size_t queued;

    close_frame(s);
    queued = client_queued_bytes(&s->socket.client);
    if (queued == 0 || queued >= QUEUE_BYTES) {
        write_source(pool, s);
        read_source(pool, s);
    }
}

int peer_sources_send(struct peer_sources *pool, uint64_t node, enum shuffle_envelope_kind kind,
        struct bytes content, uint64_t *retry_ms, struct error *err)
{
    struct peer_source *s = find_or_add(pool, node, err);
    uint64_t now_ms = client_now_ms();
    int rc = 0;

    if (s == NULL) {
        return WEFT_ERROR;
    }
    prepare_to_send(pool, s);
    switch (peer_link_decide(&s->link, now_ms)) {
    case PEER_LINK_MAY_SEND:
        return send_in_stream(pool, s, kind, content, err);
    case PEER_LINK_MUST_FAIL:
        return error_set(err, WEFT_ERROR, "%s", s->link.reason.text);
    case PEER_LINK_MUST_OPEN:
        rc = open_source(pool, s, err);
        break;
    case PEER_LINK_MUST_WAIT:
        break;
    }
    if (rc == CLIENT_BUSY) {
        *retry_ms = MIN(*retry_ms, now_ms + BUSY_RETRY_MS);
        return WEFT_AGAIN;
    }
    if (rc != 0) {
        return WEFT_ERROR;
    }
    *retry_ms = MIN(*retry_ms, peer_link_deadline_ms(&s->link));
    return error_set(err, WEFT_AGAIN, "%s", s->link.reason.text);
}

/* --- the end --- */

int peer_sources_finish(struct peer_sources *pool, uint64_t last_number, struct error *err)
{
    int rc = WEFT_OK;

    for (size_t i = 0; i < pool->count; i++) {
        struct peer_source *s = pool->items[i];

        if (s->packer.records == 0 || s->number > last_number) {
            continue;
        }
        if (s->link.state == PEER_LINK_RUNNING) {
            finish_source(pool, s);
        }
        rc = error_set(err, WEFT_AGAIN, "waiting for node %" PRIu64 ": %s", s->socket.key,
                s->link.reason.text);
    }
    if (rc == WEFT_OK && pool->loss.text[0] != '\0') {
        rc = error_set(err, WEFT_ERROR, "%s", pool->loss.text);
        pool->loss.text[0] = '\0';
    }
    return rc;
}

void peer_sources_close(struct peer_sources *pool, bool is_inherited)
{
    for (size_t i = 0; i < pool->count; i++) {
        struct peer_source *s = pool->items[i];

        if (!is_inherited && is_connected(s)) {
            /* A source that has started after its send gave up must not count as lost. */
            if (s->packer.records == 0 && s->link.state != PEER_LINK_FINISHING) {
                send_end(pool, s);
            }
            write_source(pool, s);
            peer_socket_close(&s->socket, pool->sockets);
        }
        client_close(&s->socket.client);
        free(s);
    }
}
