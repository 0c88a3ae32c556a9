/* Which placement the sources of a plain stage get: whole rounds between up to five nodes.
 *
 * Messages are delivered in order and at once, as the texts that are sent. */
#include "base/macros.h"
#include "shuffle/placement/placement.h"
#include "tests/cmocka.h"

enum {
    NODES = 5,
    INTERVAL_MS = 500,
    MAIL_MAX = 256,
    TEXT_BYTES = 1024,
};

struct mail {
    uint64_t from;
    uint64_t to;
    char text[TEXT_BYTES];
};

struct node_double {
    struct placement core;
    struct shuffle_members members;
    uint64_t sink; /* number; 0 = none */
    bool is_leaving; /* the sink takes no new streams */
    uint64_t in_force[NODES]; /* numbers of the sinks in force there, by node */
    uint64_t force_epoch;
    bool is_silent; /* gets no messages */
    size_t placed; /* answers to its sources */
    uint64_t place[NODES]; /* the latest one: numbers by node */
    uint64_t epoch;
};

struct fixture {
    uint64_t now_ms;
    struct node_double nodes[NODES];
    struct control_memory memory;
    struct mail mail[MAIL_MAX];
    size_t first;
    size_t last;
    size_t lists; /* sent to other nodes */
};

static struct node_double *node_of(struct fixture *f, uint64_t id)
{
    return &f->nodes[id - 1];
}

static void know(struct fixture *f, uint64_t node, struct shuffle_member facts)
{
    facts.generation = 1000;
    facts.speaks_weft = true;
    shuffle_members_set(&node_of(f, node)->members, &facts);
}

static int start(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    f->now_ms = 1000;
    for (uint64_t id = 1; id <= NODES; id++) {
        const struct placement_options options = {.id = id, .interval_ms = INTERVAL_MS, .seed = id};
        struct node_double *n = node_of(f, id);

        placement_init(&n->core, &options, &n->members);
        placement_set_active(&n->core, f->now_ms, true);
        for (uint64_t other = 1; other <= NODES; other++) {
            if (other != id) {
                know(f, id,
                        (struct shuffle_member){
                                .id = other, .live = true, .active = true, .speaks_weft = true});
            }
        }
    }
    *context = f;
    return 0;
}

static int end(void **context)
{
    struct fixture *f = *context;

    for (size_t i = 0; i < NODES; i++) {
        placement_close(&f->nodes[i].core);
        shuffle_members_close(&f->nodes[i].members);
    }
    control_memory_close(&f->memory);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, start, end)

/* --- delivery --- */

static struct shuffle_wire_sinks pack(
        const uint64_t numbers[NODES], uint64_t epoch, struct writer *w)
{
    for (uint64_t id = 1; id <= NODES; id++) {
        if (numbers[id - 1] != 0) {
            shuffle_wire_put_sink(w, &(struct shuffle_sink_id){id, 1000, numbers[id - 1]});
        }
    }
    return (struct shuffle_wire_sinks){.epoch = epoch, .packed = writer_bytes(w)};
}

