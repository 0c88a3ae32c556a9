/* One node's streams, and a peer whose frames the test writes: forbidden
 * frames, and the node's answers (docs/internals/streams.md, "Streams"). */

#include "base/macros.h"
#include "shuffle/data_path/route.h"
#include "shuffle/tables/key_owners.h"
#include "shuffle/wire/record.h"
#include "tests/unit/shuffle/streams_fixture.h"

#include "tests/unit/shuffle/self_placed.h"

enum {
    US = 9,
    OUR_GENERATION = 900,
    PEER = 7,
    PEER_GENERATION = 700,
    IN = 5, /* incoming link */
    OUT = 6, /* outgoing link */
    SINK = 1, /* local clients */
    SOURCE = 2,
    BUDGET = 64 << 20,
    TAGS = 0x50,
};

struct fixture {
    struct shuffle_streams st;
    uint64_t now_ms;
    unsigned sent[TAGS]; /* frames to the peer by tag, since `reset_counts` */
    unsigned notified[TAGS]; /* frames to local clients */
    unsigned blocks_sent;
    struct shuffle_wire_open open; /* the latest of each */
    size_t open_sinks; /* in its placement; the pointers are invalid by now */
    struct shuffle_wire_opened opened;
    struct shuffle_wire_grant grant;
    struct shuffle_wire_fail fail;
    char notified_text[512]; /* of the latest FAIL */
    bool closed; /* a client's socket was */
    bool wanted;
};

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof(*f));
    struct shuffle_streams_options options = streams_options(US, OUR_GENERATION, BUDGET);

    options.max_frame_bytes = 1 << 20;
    options.streams_max = 4;
    shuffle_streams_init(&f->st, &options, 0);
    *state = f;
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, streams_tear_down)

static void note_sent(struct fixture *f, const struct shuffle_streams_action *a)
{
    f->sent[a->tag]++;
    switch (a->tag) {
    case SHUFFLE_TAG_OPEN:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_OPEN, a->payload, &f->open));
        f->open_sinks = shuffle_wire_sinks_count(&f->open.sinks);
        break;
    case SHUFFLE_TAG_OPENED:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_OPENED, a->payload, &f->opened));
        break;
    case SHUFFLE_TAG_GRANT:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_GRANT, a->payload, &f->grant));
        break;
    case SHUFFLE_TAG_FAIL:
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_FAIL, a->payload, &f->fail));
        break;
    default:
        break;
    }
}

static void note_notified(struct fixture *f, const struct shuffle_streams_action *a)
{
    struct shuffle_wire_fail fail;

    f->notified[a->tag]++;
    if (a->tag == SHUFFLE_TAG_FAIL) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_FAIL, a->payload, &fail));
        (void)snprintf(f->notified_text, sizeof(f->notified_text), "%.*s", (int)fail.text.size,
                (const char *)fail.text.data);
    }
}

static void turn(struct fixture *f)
{
    struct shuffle_streams_action a;

    shuffle_streams_flush(&f->st, f->now_ms);
    while (self_placed_next(&f->st, &a)) {
        switch (a.type) {
        case SHUFFLE_STREAMS_FRAME:
            note_sent(f, &a);
            break;
        case SHUFFLE_STREAMS_BLOCK:
            f->blocks_sent++;
            block_free(a.block);
            break;
        case SHUFFLE_STREAMS_CLIENT_FRAME:
            note_notified(f, &a);
            break;
        case SHUFFLE_STREAMS_CLIENT_BLOCK:
            block_free(a.block);
            break;
        case SHUFFLE_STREAMS_CLIENT_CLOSE:
            f->closed = true;
            break;
        case SHUFFLE_STREAMS_WANT:
            f->wanted = true;
            break;
        default:
            break;
        }
    }
    shuffle_streams_check(&f->st);
}

static void reset_counts(struct fixture *f)
{
    memset(f->sent, 0, sizeof(f->sent));
    memset(f->notified, 0, sizeof(f->notified));
}

static void attach(struct fixture *f, uint32_t client, uint8_t role)
{
    const struct shuffle_wire_attach attach = {
            .role = role, .format = SHUFFLE_FORMAT_WHOLE, .want = 1, .stage = bytes_text("words")};

    shuffle_streams_attach(&f->st, f->now_ms, client, &attach);
    turn(f);
}

