/* The stage `laminar`: frames from and to peers without streams (docs/internals/local.md,
 * "The stage `laminar`"). */

#include "base/error.h"
#include "base/frames/frame.h"
#include "base/macros.h"
#include "shuffle/wire/record.h"
#include "tests/unit/shuffle/streams_fixture.h"

enum {
    SINK = 1,
    SOURCE = 2,
    BUDGET = 64 << 20,
    MAX_FRAME = 4 << 20,
};

/* One node's streams, and their latest actions. */
struct fixture {
    struct shuffle_streams st;
    uint64_t now_ms;
    int pauses; /* on minus off */
    unsigned frames; /* that the sink got */
    uint64_t bytes; /* of records, words included */
    struct shuffle_record last;
    uint8_t *last_copy;
    int state;
    int fail_code;
    bool done;
    bool closed;
    bool read_on;
    unsigned asked; /* LAMINAR actions */
    int answer; /* the node's result; for longer records FULL */
    size_t room_bytes;
    int written; /* the result of LAMINAR_FLUSH */
    char fail_text[256];
    uint64_t to_peer;
    uint32_t to_vnode;
    char sent[64]; /* the latest body */
    size_t sent_bytes; /* of it */
    unsigned given; /* blocks that the pool took */
    bool is_held[4]; /* links */
    struct shuffle_wire_mark mark; /* the latest to the sink */
    unsigned marks;
    struct shuffle_wire_mark source_mark;
    struct shuffle_wire_barrier barrier; /* the latest of ours */
    uint64_t barrier_peer;
    unsigned events; /* of the cut, as bits */
};

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof(*f));
    struct shuffle_streams_options options = streams_options(9, 1, BUDGET);

    options.max_frame_bytes = MAX_FRAME;
    shuffle_streams_init(&f->st, &options, 0);
    f->state = -1;
    f->room_bytes = SIZE_MAX;
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    free(f->last_copy);
    return streams_tear_down(state);
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

static void take_data(struct fixture *f, struct bytes payload)
{
    struct shuffle_wire_data data;
    struct shuffle_records records;

    assert_true(shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &data));
    assert_int_equal(data.first, f->frames);
    free(f->last_copy);
    f->last_copy = malloc(data.records.size);
    assert_non_null(f->last_copy);
    memcpy(f->last_copy, data.records.data, data.records.size);
    records = shuffle_records_of(
            bytes_of(f->last_copy, data.records.size), SHUFFLE_FORMAT_LAMINAR, SIZE_MAX);
    assert_true(shuffle_records_next(&records, &f->last));
    assert_true(records.at == records.end);
    f->frames++;
    f->bytes += data.records.size;
}

static void take_client_frame(struct fixture *f, const struct shuffle_streams_action *a)
{
    struct shuffle_wire_state state;
    struct shuffle_wire_fail fail;

    if (a->tag == SHUFFLE_TAG_MARK && a->client == SOURCE) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_MARK, a->payload, &f->source_mark));
    } else if (a->tag == SHUFFLE_TAG_MARK) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_MARK, a->payload, &f->mark));
        assert_int_equal(f->mark.records_before, f->frames);
        f->marks++;
    } else if (a->tag == SHUFFLE_TAG_REASON) {
        assert_true(shuffle_wire_decode(a->tag, a->payload, &(struct shuffle_wire_reason){0}));
    } else if (a->tag == SHUFFLE_TAG_STATE) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_STATE, a->payload, &state));
        f->state = state.code;
    } else if (a->tag == SHUFFLE_TAG_FAIL) {
        assert_true(shuffle_wire_decode(SHUFFLE_TAG_FAIL, a->payload, &fail));
        f->fail_code = fail.code;
        (void)snprintf(f->fail_text, sizeof(f->fail_text), "%.*s", (int)fail.text.size,
                (const char *)fail.text.data);
    } else {
        assert_int_equal(a->tag, SHUFFLE_TAG_DONE);
        f->done = true;
    }
}

