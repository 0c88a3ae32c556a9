#include "tests/unit/cli/ask.h"

#include "base/macros.h"

/* A closed connection stays in the listen backlog until it is accepted. */
static void fill_backlog(const struct fake_node *f)
{
    struct sockaddr_un address = address_of(f);
    int rc;

    do {
        int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);

        rc = connect(fd, (struct sockaddr *)&address, sizeof(address));
        (void)close(fd);
    } while (rc == 0);
}

/* As `program`, with a socket as standard output whose other end is closed. */
static int unread_program(struct client *client, const void *options)
{
    int pair[2];

    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, pair), 0);
    (void)dup2(pair[0], STDOUT_FILENO);
    (void)close(pair[0]);
    (void)close(pair[1]);
    return program(client, options);
}

struct question {
    const char *line;
    const char *call;
    uint8_t answer_exit;
    const char *answer;
    int exit;
    const char *out;
    const char *err;
};

#define ACTIVE "{\"gossip_id\":\"node-1\",\"state\":\"active\",\"live\":true}"

static const struct question questions[] = {
        {"members -o json", "{\"cmd\":\"members\"}", 0, "[{\"gossip_id\":\"node-1\"}]", 0,
                "[{\"gossip_id\":\"node-1\"}]\n", ""},
        {"members -o json --wait 1", "{\"cmd\":\"members\"}", 0, "[" ACTIVE "]", 0,
                "[" ACTIVE "]\n", ""},
        {"info -o json", "{\"cmd\":\"info\"}", 0, "{\"id\":\"1\"}", 0, "{\"id\":\"1\"}\n", ""},
        {"kv get a", "{\"cmd\":\"kv_get\",\"key\":\"a\",\"node\":null}", 0,
                "{\"node\":\"1\",\"key\":\"a\",\"value\":\"b c\","
                "\"version\":\"3\"}",
                0, "b c\n", ""},
        {"kv get a/b --node 18446744073709551615",
                "{\"cmd\":\"kv_get\",\"key\":\"a/b\","
                "\"node\":\"18446744073709551615\"}",
                1, "{\"error\":\"there is no KV entry \\\"a/b\\\"\"}", 1, "",
                "weft: there is no KV entry \"a/b\"\n"},
        {"kv set a b --ttl",
                "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"b\","
                "\"ttl\":true}",
                0, "{\"key\":\"a\"}", 0, "", ""},
        {"kv set a b -o json",
                "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"b\","
                "\"ttl\":false}",
                0, "{\"key\":\"a\"}", 0, "{\"key\":\"a\"}\n", ""},
        {"kv set a -",
                "{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"from\\ninput\","
                "\"ttl\":false}",
                0, "{\"key\":\"a\"}", 0, "", ""},
        {"kv del a", "{\"cmd\":\"kv_del\",\"key\":\"a\"}", 1, "{\"error\":\"no\"}", 1, "",
                "weft: no\n"},
        {"kv ls p: --all --dead",
                "{\"cmd\":\"kv_ls\",\"prefix\":\"p:\",\"node\":null,"
                "\"all\":true,\"dead\":true}",
                0,
                "[{\"node\":\"12\",\"key\":\"p:a\",\"value\":\"x\\u001by\","
                "\"version\":\"3\"}]",
                0, "NODE  VERSION  NAME  VALUE\n  12        3  p:a   x\\x1by\n", ""},
        {"health", "{\"cmd\":\"health\"}", 1,
                "{\"healthy\":false,\"state\":\"joining\","
                "\"reason\":\"no seed has answered\"}",
                1, "unhealthy: no seed has answered\n", ""},
        {"health", "{\"cmd\":\"health\"}", 0,
                "{\"healthy\":true,\"state\":\"active\",\"reason\":\"\"}", 0, "healthy: active\n",
                ""},
        {"barrier", "{\"cmd\":\"barrier\"}", 0,
                "{\"checkpoint_id\":\"21474836522\",\"epoch\":\"5\","
                "\"outcome\":\"committed\",\"reason\":null,\"missing\":[],"
                "\"participants\":[\"1\",\"2\",\"3\"],"
                "\"participants_count\":3,\"leader\":\"1\","
                "\"duration_us\":2100}",
                0, "epoch 5 committed by leader 1 on 3 nodes in 2.1 ms\n", ""},
        {"barrier", "{\"cmd\":\"barrier\"}", 0,
                "{\"epoch\":\"7\",\"outcome\":\"committed\",\"reason\":null,"
                "\"left_out\":[\"2\",\"3\"],\"participants_count\":2,"
                "\"leader\":\"1\",\"duration_us\":2100}",
                0,
                "epoch 7 committed by leader 1 on 2 nodes in 2.1 ms, without "
                "nodes 2, 3 (suspended)\n",
                ""},
        {"barrier", "{\"cmd\":\"barrier\"}", 1,
                "{\"epoch\":\"6\",\"outcome\":\"aborted\","
                "\"reason\":\"no word from node 3\",\"missing\":[\"3\"],"
                "\"participants_count\":1,\"leader\":\"1\","
                "\"duration_us\":8000000}",
                1,
                "epoch 6 aborted by leader 1 on 1 node in 8.0 s: "
                "no word from node 3\n",
                ""},
        {"barrier -o json", "{\"cmd\":\"barrier\"}", 5, "{\"outcome\":\"unknown\"}", 5,
                "{\"outcome\":\"unknown\"}\n", ""},
        {"barrier -o json", "{\"cmd\":\"barrier\"}", 5, "{\"error\":\"nobody leads\"}", 5, "",
                "weft: nobody leads\n"},
        {"info --checkpoints -o json", "{\"cmd\":\"checkpoints\"}", 0, "[]", 0, "[]\n", ""},
        {"leave", "{\"cmd\":\"leave\"}", 0, "{\"state\":\"left\"}", 0, "", ""},
        {"info", "{\"cmd\":\"info\"}", 2, "{\"error\":\"unknown\"}", 2, "", "weft: unknown\n"},
        {"info", "{\"cmd\":\"info\"}", 2, "{\"error\":7}", 3, "",
                "weft: cannot parse the answer: the program at this socket is "
                "not a compatible Weft node\n"},
        {"kv get a", "{\"cmd\":\"kv_get\",\"key\":\"a\",\"node\":null}", 0,
                "{\"value\":\"Z\u00fcrich \U0001f600\"}", 0, "Z\u00fcrich \U0001f600\n", ""},
};