/* Returns what `receive` returned. A rejected frame must leave the invariants
 * intact. */
static bool receive(struct fixture *f, uint32_t link, uint8_t tag, struct bytes payload)
{
    bool is_allowed = shuffle_streams_receive(&f->st, f->now_ms, link, PEER, tag, payload, NULL);

    turn(f);
    return is_allowed;
}

/* ---- frames to our sink ---- */

struct peer_open {
    uint32_t stream;
    uint64_t source_node;
    uint32_t source;
    uint64_t generation; /* of our sink, in the placement */
    uint64_t number;
    uint64_t other; /* another sink node of the placement, 0 = none */
    uint64_t id_off_by; /* from the right placement id */
    bool is_from_handle;
};

static struct peer_open open_of(uint32_t stream, uint32_t source)
{
    return (struct peer_open){stream, PEER, source, OUR_GENERATION, 1, 0, 0, false};
}

static bool send_open(struct fixture *f, const struct peer_open *o)
{
    const struct shuffle_sink_id ours = {US, o->generation, o->number};
    const struct shuffle_sink_id other = {o->other, 1, 1};
    uint8_t sinks[2 * SHUFFLE_SINK_BYTES];
    struct writer s = writer_of(sinks, sizeof(sinks));
    struct shuffle_wire_open open = {.stream = o->stream,
            .source = {o->source_node, PEER_GENERATION, o->source},
            .format = 1,
            .stage = bytes_text("words")};

    shuffle_wire_put_sink(&s, &ours);
    if (o->other != 0) {
        shuffle_wire_put_sink(&s, &other);
    }
    open.sinks.packed = writer_bytes(&s);
    open.placement_id = shuffle_placement_id(256, &open.sinks) + o->id_off_by;
    if (o->is_from_handle) {
        open.placement_id = SHUFFLE_PLACEMENT_HANDLE;
    }
    return receive(f, IN, SHUFFLE_TAG_OPEN, encoded(SHUFFLE_TAG_OPEN, &open));
}

/* Our sink, and the peer's stream 1 to it. */
static void begin_in(struct fixture *f)
{
    struct peer_open peer_open = open_of(1, 1);

    shuffle_streams_on_link_up(&f->st, f->now_ms, IN, PEER, false);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    assert_true(send_open(f, &peer_open));
    assert_int_equal(f->opened.code, SHUFFLE_OPENED_OK);
    reset_counts(f);
}

/* Records of `size` bytes each. */
static bool send_data(struct fixture *f, uint32_t link, uint32_t stream, uint64_t first,
        size_t count, size_t size)
{
    size_t room = SHUFFLE_DATA_HEAD_BYTES + count * (4 + size);
    uint8_t *payload = calloc(1, room + 1);
    struct writer w = writer_of(payload, room);
    bool is_allowed;

    assert_non_null(payload);
    shuffle_wire_encode_data_head(&w, stream, first);
    for (size_t i = 0; i < count; i++) {
        writer_u32le(&w, (uint32_t)size);
        w.size += size;
    }
    is_allowed = receive(f, link, SHUFFLE_TAG_DATA, writer_bytes(&w));
    free(payload);
    return is_allowed;
}

static bool send_mark(struct fixture *f, uint64_t next)
{
    const struct shuffle_wire_mark mark = {
            .stream = 1, .records_before = next, .flags = SHUFFLE_FLAG_DRAIN};
    return receive(f, IN, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &mark));
}

FIXTURE_TEST(records_out_of_order_are_refused)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_false(send_data(f, IN, 1, 1, 1, 3));
    assert_true(send_data(f, IN, 1, 0, 2, 3));
    assert_false(send_data(f, IN, 1, 1, 1, 3));
    assert_false(send_data(f, IN, 1, 3, 1, 3));
    assert_true(send_data(f, IN, 1, 2, 1, 3));
}

FIXTURE_TEST(a_frame_of_several_records_is_limited_to_64_kib)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_true(send_data(f, IN, 1, 0, 1, 100000));
    assert_false(send_data(f, IN, 1, 1, 2, 40000));
}

FIXTURE_TEST(a_mark_below_the_received_records_is_rejected)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_true(send_data(f, IN, 1, 0, 2, 3));
    assert_false(send_mark(f, 1));
}

