/* The calls of peers in weft.h. handle_posix.h explains how they wait. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/macros.h"
#include "clients/c/peers/handle_posix.h"

enum {
    /* So many reads get through the sink's window, to a list of peers that may follow it. */
    LIST_READS_MAX = 64,
    NAMED_FAILURES_MAX = 8,
};

const char *weft_peers_error(const struct weft_peers *p)
{
    return p == NULL ? CLIENT_NO_MEMORY : p->error.text;
}

void weft_peers_copy_error(struct weft_peers *p, char *text, size_t size)
{
    bool is_locked = handle_lock(p);

    (void)snprintf(text, size, "%s", weft_peers_error(p));
    if (is_locked) {
        (void)handle_unlock(p, WEFT_OK);
    }
}

void weft_peers_set_timeout(struct weft_peers *p, int timeout_ms)
{
    if (handle_lock(p)) {
        p->timeout_ms = timeout_ms;
        (void)handle_unlock(p, WEFT_OK);
    }
}

static int check_attached(const struct weft_peers *p, struct error *err)
{
    const struct peer_inbox *in = &p->sink.inbox;

    if (in->state == PEER_INBOX_ATTACHED) {
        return WEFT_OK;
    }
    if (in->state == PEER_INBOX_FAILED) {
        return error_set(err, WEFT_ERROR, "%s", in->reason.text);
    }
    if (in->reason.text[0] == '\0') {
        return error_set(err, WEFT_AGAIN, "the local node has not answered yet");
    }
    return error_set(err, WEFT_AGAIN, "%s", in->reason.text);
}

/* --- who the peers are --- */

static int check_present(const struct weft_peers *p, size_t wanted, struct error *err)
{
    int rc = check_attached(p, err);

    if (rc == WEFT_OK && p->sink.inbox.peers_count < wanted) {
        return error_set(err, WEFT_AGAIN, "waiting for %zu peers of stage %s, which has only %zu",
                wanted, p->sockets.stage, p->sink.inbox.peers_count);
    }
    return rc;
}

static int await_peers(struct weft_peers *p, size_t wanted, struct handle_wait *wait)
{
    int rc;

    handle_begin_wait(p, wait);
    do {
        rc = check_present(p, wanted, &wait->reason);
    } while (rc == WEFT_AGAIN && handle_wait(p, wait));
    return rc;
}

int weft_peers_id(struct weft_peers *p, uint64_t *id)
{
    struct handle_wait wait;
    int rc;

    *id = 0;
    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    rc = await_peers(p, 0, &wait);
    *id = p->sink.inbox.self;
    return handle_end_wait(p, &wait, rc);
}

int weft_peers_list(
        struct weft_peers *p, size_t wanted, uint64_t *nodes, size_t capacity, size_t *count)
{
    struct handle_wait wait;
    int rc;

    *count = 0;
    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    for (int i = 0; i < LIST_READS_MAX; i++) {
        if (!handle_advance(p)) {
            break;
        }
    }
    rc = await_peers(p, wanted, &wait);
    if (rc == WEFT_OK) {
        *count = p->sink.inbox.peers_count;
    }
    for (size_t i = 0; i < MIN(*count, capacity); i++) {
        nodes[i] = p->sink.inbox.peers[i];
    }
    if (*count > capacity) {
        rc = error_set(&wait.reason, WEFT_ERROR,
                "stage %s has %zu peers, but the list has room for only %zu", p->sockets.stage,
                *count, capacity);
    }
    return handle_end_wait(p, &wait, rc);
}

/* --- sending --- */

static int try_send(struct weft_peers *p, uint64_t node, enum shuffle_envelope_kind kind,
        struct bytes content, struct handle_wait *wait)
{
    int rc = check_attached(p, &wait->reason);

    if (node == 0) {
        rc = error_set(&wait->reason, WEFT_ERROR, "the ids of nodes begin at 1");
    } else if (content.size > SHUFFLE_BODY_MAX) {
        rc = error_set(&wait->reason, WEFT_ERROR,
                "the record has %zu bytes, and the limit is %d MiB", content.size,
                SHUFFLE_BODY_MAX >> 20);
    } else if (content.data == NULL) {
        rc = error_set(&wait->reason, WEFT_ERROR, "the record or barrier is NULL");
    } else if (rc == WEFT_OK) {
        rc = peer_sources_send(&p->sources, node, kind, content, &wait->retry_ms, &wait->reason);
    }
    if (rc != WEFT_OK) {
        (void)error_prefix(&wait->reason, rc, "nothing was sent to node %" PRIu64 ": ", node);
    }
    return rc;
}

