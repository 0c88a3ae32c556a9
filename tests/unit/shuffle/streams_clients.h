/* The programs of streams_harness.h: a sender of numbered records, and a receiver with a
 * pace. */
#pragma once

#include "tests/unit/shuffle/encoded.h"
#include "tests/unit/shuffle/streams_nodes.h"

static inline size_t h_attach(struct harness *h, size_t node, uint8_t role,
        uint8_t format, uint32_t want, const char *stage)
{
    size_t c = h->clients_count++;
    struct h_client *client = &h->clients[c];
    struct shuffle_wire_attach attach = {.role = role,
            .format = format,
            .want = want,
            .stage = bytes_text(stage)};

    assert_true(c < H_CLIENTS_MAX);
    *client = (struct h_client){.attached = true,
            .is_sink = role == SHUFFLE_ROLE_SINK,
            .node = node,
            .number = (uint32_t)c + 1,
            .format = format,
            .state = -1,
            .attached_ms = h->now_ms,
            .pace = SIZE_MAX};
    (void)snprintf(client->stage, sizeof(client->stage), "%s", stage);
    shuffle_streams_attach(
            &h->nodes[node].st, h->now_ms, client->number, &attach);
    return c;
}

static inline void h_client_frame(struct harness *h, struct h_client *client,
        uint8_t tag, struct bytes payload)
{
    bool is_fine = shuffle_streams_client(&h->nodes[client->node].st, h->now_ms,
            client->number, tag, payload, NULL);

    assert_true(is_fine);
}

static inline void h_ack(struct harness *h, struct h_client *client)
{
    const struct shuffle_wire_grant grant = {.taken = client->confirmed,
            .limit = client->limit,
            .record_max = SHUFFLE_RECORD_MAX};
    h_client_frame(
            h, client, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant));
}

/* `weft recv`: its first credit follows at once. */
static inline size_t h_recv(
        struct harness *h, size_t node, const char *stage, uint32_t want)
{
    size_t c = h_attach(
            h, node, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, want, stage);

    h->clients[c].limit = H_CLIENT_LIMIT;
    h_ack(h, &h->clients[c]);
    return c;
}

/* `weft send` of so many numbered records. */
static inline size_t h_send(struct harness *h, size_t node, const char *stage,
        uint32_t want, uint64_t total)
{
    size_t c = h_attach(
            h, node, SHUFFLE_ROLE_SOURCE, SHUFFLE_FORMAT_WHOLE, want, stage);

    assert_true(total <= H_RECORDS_MAX);
    h->clients[c].source_number = h->nodes[node].st.sources_count;
    h->clients[c].total = total;
    h->clients[c].record_bytes = 32;
    h->seen[c] = calloc(total + 1, 1);
    h->out[c] = calloc(total + 1, sizeof(*h->out[c]));
    assert_non_null(h->seen[c]);
    assert_non_null(h->out[c]);
    return c;
}

/* The client closes its socket. */
static inline void h_leave(struct harness *h, size_t c)
{
    struct h_client *client = &h->clients[c];

    if (client->attached) {
        client->attached = false;
        shuffle_streams_client_gone(
                &h->nodes[client->node].st, h->now_ms, client->number);
    }
}

/* Record `number` of a source: its name, then filled up. */
static inline struct bytes h_body(
        const struct h_client *client, uint64_t number, uint8_t *body)
{
    int size = snprintf((char *)body, 64, "%u:%llu:", client->number,
            (unsigned long long)number);
    size_t bytes = client->record_bytes;

    if (bytes < (size_t)size) {
        bytes = (size_t)size;
    }
    memset(body + size, 'x', bytes - (size_t)size);
    return bytes_of(body, bytes);
}

/* A client that forwards what a sink of another stage got: `recv a | send b`.
 * The sink acks what was forwarded. */
static inline size_t h_relay(
        struct harness *h, size_t node, size_t sink, const char *stage)
{
    size_t c = h_send(h, node, stage, 1, H_RECORDS_MAX);

    h->clients[c].relay = sink + 1;
    h->clients[c].total = 0;
    return c;
}

/* Updates the number of records to forward; false while more may arrive. */
static inline bool h_knows_end(const struct harness *h, struct h_client *client)
{
    const struct h_client *sink;

    if (client->relay == 0) {
        return true;
    }
    sink = &h->clients[client->relay - 1];
    client->total = sink->received;
    return sink->marked;
}

