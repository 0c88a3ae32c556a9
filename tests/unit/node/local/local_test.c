/* Clients of the local socket: roles, allowed frames, and limits of memory. */
#include "base/macros.h"
#include "node/local/local.h"
#include "shuffle/wire/record.h"
#include "tests/cmocka.h"

enum {
    MIB = 1024 * 1024,
    BUDGET_BYTES = LOCAL_RESERVE_BYTES + 8 * MIB,
    MAX_FRAME_BYTES = 4 * MIB,
};

struct fixture {
    struct budget budget;
    struct block_pool blocks;
    struct headroom headroom;
    struct local local;
};

static int open_local(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    f->budget.max_bytes = BUDGET_BYTES;
    block_pool_init(&f->blocks, &f->budget, MIB);
    f->headroom = (struct headroom){.budget = &f->budget, .bytes = MAX_FRAME_BYTES};
    local_init(&f->local, &f->blocks, &f->headroom, MAX_FRAME_BYTES);
    *context = f;
    return 0;
}

/* Everything must have come home. */
static int close_local(void **context)
{
    struct fixture *f = *context;

    local_close(&f->local);
    assert_int_equal(f->blocks.out_count, 0);
    block_pool_close(&f->blocks);
    assert_int_equal(f->budget.used_bytes, 0);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, open_local, close_local)

static uint32_t connect_at(struct fixture *f, uint64_t now_ms)
{
    int client = local_accept(&f->local, now_ms);

    assert_true(client >= 0);
    return (uint32_t)client;
}

/* A frame of `payload_bytes` bytes behind `head`; returns its size. */
static size_t frame_into(uint8_t *out, uint8_t tag, struct bytes head, size_t payload_bytes)
{
    frame_put_header(out, tag, payload_bytes);
    memset(out + FRAME_HEADER_BYTES, 0, payload_bytes);
    if (head.size > 0) {
        memcpy(out + FRAME_HEADER_BYTES, head.data, head.size);
    }
    return FRAME_HEADER_BYTES + payload_bytes;
}

static size_t attach_into(uint8_t *out, uint8_t role)
{
    const struct shuffle_wire_attach attach = {
            .role = role, .format = 1, .want = 1, .stage = bytes_text("words")};
    uint8_t payload[64];
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode(&w, SHUFFLE_TAG_ATTACH, &attach);
    return frame_into(out, SHUFFLE_TAG_ATTACH, writer_bytes(&w), writer_bytes(&w).size);
}

/* Feeds the bytes, counts the frames and returns the last status. */
static enum local_input feed(struct fixture *f, uint32_t client, struct bytes bytes, size_t *frames)
{
    struct frame frame;
    enum local_input input;

    *frames = 0;
    local_feed(&f->local, client, bytes);
    while ((input = local_next_frame(&f->local, client, &frame)) == LOCAL_FRAME) {
        (*frames)++;
    }
    return input;
}

static void feed_whole(struct fixture *f, uint32_t client, const uint8_t *data, size_t size)
{
    size_t frames;

    assert_int_equal(feed(f, client, bytes_of(data, size), &frames), LOCAL_NEED_MORE);
    assert_int_equal(frames, 1);
}

static void attach_as(struct fixture *f, uint32_t client, uint8_t role)
{
    uint8_t bytes[64];

    feed_whole(f, client, bytes, attach_into(bytes, role));
}

/* The next action is of this type, for this client. */
static struct local_action expect(struct fixture *f, enum local_action_type type, uint32_t client)
{
    struct local_action action = {.client = UINT32_MAX};

    assert_true(local_next_action(&f->local, &action));
    assert_int_equal(action.type, type);
    assert_int_equal(action.client, client);
    return action;
}

static void expect_nothing(struct fixture *f)
{
    struct local_action action;

    assert_false(local_next_action(&f->local, &action));
}

