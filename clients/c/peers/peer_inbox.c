#include "clients/c/peers/peer_inbox.h"

#include <stdlib.h>

#include "shuffle/wire/reason.h"
#include "shuffle/wire/record.h"

#define OLDER_NODE "runs a release before 0.9, which does not support peers; upgrade it"

enum {
    /* Chunks between these sizes are reused. Their capacity is a multiple of the smaller one. */
    SPARE_MIN_BYTES = 16 << 10,
    SPARE_MAX_BYTES = 2 << 20,
};

void peer_inbox_fail(struct peer_inbox *in, const char *reason)
{
    if (in->state != PEER_INBOX_FAILED) {
        in->state = PEER_INBOX_FAILED;
        (void)error_set(&in->reason, 0, "%s", reason);
    }
}

/* --- chunks --- */

static struct peer_chunk *take_spare(struct peer_inbox *in, size_t capacity)
{
    for (size_t i = 0; i < PEER_INBOX_SPARES; i++) {
        struct peer_chunk *spare = in->spares[i];

        if (spare != NULL && spare->capacity == capacity) {
            in->spares[i] = NULL;
            return spare;
        }
    }
    return NULL;
}

struct peer_chunk *peer_inbox_new_chunk(struct peer_inbox *in, size_t size)
{
    struct peer_chunk *chunk = NULL;
    size_t capacity = size;

    if (size >= SPARE_MIN_BYTES) {
        capacity = (size + SPARE_MIN_BYTES - 1) / SPARE_MIN_BYTES * SPARE_MIN_BYTES;
        chunk = take_spare(in, capacity);
    }
    if (chunk == NULL) {
        chunk = malloc(sizeof(*chunk) + capacity);
    }
    if (chunk == NULL) {
        peer_inbox_fail(in, "out of memory");
        return NULL;
    }
    *chunk = (struct peer_chunk){.size = size, .capacity = capacity};
    return chunk;
}

static struct peer_chunk *copy_to_chunk(struct peer_inbox *in, struct bytes content)
{
    struct peer_chunk *chunk = peer_inbox_new_chunk(in, content.size);

    if (chunk != NULL && content.size > 0) {
        memcpy(chunk->data, content.data, content.size);
    }
    return chunk;
}

void peer_inbox_release(struct peer_inbox *in)
{
    while (in->lent != NULL) {
        struct peer_chunk *chunk = in->lent;

        in->lent = chunk->next;
        if (chunk->capacity < SPARE_MIN_BYTES || chunk->capacity > SPARE_MAX_BYTES) {
            free(chunk);
            continue;
        }
        free(in->spares[in->next_spare]);
        in->spares[in->next_spare] = chunk;
        in->next_spare = (in->next_spare + 1) % PEER_INBOX_SPARES;
    }
}

/* --- the queue --- */

static void push(struct peer_inbox *in, struct peer_chunk *chunk)
{
    if (in->first == NULL) {
        in->first = chunk;
    } else {
        in->last->next = chunk;
    }
    in->last = chunk;
    in->queued_bytes += sizeof(*chunk) + chunk->capacity;
}

static void lend_first(struct peer_inbox *in)
{
    struct peer_chunk *chunk = in->first;

    in->first = chunk->next;
    in->queued_bytes -= sizeof(*chunk) + chunk->capacity;
    chunk->next = in->lent;
    in->lent = chunk;
}

void peer_inbox_push_data(struct peer_inbox *in, struct peer_chunk *chunk)
{
    struct shuffle_wire_data data;
    size_t count;

    if (!shuffle_wire_decode(SHUFFLE_TAG_DATA, bytes_of(chunk->data, chunk->size), &data) ||
            !shuffle_records_count(
                    data.records, SHUFFLE_FORMAT_WHOLE, SHUFFLE_RECORD_MAX, &count) ||
            count == 0) {
        free(chunk);
        peer_inbox_fail(in, "the node sent a truncated record");
        return;
    }
    in->received_records += count;
    in->received_bytes += data.records.size;
    chunk->kind = WEFT_MESSAGE_RECORD;
    chunk->sender = in->sender;
    chunk->at = SHUFFLE_DATA_HEAD_BYTES;
    push(in, chunk);
}

void peer_inbox_push_notice(
        struct peer_inbox *in, enum weft_message_kind kind, uint64_t node, struct bytes reason)
{
    struct peer_chunk *chunk = copy_to_chunk(in, reason);

    if (chunk != NULL) {
        chunk->kind = kind;
        chunk->sender.node = node;
        push(in, chunk);
    }
}

/* Returns false for an envelope that this release does not understand. */
static bool open_envelope(struct bytes envelope, struct weft_message *message)
{
    struct bytes content = shuffle_envelope_content(envelope);
    struct shuffle_wire_barrier barrier;

    message->record = (struct weft_record){(const char *)content.data, content.size};
    switch (shuffle_envelope_kind(envelope)) {
    case SHUFFLE_ENVELOPE_RECORD:
        return true;
    case SHUFFLE_ENVELOPE_LOST:
        message->kind = WEFT_MESSAGE_LOST;
        return true;
    case SHUFFLE_ENVELOPE_BARRIER:
        if (!shuffle_wire_decode(SHUFFLE_TAG_BARRIER, content, &barrier)) {
            return false;
        }
        message->kind = WEFT_MESSAGE_BARRIER;
        message->barrier = (struct weft_barrier){barrier.cut_id, barrier.epoch, barrier.flags};
        message->record.size = 0;
        return true;
    default:
        return false;
    }
}

/* Returns the chunk's reason or its next record, whose length peer_inbox_push_data has checked. */
static struct bytes read_body(struct peer_chunk *chunk)
{
    size_t size = chunk->size;