/* As the node does: the pool takes the block, or leaves it. */
static void hand_on(struct fixture *f, const struct shuffle_streams_action *a)
{
    struct bytes body = block_bytes(a->block);
    int answer = body.size > f->room_bytes ? ERR_FULL : f->answer;

    f->asked++;
    f->to_peer = a->node;
    f->to_vnode = a->vnode;
    f->sent_bytes = body.size;
    (void)snprintf(f->sent, sizeof(f->sent), "%.*s", (int)body.size, (const char *)body.data);
    if (answer == 0) {
        f->given++;
        block_free(a->block);
    }
    shuffle_streams_on_laminar_sent(&f->st, f->now_ms, a->client, answer, "no such peer");
}

static void drain(struct fixture *f)
{
    struct shuffle_streams_action a;

    while (shuffle_streams_next(&f->st, &a)) {
        switch (a.type) {
        case SHUFFLE_STREAMS_CLIENT_BLOCK:
            take_data(f, bytes_skip(block_bytes(a.block), 5));
            block_free(a.block);
            break;
        case SHUFFLE_STREAMS_CLIENT_FRAME:
            take_client_frame(f, &a);
            break;
        case SHUFFLE_STREAMS_CLIENT_READ:
            f->read_on = a.should_read;
            break;
        case SHUFFLE_STREAMS_CLIENT_CLOSE:
            f->closed = true;
            break;
        case SHUFFLE_STREAMS_LAMINAR:
            hand_on(f, &a);
            break;
        case SHUFFLE_STREAMS_LAMINAR_FLUSH:
            shuffle_streams_on_laminar_sent(&f->st, f->now_ms, a.client, f->written, "");
            break;
        case SHUFFLE_STREAMS_LAMINAR_PAUSE:
            f->pauses += a.is_paused ? 1 : -1;
            break;
        case SHUFFLE_STREAMS_LINK_HOLD:
            assert_int_not_equal(f->is_held[a.link], a.is_paused);
            f->is_held[a.link] = a.is_paused;
            break;
        case SHUFFLE_STREAMS_BARRIER:
            f->barrier_peer = a.node;
            f->barrier = a.barrier;
            break;
        case SHUFFLE_STREAMS_CUT:
            f->events |= 1U << a.event;
            break;
        default:
            fail();
        }
    }
}

static void turn(struct fixture *f)
{
    shuffle_streams_flush(&f->st, ++f->now_ms);
    drain(f);
    shuffle_streams_check(&f->st);
}

static void attach(struct fixture *f, uint32_t client, uint8_t role)
{
    const struct shuffle_wire_attach attach = {
            .role = role, .format = SHUFFLE_FORMAT_LAMINAR, .stage = bytes_text("laminar")};

    shuffle_streams_attach(&f->st, f->now_ms, client, &attach);
    drain(f);
}

static void grant(struct fixture *f, uint64_t taken, uint64_t limit)
{
    const struct shuffle_wire_grant grant = {.taken = taken, .limit = limit};
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SINK, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &grant), NULL));
    turn(f);
}

static void arrive_on(struct fixture *f, uint32_t link, uint64_t peer, const char *body)
{
    const struct shuffle_wire_vnode_data data = {7, bytes_text(body)};

    assert_true(shuffle_streams_on_laminar_data(&f->st, f->now_ms, link, peer, &data, NULL));
    turn(f);
}

static void arrive(struct fixture *f, uint64_t peer, uint32_t vnode, const void *body, size_t size)
{
    const struct shuffle_wire_vnode_data data = {vnode, bytes_of(body, size)};

    assert_true(shuffle_streams_on_laminar_data(&f->st, f->now_ms, 1, peer, &data, NULL));
    drain(f);
}

static bool give(struct fixture *f, uint64_t first, uint64_t peer, uint32_t vnode, const char *body)
{
    uint8_t payload[128];
    struct writer w = writer_of(payload, sizeof(payload));
    bool is_fine;

    shuffle_wire_encode_data_head(&w, 0, first);
    shuffle_record_put_laminar_head(&w, peer, vnode, strlen(body));
    writer_put(&w, bytes_text(body));
    is_fine = shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, writer_bytes(&w), NULL);
    drain(f);
    return is_fine;
}