FIXTURE_TEST(the_first_frame_decides_the_role)
{
    static const struct {
        const char *name;
        uint8_t tag;
        uint8_t role; /* of an ATTACH */
        enum local_role taken; /* LOCAL_FREE: ended */
    } ROWS[] = {
            {"call", SHUFFLE_TAG_CALL, 0, LOCAL_CALLER},
            {"attach as source", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_SOURCE, LOCAL_SOURCE},
            {"attach as sink", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_SINK, LOCAL_SINK},
            {"attach as committing sink", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_COMMITTING_SINK,
                    LOCAL_SINK},
            {"attach as worker", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_WORKER, LOCAL_SINK},
            {"attach as partition", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_PARTITION, LOCAL_SINK},
            {"attach as member", SHUFFLE_TAG_ATTACH, SHUFFLE_ROLE_MEMBER, LOCAL_MEMBER},
            {"attach as nothing", SHUFFLE_TAG_ATTACH, 0x7F, LOCAL_FREE},
            {"data", SHUFFLE_TAG_DATA, 0, LOCAL_FREE},
            {"grant", SHUFFLE_TAG_GRANT, 0, LOCAL_FREE},
            {"hello", SHUFFLE_TAG_HELLO, 0, LOCAL_FREE},
            {"state", SHUFFLE_TAG_STATE, 0, LOCAL_FREE},
            {"unknown", 0x7F, 0, LOCAL_FREE},
    };
    struct fixture *f = *state;
    uint8_t bytes[128];

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        uint32_t client = connect_at(f, 0);
        size_t frames;
        size_t size = ROWS[i].tag == SHUFFLE_TAG_ATTACH
                              ? attach_into(bytes, ROWS[i].role)
                              : frame_into(bytes, ROWS[i].tag, bytes_of(NULL, 0), 8);

        printf("%s\n", ROWS[i].name);
        if (ROWS[i].taken == LOCAL_FREE) {
            assert_int_equal(feed(f, client, bytes_of(bytes, size), &frames), LOCAL_PROTOCOL_ERROR);
            expect(f, LOCAL_CLOSE, client);
        } else {
            feed_whole(f, client, bytes, size);
            assert_int_equal(f->local.clients[client].role, ROWS[i].taken);
            local_remove(&f->local, client);
        }
        expect_nothing(f);
    }
}

FIXTURE_TEST(a_role_may_send_only_its_own_frames)
{
    static const uint8_t TAGS[] = {SHUFFLE_TAG_CALL, SHUFFLE_TAG_ATTACH, SHUFFLE_TAG_DATA,
            SHUFFLE_TAG_MARK, SHUFFLE_TAG_FAIL, SHUFFLE_TAG_GRANT, SHUFFLE_TAG_DONE,
            SHUFFLE_TAG_RESULT, SHUFFLE_TAG_STATE, SHUFFLE_TAG_OPEN, SHUFFLE_TAG_CLOSE,
            SHUFFLE_TAG_MEMBERS, SHUFFLE_TAG_RECORDS, SHUFFLE_TAG_MEET, SHUFFLE_TAG_GROUP_DATA,
            0x00, 0x90};
    static const uint8_t ROLES[] = {[LOCAL_SOURCE] = SHUFFLE_ROLE_SOURCE,
            [LOCAL_SINK] = SHUFFLE_ROLE_SINK,
            [LOCAL_MEMBER] = SHUFFLE_ROLE_MEMBER};
    static const char *const ALLOWED[] = {
            [LOCAL_CALLER] = "\x40",
            [LOCAL_SOURCE] = "\x32\x33\x34\x36",
            [LOCAL_SINK] = "\x33\x34\x35\x36",
            [LOCAL_MEMBER] = "\x4b\x4c",
    };
    struct fixture *f = *state;
    uint8_t bytes[128];

    for (int role = LOCAL_CALLER; role <= LOCAL_MEMBER; role++) {
        for (size_t i = 0; i < sizeof(TAGS); i++) {
            uint32_t client = connect_at(f, 0);
            bool allowed = TAGS[i] != 0 && strchr(ALLOWED[role], TAGS[i]) != NULL;
            size_t frames;
            size_t size = role == LOCAL_CALLER
                                  ? frame_into(bytes, SHUFFLE_TAG_CALL, bytes_text("idid{}"), 6)
                                  : attach_into(bytes, ROLES[role]);

            printf("role %d, tag %02x\n", role, TAGS[i]);
            feed_whole(f, client, bytes, size);
            size = frame_into(bytes, TAGS[i], bytes_of(NULL, 0), 40);
            assert_int_equal(feed(f, client, bytes_of(bytes, size), &frames),
                    allowed ? LOCAL_NEED_MORE : LOCAL_PROTOCOL_ERROR);
            assert_int_equal(frames, allowed ? 1 : 0);
            if (allowed) {
                local_remove(&f->local, client);
            } else {
                expect(f, LOCAL_CLOSE, client);
            }
        }
    }
}