FIXTURE_TEST(a_second_mark_must_equal_the_first)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_true(send_mark(f, 2));
    assert_true(send_mark(f, 2));
    assert_false(send_mark(f, 3));
}

FIXTURE_TEST(records_beyond_the_mark_lose_the_source)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_true(send_mark(f, 1));
    assert_false(send_data(f, IN, 1, 0, 2, 3));
}

FIXTURE_TEST(records_behind_the_end_are_rejected)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_true(send_data(f, IN, 1, 0, 1, 3));
    assert_true(send_mark(f, 1));
    assert_false(send_data(f, IN, 1, 1, 1, 3));
}

FIXTURE_TEST(an_open_for_another_nodes_source_is_rejected)
{
    struct fixture *f = *state;
    struct peer_open peer_open = open_of(2, 2);

    begin_in(f);
    peer_open.source_node = 8;
    assert_false(send_open(f, &peer_open));
    assert_int_equal(f->sent[SHUFFLE_TAG_OPENED], 0);
}

FIXTURE_TEST(a_stream_number_in_use_is_rejected)
{
    struct fixture *f = *state;
    struct peer_open peer_open = open_of(1, 2);

    begin_in(f);
    assert_false(send_open(f, &peer_open));
}

static const struct {
    const char *name;
    struct peer_open peer_open;
    enum shuffle_opened_code code;
} opens[] = {
        {"a sink of an earlier life", {2, PEER, 2, OUR_GENERATION - 1, 1, 0, 0, false},
                SHUFFLE_OPENED_NO_SINK},
        {"yesterday's sink", {2, PEER, 2, OUR_GENERATION, 7, 0, 0, false}, SHUFFLE_OPENED_NO_SINK},
        {"a number that is not the placement's", {2, PEER, 2, OUR_GENERATION, 1, 0, 1, false},
                SHUFFLE_OPENED_NO_SINK},
        {"another placement", {2, PEER, 2, OUR_GENERATION, 1, 11, 0, false},
                SHUFFLE_OPENED_OTHER_PLACEMENT},
        {"the same", {2, PEER, 2, OUR_GENERATION, 1, 0, 0, false}, SHUFFLE_OPENED_OK},
};

FIXTURE_TEST(open_gets_the_documented_answer)
{
    struct fixture *f = *state;

    begin_in(f);
    for (size_t i = 0; i < COUNT_OF(opens); i++) {
        print_message("  %s\n", opens[i].name);
        reset_counts(f);
        assert_true(send_open(f, &opens[i].peer_open));
        assert_int_equal(f->sent[SHUFFLE_TAG_OPENED], 1);
        assert_int_equal(f->opened.code, opens[i].code);
    }
}

FIXTURE_TEST(a_stream_with_records_cannot_change_its_placement)
{
    struct fixture *f = *state;
    struct peer_open peer_open = open_of(2, 1);

    begin_in(f);
    peer_open.other = 11;
    assert_true(send_data(f, IN, 1, 0, 1, 3));
    assert_true(send_open(f, &peer_open));
    assert_int_equal(f->opened.code, SHUFFLE_OPENED_OTHER_PLACEMENT);
    assert_true(send_data(f, IN, 1, 1, 1, 3)); /* the stream goes on */
}

FIXTURE_TEST(the_number_of_streams_is_bounded)
{
    struct fixture *f = *state;

    begin_in(f);
    for (uint32_t i = 2; i <= 5; i++) {
        struct peer_open peer_open = open_of(i, i);

        assert_true(send_open(f, &peer_open));
        assert_int_equal(f->opened.code, i <= 4 ? SHUFFLE_OPENED_OK : SHUFFLE_OPENED_FULL);
    }
}

/* Frames of our sink, which wants one source. */
static bool sink_sends(struct fixture *f, uint8_t tag, struct bytes payload)
{
    bool is_allowed = shuffle_streams_on_client_frame(&f->st, f->now_ms, SINK, tag, payload, NULL);

    turn(f);
    return is_allowed;
}

static void sink_grants(struct fixture *f, uint64_t taken, uint64_t limit)
{
    const struct shuffle_wire_grant grant = {.taken = taken, .limit = limit};
    assert_true(sink_sends(f, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant)));
}