static void mark(struct fixture *f, uint64_t next)
{
    const struct shuffle_wire_mark mark = {.records_before = next, .flags = SHUFFLE_FLAG_DRAIN};
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &mark), NULL));
    drain(f);
}

FIXTURE_TEST(a_sink_gets_peer_vnode_and_bytes)
{
    struct fixture *f = *state;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    assert_int_equal(f->state, SHUFFLE_STATE_ATTACHED);
    grant(f, 0, 1000);
    arrive(f, 42, 7, "arrow", 5);
    turn(f);
    assert_int_equal(f->frames, 1);
    assert_int_equal(f->last.node, 42);
    assert_int_equal(f->last.vnode, 7);
    assert_true(bytes_equal_text(f->last.body, "arrow"));
}

FIXTURE_TEST(records_without_a_sink_wait_for_one)
{
    struct fixture *f = *state;

    arrive(f, 42, 7, "early", 5);
    turn(f);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 1000);
    assert_int_equal(f->frames, 1);
    assert_true(bytes_equal_text(f->last.body, "early"));
}

FIXTURE_TEST(peers_are_not_read_above_a_megabyte)
{
    struct fixture *f = *state;
    uint8_t *body = calloc(1, 64 << 10);
    struct shuffle_stage_info info;
    unsigned waiting = 0;

    assert_non_null(body);
    while (f->pauses == 0 && waiting < 100) {
        arrive(f, 42, 7, body, 64 << 10);
        waiting++;
    }
    assert_int_equal(waiting, 16);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&f->st, &info));
    assert_true(bytes_equal_text(info.name, "laminar"));
    assert_true(info.waiting_bytes >= 1 << 20);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 300 << 10);
    assert_int_equal(f->pauses, 1); /* more than half of it still waits */
    grant(f, 4, 700 << 10);
    assert_int_equal(f->pauses, 0);
    free(body);
}

FIXTURE_TEST(a_large_frame_is_delivered_when_all_before_it_are_acked)
{
    struct fixture *f = *state;
    uint8_t *body = calloc(1, 2 << 20);

    assert_non_null(body);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 64 << 10);
    arrive(f, 42, 7, "small", 5);
    arrive(f, 42, 8, body, 2 << 20);
    turn(f);
    assert_int_equal(f->frames, 1);
    grant(f, 1, 64 << 10);
    assert_int_equal(f->frames, 2);
    assert_int_equal(f->last.body.size, 2 << 20);
    free(body);
}

/* The frame as it lies in the connection's inbox, with no other free memory. */
FIXTURE_TEST(a_long_frame_waits_in_the_memory_it_was_read_into)
{
    struct fixture *f = *state;
    size_t size = 3 << 20;
    struct block *own = block_new(f->st.options.blocks, 9 + size);
    struct shuffle_wire_vnode_data data = {.vnode = 8};
    size_t used_bytes = f->st.options.budget->used_bytes;

    assert_non_null(own);
    f->st.options.budget->max_bytes = used_bytes; /* no memory for a copy */
    memset(block_end(own), 'x', 9 + size);
    block_grow(own, 9 + size);
    data.body = bytes_skip(block_bytes(own), 9);
    assert_true(shuffle_streams_on_laminar_data(&f->st, f->now_ms, 1, 42, &data, own));
    assert_int_equal(f->st.options.budget->used_bytes, used_bytes);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 1);
    assert_int_equal(f->frames, 1);
    assert_int_equal(f->last.vnode, 8);
    assert_int_equal(f->last.body.size, size);
    assert_int_equal(f->last.body.data[0], 'x');
    assert_int_equal(f->st.options.budget->used_bytes, 0);
}

FIXTURE_TEST(without_memory_the_connection_ends_and_no_other_is_read)
{
    struct fixture *f = *state;
    const struct shuffle_wire_vnode_data data = {7, bytes_text("arrow")};

    f->st.options.budget->max_bytes = 0;
    assert_false(shuffle_streams_on_laminar_data(&f->st, f->now_ms, 1, 42, &data, NULL));
    turn(f);
    turn(f);
    assert_int_equal(f->pauses, 1);
    assert_true(shuffle_streams_deadline_ms(&f->st) > f->now_ms);
    f->st.options.budget->max_bytes = BUDGET;
    f->now_ms = shuffle_streams_deadline_ms(&f->st);
    shuffle_streams_tick(&f->st, f->now_ms);
    drain(f);
    assert_int_equal(f->pauses, 0);
}