FIXTURE_TEST(frames_are_reassembled_from_any_reads)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    uint8_t bytes[256];
    size_t size = attach_into(bytes, SHUFFLE_ROLE_SOURCE);
    size_t total = 0;

    size += frame_into(bytes + size, SHUFFLE_TAG_DATA, bytes_of(NULL, 0), 40);
    size += frame_into(bytes + size, SHUFFLE_TAG_DATA, bytes_of(NULL, 0), 12);
    size += frame_into(bytes + size, SHUFFLE_TAG_MARK, bytes_of(NULL, 0), 36);
    for (size_t i = 0; i < size; i++) {
        size_t frames;

        assert_int_equal(feed(f, client, bytes_of(bytes + i, 1), &frames), LOCAL_NEED_MORE);
        total += frames;
    }
    assert_int_equal(total, 4);
}

FIXTURE_TEST(a_frame_beyond_its_bound_ends_the_client)
{
    static const struct {
        const char *name;
        uint32_t length;
    } ROWS[] = {{"none", 0}, {"above max_frame", MAX_FRAME_BYTES + 66}, {"all ones", UINT32_MAX}};
    struct fixture *f = *state;

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        uint32_t client = connect_at(f, 0);
        uint32_t length = ROWS[i].length;
        const uint8_t bytes[] = {(uint8_t)(length >> 24), (uint8_t)(length >> 16),
                (uint8_t)(length >> 8), (uint8_t)length, SHUFFLE_TAG_CALL};
        size_t frames;

        printf("%s\n", ROWS[i].name);
        assert_int_equal(
                feed(f, client, bytes_of(bytes, sizeof(bytes)), &frames), LOCAL_PROTOCOL_ERROR);
        expect(f, LOCAL_CLOSE, client);
    }
}

/* So that it can receive the reason; no more input is read. */
FIXTURE_TEST(a_sources_frame_beyond_its_bound_is_reported)
{
    static const uint8_t BYTES[] = {0xff, 0xff, 0xff, 0xff, SHUFFLE_TAG_DATA};
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    size_t frames;

    attach_as(f, client, SHUFFLE_ROLE_SOURCE);
    assert_int_equal(feed(f, client, bytes_of(BYTES, sizeof(BYTES)), &frames), LOCAL_TOO_LONG);
    assert_int_equal(feed(f, client, bytes_of(BYTES, sizeof(BYTES)), &frames), LOCAL_NEED_MORE);
    expect(f, LOCAL_READ, client);
    local_disconnect(&f->local, client);
    expect(f, LOCAL_CLOSE, client);
}