static struct fake_node fake;

static int set_up_without_node(void **state)
{
    open_fake(&fake);
    return 0;
}

static int set_up(void **state)
{
    open_fake(&fake);
    listen_here(&fake);
    return 0;
}

static int tear_down(void **state)
{
    close_fake(&fake);
    return 0;
}

TEST_WITH(a_request_prints_its_answer, set_up, tear_down)
{
    for (size_t i = 0; i < COUNT_OF(questions); i++) {
        const struct question *row = &questions[i];

        print_message("  %s\n", row->line);
        start(&fake, row->line, "from\ninput\n");
        expect_call(&fake, row->call);
        fake.call++;
        answer(&fake, 0, "\"of another call\"");
        fake.call--;
        answer(&fake, row->answer_exit, row->answer);
        (void)shutdown(fake.p.node.fd, SHUT_RDWR);
        peer_expect_end(&fake.p, row->exit, row->err);
        assert_string_equal(fake.p.output, row->out);
    }
}

TEST_WITH(an_answer_in_several_frames_is_joined, set_up, tear_down)
{
    start(&fake, "members -o json", "");
    expect_call(&fake, "{\"cmd\":\"members\"}");
    answer_part(&fake, 0, false, "[{\"gossip_id\":");
    answer_part(&fake, 0, false, "");
    answer(&fake, 0, "\"node-1\"}]");
    peer_expect_end(&fake.p, 0, "");
    assert_string_equal(fake.p.output, "[{\"gossip_id\":\"node-1\"}]\n");
}

static void expect_unreadable(const char *line, const char *format, const char *json)
{
    char words[PEER_TEXT_BYTES];
    struct shuffle_wire_call call;

    (void)snprintf(words, sizeof(words), "%s -o %s", line, format);
    print_message("  %s: %s\n", words, json);
    start(&fake, words, "");
    peer_expect(&fake.p, SHUFFLE_TAG_CALL, &call);
    fake.call = call.id;
    answer(&fake, 0, json);
    (void)shutdown(fake.p.node.fd, SHUT_RDWR);
    peer_expect_end(&fake.p, CMD_EXIT_NO_NODE,
            "weft: cannot parse the answer: the program at this socket is not "
            "a compatible Weft node\n");
    assert_string_equal(fake.p.output, "");
}