    if (chunk->kind == WEFT_MESSAGE_RECORD) {
        size = shuffle_record_u32(chunk->data + chunk->at);
        chunk->at += SHUFFLE_WHOLE_HEAD_BYTES;
    }
    chunk->at += size;
    return bytes_of(chunk->data + chunk->at - size, size);
}

bool peer_inbox_pop(struct peer_inbox *in, struct weft_message *message)
{
    while (in->first != NULL) {
        struct peer_chunk *chunk = in->first;
        struct bytes body = read_body(chunk);

        if (chunk->at == chunk->size) {
            lend_first(in);
        }
        *message = (struct weft_message){.kind = chunk->kind,
                .from = chunk->sender.node,
                .record = {(const char *)body.data, body.size}};
        if (!chunk->sender.has_envelopes || !shuffle_is_envelope(body) ||
                open_envelope(body, message)) {
            return true;
        }
    }
    return false;
}

uint64_t peer_inbox_stall_deadline_ms(
        const struct peer_inbox *in, struct peer_stall *stall, uint64_t now_ms, uint64_t sent_bytes)
{
    uint64_t progress = sent_bytes + in->received_bytes;

    if (!peer_inbox_is_full(in)) {
        return UINT64_MAX;
    }
    if (stall->until_ms == 0 || stall->progress != progress) {
        *stall = (struct peer_stall){now_ms + PEER_INBOX_STUCK_MS, progress};
    }
    return stall->until_ms;
}

void peer_inbox_close(struct peer_inbox *in)
{
    while (in->first != NULL) {
        lend_first(in);
    }
    peer_inbox_release(in);
    for (size_t i = 0; i < PEER_INBOX_SPARES; i++) {
        free(in->spares[i]);
    }
    free(in->peers);
}

/* --- from the node --- */

static void set_reason(struct peer_inbox *in, struct bytes text)
{
    (void)error_set(&in->reason, 0, "%.*s", (int)text.size, (const char *)text.data);
}

static void on_peers(struct peer_inbox *in, const struct shuffle_wire_peers *frame)
{
    struct reader r = reader_of(frame->nodes);
    size_t count = frame->nodes.size / sizeof(uint64_t);
    uint64_t *peers = realloc(in->peers, (count + 1) * sizeof(uint64_t));

    if (peers == NULL) {
        peer_inbox_fail(in, "out of memory");
        return;
    }
    for (size_t i = 0; i < count; i++) {
        peers[i] = reader_u64le(&r);
    }
    in->state = PEER_INBOX_ATTACHED;
    in->self = frame->self;
    in->peers = peers;
    in->peers_count = count;
}

/* The handle has validated its ATTACH, so a node that calls it invalid does not know the option. */
static bool is_older_node(const struct peer_inbox *in, const struct shuffle_wire_state *state)
{
    if (state->code == SHUFFLE_STATE_REFUSED) {
        return in->reason_code == SHUFFLE_REFUSED_INVALID ||
               in->reason_code == SHUFFLE_REASON_UNKNOWN;
    }
    return state->code == SHUFFLE_STATE_ATTACHED && in->state == PEER_INBOX_ATTACHING;
}

static void on_state(struct peer_inbox *in, const struct shuffle_wire_state *state)
{
    if (is_older_node(in, state)) {
        peer_inbox_fail(in, "the local node " OLDER_NODE);
        return;
    }
    set_reason(in, state->text);
    if (state->code == SHUFFLE_STATE_REFUSED) {
        in->state = PEER_INBOX_FAILED;
    }
}

static void on_fail(struct peer_inbox *in, const struct shuffle_wire_fail *failure)
{
    if (failure->code == SHUFFLE_FAIL_SOURCE_LOST) {
        peer_inbox_push_notice(in, WEFT_MESSAGE_LOST, in->sender.node, failure->text);
        return;
    }
    set_reason(in, failure->text);
    in->state = PEER_INBOX_FAILED;
}

static void on_data(struct peer_inbox *in, struct bytes payload)
{
    struct peer_chunk *chunk = copy_to_chunk(in, payload);

    if (chunk != NULL) {
        peer_inbox_push_data(in, chunk);
    }
}

void peer_inbox_on_frame(struct peer_inbox *in, const struct frame *frame)
{
    struct shuffle_wire_sender sender;
    struct shuffle_wire_peers peers;
    struct shuffle_wire_reason reason;
    struct shuffle_wire_state state;
    struct shuffle_wire_fail failure;
    uint8_t tag = frame->tag;

    if (in->state == PEER_INBOX_FAILED) {
        return;
    }
    if (tag == SHUFFLE_TAG_DATA) {
        on_data(in, frame->payload);
    } else if (tag == SHUFFLE_TAG_SENDER && shuffle_wire_decode(tag, frame->payload, &sender)) {
        in->sender = sender;
    } else if (tag == SHUFFLE_TAG_PEERS && shuffle_wire_decode(tag, frame->payload, &peers)) {
        on_peers(in, &peers);
    } else if (tag == SHUFFLE_TAG_REASON && shuffle_wire_decode(tag, frame->payload, &reason)) {
        in->reason_code = reason.code;
    } else if (tag == SHUFFLE_TAG_STATE && shuffle_wire_decode(tag, frame->payload, &state)) {
        on_state(in, &state);
    } else if (tag == SHUFFLE_TAG_FAIL && shuffle_wire_decode(tag, frame->payload, &failure)) {
        on_fail(in, &failure);
    }
}

void peer_inbox_on_disconnect(struct peer_inbox *in)
{
    if (in->state == PEER_INBOX_ATTACHING) {
        peer_inbox_fail(in, "the local node closed the connection: it has stopped, or " OLDER_NODE);
    } else {
        peer_inbox_fail(in, "the local node has stopped; open a new handle when it is back");
    }
}