FIXTURE_TEST(a_long_frame_waits_for_memory)
{
    enum {
        PAYLOAD = 3 * MIB,
        READ = 1000,
    };
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    uint8_t *bytes = malloc(FRAME_HEADER_BYTES + PAYLOAD);
    uint8_t buffer[READ]; /* one for all clients, as the adaptor has it */
    size_t taken_bytes = f->budget.max_bytes - f->budget.used_bytes;
    struct frame frame;
    size_t frames;
    size_t size;

    assert_non_null(bytes);
    attach_as(f, client, SHUFFLE_ROLE_SOURCE);
    size = frame_into(bytes, SHUFFLE_TAG_DATA, bytes_of(NULL, 0), PAYLOAD);
    for (size_t i = FRAME_HEADER_BYTES; i < size; i++) {
        bytes[i] = (uint8_t)(i * 7);
    }
    assert_true(budget_take(&f->budget, taken_bytes));
    memcpy(buffer, bytes, READ);
    assert_int_equal(feed(f, client, bytes_of(buffer, READ), &frames), LOCAL_NEED_MORE);
    assert_false(expect(f, LOCAL_READ, client).on);
    assert_false(local_retry_reservation(&f->local, client));
    expect_nothing(f);
    memset(buffer, 0xEE, READ); /* input of another client */

    budget_release(&f->budget, taken_bytes);
    assert_true(local_retry_reservation(&f->local, client));
    assert_int_equal(local_next_frame(&f->local, client, &frame), LOCAL_NEED_MORE);
    assert_true(expect(f, LOCAL_READ, client).on);
    local_feed(&f->local, client, bytes_of(bytes + READ, size - READ));
    assert_int_equal(local_next_frame(&f->local, client, &frame), LOCAL_FRAME);
    assert_int_equal(frame.payload.size, PAYLOAD);
    assert_memory_equal(frame.payload.data, bytes + FRAME_HEADER_BYTES, PAYLOAD);
    assert_int_equal(local_next_frame(&f->local, client, &frame), LOCAL_NEED_MORE);
    free(bytes);
}

FIXTURE_TEST(record_of_a_stream_does_not_wait_for_memory)
{
    static uint8_t bytes[FRAME_HEADER_BYTES + SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_RECORD_COMMON_MAX];
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    size_t taken_bytes = f->budget.max_bytes - f->budget.used_bytes;
    size_t size = frame_into(
            bytes, SHUFFLE_TAG_DATA, bytes_of(NULL, 0), sizeof(bytes) - FRAME_HEADER_BYTES);

    attach_as(f, client, SHUFFLE_ROLE_SOURCE);
    assert_true(budget_take(&f->budget, taken_bytes));
    feed_whole(f, client, bytes, size);
    expect_nothing(f);
    budget_release(&f->budget, taken_bytes);
}

/* Each keeps one read of its frame, while there is memory for it. */
FIXTURE_TEST(the_rest_of_a_long_frame_is_read_in_place)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    uint8_t header[FRAME_HEADER_BYTES];
    struct frame frame;
    uint8_t *room;
    size_t frames;
    size_t size;

    attach_as(f, client, SHUFFLE_ROLE_SOURCE);
    assert_null(local_room(&f->local, client, &size));
    frame_put_header(header, SHUFFLE_TAG_DATA, MIB);
    assert_int_equal(feed(f, client, bytes_of(header, sizeof(header)), &frames), LOCAL_NEED_MORE);

    room = local_room(&f->local, client, &size);
    assert_int_equal(size, MIB);
    local_feed(&f->local, client, bytes_of(room, size));
    assert_int_equal(local_next_frame(&f->local, client, &frame), LOCAL_FRAME);
    assert_ptr_equal(frame.payload.data, room);
    assert_null(local_room(&f->local, client, &size));
}

FIXTURE_TEST(a_long_frame_that_cannot_even_wait_ends_the_client)
{
    enum {
        READ = 128 * 1024,
        FIT = LOCAL_INPUT_BYTES / READ,
    };
    static uint8_t read[READ];
    struct fixture *f = *state;
    size_t taken_bytes = f->budget.max_bytes - f->budget.used_bytes;
    size_t frames;

    assert_true(budget_take(&f->budget, taken_bytes));
    frame_put_header(read, SHUFFLE_TAG_DATA, 3 * MIB);
    for (uint32_t i = 0; i <= FIT; i++) {
        uint32_t client = connect_at(f, 0);

        assert_int_equal(feed(f, client, bytes_of(read, READ), &frames),
                i < FIT ? LOCAL_NEED_MORE : LOCAL_PROTOCOL_ERROR);
    }
    budget_release(&f->budget, taken_bytes);
}

FIXTURE_TEST(the_number_of_clients_is_limited)
{
    struct fixture *f = *state;

    for (uint32_t i = 0; i < LOCAL_CLIENTS_MAX; i++) {
        assert_int_equal(connect_at(f, 0), i);
    }
    assert_int_equal(local_accept(&f->local, 0), ERR_FULL);
    local_remove(&f->local, 7);
    assert_int_equal(local_accept(&f->local, 0), 7);
}