FIXTURE_TEST(an_ack_above_the_delivered_records_is_rejected)
{
    struct fixture *f = *state;
    const struct shuffle_wire_grant early = {.taken = 1, .limit = 1000};

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    assert_false(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SINK, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &early), NULL));
}

FIXTURE_TEST(records_beyond_the_credit_are_not_delivered)
{
    struct fixture *f = *state;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 3 * 21);
    for (size_t i = 0; i < 10; i++) {
        arrive(f, 42, 7, "12345", 5);
    }
    turn(f);
    assert_int_equal(f->frames, 3);
    grant(f, 2, 5 * 21);
    assert_int_equal(f->frames, 5);
}

FIXTURE_TEST(a_source_names_where_its_records_go)
{
    struct fixture *f = *state;

    f->state = SHUFFLE_STATE_WAITING;
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_int_equal(f->state, SHUFFLE_STATE_ATTACHED);
    assert_true(f->read_on);
    assert_true(give(f, 0, 42, 7, "one"));
    assert_int_equal(f->to_peer, 42);
    assert_int_equal(f->to_vnode, 7);
    assert_string_equal(f->sent, "one");
    assert_true(give(f, 1, 43, 8, "two"));
    assert_string_equal(f->sent, "two");
    assert_true(f->read_on);
    mark(f, 2);
    assert_true(f->done);
    assert_true(f->closed);
    assert_true(shuffle_streams_is_idle(&f->st));
}

FIXTURE_TEST(a_full_pool_leaves_the_source_unread)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->answer = ERR_FULL;
    assert_true(give(f, 0, 42, 7, "one"));
    assert_true(give(f, 1, 42, 7, "two")); /* from the same read */
    mark(f, 2);
    assert_false(f->read_on);
    turn(f);
    turn(f);
    assert_false(f->done);
    assert_string_equal(f->sent, "one");
    f->answer = 0;
    turn(f);
    assert_string_equal(f->sent, "two");
    assert_true(f->done);
}

/* A DATA frame of two records as it lies in the client's inbox, with `second`
 * bytes in the second record. It uses all the memory that there is. */
static struct block *frame_of_two(struct fixture *f, size_t second)
{
    struct block *own = block_new(f->st.options.blocks, second + 128);
    struct writer w;

    assert_non_null(own);
    w = writer_of(block_end(own), second + 128);
    writer_u32be(&w, 0);
    writer_u8(&w, SHUFFLE_TAG_DATA);
    shuffle_wire_encode_data_head(&w, 0, 0);
    shuffle_record_put_laminar_head(&w, 42, 7, 3);
    writer_put(&w, bytes_text("one"));
    shuffle_record_put_laminar_head(&w, 43, 8, second);
    block_grow(own, writer_bytes(&w).size + second);
    assert_false(w.failed);
    f->st.options.budget->max_bytes = f->st.options.budget->used_bytes + BLOCK_CLASS_MIN_BYTES;
    return own;
}

FIXTURE_TEST(a_large_record_is_sent_without_a_copy)
{
    struct fixture *f = *state;
    size_t size = 3 << 20;
    struct block *own = frame_of_two(f, size);
    struct bytes payload = bytes_skip(block_bytes(own), FRAME_HEADER_BYTES);

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->room_bytes = 3; /* the pool has no room for the second yet */
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, payload, own));
    drain(f);
    assert_int_equal(f->given, 1);
    turn(f);
    f->room_bytes = SIZE_MAX;
    turn(f);
    assert_int_equal(f->asked, 4);
    assert_int_equal(f->given, 2);
    assert_int_equal(f->to_peer, 43);
    assert_int_equal(f->to_vnode, 8);
    assert_int_equal(f->sent_bytes, size);
    assert_int_equal(f->st.laminar->stage.bytes_in, 16 + 3 + 16 + size);
    assert_int_equal(f->st.options.budget->used_bytes, 0);
    mark(f, 2);
    assert_true(f->done);
}

