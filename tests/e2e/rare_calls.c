/* The functions of the C library that no command uses, and calls in the wrong order.
 * libraries/rare_calls_test.py starts two nodes, whose sockets are in $SOCKET_1 and $SOCKET_2. */
#include <errno.h>
#include <poll.h>
#include <stdbool.h>
#include <sys/socket.h>
#include <sys/un.h>

#include "clients/c/weft.h"
#include "tests/cmocka.h"

enum {
    LIMIT_MS = 60000,
    TURN_MS = 10, /* One thread serves both ends, so each call waits only for this long. */
};

static const char *first_node(void)
{
    return getenv("SOCKET_1");
}

static int connect_to_node(void)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int fd = socket(AF_UNIX, SOCK_STREAM, 0);

    (void)snprintf(address.sun_path, sizeof(address.sun_path), "%s", first_node());
    assert_int_equal(connect(fd, (struct sockaddr *)&address, sizeof(address)), 0);
    return fd;
}

/* --- sources and sinks --- */

static int note_commit(void *has_committed, const struct weft_event *event)
{
    *(bool *)has_committed |= event->type == WEFT_COMMITTED && event->records == 1;
    return 0;
}

/* Delivers one record, ends the input, and closes the sink. Returns true if it was committed. */
static bool deliver(struct weft_source *source, struct weft_sink *sink)
{
    int sent = WEFT_AGAIN;
    int received = WEFT_AGAIN;
    int records = 0;
    bool has_committed = false;

    weft_sink_on_event(sink, note_commit, &has_committed);
    weft_sink_set_timeout(sink, TURN_MS);
    assert_int_equal(weft_sink_advance(sink), WEFT_OK);
    weft_source_set_timeout(source, LIMIT_MS);
    assert_int_equal(weft_source_send(source, "loom", 4), WEFT_OK);
    weft_source_set_timeout(source, TURN_MS);
    for (int turn = 0; sent != WEFT_OK || received != WEFT_END; turn++) {
        struct weft_record record;

        sent = weft_source_finish(source);
        received = weft_sink_next(sink, &record);
        if (sent == WEFT_ERROR || received == WEFT_ERROR || turn == LIMIT_MS / TURN_MS) {
            fail_msg("%s; %s", weft_source_error(source), weft_sink_error(sink));
        }
        if (received == WEFT_OK) {
            assert_int_equal(record.size, 4);
            assert_memory_equal(record.data, "loom", 4);
            records++;
        }
    }
    assert_int_equal(records, 1);
    weft_sink_close(sink);
    return has_committed;
}

static bool commits(const char *stage, struct weft_sink *sink)
{
    struct weft_source *source = weft_source_open(first_node(), stage, 1);
    bool has_committed = deliver(source, sink);

    weft_source_close(source);
    return has_committed;
}

TEST(at_most_once_sinks_receive_without_a_commit)
{
    assert_false(commits("a", weft_sink_open_workers(first_node(), "a", 1, 1)));
    assert_false(commits("b", weft_sink_attach_workers(connect_to_node(), "b", 1, 1)));
    assert_false(commits("c", weft_sink_attach(connect_to_node(), "c", 1, WEFT_WHOLE, 0)));
}

TEST(committing_sinks_learn_of_the_commit)
{
    assert_true(commits("d", weft_sink_open_since(first_node(), "d", 1, WEFT_NO_EPOCH)));
    assert_true(commits("e", weft_sink_attach(connect_to_node(), "e", 1, WEFT_WHOLE, 1)));
    assert_true(commits(
            "f", weft_sink_attach_since(connect_to_node(), "f", 1, WEFT_WHOLE, WEFT_NO_EPOCH)));
    assert_true(
            commits("g", weft_sink_attach_shared(connect_to_node(), "g", 1, 0, WEFT_NO_EPOCH, 0)));
}

TEST(invalid_records_leave_the_source_usable)
{
    static char too_long[(16 << 20) + 1];
    struct weft_source *source = weft_source_open_as(first_node(), "h", 1, WEFT_WHOLE);

    assert_int_equal(weft_source_send_hashed(source, "x", 1, 7), WEFT_ERROR);
    assert_contains(weft_source_error(source), "record format");
    assert_int_equal(weft_source_send_keyed(source, "x", 1, 1, SIZE_MAX), WEFT_ERROR);
    assert_contains(weft_source_error(source), "not inside its record");
    assert_int_equal(weft_source_send(source, too_long, sizeof(too_long)), WEFT_ERROR);
    assert_contains(weft_source_error(source), "too long");
    (void)deliver(source, weft_sink_open(first_node(), "h", 1));
    assert_int_equal(weft_source_send(source, "late", 4), WEFT_ERROR);
    assert_int_equal(weft_source_flush(source), WEFT_ERROR);
    assert_int_equal(weft_source_poll(source).fd, -1);
    weft_source_close(source);
}