FIXTURE_TEST(long_lived_clients_leave_slots_for_requests)
{
    struct fixture *f = *state;
    uint32_t first = connect_at(f, 0);
    uint32_t late;

    for (uint32_t i = 0; i < LOCAL_LONG_LIVED_MAX; i++) {
        uint32_t client = i == 0 ? first : connect_at(f, 0);

        assert_true(local_has_long_lived_slot(&f->local, client, LOCAL_WAIT_NONE));
        attach_as(f, client, SHUFFLE_ROLE_SINK);
    }
    assert_false(local_is_full(&f->local));
    late = connect_at(f, 0);
    assert_false(local_has_long_lived_slot(&f->local, late, LOCAL_WAIT_NONE));
    assert_true(local_has_long_lived_slot(&f->local, first, LOCAL_WAIT_NONE)); /* it does already */
    local_remove(&f->local, first);
    assert_true(local_has_long_lived_slot(&f->local, late, LOCAL_WAIT_NONE));
}

FIXTURE_TEST(every_program_may_have_a_status_connection)
{
    struct fixture *f = *state;
    uint32_t client;

    for (uint32_t i = 0; i < 2 * LOCAL_LONG_LIVED_MAX; i++) {
        bool is_reporter = i % 2 == 0;
        enum local_wait wait = is_reporter ? LOCAL_WAIT_STATUS : LOCAL_WAIT_NONE;

        client = connect_at(f, 0);
        assert_true(local_has_long_lived_slot(&f->local, client, wait));
        if (is_reporter) {
            f->local.clients[client].role = LOCAL_CALLER;
            f->local.clients[client].wait = wait;
        } else {
            attach_as(f, client, SHUFFLE_ROLE_SINK);
        }
    }
    client = connect_at(f, 0);
    assert_false(local_has_long_lived_slot(&f->local, client, LOCAL_WAIT_NONE));
    assert_false(local_has_long_lived_slot(&f->local, client, LOCAL_WAIT_STATUS));
    assert_false(local_is_full(&f->local));
}

static void call(struct fixture *f, uint32_t client)
{
    uint8_t bytes[64];

    feed_whole(f, client, bytes, frame_into(bytes, SHUFFLE_TAG_CALL, bytes_text("idid{}"), 6));
}

FIXTURE_TEST(an_idle_caller_is_closed_for_a_new_client)
{
    struct fixture *f = *state;

    for (uint32_t i = 0; i < LOCAL_CLIENTS_MAX - 1; i++) {
        call(f, connect_at(f, 0));
    }
    call(f, 0);
    f->local.clients[1].wait = LOCAL_WAIT_CHECKPOINT;
    local_push(&f->local, 2, SHUFFLE_TAG_RESULT, bytes_text("......"), bytes_text("{}"));
    expect(f, LOCAL_WRITE, 2);
    expect_nothing(f);

    assert_int_equal(connect_at(f, 0), LOCAL_CLIENTS_MAX - 1);
    expect(f, LOCAL_CLOSE, 3);
    expect_nothing(f);
    assert_int_equal(connect_at(f, 0), 3);
}

FIXTURE_TEST(a_caller_that_becomes_idle_while_no_slot_is_free_is_closed)
{
    struct fixture *f = *state;

    for (uint32_t i = 0; i < LOCAL_CLIENTS_MAX; i++) {
        call(f, connect_at(f, 0));
        f->local.clients[i].wait = LOCAL_WAIT_CHECKPOINT;
    }
    expect_nothing(f);
    assert_int_equal(local_deadline_ms(&f->local), UINT64_MAX);

    f->local.clients[7].wait = LOCAL_WAIT_NONE;
    call(f, 7);
    expect_nothing(f);
    local_tick(&f->local, 5000);
    local_tick(&f->local, local_deadline_ms(&f->local));
    expect(f, LOCAL_CLOSE, 7);
    assert_false(local_is_full(&f->local));
}

FIXTURE_TEST(idle_programs_are_on_no_list)
{
    struct fixture *f = *state;

    attach_as(f, connect_at(f, 0), SHUFFLE_ROLE_SINK);
    call(f, connect_at(f, 0));
    expect_nothing(f);
    assert_true(ring_is_empty(&f->local.changed));
    assert_true(ring_is_empty(&f->local.timed));
}