static inline void h_send_some(struct harness *h, struct h_client *client)
{
    bool knows_end = h_knows_end(h, client);
    static uint8_t payload[SHUFFLE_RECORD_MAX + 64];
    static uint8_t body[SHUFFLE_RECORD_MAX];
    size_t left = client->pace;

    while (client->read_on && client->attached &&
            client->sent < client->total && left > 0) {
        struct writer w = writer_of(payload, sizeof(payload));
        uint64_t first = client->sent;

        shuffle_wire_encode_data_head(&w, 0, first);
        while (client->sent < client->total && left > 0) {
            struct bytes b = h_body(client, client->sent, body);
            size_t head = shuffle_record_head_bytes(client->format);

            if (client->sent > first &&
                    w.size + head + b.size + 1 > SHUFFLE_DATA_FRAME_MAX) {
                break;
            }
            if (client->format == SHUFFLE_FORMAT_KEYED) {
                writer_u32le(&w, (uint32_t)b.size);
                writer_u32le(&w, 0);
                writer_u32le(&w, (uint32_t)b.size);
                writer_put(&w, b);
            } else if (client->format == SHUFFLE_FORMAT_HASHED) {
                shuffle_record_put_hashed(&w, hash_xxh3(b), b);
            } else {
                shuffle_record_put_whole(&w, b);
            }
            client->sent++;
            left--;
        }
        assert_false(w.failed);
        h_client_frame(h, client, SHUFFLE_TAG_DATA, writer_bytes(&w));
        break; /* one frame a turn: READ off takes effect at once */
    }
    if (client->read_on && client->sent == client->total && knows_end &&
            !client->has_marked) {
        const struct shuffle_wire_mark mark = {
                .next = client->sent, .flags = SHUFFLE_FLAG_DRAIN};
        struct writer w = writer_of(payload, sizeof(payload));

        client->has_marked = true;
        shuffle_wire_encode(&w, SHUFFLE_TAG_MARK, &mark);
        h_client_frame(h, client, SHUFFLE_TAG_MARK, writer_bytes(&w));
    }
}

/* Echoes the MARKs whose records are written. */
static inline void h_echo_some(struct harness *h, struct h_client *client)
{
    while (client->attached && !client->is_mute &&
            client->echoed < client->marks_count &&
            client->marks[client->echoed].next <= client->confirmed) {
        const struct h_mark *mark = &client->marks[client->echoed++];
        const struct shuffle_wire_mark echo = {.next = mark->next,
                .checkpoint = mark->checkpoint,
                .epoch = mark->checkpoint >> 32};
        h_client_frame(
                h, client, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &echo));
    }
}

static inline void h_read_some(struct harness *h, struct h_client *client)
{
    uint64_t before = client->confirmed;
    uint64_t most = client->received - client->confirmed;

    for (size_t c = 0; c < h->clients_count; c++) {
        if (h->clients[c].relay != 0 &&
                &h->clients[h->clients[c].relay - 1] == client) {
            most = h->clients[c].sent - client->confirmed;
        }
    }

    client->confirmed += most < client->pace ? most : client->pace;
    if (client->confirmed != before) {
        /* As `weft recv` does: grants as many bytes as were written. */
        uint64_t share = client->received == 0
                                 ? 0
                                 : client->received_bytes * client->confirmed /
                                           client->received;

        if (share + H_CLIENT_LIMIT > client->limit) {
            client->limit = share + H_CLIENT_LIMIT;
        }
        h_ack(h, client);
    }
    h_echo_some(h, client);
    if (client->marked && client->confirmed == client->received &&
            !client->done && client->echoed == client->marks_count) {
        const struct shuffle_wire_done done = {0, client->confirmed};

        client->done = true;
        h_client_frame(
                h, client, SHUFFLE_TAG_DONE, encoded(SHUFFLE_TAG_DONE, &done));
    }
}

/* A record arrives: once, and behind all earlier ones of its source. */
static inline void h_record(struct harness *h, struct h_client *client,
        struct bytes body, size_t at)
{
    char text[64] = {0};
    unsigned source;
    unsigned long long number;
    size_t c;

    memcpy(text, body.data, body.size < 63 ? body.size : 63);
    assert_int_equal(sscanf(text, "%u:%llu:", &source, &number), 2);
    c = source - 1;
    assert_true(c < h->clients_count && number < h->clients[c].total);
    assert_string_equal(h->clients[c].stage, client->stage);
    assert_int_equal(h->seen[c][number], 0);
    h->seen[c][number] = 1;
    if (h->out[c] != NULL) {
        h->out[c][number] = (struct h_place_out){
                client->number, (uint32_t)(client->received + at)};
    }
    assert_true(number >= client->next[c]);
    client->next[c] = number + 1;
    client->from[c]++;
}