static void expect_record(struct weft_sink *sink, unsigned options, char letter, uint64_t before)
{
    struct weft_record record;

    assert_int_equal(weft_sink_next_with(sink, &record, options), WEFT_OK);
    assert_int_equal(record.data[0], letter);
    assert_int_equal(weft_sink_acknowledged(sink), before);
}

TEST(peeked_and_kept_records_are_not_acknowledged)
{
    const struct weft_record records[] = {{"a", 1}, {"b", 1}, {"c", 1}};
    struct weft_sink *sink = weft_sink_open(first_node(), "i", 1);
    struct weft_source *source = weft_source_open(first_node(), "i", 1);
    struct weft_record record;
    size_t sent;

    weft_sink_set_timeout(sink, LIMIT_MS);
    weft_source_set_timeout(source, 0);
    assert_int_equal(weft_sink_next_with(sink, &record, WEFT_NEXT_BUFFERED), WEFT_AGAIN);
    while (!weft_source_is_ready(source)) {
        struct weft_poll what = weft_source_poll(source);

        assert_int_equal(poll(&(struct pollfd){what.fd, what.events, 0}, 1, LIMIT_MS), 1);
        assert_int_equal(weft_source_advance(source), WEFT_OK);
    }
    assert_int_equal(weft_source_send_many(source, records, 3, &sent), WEFT_OK);
    assert_int_equal(weft_source_flush(source), WEFT_OK);
    expect_record(sink, WEFT_NEXT_PEEK, 'a', 0);
    expect_record(sink, WEFT_NEXT_BUFFERED, 'a', 0);
    expect_record(sink, WEFT_NEXT_KEEP, 'b', 0);
    expect_record(sink, 0, 'c', 2);
    assert_int_equal(weft_sink_next_with(sink, &record, WEFT_NEXT_KEEP), WEFT_AGAIN);
    assert_int_equal(weft_sink_acknowledged(sink), 2);
    weft_sink_close(sink);
    weft_source_close(source);
}

/* --- groups --- */

static int first_barrier(struct weft_group *group)
{
    return weft_group_barrier(group, 1);
}

static void call_in_turns(struct weft_group *members[2], int (*call)(struct weft_group *))
{
    int results[2] = {WEFT_AGAIN, WEFT_AGAIN};

    for (int turn = 0; turn < 2 * LIMIT_MS / TURN_MS; turn++) {
        if (results[turn % 2] == WEFT_AGAIN) {
            weft_group_set_timeout(members[turn % 2], TURN_MS);
            results[turn % 2] = call(members[turn % 2]);
        }
    }
    assert_int_equal(results[0], WEFT_OK);
    assert_int_equal(results[1], WEFT_OK);
}

static void expect_refusal(const struct weft_group *group, int result, const char *text)
{
    assert_int_equal(result, WEFT_ERROR);
    assert_int_equal(errno, EINVAL);
    assert_contains(weft_group_error(group), text);
}

TEST(calls_in_the_wrong_order_leave_the_group_usable)
{
    struct weft_group *members[] = {weft_group_open(first_node(), "pair", 2, NULL, NULL),
            weft_group_open(getenv("SOCKET_2"), "pair", 2, NULL, NULL)};
    struct weft_group *group = members[0];

    call_in_turns(members, weft_group_join);
    assert_int_equal(weft_group_barrier(group, 1), WEFT_AGAIN);
    expect_refusal(group, weft_group_send_to(group, 1, "x", 1), "barrier(1) has timed out");
    expect_refusal(group, weft_group_barrier(group, 2), "barrier(1) has timed out");
    call_in_turns(members, first_barrier);

    assert_int_equal(weft_group_finish(group), WEFT_AGAIN);
    expect_refusal(group, weft_group_send_to(group, 1, "x", 1), "finish() has timed out");
    expect_refusal(group, weft_group_barrier(group, 2), "finish() has timed out");
    call_in_turns(members, weft_group_finish);

    assert_int_equal(weft_group_finish(group), WEFT_OK);
    assert_int_equal(weft_group_advance(group), WEFT_END);
    assert_int_equal(weft_group_poll(group).fd, -1);
    weft_group_close(members[0]);
    weft_group_close(members[1]);
}

