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
                0, "NODE  VERSION  KEY  VALUE\n  12        3  p:a  x\\x1by\n", ""},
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

/* Starts a node, and the command with an empty standard input. */
static void ask(struct fake_node *f, const char *line)
{
    open_fake(f);
    listen_here(f);
    start(f, line, "");
}

/* The same without a node. */
static void ask_nobody(struct fake_node *f, const char *line)
{
    open_fake(f);
    start(f, line, "");
}

static int end(struct fake_node *f)
{
    int code = peer_end(&f->p);

    close_fake(f);
    return code;
}

static void expect_end(struct fake_node *f, int code, const char *errors)
{
    peer_expect_end(&f->p, code, errors);
    close_fake(f);
}

static void expect_error(struct fake_node *f, int code, const char *error)
{
    peer_expect_error(&f->p, code, error);
    close_fake(f);
}

TEST(a_request_prints_its_answer)
{
    for (size_t i = 0; i < COUNT_OF(questions); i++) {
        const struct question *row = &questions[i];
        struct fake_node f;

        print_message("  %s\n", row->line);
        open_fake(&f);
        listen_here(&f);
        start(&f, row->line, "from\ninput\n");
        expect_call(&f, row->call);
        f.call++;
        answer(&f, 0, "\"of another call\"");
        f.call--;
        answer(&f, row->answer_exit, row->answer);
        (void)shutdown(f.p.node.fd, SHUT_RDWR);
        expect_end(&f, row->exit, row->err);
        assert_string_equal(f.p.output, row->out);
    }
}

TEST(an_answer_in_several_frames_is_joined)
{
    struct fake_node f;

    ask(&f, "members -o json");
    expect_call(&f, "{\"cmd\":\"members\"}");
    answer_part(&f, 0, false, "[{\"gossip_id\":");
    answer_part(&f, 0, false, "");
    answer(&f, 0, "\"node-1\"}]");
    expect_end(&f, 0, "");
    assert_string_equal(f.p.output, "[{\"gossip_id\":\"node-1\"}]\n");
}

static void expect_unreadable(const char *line, const char *format, const char *json)
{
    char words[PEER_TEXT_BYTES];
    struct shuffle_wire_call call;
    struct fake_node f;

    (void)snprintf(words, sizeof(words), "%s -o %s", line, format);
    print_message("  %s: %s\n", words, json);
    ask(&f, words);
    peer_expect(&f.p, SHUFFLE_TAG_CALL, &call);
    f.call = call.id;
    answer(&f, 0, json);
    (void)shutdown(f.p.node.fd, SHUT_RDWR);
    expect_end(&f, CLI_EXIT_NO_NODE,
            "weft: cannot parse the answer: the program at this socket is not "
            "a compatible Weft node\n");
    assert_string_equal(f.p.output, "");
}

/* Alternates between text and JSON, so that each command and each answer has both. */
TEST(an_unreadable_answer_fails_every_command)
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

TEST(a_missing_node_gives_exit_code_3_and_the_path)
{
    static const char *const lines[] = {
            "members", "info", "kv get a", "kv watch", "health", "barrier", "leave"};

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        struct fake_node f;

        ask_nobody(&f, lines[i]);
        expect_error(&f, CLI_EXIT_NO_NODE, f.path);
        assert_non_null(strstr(f.p.errors, "weft run"));
    }
}

/* A node that has just started has no socket yet. */
TEST(a_command_with_timeout_waits_for_the_node_to_start)
{
    struct fake_node f;

    ask_nobody(&f, "members -o json --wait 1");
    peer_expect_silence(f.p.err, 200);
    listen_here(&f);
    take(&f);
    expect_call(&f, "{\"cmd\":\"members\"}");
    answer(&f, 0, "[" ACTIVE "]");
    assert_int_equal(end(&f), CLI_EXIT_DONE);
}

TEST(the_wait_for_a_missing_node_ends_at_the_timeout)
{
    uint64_t began_ms = client_now_ms();
    struct fake_node f;

    ask_nobody(&f, "members --wait 1 --timeout 50ms");
    assert_int_equal(end(&f), CLI_EXIT_NO_NODE);
    assert_true(client_now_ms() < began_ms + CMD_GRACE_MS);
}

struct silence {
    const char *line;
    int exit;
};

