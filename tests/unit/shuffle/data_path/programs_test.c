/* Idle programs must not be looked at when others send records. */
#include "shuffle/wire/record.h"
#include "tests/unit/shuffle/streams_fixture.h"

#include "tests/unit/shuffle/self_placed.h"

enum {
    IDLE = 1000, /* sinks, and as many sources */
    SINK = 2 * IDLE + 1,
    SOURCE,
    NOBODY = 0,
};

struct fixture {
    struct shuffle_streams st;
    size_t delivered; /* blocks */
};

static void turn(struct fixture *f, uint64_t now_ms)
{
    struct shuffle_streams_action a;

    shuffle_streams_flush(&f->st, now_ms);
    while (self_placed_next(&f->st, &a)) {
        f->delivered += a.type == SHUFFLE_STREAMS_CLIENT_BLOCK ? 1 : 0;
        block_free(a.block);
    }
    shuffle_streams_check(&f->st);
}

static void attach(struct fixture *f, uint32_t client, uint8_t role, const char *stage)
{
    const struct shuffle_wire_attach attach = {
            .role = role, .format = SHUFFLE_FORMAT_WHOLE, .stage = bytes_text(stage)};

    shuffle_streams_attach(&f->st, 0, client, &attach);
}

static void put(struct fixture *f, uint32_t client, uint8_t tag, const struct writer *payload)
{
    assert_false(payload->failed);
    assert_true(
            shuffle_streams_on_client_frame(&f->st, 0, client, tag, writer_bytes(payload), NULL));
}

static void grant(struct fixture *f, uint64_t taken)
{
    uint8_t bytes[64];
    struct writer w = writer_of(bytes, sizeof(bytes));

    shuffle_wire_encode(
            &w, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.taken = taken, .limit = 1 << 20});
    put(f, SINK, SHUFFLE_TAG_GRANT, &w);
}

static void send_record(struct fixture *f)
{
    uint8_t bytes[64];
    struct writer w = writer_of(bytes, sizeof(bytes));

    shuffle_wire_encode_data_head(&w, 0, 0);
    writer_put(&w, bytes_of("\4\0\0\0loom", 8));
    put(f, SOURCE, SHUFFLE_TAG_DATA, &w);
}

/* The only program that the next turn looks at. */
static void expect_due(const struct fixture *f, uint32_t client)
{
    const struct shuffle_program *due = f->st.programs.due;

    assert_false(f->st.programs.are_all_due);
    assert_int_equal(due == NULL ? NOBODY : due->client, client);
    assert_true(due == NULL || due->next_due == NULL);
}

static int set_up(void **state)
{
    struct fixture *f = xcalloc(1, sizeof(*f));
    struct shuffle_streams_options options = streams_options(1, 1, 64 << 20);
    char stage[32];

    shuffle_streams_init(&f->st, &options, 0);
    for (uint32_t i = 1; i <= IDLE; i++) {
        (void)snprintf(stage, sizeof(stage), "read-%u", i);
        attach(f, i, SHUFFLE_ROLE_SINK, stage);
        (void)snprintf(stage, sizeof(stage), "written-%u", i);
        attach(f, IDLE + i, SHUFFLE_ROLE_SOURCE, stage);
    }
    attach(f, SINK, SHUFFLE_ROLE_SINK, "words");
    attach(f, SOURCE, SHUFFLE_ROLE_SOURCE, "words");
    turn(f, 0);
    turn(f, 0);
    *state = f;
    return 0;
}

TEST_WITH(record_concerns_only_its_own_programs, set_up, streams_tear_down)
{
    struct fixture *f = *state;

    expect_due(f, NOBODY);
    grant(f, 0);
    expect_due(f, SINK);
    turn(f, 0);
    expect_due(f, NOBODY);
    send_record(f);
    expect_due(f, SOURCE);
    turn(f, 0);
    assert_int_equal(f->delivered, 1);
    grant(f, 1);
    expect_due(f, SINK);
    turn(f, 0);
    expect_due(f, NOBODY);
}

/* Its records wait for the credit of its program, and nothing else does. */
TEST_WITH(stopped_sink_is_not_looked_at, set_up, streams_tear_down)
{
    struct fixture *f = *state;

    send_record(f);
    turn(f, 0);
    assert_int_equal(f->delivered, 0);
    expect_due(f, NOBODY);
    grant(f, 0);
    turn(f, 0);
    assert_int_equal(f->delivered, 1);
}

TEST_WITH(programs_are_found_by_number, set_up, streams_tear_down)
{
    struct fixture *f = *state;

    assert_int_equal(shuffle_source_find(&f->st, SOURCE)->program.client, SOURCE);
    assert_null(shuffle_sink_find(&f->st, SOURCE));
    assert_int_equal(shuffle_sink_find(&f->st, 7)->program.client, 7);
    shuffle_streams_on_client_closed(&f->st, 0, 7);
    assert_null(shuffle_sink_find(&f->st, 7));
    turn(f, 0);
}

/* Returns how many programs the next turn visits. */
static size_t count_due(struct fixture *f)
{
    size_t count = 0;

    assert_false(f->st.must_recheck);
    for (const struct shuffle_program *p = shuffle_programs_due(&f->st); p != NULL;
            p = p->next_due) {
        count++;
    }
    return count;
}

TEST_WITH(attaching_and_closing_concern_only_their_own_stage, set_up, streams_tear_down)
{
    struct fixture *f = *state;

    attach(f, SOURCE + 1, SHUFFLE_ROLE_SOURCE, "words");
    assert_int_equal(count_due(f), 3);
    assert_int_equal(f->st.agenda.counts[SHUFFLE_AGENDA_CHANGED], 1);
    turn(f, 0);
    turn(f, 0);
    shuffle_streams_on_client_closed(&f->st, 0, SOURCE + 1);
    assert_int_equal(count_due(f), 2);
    assert_int_equal(f->st.agenda.counts[SHUFFLE_AGENDA_CHANGED], 1);
    turn(f, 0);
}

/* Each waiting source is told its reason again every ten seconds, by a timer of its own stage. */
TEST_WITH(tick_keeps_the_deadlines_of_other_stages, set_up, streams_tear_down)
{
    struct fixture *f = *state;
    struct shuffle_stage *waiting = shuffle_stage_find(&f->st, bytes_text("written-7"));
    struct shuffle_stage *other = shuffle_stage_find(&f->st, bytes_text("read-7"));

    shuffle_stage_arm(&f->st, other, 50);
    shuffle_stage_arm(&f->st, waiting, 60);
    shuffle_streams_tick(&f->st, 50);
    assert_int_equal(shuffle_stage_deadline_ms(other), UINT64_MAX);
    assert_int_equal(shuffle_streams_deadline_ms(&f->st), 60);
    shuffle_streams_tick(&f->st, 60);
    assert_int_equal(shuffle_stage_deadline_ms(waiting), SHUFFLE_STATUS_MS);
    turn(f, 60);
}