static bool sink_is_done(struct fixture *f, uint64_t taken)
{
    const struct shuffle_wire_done done = {0, taken};
    return sink_sends(f, SHUFFLE_TAG_DONE, encoded(SHUFFLE_TAG_DONE, &done));
}

/* The sink wants one source, but another open stream keeps the run open. */
FIXTURE_TEST(an_open_stream_keeps_the_run_open)
{
    struct fixture *f = *state;
    struct peer_open peer_open = open_of(2, 2);
    const struct shuffle_wire_mark mark = {.stream = 2, .flags = SHUFFLE_FLAG_DRAIN};

    begin_in(f);
    assert_true(send_open(f, &peer_open));
    assert_true(send_mark(f, 0));
    assert_int_equal(f->notified[SHUFFLE_TAG_MARK], 0);
    assert_true(receive(f, IN, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &mark)));
    assert_int_equal(f->notified[SHUFFLE_TAG_MARK], 1);
}

FIXTURE_TEST(done_below_the_delivered_records_is_rejected)
{
    struct fixture *f = *state;

    begin_in(f);
    assert_false(sink_is_done(f, 0));
    sink_grants(f, 0, 1000);
    assert_true(send_data(f, IN, 1, 0, 2, 3));
    assert_true(send_mark(f, 2));
    assert_int_equal(f->notified[SHUFFLE_TAG_MARK], 1);
    assert_false(sink_is_done(f, 1));
    assert_true(sink_is_done(f, 2));
    assert_int_equal(f->sent[SHUFFLE_TAG_DONE], 1);
}

/* 600 KB arrive and are acked; the window would double after that. */
static uint64_t limit_behind_600_kb(struct fixture *f)
{
    begin_in(f);
    sink_grants(f, 0, 10 << 20);
    for (uint64_t first = 0; first < 10; first++) {
        assert_true(send_data(f, IN, 1, first, 1, 60000));
        sink_grants(f, first + 1, 10 << 20);
        turn(f);
        turn(f);
    }
    return f->grant.limit - 10 * 60004;
}

FIXTURE_TEST(a_window_grows_up_to_its_maximum)
{
    struct fixture *f = *state;

    assert_int_equal(limit_behind_600_kb(f), 2 << 20);
}

FIXTURE_TEST(a_window_does_not_grow_into_the_last_frames_room)
{
    struct fixture *f = *state;

    /* The first window, one frame, and a little more. */
    f->st.options.budget->max_bytes = (512 << 10) + (64 << 10) + (1 << 20) + (400 << 10);
    assert_int_equal(limit_behind_600_kb(f), SHUFFLE_FIRST_WINDOW_BYTES);
}

/* The sink acks `taken` records in the turn in which the next one arrives. */
static void ack_while_data_arrives(struct fixture *f, uint64_t taken)
{
    const struct shuffle_wire_grant grant = {.taken = taken, .limit = 10 << 20};

    reset_counts(f);
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SINK, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant), NULL));
    assert_true(send_data(f, IN, 1, taken, 1, 100));
}

/* 196 KiB of the first window are left, and a record may be larger. */
FIXTURE_TEST(credit_is_granted_before_a_source_lacks_it)
{
    struct fixture *f = *state;

    begin_in(f);
    sink_grants(f, 0, 10 << 20);
    assert_true(send_data(f, IN, 1, 0, 1, 60000));
    ack_while_data_arrives(f, 1);
    assert_int_equal(f->sent[SHUFFLE_TAG_GRANT], 1);
    assert_int_equal(f->grant.taken, 1);
}

/* Passes one record to the sink, which acknowledges it. */
static void pass_record(struct fixture *f, uint64_t number, size_t size)
{
    assert_true(send_data(f, IN, 1, number, 1, size));
    sink_grants(f, number + 1, 10 << 20);
    turn(f);
}