FIXTURE_TEST(a_silent_program_is_ended)
{
    struct fixture *f = *state;
    uint32_t silent = connect_at(f, 1000);

    call(f, connect_at(f, 1000));
    assert_int_equal(local_deadline_ms(&f->local), 1000 + LOCAL_FIRST_FRAME_MS);
    local_tick(&f->local, 999 + LOCAL_FIRST_FRAME_MS);
    expect_nothing(f);
    local_tick(&f->local, 1000 + LOCAL_FIRST_FRAME_MS);
    expect(f, LOCAL_CLOSE, silent);
    expect_nothing(f);
    assert_true(local_deadline_ms(&f->local) == UINT64_MAX);
}

/* Takes all output of a client; returns how much. */
static size_t write_all(struct fixture *f, uint32_t client)
{
    struct bytes pieces[8];
    size_t total = 0;
    size_t count;

    while ((count = local_output(&f->local, client, pieces, 8)) > 0) {
        size_t bytes = 0;

        for (size_t i = 0; i < count; i++) {
            bytes += pieces[i].size;
        }
        local_written(&f->local, client, bytes);
        total += bytes;
    }
    return total;
}

/* An answer that its client has not taken. */
static void push_answer(struct fixture *f, uint32_t client)
{
    local_push(&f->local, client, SHUFFLE_TAG_RESULT, bytes_text("......"), bytes_text("{}"));
    expect(f, LOCAL_WRITE, client);
}

FIXTURE_TEST(a_caller_that_takes_no_answer_is_ended)
{
    struct fixture *f = *state;
    struct bytes pieces[8];
    uint32_t caller = connect_at(f, 0);
    uint32_t watch = connect_at(f, 0);

    call(f, caller);
    call(f, watch);
    f->local.clients[watch].wait = LOCAL_WAIT_KV_CHANGES;
    push_answer(f, caller);
    push_answer(f, watch);
    local_tick(&f->local, 1000);
    (void)local_output(&f->local, caller, pieces, 8);
    local_written(&f->local, caller, 1);
    local_tick(&f->local, 2000); /* it has taken a part */
    assert_int_equal(local_deadline_ms(&f->local), 2000 + LOCAL_ANSWER_MS);
    local_tick(&f->local, 1999 + LOCAL_ANSWER_MS);
    expect_nothing(f);
    local_tick(&f->local, 2000 + LOCAL_ANSWER_MS);
    expect(f, LOCAL_CLOSE, caller);
    expect_nothing(f);
    assert_true(local_deadline_ms(&f->local) == UINT64_MAX);
}

FIXTURE_TEST(slow_clients_end_earlier_while_all_slots_are_taken)
{
    struct fixture *f = *state;

    attach_as(f, connect_at(f, 0), SHUFFLE_ROLE_SOURCE);
    call(f, connect_at(f, 0));
    push_answer(f, 1);
    local_tick(&f->local, 0);
    for (uint32_t i = 2; i < LOCAL_CLIENTS_MAX; i++) {
        assert_int_equal(connect_at(f, 0), i);
    }
    assert_int_equal(local_deadline_ms(&f->local), LOCAL_OVERLOAD_TIMEOUT_MS);
    local_tick(&f->local, LOCAL_OVERLOAD_TIMEOUT_MS);
    for (uint32_t i = 1; i < LOCAL_CLIENTS_MAX; i++) {
        expect(f, LOCAL_CLOSE, i);
    }
    expect_nothing(f); /* the source stays */
}

