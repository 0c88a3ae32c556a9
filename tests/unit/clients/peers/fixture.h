/* One handle at a fake node, and the actions of its node and its program. */
#pragma once

#include "shuffle/wire/record.h"
#include "tests/unit/clients/peers/fake_node.h"
#include "tests/unit/clients/peers/frames.h"

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)
#define PREFIX "\377WEFT\376\000"
#define BARRIER BYTES(PREFIX "\001\7\0\0\0\0\0\0\0\6\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0")

static struct fake_node node;
static struct peer_handle h;
static struct peer_call call; /* The latest call. */
static uint8_t mebibyte[(1 << 20) - SHUFFLE_WHOLE_HEAD_BYTES];
#define LARGE bytes_of(mebibyte, sizeof(mebibyte))

static inline int close_handle(void **state)
{
    fake_node_close(&node, &h);
    return 0;
}

#define HANDLE_TEST(name) TEST_WITH(name, NULL, close_handle)

/* --- the node --- */

static inline void feed(uint64_t key, const struct frame *frame)
{
    uint8_t header[FRAME_HEADER_BYTES];

    frame_put_header(header, frame->tag, frame->payload.size);
    fake_pipe_put(&node.connections[key].to_handle, bytes_of(header, sizeof(header)));
    fake_pipe_put(&node.connections[key].to_handle, frame->payload);
    peer_handle_catch_up(&h);
}

/* Lists the nodes 1 to `count`, the first of which is the local one. */
static inline void list_peers(uint64_t count, bool has_roster)
{
    uint8_t memory[2][128];
    struct writer roster = writer_of(memory[0], sizeof(memory[0]));
    struct writer ids = writer_of(memory[1], sizeof(memory[1]));

    for (uint64_t id = 1; id <= count; id++) {
        writer_u64le(&ids, id);
        writer_u64le(&roster, id);
        writer_u64le(&roster, 1);
        writer_u64le(&roster, 1);
    }
    if (has_roster) {
        feed(0, &(struct frame){SHUFFLE_TAG_ROSTER, writer_bytes(&roster)});
    }
    feed(0, frame_of(SHUFFLE_TAG_PEERS, &(struct shuffle_wire_peers){1, writer_bytes(&ids)}));
}

static inline void attach(unsigned options)
{
    fake_node_open(&node, &h, options);
    list_peers(3, true);
    feed(0, state_frame(SHUFFLE_STATE_ATTACHED, ""));
}

/* Delivers a DATA frame that lacks its last `missing` bytes. */
static inline void deliver_cut(
        struct shuffle_wire_sender sender, struct bytes record, size_t missing)
{
    size_t size = SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_WHOLE_HEAD_BYTES + record.size;
    struct writer w = writer_of(malloc(size), size);

    feed(0, frame_of(SHUFFLE_TAG_SENDER, &sender));
    shuffle_wire_encode_data_head(&w, 0, h.sink.inbox.received_records);
    shuffle_record_put_whole(&w, record);
    feed(0, &(struct frame){SHUFFLE_TAG_DATA, bytes_of(w.data, size - missing)});
    free(w.data);
}

static inline void deliver(uint64_t from, struct bytes record)
{
    deliver_cut((struct shuffle_wire_sender){from, true, 0}, record, 0);
}

/* Returns how many frames with this tag the handle has written since the previous call. */
static inline size_t count_written(uint64_t key, uint8_t tag)
{
    struct bytes rest = fake_pipe_take(&node.connections[key].to_node, SIZE_MAX);
    struct frame frame;
    size_t count = 0;
    size_t size;

    while (frame_peek(rest, &frame, &size) == FRAME_WHOLE) {
        count += frame.tag == tag;
        rest = bytes_skip(rest, size);
    }
    return count;
}

/* --- the program --- */

static inline int run(struct peer_call next)
{
    call = next;
    return fake_call(&h, &call);
}

/* Continues a sleeping call, as its thread does after a sleep. */
static inline int resume(struct peer_call *sleeping)
{
    (void)peer_handle_advance(&h);
    return peer_calls_retry(&h, sleeping);
}

static inline int receive(void)
{
    static struct weft_message message;

    return run((struct peer_call){.kind = PEER_CALL_RECEIVE, .message = &message});
}

static inline void expect(enum weft_message_kind kind, uint64_t from, struct bytes record)
{
    assert_int_equal(receive(), WEFT_OK);
    assert_int_equal(call.message->kind, kind);
    assert_int_equal(call.message->from, from);
    assert_true(
            bytes_equal(bytes_of(call.message->record.data, call.message->record.size), record));
}

static inline int send_within(int timeout_ms, uint64_t to, struct bytes record)
{
    static struct peer_send send;

    send = (struct peer_send){.node = to, .kind = SHUFFLE_ENVELOPE_RECORD, .content = record};
    return run((struct peer_call){
            .kind = PEER_CALL_SEND, .timeout_ms = timeout_ms, .sends = &send, .sends_count = 1});
}

static inline int flush(uintptr_t thread)
{
    return run((struct peer_call){.kind = PEER_CALL_FLUSH, .thread = thread});
}

static inline void start_stream(uint64_t to)
{
    assert_int_equal(send_within(0, to, BYTES("first")), WEFT_AGAIN);
    feed(to, frame_of(SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.record_max = 2 << 20}));
    feed(to, state_frame(SHUFFLE_STATE_ATTACHED, ""));
    assert_int_equal(send_within(0, to, BYTES("first")), WEFT_OK);
}

static inline void back_up_stream(uint64_t to)
{
    start_stream(to);
    node.connections[to].is_full = true;
    assert_int_equal(send_within(0, to, LARGE), WEFT_OK);
}

/* Lets the latest call sleep until it gives up, and returns how long that took. */
static inline uint64_t await_giving_up(void)
{
    uint64_t began_ms = node.now_ms;
    int rc;

    do {
        assert_in_range(call.outcome.retry_ms, node.now_ms + 1, began_ms + 75000);
        node.now_ms = call.outcome.retry_ms;
        rc = resume(&call);
    } while (rc == PEER_CALL_SLEEPS);
    assert_int_equal(rc, WEFT_AGAIN);
    return node.now_ms - began_ms;
}

/* Completes the fast path of a send. Returns false if the record has got no place. */
static inline bool fill_place(uint8_t *place, struct bytes record)
{
    if (place != NULL) {
        memcpy(place, record.data, record.size);
    }
    return place != NULL;
}

static inline bool append_record(int thread, uint64_t to, struct bytes record)
{
    return fill_place(peer_handle_reserve(&h, &node.threads[thread], to, record, false), record);
}