FIXTURE_TEST(only_small_acks_to_a_handle_are_combined)
{
    struct fixture *f = *state;
    struct peer_open peer_open = open_of(1, 1);

    peer_open.is_from_handle = true;
    shuffle_streams_on_link_up(&f->st, f->now_ms, IN, PEER, false);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    assert_true(send_open(f, &peer_open));
    sink_grants(f, 0, 10 << 20);
    f->now_ms = 100;
    for (uint64_t i = 0; i < 3; i++) {
        pass_record(f, i, 100);
        assert_int_equal(f->grant.taken, 1);
    }

    assert_int_equal(f->st.turn_ms, 105);
    f->now_ms = 105;
    turn(f);
    assert_int_equal(f->grant.taken, 3);

    pass_record(f, 3, 5000);
    assert_int_equal(f->grant.taken, 4);
}

FIXTURE_TEST(with_credit_left_a_grant_waits_for_one_turn)
{
    struct fixture *f = *state;

    (void)limit_behind_600_kb(f);
    assert_true(send_data(f, IN, 1, 10, 1, 100));
    ack_while_data_arrives(f, 11);
    assert_int_equal(f->sent[SHUFFLE_TAG_GRANT], 0);
    turn(f);
    assert_int_equal(f->sent[SHUFFLE_TAG_GRANT], 1);
    assert_int_equal(f->grant.taken, 11);
}

/* Gossip does not know the peer yet, or has removed it. */
FIXTURE_TEST(only_a_newer_open_loses_older_sources)
{
    struct fixture *f = *state;

    begin_in(f);
    shuffle_open_accept_note_generation(&f->st, IN + 10, PEER, PEER_GENERATION);
    turn(f);
    assert_int_equal(f->notified[SHUFFLE_TAG_FAIL], 0);
    shuffle_open_accept_note_generation(&f->st, IN + 11, PEER, PEER_GENERATION + 1);
    turn(f);
    assert_int_equal(f->notified[SHUFFLE_TAG_FAIL], 1);
    assert_string_equal(f->notified_text, "source 1 of node 7 was lost after 0 records");
}

static void grant_records(struct fixture *f, uint64_t records)
{
    const struct shuffle_wire_grant grant = {.taken = 0, .limit = records * (4 + 3)};
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SINK, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant), NULL));
    turn(f);
}

static uint64_t delivered(const struct fixture *f, uint32_t stream)
{
    return shuffle_instream_find(&f->st, IN, stream)->delivered_records;
}

/* Stream 2 is idle at first, and stream 1 gets more all the time. */
FIXTURE_TEST(a_slow_sink_serves_its_streams_in_turn)
{
    struct fixture *f = *state;
    struct peer_open second = open_of(2, 2);
    struct peer_open third = open_of(3, 3);

    begin_in(f);
    assert_true(send_open(f, &second));
    assert_true(send_open(f, &third));
    assert_true(send_data(f, IN, 1, 0, 50, 3));
    assert_true(send_data(f, IN, 3, 0, 50, 3));
    for (uint64_t i = 1; i <= 20; i++) {
        grant_records(f, i);
    }
    assert_true(send_data(f, IN, 2, 0, 50, 3));
    for (uint64_t i = 0; i < 30; i++) {
        assert_true(send_data(f, IN, 1, 50 + i, 1, 3));
        grant_records(f, 21 + i);
    }
    assert_in_range(delivered(f, 1), 19, 21);
    assert_in_range(delivered(f, 2), 9, 11);
    assert_in_range(delivered(f, 3), 19, 21);
}

static size_t count_remembered(const struct fixture *f)
{
    size_t count = 0;

    for (const struct shuffle_instream *in = f->st.ended; in != NULL; in = in->next) {
        count++;
    }
    return count;
}

/* Thousands of sources that end one after another. */
FIXTURE_TEST(a_bounded_number_of_ended_streams_is_remembered)
{
    struct fixture *f = *state;
    const struct shuffle_wire_attach attach = {.role = SHUFFLE_ROLE_SINK,
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("words")};

    shuffle_streams_on_link_up(&f->st, f->now_ms, IN, PEER, false);
    shuffle_streams_attach(&f->st, f->now_ms, SINK, &attach);
    turn(f);
    for (uint32_t i = 1; i <= 1000; i++) {
        struct peer_open peer_open = open_of(1, i);

        assert_true(send_open(f, &peer_open));
        assert_true(send_mark(f, 0));
        assert_int_equal(f->sent[SHUFFLE_TAG_DONE], i);
    }
    assert_int_equal(count_remembered(f), SHUFFLE_ENDED_MAX);
    f->now_ms += 60000;
    shuffle_streams_tick(&f->st, f->now_ms);
    turn(f);
    assert_int_equal(count_remembered(f), 0);
}