FIXTURE_TEST(client_that_holds_the_memory_is_closed_instead_of_a_source_that_reads)
{
    struct fixture *f = *state;
    uint32_t source = connect_at(f, 0);
    uint8_t *part = calloc(1, MIB);
    struct local_action action;

    assert_non_null(part);
    attach_as(f, source, SHUFFLE_ROLE_SOURCE);
    call(f, connect_at(f, 0));
    call(f, connect_at(f, 0));
    for (uint32_t i = 0; f->local.answers.used_bytes <= LOCAL_ANSWERS_BYTES / 8 * 7; i++) {
        local_push_long(&f->local, i < 4 ? 2 : 1 + i % 2, SHUFFLE_TAG_RESULT, bytes_text(""),
                bytes_of(part, MIB));
    }
    free(part);
    while (local_next_action(&f->local, &action)) {
        assert_int_not_equal(action.type, LOCAL_CLOSE);
    }
    local_push(&f->local, source, SHUFFLE_TAG_STATE, bytes_text("x"), bytes_text(""));
    (void)expect(f, LOCAL_WRITE, source);
    assert_true(expect(f, LOCAL_CLOSE, 2).unread_bytes > MIB);
    expect_nothing(f);
}

FIXTURE_TEST(unread_answers_end_earlier_while_memory_is_short)
{
    struct fixture *f = *state;
    size_t size = LOCAL_ANSWERS_BYTES / 8;
    uint8_t *part = calloc(1, size);

    assert_non_null(part);
    call(f, connect_at(f, 0));
    call(f, connect_at(f, 0));
    for (uint32_t i = 0; i < 6; i++) {
        local_push_long(&f->local, i / 3, SHUFFLE_TAG_RESULT, bytes_text(""), bytes_of(part, size));
        local_tick(&f->local, 0);
        assert_int_equal(
                local_deadline_ms(&f->local), i < 4 ? LOCAL_ANSWER_MS : LOCAL_OVERLOAD_TIMEOUT_MS);
    }
    free(part);
}

FIXTURE_TEST(a_client_ends_after_its_output)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    size_t frames;

    local_push(&f->local, client, SHUFFLE_TAG_STATE, bytes_text("ab"), bytes_text("cde"));
    local_disconnect(&f->local, client);
    expect(f, LOCAL_WRITE, client);
    assert_false(expect(f, LOCAL_READ, client).on);
    expect_nothing(f);
    assert_int_equal(feed(f, client, bytes_text("\0\0\0\0\0"), &frames), LOCAL_NEED_MORE);
    assert_int_equal(frames, 0);
    assert_int_equal(write_all(f, client), FRAME_HEADER_BYTES + 5);
    expect(f, LOCAL_CLOSE, client);
    expect_nothing(f);
}

FIXTURE_TEST(a_paused_program_can_be_resumed)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);

    local_pause(&f->local, client, true);
    assert_false(expect(f, LOCAL_READ, client).on);
    local_pause(&f->local, client, true);
    expect_nothing(f);
    local_pause(&f->local, client, false);
    assert_true(expect(f, LOCAL_READ, client).on);
    local_pause(&f->local, client, true);
    local_pause(&f->local, client, false);
    expect_nothing(f);
}

FIXTURE_TEST(early_frames_are_stored_in_order)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    struct frame first = {.tag = 0x42, .payload = bytes_text("one")};
    struct frame second = {.tag = 0x32, .payload = bytes_text("")};
    struct block *stash;

    assert_null(local_unstash(&f->local, client));
    local_stash(&f->local, client, &first);
    local_stash(&f->local, client, &second);
    stash = local_unstash(&f->local, client);
    assert_non_null(stash);
    assert_int_equal(block_bytes(stash).size, 13);
    assert_memory_equal(block_bytes(stash).data, "\0\0\0\4\x42one\0\0\0\1\x32", 13);
    assert_null(local_unstash(&f->local, client));
    block_free(stash);
}

FIXTURE_TEST(too_many_early_frames_end_the_client)
{
    struct fixture *f = *state;
    uint32_t client = connect_at(f, 0);
    static const uint8_t zeros[64 * 1024];
    struct frame frame = {.tag = 0x32, .payload = bytes_of(zeros, sizeof(zeros))};

    for (int i = 0; i < LOCAL_STASH_BYTES / (int)sizeof(zeros) - 1; i++) {
        local_stash(&f->local, client, &frame);
        expect_nothing(f);
    }
    local_stash(&f->local, client, &frame);
    expect(f, LOCAL_CLOSE, client);
}