/* Alternates between text and JSON, so that each command and each answer has both. */
TEST_WITH(an_unreadable_answer_fails_every_command, set_up, tear_down)
{
    static const char *const lines[] = {"members", "info", "info --checkpoints", "kv get a",
            "kv set a b", "kv del a", "kv ls", "kv watch", "health", "barrier", "leave"};
    static const char *const answers[] = {
            "",
            "rubbish",
            "[{\"gossip_id\":\"node-1\",\"na",
            "{\"id\":\"1\"} {\"id\":\"1\"}",
            "{\"id\":\"\xff\",\"key\":\"\xff\",\"value\":\"\xff\"}",
            "null",
            "7",
            "{}",
            "[[]]",
            "{\"rows\":[]}",
            "[{\"row\":1}]",
            "{\"error\":\"a sentence, and exit 0\"}",
    };

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        for (size_t j = 0; j < COUNT_OF(answers); j++) {
            expect_unreadable(lines[i], (i + j) % 2 == 0 ? "text" : "json", answers[j]);
        }
    }
}

TEST_WITH(a_missing_node_gives_exit_code_3_and_the_path, set_up_without_node, tear_down)
{
    static const char *const lines[] = {
            "members", "info", "kv get a", "kv watch", "health", "barrier", "leave"};

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        start(&fake, lines[i], "");
        peer_expect_error(&fake.p, CMD_EXIT_NO_NODE, fake.path);
        assert_contains(fake.p.errors, "weft run");
    }
}

/* A node that has just started has no socket yet. */
TEST_WITH(a_command_with_timeout_waits_for_the_node_to_start, set_up_without_node, tear_down)
{
    start(&fake, "members -o json --wait 1", "");
    peer_expect_silence(fake.p.err, 200);
    listen_here(&fake);
    take(&fake);
    expect_call(&fake, "{\"cmd\":\"members\"}");
    answer(&fake, 0, "[" ACTIVE "]");
    assert_int_equal(peer_end(&fake.p), CMD_EXIT_DONE);
}

TEST_WITH(the_wait_for_a_missing_node_ends_at_the_timeout, set_up_without_node, tear_down)
{
    uint64_t began_ms = client_now_ms();

    start(&fake, "members --wait 1 --timeout 50ms", "");
    assert_int_equal(peer_end(&fake.p), CMD_EXIT_NO_NODE);
    assert_true(client_now_ms() < began_ms + CMD_GRACE_MS);
}

TEST_WITH(a_request_that_is_repeated_at_the_deadline_has_time_for_its_answer, set_up, tear_down)
{
    start(&fake, "members -o json --wait 1 --timeout 500ms", "");
    expect_call(&fake, "{\"cmd\":\"members\"}");
    answer(&fake, 0, "[]");
    take(&fake);
    expect_call(&fake, "{\"cmd\":\"members\"}");
    peer_expect_silence(fake.p.err, 600);
    answer(&fake, 0, "[" ACTIVE "]");
    assert_int_equal(peer_end(&fake.p), CMD_EXIT_DONE);
}

struct silence {
    const char *line;
    int exit;
};