/* ---- frames to our source ---- */

static bool send_opened(struct fixture *f, uint64_t next, uint64_t limit)
{
    const struct shuffle_wire_opened opened = {
            .stream = f->open.stream, .next = next, .limit = limit};
    return receive(f, OUT, SHUFFLE_TAG_OPENED, encoded(SHUFFLE_TAG_OPENED, &opened));
}

static bool send_grant(struct fixture *f, uint64_t taken, uint64_t limit)
{
    const struct shuffle_wire_grant grant = {
            .stream = f->open.stream, .taken = taken, .limit = limit};
    return receive(f, OUT, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant));
}

static bool send_done(struct fixture *f, uint64_t taken)
{
    const struct shuffle_wire_done done = {f->open.stream, taken};
    return receive(f, OUT, SHUFFLE_TAG_DONE, encoded(SHUFFLE_TAG_DONE, &done));
}

static bool send_fail(struct fixture *f, uint64_t taken)
{
    const struct shuffle_wire_fail fail = {
            f->open.stream, taken, SHUFFLE_FAIL_SINK_LEFT, bytes_text("")};
    return receive(f, OUT, SHUFFLE_TAG_FAIL, encoded(SHUFFLE_TAG_FAIL, &fail));
}

static void know_peer(struct fixture *f, uint64_t generation, bool live)
{
    const struct shuffle_member_sink sink = {bytes_text("words"), 1, false};
    const struct shuffle_member member = {.id = PEER,
            .generation = generation,
            .live = live,
            .active = true,
            .speaks_weft = true,
            .sinks = &sink,
            .sinks_count = 1};

    shuffle_streams_update_member(&f->st, f->now_ms, &member);
    turn(f);
}

/* Our source; the peer has its OPEN. */
static void open_source(struct fixture *f)
{
    know_peer(f, PEER_GENERATION, true);
    shuffle_streams_on_link_up(&f->st, f->now_ms, OUT, PEER, true);
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_int_equal(f->sent[SHUFFLE_TAG_OPEN], 1);
}

/* The same after two sent records. */
static void begin_out(struct fixture *f)
{
    uint8_t payload[SHUFFLE_DATA_HEAD_BYTES + 8] = {0};

    open_source(f);
    assert_true(send_opened(f, 0, 1000));
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, bytes_of(payload, sizeof(payload)), NULL));
    turn(f);
    assert_int_equal(f->blocks_sent, 1);
    reset_counts(f);
}

FIXTURE_TEST(opened_with_records_for_a_new_stream_is_rejected)
{
    struct fixture *f = *state;

    open_source(f);
    assert_false(send_opened(f, 1, 1000));
}

FIXTURE_TEST(an_ack_above_the_sent_records_is_rejected)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_false(send_grant(f, 3, 1000));
    assert_false(send_fail(f, 3));
    assert_true(send_grant(f, 2, 1000));
}

/* The client sends a frame of that many records of `size` bytes. */
static bool give(struct fixture *f, uint64_t first, size_t count, size_t size)
{
    size_t room = SHUFFLE_DATA_HEAD_BYTES + count * (4 + size);
    uint8_t *payload = calloc(1, room + 1);
    struct writer w = writer_of(payload, room);
    bool is_allowed;

    assert_non_null(payload);
    shuffle_wire_encode_data_head(&w, 0, first);
    for (size_t i = 0; i < count; i++) {
        writer_u32le(&w, (uint32_t)size);
        w.size += size;
    }
    is_allowed = shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, writer_bytes(&w), NULL);
    free(payload);
    return is_allowed;
}

FIXTURE_TEST(client_frames_are_limited_to_64_kib)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_true(give(f, 2, 1, 100000));
    assert_false(give(f, 3, 2, 40000));
}

/* One full frame, one that is filling, and the rest of the same read. */
FIXTURE_TEST(without_credit_records_wait_in_order)
{
    struct fixture *f = *state;

    begin_out(f);
    for (uint64_t i = 0; i < 4; i++) {
        assert_true(give(f, 2 + i, 1, 50000));
    }
    turn(f);
    assert_int_equal(f->blocks_sent, 1);
    assert_true(send_grant(f, 2, 1 << 20));
    turn(f);
    assert_int_equal(f->blocks_sent, 5);
}

