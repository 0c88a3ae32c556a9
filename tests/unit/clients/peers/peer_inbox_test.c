#include "clients/c/peers/peer_inbox.h"

#include "shuffle/wire/record.h"
#include "tests/unit/clients/peers/frames.h"

#define BYTES(literal) bytes_of(literal, sizeof(literal) - 1)
#define PREFIX "\377WEFT\376\000"

static struct peer_inbox in;

static int reset(void **state)
{
    peer_inbox_close(&in);
    in = (struct peer_inbox){.state = PEER_INBOX_ATTACHING};
    return 0;
}

#define INBOX_TEST(name) TEST_WITH(name, NULL, reset)

static void set_sender(uint64_t node, bool has_envelopes)
{
    peer_inbox_on_frame(
            &in, frame_of(SHUFFLE_TAG_SENDER, &(struct shuffle_wire_sender){node, has_envelopes}));
}

/* Delivers a DATA frame that lacks its last `missing` bytes. */
static void deliver_cut(struct bytes record, size_t missing)
{
    size_t size = SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_WHOLE_HEAD_BYTES + record.size;
    struct writer w = writer_of(malloc(size), size);

    shuffle_wire_encode_data_head(&w, 0, in.received_records);
    shuffle_record_put_whole(&w, record);
    peer_inbox_on_frame(&in, &(struct frame){SHUFFLE_TAG_DATA, bytes_of(w.data, size - missing)});
    free(w.data);
}

static void deliver(struct bytes record)
{
    deliver_cut(record, 0);
}

static struct weft_message expect(enum weft_message_kind kind, uint64_t from, struct bytes record)
{
    struct weft_message m;

    assert_true(peer_inbox_pop(&in, &m));
    assert_int_equal(m.kind, kind);
    assert_int_equal(m.from, from);
    assert_true(bytes_equal(bytes_of(m.record.data, m.record.size), record));
    return m;
}

INBOX_TEST(envelopes_have_a_meaning_only_in_streams_from_a_handle)
{
    struct weft_barrier barrier;

    set_sender(2, true);
    deliver(BYTES(PREFIX "\000" PREFIX "\002"));
    deliver(BYTES(PREFIX));
    deliver(BYTES(PREFIX "\077of a later release"));
    deliver(BYTES(PREFIX "\001truncated"));
    deliver(BYTES(PREFIX "\001\7\0\0\0\0\0\0\0\6\0\0\0\0\0\0\0\5\0\0\0\0\0\0\0"));
    deliver(BYTES(PREFIX "\002gap"));
    set_sender(3, false);
    deliver(BYTES(PREFIX "\002gap"));

    expect(WEFT_MESSAGE_RECORD, 2, BYTES(PREFIX "\002"));
    expect(WEFT_MESSAGE_RECORD, 2, BYTES(PREFIX));
    barrier = expect(WEFT_MESSAGE_BARRIER, 2, BYTES("")).barrier;
    assert_true(barrier.checkpoint == 7 && barrier.epoch == 6 && barrier.flags == 5);
    expect(WEFT_MESSAGE_LOST, 2, BYTES("gap"));
    expect(WEFT_MESSAGE_RECORD, 3, BYTES(PREFIX "\002gap"));
    assert_int_equal(in.received_records, 7);
    assert_int_equal(in.queued_bytes, 0);
}

INBOX_TEST(lost_source_keeps_its_place_and_messages_outlast_a_failure)
{
    set_sender(2, true);
    deliver(BYTES(""));
    peer_inbox_on_frame(&in, fail_frame(1, SHUFFLE_FAIL_SOURCE_LOST, "killed"));
    deliver(BYTES("new"));
    peer_inbox_on_frame(&in, fail_frame(2, SHUFFLE_FAIL_DRAINING, "leaving"));
    peer_inbox_on_disconnect(&in);

    assert_int_equal(in.state, PEER_INBOX_FAILED);
    assert_string_equal(in.reason.text, "leaving");
    expect(WEFT_MESSAGE_RECORD, 2, BYTES(""));
    expect(WEFT_MESSAGE_LOST, 2, BYTES("killed"));
    expect(WEFT_MESSAGE_RECORD, 2, BYTES("new"));
}

INBOX_TEST(every_truncation_of_a_frame_fails_the_inbox)
{
    for (size_t missing = 1; missing <= 20; missing++) {
        deliver_cut(BYTES("loom"), missing);
        assert_int_equal(in.state, PEER_INBOX_FAILED);
        assert_null(in.first);
        (void)reset(NULL);
    }
}

INBOX_TEST(node_that_sends_no_list_of_peers_must_be_upgraded)
{
    const struct shuffle_wire_peers peers = {1, BYTES("\2\0\0\0\0\0\0\0")};

    for (int code = SHUFFLE_STATE_ATTACHED; code <= SHUFFLE_STATE_REFUSED; code++) {
        peer_inbox_on_frame(&in, reason_frame(SHUFFLE_REFUSED_INVALID));
        peer_inbox_on_frame(&in, state_frame((uint8_t)code, ""));
        peer_inbox_on_disconnect(&in);
        assert_contains(in.reason.text, "upgrade");
        (void)reset(NULL);
    }
    peer_inbox_on_frame(&in, frame_of(SHUFFLE_TAG_PEERS, &peers));
    peer_inbox_on_frame(&in, state_frame(SHUFFLE_STATE_ATTACHED, ""));
    assert_int_equal(in.state, PEER_INBOX_ATTACHED);
    assert_true(in.self == 1 && in.peers_count == 1 && in.peers[0] == 2);
}

INBOX_TEST(call_gives_up_only_with_a_full_inbox_and_without_progress)
{
    static uint8_t record[(1 << 20) - 100];
    struct peer_stall stall = {0};

    for (int i = 0; i < 64; i++) {
        assert_true(peer_inbox_stall_deadline_ms(&in, &stall, 0, 0) == UINT64_MAX);
        deliver(bytes_of(record, sizeof(record)));
    }
    assert_int_equal(peer_inbox_stall_deadline_ms(&in, &stall, 1000, 0), 11000);
    assert_int_equal(peer_inbox_stall_deadline_ms(&in, &stall, 2000, 0), 11000);
    assert_int_equal(peer_inbox_stall_deadline_ms(&in, &stall, 3000, 1), 13000);

    expect(WEFT_MESSAGE_RECORD, 0, bytes_of(record, sizeof(record)));
    peer_inbox_release(&in);
    assert_false(peer_inbox_is_full(&in));
    deliver(bytes_of(record, sizeof(record)));
    assert_int_equal(peer_inbox_stall_deadline_ms(&in, &stall, 4000, 1), 14000);
}