FIXTURE_TEST(a_record_above_max_frame_is_refused_with_its_number)
{
    static const char SENTENCE[] = "record 1 is longer than the 4,194,300 bytes that "
                                   "shuffle.max_frame allows on this node";
    struct fixture *f = *state;
    uint8_t *bytes = calloc(1, MAX_FRAME + 64);
    struct writer w = writer_of(bytes, 64);

    assert_non_null(bytes);
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    shuffle_wire_encode_data_head(&w, 0, 0);
    shuffle_record_put_laminar_head(&w, 42, 7, MAX_FRAME - 3);
    assert_true(shuffle_streams_on_client_frame(&f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA,
            bytes_of(bytes, writer_bytes(&w).size + MAX_FRAME - 3), NULL));
    drain(f);
    assert_string_equal(f->fail_text, SENTENCE);
    assert_true(f->closed);

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE); /* its frame may not arrive either */
    f->fail_text[0] = '\0';
    assert_true(shuffle_streams_client_too_long(&f->st, f->now_ms, SOURCE));
    drain(f);
    assert_string_equal(f->fail_text, SENTENCE);
    assert_false(shuffle_streams_client_too_long(&f->st, f->now_ms, SINK));
    free(bytes);
}

FIXTURE_TEST(a_weft_node_is_no_peer_of_laminar)
{
    static const struct shuffle_member member = {
            .id = 42, .generation = 1, .live = true, .speaks_weft = true};
    struct fixture *f = *state;

    shuffle_streams_update_member(&f->st, f->now_ms, &member);
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(give(f, 0, 43, 7, "one"));
    assert_true(give(f, 1, 42, 7, "two"));
    assert_int_equal(f->to_peer, 43);
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(f->fail_text, "node 42 is a Weft node");
}

FIXTURE_TEST(a_large_record_is_freed_with_its_source)
{
    struct fixture *f = *state;
    struct block *own = frame_of_two(f, 100 << 10);
    struct bytes payload = bytes_skip(block_bytes(own), FRAME_HEADER_BYTES);

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->room_bytes = 3;
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, payload, own));
    drain(f);
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SOURCE);
    drain(f);
    assert_int_equal(f->st.options.budget->used_bytes, 0);
}

/* One read brings all records and the end. */
FIXTURE_TEST(a_record_of_a_source_that_has_left_is_not_sent)
{
    struct fixture *f = *state;
    struct block *own = frame_of_two(f, 3);
    struct bytes payload = bytes_skip(block_bytes(own), FRAME_HEADER_BYTES);

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, payload, own));
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SOURCE);
    drain(f);
    assert_int_equal(f->asked, 0);
}

FIXTURE_TEST(a_source_is_done_when_all_is_written)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->written = ERR_FULL;
    assert_true(give(f, 0, 42, 7, "one"));
    mark(f, 1);
    turn(f);
    turn(f);
    assert_false(f->done);
    f->written = 0;
    turn(f);
    assert_true(f->done);
}

/* Ends the link to the peer. */
static void lose(struct fixture *f, uint64_t peer, uint64_t unsent, uint64_t unacked)
{
    const struct shuffle_laminar_loss loss = {unsent, unacked};

    shuffle_streams_on_laminar_lost(&f->st, f->now_ms, peer, &loss, "reset");
    drain(f);
}

/* Losses are reported for one peer. */
FIXTURE_TEST(a_source_changes_peers_when_all_is_written)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->written = ERR_FULL;
    assert_true(give(f, 0, 42, 7, "one"));
    assert_true(give(f, 1, 43, 7, "two"));
    mark(f, 2);
    turn(f);
    assert_int_equal(f->to_peer, 42);
    f->written = 0;
    turn(f);
    assert_int_equal(f->to_peer, 43);
    assert_true(f->done);
    f->done = false;
    f->written = ERR_FULL;
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(give(f, 0, 42, 7, "one"));
    assert_true(give(f, 1, 43, 7, "two"));
    lose(f, 42, 1, UINT64_MAX);
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_false(f->done);
}