static inline void h_client_data(
        struct harness *h, struct h_client *client, struct bytes payload)
{
    struct shuffle_wire_data data;
    struct shuffle_records records;
    struct shuffle_record record;
    size_t count = 0;

    assert_true(shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &data));
    assert_int_equal(data.stream, 0);
    assert_int_equal(data.first, client->received);
    client->received_bytes += data.records.size;
    assert_true(client->received_bytes <= client->limit ||
                data.records.size > SHUFFLE_RECORD_COMMON_MAX);
    records = shuffle_records_of(
            data.records, client->format, SHUFFLE_RECORD_MAX);
    while (shuffle_records_next(&records, &record)) {
        h_record(h, client, record.body, count);
        count++;
    }
    assert_false(records.failed);
    assert_true(count == 1 || payload.size < SHUFFLE_DATA_FRAME_MAX);
    client->received += count;
}

/* A lost source is reported behind all its records, with their number. */
static inline void h_lost(
        struct harness *h, struct h_client *client, uint64_t taken)
{
    unsigned number;
    unsigned long long node;
    size_t c = 0;

    assert_int_equal(sscanf(client->fail_text, "source %u of node %llu was",
                             &number, &node),
            2);
    /* A restarted node counts from 1 again. */
    while (c < h->clients_count &&
            !(!h->clients[c].is_sink && h->clients[c].node + 1 == node &&
                    h->clients[c].source_number == number &&
                    client->from[c] == taken)) {
        c++;
    }
    assert_true(c < h->clients_count);
    client->lost++;
}

static inline void h_client_mark(
        struct h_client *client, const struct shuffle_wire_mark *mark)
{
    assert_int_equal(mark->stream, 0);
    if (mark->flags == SHUFFLE_FLAG_DRAIN) {
        assert_int_equal(mark->next, client->received);
        client->marked = true;
        return;
    }
    assert_int_equal(mark->flags, 0);
    assert_int_equal(mark->epoch, mark->checkpoint >> 32);
    assert_true(client->marks_count < H_MARKS_MAX);
    if (client->is_sink) {
        assert_false(client->marked);
        assert_int_equal(mark->next, client->received);
    } else {
        assert_true(mark->next <= client->sent);
    }
    client->marks[client->marks_count++] =
            (struct h_mark){mark->checkpoint, mark->next};
}

static inline void h_client_got(struct harness *h, struct h_client *client,
        uint8_t tag, struct bytes payload)
{
    struct shuffle_wire_state state;
    struct shuffle_wire_fail fail;
    struct shuffle_wire_mark mark;
    struct shuffle_wire_done done;
    struct shuffle_wire_outcome outcome;

    assert_false(client->closed);
    switch (tag) {
    case SHUFFLE_TAG_DATA:
        h_client_data(h, client, payload);
        break;
    case SHUFFLE_TAG_STATE:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_STATE, payload, &state));
        client->state = state.code;
        (void)snprintf(client->state_text, sizeof(client->state_text), "%.*s",
                (int)state.text.size, (const char *)state.text.data);
        break;
    case SHUFFLE_TAG_FAIL:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_FAIL, payload, &fail));
        client->fail_code = fail.code;
        client->fail_taken = fail.taken;
        client->fails++;
        (void)snprintf(client->fail_text, sizeof(client->fail_text), "%.*s",
                (int)fail.text.size, (const char *)fail.text.data);
        if (client->is_sink && fail.code == SHUFFLE_FAIL_SOURCE_LOST) {
            h_lost(h, client, fail.taken);
        }
        break;
    case SHUFFLE_TAG_MARK:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_MARK, payload, &mark));
        h_client_mark(client, &mark);
        break;
    case SHUFFLE_TAG_OUTCOME:
        assert_true(
                shuffle_wire_decode(SHUFFLE_TAG_OUTCOME, payload, &outcome));
        client->outcomes[outcome.code]++;
        client->outcome = (struct h_mark){outcome.checkpoint, outcome.code};
        (void)snprintf(client->outcome_text, sizeof(client->outcome_text),
                "%.*s", (int)outcome.text.size,
                outcome.text.size == 0 ? "" : (const char *)outcome.text.data);
        break;
    case SHUFFLE_TAG_DONE:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_DONE, payload, &done));
        assert_int_equal(done.taken, client->total);
        client->done = true;
        break;
    case SHUFFLE_TAG_GRANT: /* how large a record may be */
        break;
    default:
        fail();
    }
}