static uint64_t given_until_unread(struct fixture *f, uint64_t first)
{
    uint64_t given = 0;

    while (!shuffle_route_is_stuck(f->st.sources)) {
        assert_true(give(f, first + given, 1, 50000));
        turn(f);
        given++;
        assert_true(given < 1000);
    }
    return given;
}

/* The peer grants the highest limit, and reads and acks nothing. */
FIXTURE_TEST(a_peer_with_unlimited_grants_gets_two_windows)
{
    struct fixture *f = *state;
    const uint64_t most = 2 * SHUFFLE_DEFAULT_WINDOW_BYTES / 50000;
    uint64_t sent;

    f->st.options.window_bytes = SHUFFLE_DEFAULT_WINDOW_BYTES;
    begin_out(f);
    assert_true(send_grant(f, 2, UINT64_MAX));
    (void)given_until_unread(f, 2);
    assert_in_range(f->blocks_sent, most - 2, most + 1);
    /* Acks make room for as much again. */
    sent = f->st.sources->streams[0]->sent_records;
    f->blocks_sent = 0;
    assert_true(send_grant(f, sent, UINT64_MAX));
    (void)given_until_unread(f, f->st.sources->input.records);
    assert_in_range(f->blocks_sent, most - 2, most + 1);
}

/* At the peer a placement with its own sink alone is in force. Our node knows
 * one more sink. */
FIXTURE_TEST(the_placement_from_a_refusal_is_opened_next)
{
    struct fixture *f = *state;
    const struct shuffle_sink_id theirs = {PEER, PEER_GENERATION, 1};
    const struct shuffle_member_sink sink = {bytes_text("words"), 1, false};
    const struct shuffle_member member = {.id = PEER + 1,
            .generation = 1,
            .live = true,
            .active = true,
            .speaks_weft = true,
            .sinks = &sink,
            .sinks_count = 1};
    struct shuffle_wire_opened opened = {.code = SHUFFLE_OPENED_OTHER_PLACEMENT};
    uint8_t sinks[SHUFFLE_SINK_BYTES];
    struct writer s = writer_of(sinks, sizeof(sinks));

    shuffle_streams_update_member(&f->st, f->now_ms, &member);
    open_source(f);
    assert_int_equal(f->open_sinks, 2);
    shuffle_wire_put_sink(&s, &theirs);
    opened.stream = f->open.stream;
    opened.sinks.packed = writer_bytes(&s);
    assert_true(receive(f, OUT, SHUFFLE_TAG_OPENED, encoded(SHUFFLE_TAG_OPENED, &opened)));
    f->now_ms += 200;
    shuffle_streams_tick(&f->st, f->now_ms);
    turn(f);
    assert_int_equal(f->sent[SHUFFLE_TAG_OPEN], 2);
    assert_int_equal(f->open_sinks, 1);
}

FIXTURE_TEST(acks_and_credit_never_decrease)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_true(send_grant(f, 2, 2000));
    assert_true(send_grant(f, 1, 0));
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SOURCE);
    turn(f);
    assert_int_equal(f->fail.taken, 2);
}

FIXTURE_TEST(done_before_the_end_mark_is_rejected)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_false(send_done(f, 2));
}

FIXTURE_TEST(done_must_ack_all_records)
{
    struct fixture *f = *state;
    const struct shuffle_wire_mark mark = {.records_before = 2, .flags = SHUFFLE_FLAG_DRAIN};

    begin_out(f);
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &mark), NULL));
    turn(f);
    assert_int_equal(f->sent[SHUFFLE_TAG_MARK], 1);
    assert_false(send_done(f, 1));
    assert_true(send_done(f, 2));
    assert_int_equal(f->notified[SHUFFLE_TAG_DONE], 1);
}

FIXTURE_TEST(a_client_mark_must_count_all_its_records)
{
    struct fixture *f = *state;
    const struct shuffle_wire_mark mark = {.records_before = 3, .flags = SHUFFLE_FLAG_DRAIN};

    begin_out(f);
    assert_false(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &mark), NULL));
}

/* The connection breaks; the peer reports another number of records than were
 * sent. */