static const struct {
    uint64_t unsent;
    uint64_t unacked;
    const char *range;
} ranges[] = {
        {0, 0,
                "between 0 and 4 frames may be lost; its TCP stack had "
                "acknowledged 4 of them"},
        {1, 3,
                "between 1 and 4 frames may be lost; its TCP stack had "
                "acknowledged 1 of them"},
        {5, 5,
                "between 4 and 4 frames may be lost; its TCP stack had "
                "acknowledged 0 of them"},
        {UINT64_MAX, UINT64_MAX, "between 4 and 4 frames may be lost"},
};

FIXTURE_TEST(the_range_of_lost_frames_uses_the_systems_acks)
{
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(ranges); i++) {
        attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
        for (uint64_t first = 0; first < 4; first++) {
            assert_true(give(f, first, 42, 7, "one"));
        }
        lose(f, 42, ranges[i].unsent, ranges[i].unacked);
        assert_string_equal(f->fail_text + strlen("node 42: reset: "), ranges[i].range);
    }
}

FIXTURE_TEST(frames_of_other_sources_lower_the_certain_loss)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(give(f, 0, 42, 7, "one"));
    assert_true(give(f, 1, 42, 7, "two"));
    f->st.laminar->stage.records_in += 3; /* of another source, to any peer */
    lose(f, 42, 4, UINT64_MAX);
    assert_string_equal(f->fail_text, "node 42: reset: between 1 and 2 frames may be lost");
}

FIXTURE_TEST(a_broken_link_fails_the_source_with_a_range)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(give(f, 0, 41, 7, "elsewhere"));
    assert_true(give(f, 1, 42, 7, "one"));
    assert_true(give(f, 2, 42, 7, "two"));
    lose(f, 43, 0, UINT64_MAX);
    assert_int_equal(f->fail_code, 0);
    lose(f, 42, 0, UINT64_MAX);
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_string_equal(f->fail_text, "node 42: reset: between 0 and 2 frames may be lost");
    assert_true(f->closed);
}

FIXTURE_TEST(an_unreachable_peer_fails_the_source)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    f->answer = ERR_NOT_FOUND;
    assert_true(give(f, 0, 42, 7, "one"));
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_true(f->closed);
    assert_true(shuffle_streams_is_idle(&f->st));
}

FIXTURE_TEST(malformed_frames_of_a_source_are_rejected)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_false(give(f, 5, 42, 7, "gap"));
    assert_false(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_GRANT, bytes_of(f, 33), NULL));
    assert_false(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SOURCE, SHUFFLE_TAG_DATA, bytes_of(f, 3), NULL));
}

FIXTURE_TEST(a_second_sink_is_refused_until_the_first_has_left)
{
    struct fixture *f = *state;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    attach(f, 3, SHUFFLE_ROLE_SINK);
    assert_int_equal(f->state, SHUFFLE_STATE_REFUSED);
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SINK);
    f->closed = false;
    attach(f, 4, SHUFFLE_ROLE_SINK);
    assert_int_equal(f->state, SHUFFLE_STATE_ATTACHED);
    shuffle_streams_drain(&f->st, f->now_ms, f->now_ms + SHUFFLE_DRAIN_MS);
    drain(f);
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_DRAINING);
    assert_true(shuffle_streams_is_idle(&f->st));
}

/* Acks of the former sink do not count. */
FIXTURE_TEST(a_new_sink_gets_a_large_frame_at_once)
{
    struct fixture *f = *state;
    uint8_t *body = calloc(1, 2 << 20);

    assert_non_null(body);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 64 << 10);
    arrive(f, 42, 7, "small", 5);
    turn(f);
    grant(f, 1, 64 << 10);
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SINK);
    drain(f);
    f->frames = 0;
    arrive(f, 42, 8, body, 2 << 20);
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 64 << 10);
    assert_int_equal(f->frames, 1);
    assert_int_equal(f->last.body.size, 2 << 20);
    free(body);
}

