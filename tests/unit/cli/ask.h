/* Runs a command line against a fake node: the test listens on the node's socket, and
 * sends and receives its frames. */
#pragma once

#include "tests/unit/connectors/peer.h"

#include <sys/stat.h>
#include <sys/un.h>

#include "api/request_json.h"
#include "cli/admin/admin.h"
#include "cli/recv/recv_posix.h"
#include "cli/send/cmd_send_posix.h"

enum {
    WORDS_MAX = 16,
};

struct fake_node {
    struct peer p; /* the command, and its latest connection */
    char dir[64]; /* a new directory with the node's socket in it */
    char path[96];
    int listener; /* -1: there is no node */
    uint32_t call; /* id of the latest request */
};

static inline struct sockaddr_un address_of(const struct fake_node *f)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    (void)strcpy(address.sun_path, f->path);
    return address;
}

static inline void listen_here(struct fake_node *f)
{
    struct sockaddr_un address = address_of(f);

    f->listener = socket(AF_UNIX, SOCK_STREAM, 0);
    assert_true(f->listener >= 0);
    assert_int_equal(bind(f->listener, (struct sockaddr *)&address, sizeof(address)), 0);
    assert_int_equal(listen(f->listener, 4), 0);
}

/* A directory without a node. */
static inline void open_fake(struct fake_node *f)
{
    (void)strcpy(f->dir, "/tmp/weft-ask-XXXXXX");
    assert_non_null(mkdtemp(f->dir));
    (void)snprintf(f->path, sizeof(f->path), "%s/s", f->dir);
    f->listener = -1;
}

static inline void close_fake(struct fake_node *f)
{
    if (f->listener >= 0) {
        (void)close(f->listener);
    }
    (void)unlink(f->path);
    (void)rmdir(f->dir);
}

static inline int perform(const struct cli *cli)
{
    switch (cli->verb) {
    case CLI_MEMBERS:
        return cmd_members(cli);
    case CLI_KV_SET:
        return cmd_kv_set(cli);
    case CLI_KV_WATCH:
        return cmd_kv_watch(cli);
    case CLI_SEND:
        return cmd_send(cli);
    case CLI_RECV:
        return cmd_recv(cli);
    default:
        return cmd_request(cli);
    }
}

/* The command as the shell would run it: words are cut at spaces. */
static inline int command(const char *line, const char *path)
{
    char text[PEER_TEXT_BYTES];
    char *words[WORDS_MAX + 3] = {"weft", "-S", (char *)(uintptr_t)path};
    int count = 3;
    struct error err;
    struct cli cli;

    (void)strcpy(text, line);
    for (char *word = strtok(text, " "); word != NULL; word = strtok(NULL, " ")) {
        words[count] = word;
        count++;
    }
    if (cli_parse(&cli, count, words, &err) != 0) {
        return cmd_fail(CMD_EXIT_USAGE, "%s", err.text);
    }
    (void)strcpy(cli.socket, path);
    return perform(&cli);
}

/* The child of peer_start, which connects to the node by itself. */
struct ask {
    const char *line;
    const char *path;
};

static inline int program(struct client *client, const void *options)
{
    const struct ask *ask = options;

    (void)client;
    return command(ask->line, ask->path);
}

/* Accepts the command's next connection. */
static inline void take(struct fake_node *f)
{
    struct pollfd fd = {f->listener, POLLIN, 0};

    assert_int_equal(poll(&fd, 1, PEER_TIMEOUT_MS), 1);
    client_close(&f->p.node);
    client_adopt(&f->p.node, accept(f->listener, NULL, NULL));
}

static inline void start_program(struct fake_node *f, peer_program *run, const char *line)
{
    struct ask ask = {line, f->path};

    peer_start(&f->p, run, &ask);
}

/* `input` is the command's standard input. */
static inline void start(struct fake_node *f, const char *line, const char *input)
{
    start_program(f, program, line);
    peer_input(&f->p, input);
    if (f->listener >= 0) {
        take(f);
    }
}

static inline void expect_call(struct fake_node *f, const char *json)
{
    struct shuffle_wire_call call;
    struct request wanted;
    struct request got;

    peer_expect(&f->p, SHUFFLE_TAG_CALL, &call);
    f->call = call.id;
    assert_int_equal(request_parse(&got, call.json, NULL), 0);
    assert_int_equal(request_parse(&wanted, bytes_text(json), NULL), 0);
    assert_int_equal(got.command, wanted.command);
    assert_true(bytes_equal(got.key, wanted.key));
    assert_true(bytes_equal(got.value, wanted.value));
    assert_true(bytes_equal(got.prefix, wanted.prefix));
    assert_true(got.node == wanted.node && got.wait == wanted.wait);
    assert_true(got.epoch == wanted.epoch);
    assert_true(got.checkpoint == wanted.checkpoint);
    assert_true(got.ttl == wanted.ttl && got.all == wanted.all);
    assert_true(got.dead == wanted.dead);
    request_close(&got);
    request_close(&wanted);
}

/* A part of the answer to the latest request. */
static inline void answer_part(struct fake_node *f, uint8_t exit, bool last, const char *json)
{
    peer_send(&f->p, SHUFFLE_TAG_RESULT,
            &(struct shuffle_wire_result){f->call, exit, last, bytes_text(json)});
}

static inline void answer(struct fake_node *f, uint8_t exit, const char *json)
{
    answer_part(f, exit, true, json);
}