/* Pushes answers of a MiB until the client is ended; returns how many went. */
static int push_until_ended(struct fixture *f, uint32_t client,
        void (*push)(struct local *, uint32_t, uint8_t, struct bytes, struct bytes))
{
    static const uint8_t zeros[MIB];
    struct local_action action;
    int pushed = 0;

    do {
        assert_true(pushed < 2 * LOCAL_QUEUE_BYTES / MIB);
        pushed++;
        push(&f->local, client, SHUFFLE_TAG_RESULT, bytes_text("......"),
                bytes_of(zeros, sizeof(zeros)));
        assert_true(local_next_action(&f->local, &action));
    } while (action.type != LOCAL_CLOSE);
    return pushed;
}

FIXTURE_TEST(an_answer_that_finds_no_memory_ends_the_client)
{
    struct fixture *f = *state;
    int most = LOCAL_QUEUE_BYTES / MIB;

    assert_in_range(push_until_ended(f, connect_at(f, 0), local_push), most, most + 1);
    assert_int_equal(f->blocks.out_count, 0);
}

/* Short ones come from what all programs share, and there may be many. */
FIXTURE_TEST(a_caller_that_does_not_read_is_paused)
{
    static const uint8_t zeros[LOCAL_SHORT_BYTES];
    struct fixture *f = *state;
    uint32_t deaf = connect_at(f, 0);

    call(f, deaf);
    for (int i = 0; i < 1000; i++) {
        local_push(&f->local, deaf, SHUFFLE_TAG_RESULT, bytes_text("......"),
                bytes_of(zeros, sizeof(zeros)));
    }
    assert_in_range(f->local.reserve.used_bytes, 1, LOCAL_UNREAD_BYTES + 2 * LOCAL_SHORT_BYTES);
    expect(f, LOCAL_WRITE, deaf);
    assert_false(expect(f, LOCAL_READ, deaf).on);
    assert_true(write_all(f, deaf) > 1000 * sizeof(zeros));
    assert_true(expect(f, LOCAL_READ, deaf).on);
}

/* Neither the budget nor what is set aside for others pays for it. */
FIXTURE_TEST(unread_long_answers_do_not_delay_other_clients)
{
    struct fixture *f = *state;
    size_t used_bytes = f->budget.used_bytes;
    uint32_t deaf = connect_at(f, 0);
    uint32_t other = connect_at(f, 0);
    struct local_action action;
    int pushed = push_until_ended(f, deaf, local_push_long);

    assert_in_range(pushed, LOCAL_QUEUE_BYTES / MIB - 1, LOCAL_QUEUE_BYTES / MIB + 1);
    assert_int_equal(f->budget.used_bytes, used_bytes);
    local_push(&f->local, other, SHUFFLE_TAG_RESULT, bytes_text("......"), bytes_text("{}"));
    assert_true(local_next_action(&f->local, &action));
    assert_int_equal(action.type, LOCAL_WRITE);
}

FIXTURE_TEST(direct_clients_are_limited_by_the_budget_and_take_no_slot_of_a_socket)
{
    struct fixture *f = *state;
    uint32_t socket;
    uint32_t last = 0;

    assert_false(local_has_direct_slot(&f->local));
    local_permit_direct(&f->local);
    for (size_t i = 0; i < BUDGET_BYTES / LOCAL_DIRECT_BYTES; i++) {
        last = local_accept_direct(&f->local, 0);
        assert_true(local_has_long_lived_slot(&f->local, last, LOCAL_WAIT_NONE));
    }
    socket = connect_at(f, 0);
    assert_true(local_has_long_lived_slot(&f->local, socket, LOCAL_WAIT_NONE));
    assert_int_equal(local_find_client(&f->local, socket + 1), LOCAL_FIRST_DIRECT);
    for (size_t i = 0; i < LOCAL_DIRECT_SPARE; i++) {
        uint32_t late = local_accept_direct(&f->local, 0);

        assert_false(local_has_long_lived_slot(&f->local, late, LOCAL_WAIT_NONE));
    }
    assert_false(local_has_direct_slot(&f->local));
    local_remove(&f->local, last);
    assert_int_equal(local_find_client(&f->local, last), last + 1);
    assert_int_equal(local_accept_direct(&f->local, 0), last);
}