static void report(struct fixture *f, uint64_t id, const struct placement_action *action)
{
    struct node_double *n = node_of(f, id);
    uint8_t packed[NODES * SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_wire_sinks in_force = pack(n->in_force, n->force_epoch, &w);
    const struct shuffle_sink_id sink = {id, 1000, n->is_leaving ? 0 : n->sink};

    placement_report(&n->core, action->peer, &action->message, &sink, &in_force);
}

static void note_placed(struct node_double *n, const struct placement_action *action)
{
    const struct shuffle_wire_sinks *sinks = &action->place.sinks;

    n->placed++;
    n->epoch = sinks->epoch;
    memset(n->place, 0, sizeof(n->place));
    for (size_t i = 0; i < shuffle_wire_sinks_count(sinks); i++) {
        struct shuffle_sink_id sink = shuffle_wire_sink_at(sinks, i);

        n->place[sink.node - 1] = sink.number;
    }
}

static void send(struct fixture *f, uint64_t from, const struct placement_action *action)
{
    struct mail *mail = &f->mail[f->last++ % MAIL_MAX];

    assert_true(f->last - f->first < MAIL_MAX);
    mail->from = from;
    mail->to = action->peer;
    f->lists += action->message.step == CONTROL_LIST ? 1 : 0;
    assert_int_equal(control_write_placing(&action->message, mail->text, TEXT_BYTES), 0);
}

static void perform(struct fixture *f, uint64_t id)
{
    struct placement_action action;

    while (placement_next(&node_of(f, id)->core, f->now_ms, &action)) {
        assert_true(bytes_equal_text(action.message.stage, "words"));
        switch (action.type) {
        case PLACEMENT_SEND:
            send(f, id, &action);
            break;
        case PLACEMENT_REPORT:
            report(f, id, &action);
            break;
        case PLACEMENT_PLACED:
            note_placed(node_of(f, id), &action);
            break;
        }
    }
}

/* Delivers all messages, and what follows from them. */
static void settle(struct fixture *f)
{
    for (uint64_t id = 1; id <= NODES; id++) {
        perform(f, id);
    }
    while (f->first < f->last) {
        const struct mail mail = f->mail[f->first++ % MAIL_MAX];
        struct node_double *n = node_of(f, mail.to);
        struct control_placing message;

        if (!n->is_silent) {
            assert_true(control_read_placing(&f->memory, bytes_text(mail.text), &message));
            placement_receive(&n->core, f->now_ms, mail.from, &message);
            perform(f, mail.to);
        }
    }
}

static void run(struct fixture *f, uint64_t ms)
{
    for (uint64_t end_ms = f->now_ms + ms; f->now_ms < end_ms; f->now_ms += 10) {
        for (uint64_t id = 1; id <= NODES; id++) {
            placement_tick(&node_of(f, id)->core, f->now_ms);
        }
        settle(f);
    }
}

static void ask(struct fixture *f, uint64_t id)
{
    placement_request(&node_of(f, id)->core, f->now_ms, bytes_text("words"), 1);
}

static void expect_placement(struct fixture *f, uint64_t id, const uint64_t place[NODES])
{
    struct node_double *n = node_of(f, id);

    assert_int_equal(n->placed, 1);
    assert_memory_equal(n->place, place, sizeof(n->place));
    assert_int_equal(placement_deadline_ms(&n->core), UINT64_MAX);
    n->placed = 0;
}

/* A source of the node asks. */
static void expect_answer(struct fixture *f, uint64_t id, const uint64_t place[NODES])
{
    ask(f, id);
    settle(f);
    expect_placement(f, id, place);
}

/* --- the placement --- */

FIXTURE_TEST(all_present_sinks_are_placed)
{
    struct fixture *f = *state;

    node_of(f, 2)->sink = 7;
    node_of(f, 5)->sink = 3;
    ask(f, 4);
    ask(f, 4); /* another source */
    ask(f, 1);
    settle(f);
    expect_placement(f, 4, (uint64_t[NODES]){0, 7, 0, 0, 3});
    expect_placement(f, 1, (uint64_t[NODES]){0, 7, 0, 0, 3});
    assert_int_equal(f->lists, NODES - 1); /* one list for both */
}

FIXTURE_TEST(without_sinks_the_answer_is_empty)
{
    ask(*state, 4);
    settle(*state);
    expect_placement(*state, 4, (uint64_t[NODES]){0});
}

/* The earlier source has ended. One that waits for two sinks gets them at once. */
FIXTURE_TEST(new_sink_may_wait_for_a_second)
{
    struct fixture *f = *state;

    node_of(f, 2)->sink = 7;
    expect_answer(f, 4, (uint64_t[NODES]){0, 7, 0, 0, 0});
    node_of(f, 3)->sink = 1;
    f->now_ms += PLACEMENT_REUSE_MS - 1;
    expect_answer(f, 5, (uint64_t[NODES]){0, 7, 0, 0, 0});
    placement_request(&node_of(f, 4)->core, f->now_ms, bytes_text("words"), 2);
    settle(f);
    expect_placement(f, 4, (uint64_t[NODES]){0, 7, 1, 0, 0});
    node_of(f, 5)->sink = 1;
    f->now_ms += PLACEMENT_REUSE_MS;
    expect_answer(f, 5, (uint64_t[NODES]){0, 7, 1, 0, 1});
}

FIXTURE_TEST(placement_in_force_is_used_by_later_sources)
{
    struct fixture *f = *state;

    for (uint64_t id = 2; id <= 4; id++) {
        node_of(f, id)->sink = 1;
    }
    node_of(f, 2)->in_force[1] = 1;
    node_of(f, 2)->in_force[2] = 1;
    node_of(f, 2)->force_epoch = 9;
    node_of(f, 3)->in_force[1] = 1;
    node_of(f, 3)->in_force[2] = 1;
    node_of(f, 3)->force_epoch = 9;
    node_of(f, 4)->in_force[3] = 1; /* a source is trying it */
    expect_answer(f, 5, (uint64_t[NODES]){0, 1, 1, 0, 0});
    assert_int_equal(node_of(f, 5)->epoch, 9);
}

FIXTURE_TEST(sinks_of_dead_nodes_are_left_out)
{
    struct fixture *f = *state;

    node_of(f, 2)->sink = 1;
    node_of(f, 4)->sink = 1;
    node_of(f, 2)->in_force[1] = 1;
    node_of(f, 2)->in_force[2] = 1;
    know(f, 1, (struct shuffle_member){.id = 3, .speaks_weft = true});
    expect_answer(f, 5, (uint64_t[NODES]){0, 1, 0, 0, 0});
}

/* The sources of the placement are about to end, and sinks that are in both placements
 * accept nothing else until then. */
FIXTURE_TEST(placement_with_an_ended_sink_is_not_used)
{
    struct fixture *f = *state;

    node_of(f, 2)->sink = 1;
    node_of(f, 4)->sink = 1;
    node_of(f, 2)->in_force[1] = 1;
    node_of(f, 2)->in_force[2] = 1;
    expect_answer(f, 5, (uint64_t[NODES]){0, 1, 0, 1, 0});
}

FIXTURE_TEST(nothing_is_placed_while_the_only_sink_in_force_leaves)
{
    struct fixture *f = *state;

    node_of(f, 2)->sink = 1;
    node_of(f, 2)->is_leaving = true;
    node_of(f, 2)->in_force[1] = 1;
    node_of(f, 4)->sink = 1;
    expect_answer(f, 5, (uint64_t[NODES]){0});
}

/* --- nodes that do not answer --- */

FIXTURE_TEST(silent_member_is_waited_for_once)
{
    const struct shuffle_member_sink sink = {bytes_text("words"), 4, false};
    struct fixture *f = *state;

    node_of(f, 3)->is_silent = true;
    know(f, 1,
            (struct shuffle_member){.id = 3,
                    .live = true,
                    .active = true,
                    .speaks_weft = true,
                    .sinks = &sink,
                    .sinks_count = 1});
    ask(f, 5);
    run(f, 3 * INTERVAL_MS - 10);
    assert_int_equal(node_of(f, 5)->placed, 0);
    run(f, 20);
    expect_placement(f, 5, (uint64_t[NODES]){0, 0, 4, 0, 0}); /* as published */
    expect_answer(f, 5, (uint64_t[NODES]){0, 0, 4, 0, 0});
    node_of(f, 3)->is_silent = false;
    ask(f, 5);
    settle(f);
    node_of(f, 5)->placed = 0;
    ask(f, 5); /* it has answered, and is waited for again */
    settle(f);
    expect_placement(f, 5, (uint64_t[NODES]){0});
}

FIXTURE_TEST(node_lists_the_sinks_itself_without_a_leader)
{
    struct fixture *f = *state;

    node_of(f, 1)->is_silent = true;
    node_of(f, 2)->sink = 1;
    ask(f, 5);
    settle(f);
    assert_int_equal(node_of(f, 5)->placed, 0);
    placement_unreachable(&node_of(f, 5)->core, f->now_ms, 1);
    settle(f);
    placement_unreachable(&node_of(f, 5)->core, f->now_ms, 1);
    settle(f);
    expect_placement(f, 5, (uint64_t[NODES]){0, 1, 0, 0, 0});
}

FIXTURE_TEST(leader_that_does_not_answer_is_given_one_interval)
{
    struct fixture *f = *state;

    node_of(f, 1)->is_silent = true;
    node_of(f, 2)->sink = 1;
    ask(f, 5);
    run(f, 4 * INTERVAL_MS - 10);
    assert_int_equal(node_of(f, 5)->placed, 0);
    run(f, 30);
    expect_placement(f, 5, (uint64_t[NODES]){0, 1, 0, 0, 0});
}

/* Its own sinks would be missing in the answer. */
FIXTURE_TEST(unknown_node_gets_no_answer)
{
    struct fixture *f = *state;

    shuffle_members_remove(&node_of(f, 1)->members, 5);
    ask(f, 5);
    run(f, INTERVAL_MS / 2);
    assert_int_equal(node_of(f, 5)->placed, 0);
    know(f, 1, (struct shuffle_member){.id = 5, .live = true, .active = true, .speaks_weft = true});
    run(f, PLACEMENT_REPEAT_MS + 10);
    expect_placement(f, 5, (uint64_t[NODES]){0});
}

/* --- competing lists --- */

static struct control_placing list_of(uint64_t ballot)
{
    return (struct control_placing){
            .step = CONTROL_LIST, .stage = bytes_text("words"), .ballot = ballot};
}

/* The step of the answer to a list. */
static enum control_placing_step answer_to(struct fixture *f, uint64_t from, uint64_t ballot)
{
    const struct control_placing list = list_of(ballot);
    struct placement *core = &node_of(f, 3)->core;
    struct placement_action action;

    placement_receive(core, f->now_ms, from, &list);
    assert_true(placement_next(core, f->now_ms, &action));
    return action.type == PLACEMENT_REPORT ? CONTROL_SINK : action.message.step;
}

FIXTURE_TEST(lower_ballot_of_another_node_is_rejected)
{
    struct fixture *f = *state;

    assert_int_equal(answer_to(f, 1, 5), CONTROL_SINK);
    assert_int_equal(answer_to(f, 1, 4), CONTROL_SINK); /* of another stage */
    assert_int_equal(answer_to(f, 2, 4), CONTROL_REJECT);
    assert_int_equal(answer_to(f, 2, 6), CONTROL_SINK);
    assert_int_equal(answer_to(f, 1, 5), CONTROL_REJECT);
    assert_int_equal(answer_to(f, 1, 7), CONTROL_SINK);
    assert_int_equal(answer_to(f, 1, 5), CONTROL_REJECT); /* 6 was answered */
    assert_int_equal(answer_to(f, 4, 7), CONTROL_SINK); /* the higher id */
}

FIXTURE_TEST(rejected_list_is_repeated_with_a_higher_ballot)
{
    const struct control_placing list = list_of(100);
    struct fixture *f = *state;

    node_of(f, 2)->sink = 1;
    placement_receive(&node_of(f, 3)->core, f->now_ms, 4, &list);
    ask(f, 5);
    run(f, 10);
    assert_int_equal(node_of(f, 5)->placed, 0);
    run(f, 60);
    expect_placement(f, 5, (uint64_t[NODES]){0, 1, 0, 0, 0});
    assert_true(node_of(f, 1)->core.ballot > 100);
}

/* --- messages --- */

#define SINK_TEXT                                                                                  \
    "{\"step\":\"sink\",\"stage\":\"words\",\"ballot\":\"7\","                                     \
    "\"generation\":\"1767225600000\",\"number\":\"3\",\"place\":{\"words\":"                      \
    "{\"epoch\":\"5\",\"sinks\":[[\"1\",\"1767225600000\",\"3\"]]}}}"

FIXTURE_TEST(messages_are_written_as_they_are_read)
{
    struct control_memory *m = &((struct fixture *)*state)->memory;
    struct control_placing read;
    char text[sizeof(SINK_TEXT)];

    assert_true(control_read_placing(m, bytes_text(SINK_TEXT), &read));
    assert_int_equal(read.step, CONTROL_SINK);
    assert_true(read.ballot == 7 && read.number == 3);
    assert_int_equal(read.placements[0].sinks.epoch, 5);
    assert_int_equal(control_write_placing(&read, text, sizeof(text)), 0);
    assert_string_equal(text, SINK_TEXT);
    assert_int_equal(control_write_placing(&read, text, sizeof(text) - 1), ERR_FULL);
}

FIXTURE_TEST(invalid_messages_are_rejected)
{
    static const char *const rows[] = {"{}",
            ("{\"step\":\"sleep\",\"stage\":\"words\",\"ballot\":\"7\","
             "\"generation\":\"0\",\"number\":\"0\",\"place\":{}}"),
            ("{\"step\":\"ask\",\"stage\":\"two words\",\"ballot\":\"7\","
             "\"generation\":\"0\",\"number\":\"0\",\"place\":{}}"),
            ("{\"step\":\"ask\",\"stage\":\"words\",\"ballot\":7,"
             "\"generation\":\"0\",\"number\":\"0\",\"place\":{}}"),
            ("{\"step\":\"placed\",\"stage\":\"words\",\"ballot\":\"7\","
             "\"generation\":\"0\",\"number\":\"0\",\"place\":{"
             "\"a\":{\"epoch\":\"0\",\"sinks\":[[\"1\",\"1\",\"1\"]]},"
             "\"b\":{\"epoch\":\"0\",\"sinks\":[[\"1\",\"1\",\"1\"]]}}}")};
    struct control_memory *m = &((struct fixture *)*state)->memory;
    struct control_placing read;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_false(control_read_placing(m, bytes_text(rows[i]), &read));
    }
    for (size_t size = 0; size < strlen(SINK_TEXT); size++) {
        assert_false(control_read_placing(m, bytes_of(SINK_TEXT, size), &read));
    }
}