/* 3 for a plain request without an answer, 5 for a command that waits for an event. */
TEST_WITH(a_silent_node_and_a_long_wait_have_different_exit_codes, set_up, tear_down)
{
    static const struct silence silences[] = {
            {"members --timeout 50ms", CMD_EXIT_NO_NODE},
            {"health --timeout 50ms", CMD_EXIT_NO_NODE},
            {"members --wait 3 --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"leave --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"barrier --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"kv watch --timeout 50ms", CMD_EXIT_TIMED_OUT},
    };

    for (size_t i = 0; i < COUNT_OF(silences); i++) {
        start(&fake, silences[i].line, "");
        peer_expect_error(&fake.p, silences[i].exit, "50ms");
    }
}

/* The listen backlog of a stopped node is full. */
TEST_WITH(the_wait_for_a_busy_node_ends_at_the_timeout, set_up, tear_down)
{
    static const struct silence silences[] = {
            {"health --timeout 50ms", CMD_EXIT_NO_NODE},
            {"members --wait 3 --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"leave --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"barrier --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"kv watch --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"send words --timeout 50ms", CMD_EXIT_TIMED_OUT},
            {"recv words --timeout 50ms", CMD_EXIT_TIMED_OUT},
    };

    fill_backlog(&fake);
    for (size_t i = 0; i < COUNT_OF(silences); i++) {
        print_message("  %s\n", silences[i].line);
        start_program(&fake, program, silences[i].line);
        peer_expect_error(&fake.p, silences[i].exit, "50ms");
    }
}

TEST_WITH(a_watch_prints_a_line_for_each_change_up_to_count, set_up, tear_down)
{
    start(&fake, "kv watch p: --count 2", "");
    expect_call(&fake, "{\"cmd\":\"kv_watch\",\"prefix\":\"p:\"}");
    answer_part(&fake, 0, false, "{\"key\":\"p:a\"}");
    answer_part(&fake, 0, false, "{\"key\":\"p:b\"}");
    assert_int_equal(peer_end(&fake.p), CMD_EXIT_DONE);
    assert_string_equal(fake.p.output, "{\"key\":\"p:a\"}\n{\"key\":\"p:b\"}\n");
}

static void watch(struct fake_node *f)
{
    start(f, "kv watch", "");
    expect_call(f, "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}");
}

TEST_WITH(a_watch_fails_when_its_node_ends, set_up, tear_down)
{
    watch(&fake);
    answer_part(&fake, 0, false, "{\"key\":\"p:a\"}");
    (void)shutdown(fake.p.node.fd, SHUT_RDWR);
    peer_expect_end(&fake.p, CMD_EXIT_FAILURE,
            "weft: the watch was closed, because the node stopped or because "
            "the changes were read too slowly\n");
}

TEST_WITH(a_watch_without_an_answer_reports_that, set_up, tear_down)
{
    watch(&fake);
    (void)shutdown(fake.p.node.fd, SHUT_RDWR);
    peer_expect_end(
            &fake.p, CMD_EXIT_FAILURE, "weft: the node closed the connection before answering\n");
}

TEST_WITH(a_watch_with_closed_output_ends_with_success, set_up, tear_down)
{
    watch(&fake);
    peer_close_out(&fake.p);
    peer_expect_end(&fake.p, CMD_EXIT_DONE, "");
}

/* Starts the command with a socket as standard output whose other end is closed. */
static void ask_unread(struct fake_node *f, const char *line)
{
    start_program(f, unread_program, line);
    take(f);
}

/* poll returns POLLERR for a pipe without a reader, and POLLHUP for a socket. */
TEST_WITH(a_watch_that_writes_to_a_closed_socket_ends, set_up, tear_down)
{
    ask_unread(&fake, "kv watch");
    peer_expect_end(&fake.p, CMD_EXIT_DONE, "");
}

TEST_WITH(closed_output_does_not_change_the_exit_code, set_up, tear_down)
{
    ask_unread(&fake, "barrier -o json");
    expect_call(&fake, "{\"cmd\":\"barrier\"}");
    answer(&fake, CMD_EXIT_FAILURE, "{\"outcome\":\"aborted\"}");
    peer_expect_end(&fake.p, CMD_EXIT_FAILURE, "");
}

/* After the answer, the command waits until the node closes the connection. */
TEST_WITH(leave_returns_when_the_node_has_ended, set_up, tear_down)
{
    start(&fake, "leave", "");
    expect_call(&fake, "{\"cmd\":\"leave\"}");
    answer(&fake, 0, "{\"state\":\"left\"}");
    peer_expect_silence(fake.p.err, 100);
    (void)shutdown(fake.p.node.fd, SHUT_RDWR);
    assert_int_equal(peer_end(&fake.p), CMD_EXIT_DONE);
}

TEST_WITH(a_value_that_is_not_utf8_is_rejected, set_up_without_node, tear_down)
{
    start(&fake, "kv set a -", "\xff\n");
    peer_expect_error(&fake.p, CMD_EXIT_FAILURE, "UTF-8");
}