/* The slow path of weft_peers_send_to, which releases the lock. */
static int send_when_ready(struct weft_peers *p, uint64_t node, struct bytes record)
{
    struct handle_wait wait;
    int rc;

    handle_begin_wait(p, &wait);
    do {
        rc = try_send(p, node, SHUFFLE_ENVELOPE_RECORD, record, &wait);
    } while (rc == WEFT_AGAIN && handle_wait(p, &wait));
    return handle_end_wait(p, &wait, rc);
}

int weft_peers_send_to(struct weft_peers *p, uint64_t node, const void *record, size_t size)
{
    const struct bytes body = {size == 0 ? (const void *)"" : record, size};

    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    if (p->sink.inbox.state == PEER_INBOX_ATTACHED && body.data != NULL &&
            size < PACKER_ROOM_BYTES && peer_sources_append(&p->sources, node, body)) {
        return handle_unlock(p, WEFT_OK);
    }
    return send_when_ready(p, node, body);
}

struct fan_out {
    const uint64_t *nodes;
    int *results;
    size_t count;
    struct bytes content;
    struct error failure; /* The reason for the first WEFT_ERROR, or an empty text. */
};

/* Tries each node whose result is WEFT_AGAIN, and returns WEFT_AGAIN if any such node remains. */
static int try_fan_out(struct weft_peers *p, struct fan_out *f, struct handle_wait *wait)
{
    int rc = WEFT_OK;

    for (size_t i = 0; i < f->count; i++) {
        if (f->results[i] != WEFT_AGAIN) {
            continue;
        }
        f->results[i] = try_send(p, f->nodes[i], SHUFFLE_ENVELOPE_BARRIER, f->content, wait);
        if (f->results[i] == WEFT_AGAIN) {
            rc = WEFT_AGAIN;
        } else if (f->results[i] == WEFT_ERROR && f->failure.text[0] == '\0') {
            f->failure = wait->reason;
        }
    }
    return rc;
}

/* The reason in `err` names one node. If the barrier has missed several, this names them too. */
static void name_missed_nodes(const struct fan_out *f, struct error *err)
{
    char ids[NAMED_FAILURES_MAX * sizeof("18446744073709551615, ")];
    size_t size = 0;
    size_t missed = 0;

    for (size_t i = 0; i < f->count; i++) {
        if (f->results[i] == WEFT_OK) {
            continue;
        }
        if (missed < NAMED_FAILURES_MAX) {
            size += (size_t)snprintf(ids + size, sizeof(ids) - size, "%s%" PRIu64,
                    missed == 0 ? "" : ", ", f->nodes[i]);
        }
        missed++;
    }
    if (missed > 1) {
        (void)error_prefix(err, 0, "the barrier was not sent to %zu nodes (%s%s); ", missed, ids,
                missed > NAMED_FAILURES_MAX ? " and others" : "");
    }
}

static void set_results(int *results, size_t count, int rc)
{
    for (size_t i = 0; i < count; i++) {
        results[i] = rc;
    }
}

static int fan_out(struct weft_peers *p, struct fan_out *f, struct handle_wait *wait)
{
    int rc;

    if (f->nodes == NULL && f->count > 0) {
        return error_set(&wait->reason, WEFT_ERROR, "the list of nodes is NULL");
    }
    if (f->results == NULL && f->count > 0) {
        return error_set(&wait->reason, WEFT_ERROR, CLIENT_NO_MEMORY);
    }
    set_results(f->results, f->count, WEFT_AGAIN);
    do {
        rc = try_fan_out(p, f, wait);
    } while (rc == WEFT_AGAIN && handle_wait(p, wait));
    if (f->failure.text[0] != '\0') {
        wait->reason = f->failure;
        rc = WEFT_ERROR;
    }
    name_missed_nodes(f, &wait->reason);
    return rc;
}