FIXTURE_TEST(sources_fail_when_the_node_leaves)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    shuffle_streams_drain(&f->st, f->now_ms, f->now_ms + SHUFFLE_DRAIN_MS);
    drain(f);
    assert_int_equal(f->fail_code, SHUFFLE_FAIL_DRAINING);
    assert_true(f->closed);
    assert_true(shuffle_streams_is_idle(&f->st));
}

/* ---- cuts ---- */

enum {
    EPOCH = 5,
    ANNOUNCED = 17,
    CHECKPOINT = 99,
    ALIGNED = 1U << SHUFFLE_CUT_ALIGNED,
    WRITTEN = 1U << SHUFFLE_CUT_WRITTEN,
    FAILED = 1U << SHUFFLE_CUT_FAILED,
};

/* A cut with the LaminarDB node 42 as the only other participant. */
static void begin_cut(struct fixture *f)
{
    const struct shuffle_cut_member member = {42, false};
    const struct shuffle_cut_order order = {.cut_id = CHECKPOINT,
            .announced = ANNOUNCED,
            .epoch = EPOCH,
            .members = &member,
            .members_count = 1};

    f->events = 0;
    shuffle_streams_begin_checkpoint_cut(&f->st, f->now_ms, &order);
    turn(f);
}

static void end_cut(struct fixture *f, enum shuffle_outcome_code code)
{
    const struct shuffle_cut_outcome outcome = {
            .cut_id = CHECKPOINT, .epoch = EPOCH, .code = code, .text = ""};

    shuffle_streams_apply_checkpoint_outcome(&f->st, f->now_ms, &outcome);
    while (shuffle_streams_next(&f->st, &(struct shuffle_streams_action){0})) {
    }
}

static void barrier_of(struct fixture *f, uint32_t link, uint64_t peer, uint64_t announced)
{
    const struct shuffle_wire_barrier barrier = {announced, EPOCH, 0};

    shuffle_streams_on_barrier(&f->st, f->now_ms, link, peer, false, &barrier);
    turn(f);
}

static void echo(struct fixture *f)
{
    assert_true(shuffle_streams_on_client_frame(
            &f->st, f->now_ms, SINK, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &f->mark), NULL));
    turn(f);
}

/* Two connections of one id, with a cut's barrier on the first. */
static void mark_first_of_two(struct fixture *f)
{
    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 1000);
    arrive_on(f, 1, 42, "one");
    arrive_on(f, 2, 42, "two");
    begin_cut(f);
    barrier_of(f, 1, 42, ANNOUNCED);
}

FIXTURE_TEST(a_barrier_splits_the_records_of_its_link)
{
    struct fixture *f = *state;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 1000);
    arrive_on(f, 1, 42, "before");
    begin_cut(f);
    assert_int_equal(f->events & ALIGNED, 0);
    arrive_on(f, 1, 42, "before too");
    assert_int_equal(f->frames, 2);
    /* The node waits for no other link, and no other link is held. */
    arrive_on(f, 2, 43, "a stranger's");
    assert_int_equal(f->frames, 3);
    barrier_of(f, 1, 42, ANNOUNCED);
    assert_true((f->events & ALIGNED) != 0);
    assert_false(f->is_held[1]);
    assert_int_equal(f->mark.records_before, 3);
    assert_int_equal(f->events & WRITTEN, 0);
    arrive_on(f, 1, 42, "behind");
    assert_int_equal(f->frames, 4);
    echo(f);
    assert_true((f->events & WRITTEN) != 0);
}

FIXTURE_TEST(behind_its_barrier_a_link_waits_for_the_others)
{
    struct fixture *f = *state;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    grant(f, 0, 1000);
    arrive_on(f, 1, 42, "one");
    arrive_on(f, 2, 42, "two"); /* two connections of one id */
    begin_cut(f);
    barrier_of(f, 1, 42, ANNOUNCED);
    assert_true(f->is_held[1]);
    arrive_on(f, 1, 42, "one, had been read with it");
    assert_int_equal(f->frames, 2);
    assert_true(shuffle_streams_count_parked_bytes(&f->st) > 0);
    arrive_on(f, 2, 42, "two, before");
    assert_int_equal(f->frames, 3);
    /* The node does not wait for a link that has ended. */
    shuffle_streams_on_link_down(&f->st, f->now_ms, 2);
    turn(f);
    assert_true((f->events & ALIGNED) != 0);
    assert_false(f->is_held[1]);
    assert_int_equal(f->mark.records_before, 3);
    assert_int_equal(f->frames, 4);
}