static int count_record(void *count, uint32_t from, const struct weft_record *record)
{
    (void)from;
    (void)record;
    ++*(int *)count;
    return 0;
}

static void *lend_memory(void *memory, uint32_t from, size_t size)
{
    return from == 0 && size <= sizeof(int) ? memory : NULL;
}

TEST(member_sends_all_records_or_none_and_receives_into_its_own_memory)
{
    int memory = 0;
    struct weft_group *group = weft_group_open_with(first_node(), "alone", 1,
            &(struct weft_group_options){count_record, &memory, lend_memory, {"a", 2}});
    struct weft_record records[] = {{"x", 1}, {"y", 1}};

    expect_refusal(group, weft_group_send_many(group, (uint32_t[]){0, 1}, records, 2), "no rank 1");
    assert_int_equal(weft_group_send_many(group, (uint32_t[]){0, WEFT_ALL}, records, 2), WEFT_OK);
    assert_int_equal(weft_group_barrier(group, 1), WEFT_OK);
    assert_int_equal(memory, 2);
    assert_int_equal(weft_group_exchange(group, records, records), WEFT_OK);
    assert_ptr_equal(records[0].data, &memory);
    assert_int_equal(records[0].data[0], 'x');
    expect_refusal(group, weft_group_allreduce_with(group, NULL), "needs a shape");
    assert_false(weft_group_sees_other_launch(group));
    assert_int_equal(weft_group_finish(group), WEFT_OK);
    weft_group_close(group);
}

/* --- requests --- */

TEST(event_loop_receives_the_answer_to_a_request)
{
    struct weft_node *node = weft_node_open(first_node());
    const char *json = "";

    weft_node_set_timeout(node, 0);
    assert_int_equal(weft_node_begin(node, NULL, 0), WEFT_ERROR);
    assert_int_equal(weft_node_begin(node, "{\"cmd\":\"info\"}", 0), WEFT_OK);
    do {
        struct weft_poll wanted = weft_node_poll(node);

        assert_int_equal(poll(&(struct pollfd){wanted.fd, wanted.events, 0}, 1, LIMIT_MS), 1);
    } while (weft_node_answer(node, &json) == WEFT_AGAIN);
    assert_contains(json, "\"id\":\"1\"");
    assert_int_equal(weft_node_poll(node).fd, -1);
    weft_node_set_timeout(node, LIMIT_MS);
    assert_contains(weft_node_checkpoint(node), "\"outcome\":");
    weft_node_close(node);
}

TEST(wait_for_a_missing_node_times_out)
{
    struct weft_node *node = weft_node_open("/nonexistent/s");
    struct weft_checkpoint checkpoint;

    weft_node_set_timeout(node, 50);
    assert_int_equal(weft_node_wait(node), WEFT_AGAIN);
    assert_contains(weft_node_error(node), "/nonexistent/s");
    assert_int_equal(weft_node_take_checkpoint(node, &checkpoint), WEFT_ERROR);
    assert_int_equal(checkpoint.outcome, WEFT_UNKNOWN);
    weft_node_close(node);
}

TEST(object_that_could_not_be_allocated_fails_each_call)
{
    struct weft_record record;
    struct weft_key key;
    size_t sent;

    assert_int_equal(weft_source_send_many(NULL, NULL, 0, &sent), WEFT_ERROR);
    assert_int_equal(weft_source_send_keyed(NULL, "x", 1, 0, 1), WEFT_ERROR);
    assert_int_equal(weft_source_share(NULL), WEFT_ERROR);
    assert_int_equal(weft_source_advance(NULL), WEFT_ERROR);
    assert_int_equal(weft_sink_next(NULL, &record), WEFT_ERROR);
    assert_int_equal(weft_sink_advance(NULL), WEFT_ERROR);
    assert_int_equal(weft_group_barrier(NULL, 1), WEFT_ERROR);
    assert_int_equal(weft_group_finish(NULL), WEFT_ERROR);
    assert_int_equal(weft_group_advance(NULL), WEFT_ERROR);
    assert_int_equal(weft_node_wait(NULL), WEFT_ERROR);
    assert_int_equal(weft_node_list(NULL, ""), WEFT_ERROR);
    assert_int_equal(weft_node_watch(NULL, ""), WEFT_ERROR);
    assert_int_equal(weft_node_next_key(NULL, &key), WEFT_ERROR);
}