int weft_peers_fan_out_barrier(struct weft_peers *p, const uint64_t *nodes, size_t count,
        const struct weft_barrier *barrier, int *results)
{
    uint8_t content[SHUFFLE_BARRIER_BYTES];
    struct writer w = writer_of(content, sizeof(content));
    struct fan_out f = {.nodes = nodes, .results = results, .count = count};
    struct handle_wait wait;
    int *own_results = NULL;
    int rc;

    if (results != NULL) {
        set_results(results, count, WEFT_ERROR);
    }
    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    if (results == NULL && count > 0) {
        own_results = calloc(count, sizeof(*own_results));
        f.results = own_results;
    }
    if (barrier != NULL) {
        shuffle_wire_encode(&w, SHUFFLE_TAG_BARRIER,
                &(struct shuffle_wire_barrier){
                        barrier->checkpoint, barrier->epoch, barrier->flags});
        f.content = writer_bytes(&w);
    }
    handle_begin_wait(p, &wait);
    rc = fan_out(p, &f, &wait);
    free(own_results);
    return handle_end_wait(p, &wait, rc);
}

/* The sources report their own fate, so a flush can succeed while the node is shutting down. A
 * handle that has never had a source has only its own state to report. */
int weft_peers_flush(struct weft_peers *p)
{
    struct handle_wait wait;
    uint64_t last_number;
    int rc;

    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    last_number = p->sources.last_number;
    if (last_number == 0) {
        return handle_end_wait(p, &wait, await_peers(p, 0, &wait));
    }
    handle_begin_wait(p, &wait);
    do {
        rc = peer_sources_finish(&p->sources, last_number, &wait.reason);
    } while (rc == WEFT_AGAIN && handle_wait(p, &wait));
    return handle_end_wait(p, &wait, rc);
}

/* --- receiving --- */

static inline bool pop_message(struct weft_peers *p, struct weft_message *message)
{
    bool was_full = peer_inbox_is_full(&p->sink.inbox);
    bool is_found = peer_inbox_pop(&p->sink.inbox, message);

    if (was_full) {
        peer_sink_watch(&p->sink);
    }
    return is_found;
}

static int try_receive(struct weft_peers *p, struct weft_message *message, struct error *err)
{
    int rc;

    if (pop_message(p, message)) {
        return WEFT_OK;
    }
    rc = check_attached(p, err);
    if (rc != WEFT_OK) {
        return rc;
    }
    return error_set(err, WEFT_AGAIN, "no message has arrived yet");
}

/* The slow path of weft_peers_recv, which releases the lock. */
static int await_message(struct weft_peers *p, struct weft_message *message)
{
    struct handle_wait wait;
    int rc;

    handle_acknowledge_timer(p);
    handle_begin_wait(p, &wait);
    do {
        rc = try_receive(p, message, &wait.reason);
    } while (rc == WEFT_AGAIN && handle_wait(p, &wait));
    return handle_end_wait(p, &wait, rc);
}

int weft_peers_recv(struct weft_peers *p, struct weft_message *message)
{
    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    peer_inbox_release(&p->sink.inbox);
    if (pop_message(p, message)) {
        return handle_unlock(p, WEFT_OK);
    }
    return await_message(p, message);
}

static void pop_messages(
        struct weft_peers *p, struct weft_message *messages, size_t capacity, size_t *count)
{
    while (*count < capacity && pop_message(p, &messages[*count])) {
        ++*count;
    }
}

/* The sockets are read only when the inbox is empty, so that a slow program holds back its senders
 * instead of filling its inbox. */
int weft_peers_drain(
        struct weft_peers *p, struct weft_message *messages, size_t capacity, size_t *count)
{
    *count = 0;
    if (!handle_lock(p)) {
        return WEFT_ERROR;
    }
    handle_acknowledge_timer(p);
    peer_inbox_release(&p->sink.inbox);
    peer_sources_write(&p->sources);
    pop_messages(p, messages, capacity, count);
    if (p->sink.inbox.first == NULL) {
        (void)handle_advance(p);
        pop_messages(p, messages, capacity, count);
    }
    if (*count == 0 && p->sink.inbox.state == PEER_INBOX_FAILED) {
        return handle_unlock(p, check_attached(p, &p->error));
    }
    return handle_unlock(p, WEFT_OK);
}