FIXTURE_TEST(records_behind_a_barrier_outlive_their_link)
{
    struct fixture *f = *state;

    mark_first_of_two(f);
    arrive_on(f, 1, 42, "behind");
    assert_int_equal(f->frames, 2);
    shuffle_streams_on_link_down(&f->st, f->now_ms, 1);
    barrier_of(f, 2, 42, ANNOUNCED);
    turn(f);
    assert_int_equal(f->mark.records_before, 2); /* the third stays behind it */
    assert_int_equal(f->frames, 3);
}

/* The missing barrier is on one of the other links. */
FIXTURE_TEST(records_behind_a_barrier_do_not_pause_other_links)
{
    struct fixture *f = *state;
    uint8_t *body = calloc(1, 1 << 20);

    assert_non_null(body);
    mark_first_of_two(f);
    arrive(f, 42, 7, body, 1 << 20); /* on the first link, from the same read */
    assert_int_equal(f->pauses, 0);
    barrier_of(f, 2, 42, ANNOUNCED);
    assert_true((f->events & ALIGNED) != 0);
    arrive(f, 42, 7, "more", 4); /* now all of it waits for the sink */
    assert_int_equal(f->pauses, 1);
    free(body);
}

FIXTURE_TEST(an_early_barrier_holds_its_link_for_align_timeout)
{
    struct fixture *f = *state;

    arrive_on(f, 1, 42, "one");
    barrier_of(f, 1, 42, ANNOUNCED);
    assert_true(f->is_held[1]);
    begin_cut(f);
    assert_true((f->events & WRITTEN) != 0); /* there is no sink */
    assert_false(f->is_held[1]);
    end_cut(f, SHUFFLE_OUTCOME_COMMITTED);
    barrier_of(f, 1, 42, ANNOUNCED); /* it arrived late */
    assert_false(f->is_held[1]);
    barrier_of(f, 1, 42, ANNOUNCED + 1);
    assert_true(f->is_held[1]);
    f->now_ms += 8000;
    shuffle_streams_tick(&f->st, f->now_ms);
    turn(f);
    assert_false(f->is_held[1]);
}

FIXTURE_TEST(the_end_of_an_attempt_releases_held_links)
{
    struct fixture *f = *state;

    mark_first_of_two(f);
    assert_true(f->is_held[1]);
    shuffle_streams_on_client_closed(&f->st, f->now_ms, SINK);
    turn(f);
    assert_true((f->events & FAILED) != 0);
    assert_false(f->is_held[1]);
}

FIXTURE_TEST(a_peer_without_data_does_not_delay_the_cut)
{
    struct fixture *f = *state;

    begin_cut(f);
    assert_true((f->events & WRITTEN) != 0);
    assert_int_equal(f->barrier_peer, 42);
    assert_int_equal(f->barrier.cut_id, ANNOUNCED);
    assert_int_equal(f->barrier.epoch, EPOCH);
}

FIXTURE_TEST(a_source_gets_the_number_of_frames_before_the_cut)
{
    struct fixture *f = *state;

    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE);
    assert_true(give(f, 0, 42, 7, "one"));
    assert_true(give(f, 1, 42, 7, "two"));
    begin_cut(f);
    assert_int_equal(f->source_mark.records_before, 2);
    assert_int_equal(f->source_mark.cut_id, CHECKPOINT);
}

FIXTURE_TEST(undelivered_bytes_of_the_sink_are_blockers)
{
    struct fixture *f = *state;
    struct shuffle_cut_blockers lack;

    attach(f, SINK, SHUFFLE_ROLE_SINK);
    arrive(f, 42, 7, "unread", 6);
    begin_cut(f);
    barrier_of(f, 1, 42, ANNOUNCED);
    shuffle_streams_list_cut_blockers(&f->st, &lack);
    assert_string_equal(lack.text, "the sink of laminar has 22 bytes unread");
}