FIXTURE_TEST(a_stream_reopened_with_missing_records_fails)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_true(send_grant(f, 2, 2000));
    shuffle_streams_on_link_down(&f->st, f->now_ms, OUT);
    turn(f);
    assert_true(f->wanted);
    shuffle_streams_on_link_up(&f->st, f->now_ms, OUT, PEER, true);
    turn(f);
    assert_int_equal(f->sent[SHUFFLE_TAG_OPEN], 1);
    assert_true(send_opened(f, 1, 2000));
    assert_true(f->closed);
    assert_contains(f->notified_text, "was disconnected");
}

FIXTURE_TEST(a_sink_node_that_restarts_fails_its_sources)
{
    struct fixture *f = *state;

    begin_out(f);
    know_peer(f, PEER_GENERATION + 1, true);
    assert_true(f->closed);
    assert_string_equal(f->notified_text, "node 7, which has a sink of words, has "
                                          "restarted: 2 of 2 records not confirmed");
}

FIXTURE_TEST(a_silent_dead_node_gets_fail)
{
    struct fixture *f = *state;

    begin_out(f);
    know_peer(f, PEER_GENERATION, false);
    assert_false(f->closed);
    f->now_ms += 12000;
    shuffle_streams_tick(&f->st, f->now_ms);
    turn(f);
    assert_true(f->closed);
    assert_int_equal(f->sent[SHUFFLE_TAG_FAIL], 1);
    assert_int_equal(f->fail.code, SHUFFLE_FAIL_SOURCE_LOST);
}

/* A second outgoing link to the same peer: records on the first are lost. */
FIXTURE_TEST(a_newer_link_of_ours_reopens_the_streams)
{
    struct fixture *f = *state;

    begin_out(f);
    assert_true(send_grant(f, 2, 2000));
    shuffle_streams_on_link_up(&f->st, f->now_ms, OUT + 10, PEER, true);
    turn(f);
    assert_int_equal(f->sent[SHUFFLE_TAG_OPEN], 1);
}

/* ---- random frames ---- */

static uint64_t draw(uint64_t *state, uint64_t below)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return *state % below;
}

static void send_random(struct fixture *f, uint64_t *seed)
{
    static const uint8_t tags[] = {SHUFFLE_TAG_OPEN, SHUFFLE_TAG_OPENED, SHUFFLE_TAG_DATA,
            SHUFFLE_TAG_GRANT, SHUFFLE_TAG_MARK, SHUFFLE_TAG_DONE, SHUFFLE_TAG_FAIL,
            SHUFFLE_TAG_PING};
    uint8_t payload[64];
    size_t size = draw(seed, sizeof(payload));

    for (size_t i = 0; i < size; i++) {
        payload[i] = (uint8_t)(draw(seed, 4) == 0 ? draw(seed, 256) : draw(seed, 3));
    }
    (void)shuffle_streams_receive(&f->st, f->now_ms, draw(seed, 2) == 0 ? IN : OUT, PEER,
            tags[draw(seed, sizeof(tags))], bytes_of(payload, size), NULL);
}

/* Small numbers, so that most frames concern an existing stream. */
FIXTURE_TEST(random_frames_keep_the_invariants)
{
    struct fixture *f = *state;
    uint64_t seed = 20260101;

    print_message("  seed %llu\n", (unsigned long long)seed);
    begin_in(f);
    open_source(f);
    for (int i = 0; i < 20000; i++) {
        struct peer_open peer_open =
                open_of((uint32_t)draw(&seed, 3) + 1, (uint32_t)draw(&seed, 6) + 1);

        send_random(f, &seed);
        if (draw(&seed, 8) == 0) {
            (void)send_open(f, &peer_open);
        }
        if (draw(&seed, 4) == 0) {
            (void)send_data(
                    f, IN, peer_open.stream, draw(&seed, 4), draw(&seed, 3), draw(&seed, 9));
        }
        if (draw(&seed, 64) == 0) {
            f->now_ms += draw(&seed, 3000);
            shuffle_streams_tick(&f->st, f->now_ms);
        }
        turn(f);
        assert_true(shuffle_streams_deadline_ms(&f->st) > f->now_ms);
        assert_in_range(f->st.options.budget->used_bytes, 0, 24 << 20);
    }
}