/* 3 for a plain request without an answer, 5 for a command that waits for an event. */
TEST(a_silent_node_and_a_long_wait_have_different_exit_codes)
{
    static const struct silence silences[] = {
            {"members --timeout 50ms", CLI_EXIT_NO_NODE},
            {"health --timeout 50ms", CLI_EXIT_NO_NODE},
            {"members --wait 3 --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"leave --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"barrier --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"kv watch --timeout 50ms", CLI_EXIT_TIMED_OUT},
    };

    for (size_t i = 0; i < COUNT_OF(silences); i++) {
        struct fake_node f;

        ask(&f, silences[i].line);
        expect_error(&f, silences[i].exit, "50ms");
    }
}

/* The listen backlog of a stopped node is full. */
TEST(the_wait_for_a_busy_node_ends_at_the_timeout)
{
    static const struct silence silences[] = {
            {"health --timeout 50ms", CLI_EXIT_NO_NODE},
            {"members --wait 3 --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"leave --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"barrier --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"kv watch --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"send words --timeout 50ms", CLI_EXIT_TIMED_OUT},
            {"recv words --timeout 50ms", CLI_EXIT_TIMED_OUT},
    };
    struct fake_node f;

    open_fake(&f);
    listen_here(&f);
    fill_backlog(&f);
    for (size_t i = 0; i < COUNT_OF(silences); i++) {
        print_message("  %s\n", silences[i].line);
        start_program(&f, program, silences[i].line);
        peer_expect_error(&f.p, silences[i].exit, "50ms");
    }
    close_fake(&f);
}

TEST(a_watch_prints_a_line_for_each_change_up_to_count)
{
    struct fake_node f;

    ask(&f, "kv watch p: --count 2");
    expect_call(&f, "{\"cmd\":\"kv_watch\",\"prefix\":\"p:\"}");
    answer_part(&f, 0, false, "{\"key\":\"p:a\"}");
    answer_part(&f, 0, false, "{\"key\":\"p:b\"}");
    assert_int_equal(end(&f), CLI_EXIT_DONE);
    assert_string_equal(f.p.output, "{\"key\":\"p:a\"}\n{\"key\":\"p:b\"}\n");
}

static void watch(struct fake_node *f)
{
    ask(f, "kv watch");
    expect_call(f, "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}");
}

TEST(a_watch_fails_when_its_node_ends)
{
    struct fake_node f;

    watch(&f);
    answer_part(&f, 0, false, "{\"key\":\"p:a\"}");
    (void)shutdown(f.p.node.fd, SHUT_RDWR);
    expect_end(&f, CLI_EXIT_FAILURE,
            "weft: the watch was closed, because the node stopped or because "
            "the changes were read too slowly\n");
}

TEST(a_watch_without_an_answer_reports_that)
{
    struct fake_node f;

    watch(&f);
    (void)shutdown(f.p.node.fd, SHUT_RDWR);
    expect_end(&f, CLI_EXIT_FAILURE, "weft: the node closed the connection before answering\n");
}

TEST(a_watch_with_closed_output_ends_with_success)
{
    struct fake_node f;

    watch(&f);
    peer_close_out(&f.p);
    expect_end(&f, CLI_EXIT_DONE, "");
}

/* Starts the command with a socket as standard output whose other end is closed. */
static void ask_unread(struct fake_node *f, const char *line)
{
    open_fake(f);
    listen_here(f);
    start_program(f, unread_program, line);
    take(f);
}

/* poll returns POLLERR for a pipe without a reader, and POLLHUP for a socket. */
TEST(a_watch_that_writes_to_a_closed_socket_ends)
{
    struct fake_node f;

    ask_unread(&f, "kv watch");
    expect_end(&f, CLI_EXIT_DONE, "");
}

TEST(closed_output_does_not_change_the_exit_code)
{
    struct fake_node f;

    ask_unread(&f, "barrier -o json");
    expect_call(&f, "{\"cmd\":\"barrier\"}");
    answer(&f, CLI_EXIT_FAILURE, "{\"outcome\":\"aborted\"}");
    expect_end(&f, CLI_EXIT_FAILURE, "");
}

/* After the answer, the command waits until the node closes the connection. */
TEST(leave_returns_when_the_node_has_ended)
{
    struct fake_node f;

    ask(&f, "leave");
    expect_call(&f, "{\"cmd\":\"leave\"}");
    answer(&f, 0, "{\"state\":\"left\"}");
    peer_expect_silence(f.p.err, 100);
    (void)shutdown(f.p.node.fd, SHUT_RDWR);
    assert_int_equal(end(&f), CLI_EXIT_DONE);
}

TEST(a_value_that_is_not_utf8_is_rejected)
{
    struct fake_node f;

    open_fake(&f);
    start(&f, "kv set a -", "\xff\n");
    expect_error(&f, CLI_EXIT_FAILURE, "UTF-8");
}

int main(void)
{
    (void)signal(SIGPIPE, SIG_IGN);
    return tests_run(NULL, NULL);
}
