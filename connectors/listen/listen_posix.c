#include "connectors/listen/listen_posix.h"

#include <errno.h>
#include <poll.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/addr_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/keyring.h"
#include "base/macros.h"
#include "conf/key_file_posix.h"
#include "connectors/common/cmd.h"
#include "connectors/listen/server_posix.h"

enum {
    /* This leaves time for the node's explanation of a stall, which comes after ten seconds. */
    DEFAULT_TIMEOUT_MS = 15000,
    /* How long waiting clients are left in the backlog after there was no room for one. */
    ACCEPT_PAUSE_MS = 10,
};

struct listener {
    struct server server;
    int server_fd;
    int listen_fd; /* This and `stop_fd` are -1 after the first signal. */
    int stop_fd;
    uint64_t accept_ms; /* No connection is accepted before this time. */
};

static void accept_client(struct listener *l, uint64_t now_ms)
{
    struct sockaddr_storage from;
    socklen_t size = sizeof(from);
    bool is_full = l->server.http.connections_count >= SERVER_CONNECTIONS_MAX;
    int fd = is_full ? -1 : accept(l->listen_fd, (struct sockaddr *)&from, &size);

    if (fd >= 0) {
        http_add(&l->server.http, now_ms, fd, (struct sockaddr *)&from);
    } else if (is_full || (errno != EAGAIN && errno != ECONNABORTED)) {
        /* There is no free connection, descriptor or memory. */
        http_evict(&l->server.http, now_ms);
        l->accept_ms = now_ms + ACCEPT_PAUSE_MS;
    }
}

/* Stops accepting requests. A second signal ends the process at once. */
static void begin_stop(struct listener *l)
{
    struct signalfd_siginfo signal;

    (void)!read(l->stop_fd, &signal, sizeof(signal));
    cmd_await_second_signal();
    descriptor_close(&l->listen_fd);
    l->stop_fd = -1;
    l->server.is_stopping = true;
}

static void wait_and_accept(struct listener *l, uint64_t now_ms, uint64_t deadline_ms)
{
    struct weft_poll source = weft_source_poll(l->server.intake.source);
    bool is_paused = now_ms < l->accept_ms;
    struct pollfd fds[] = {
            {l->stop_fd, POLLIN, 0},
            {is_paused ? -1 : l->listen_fd, POLLIN, 0},
            {l->server_fd, POLLIN, 0},
            {source.fd, source.events, 0},
    };

    if (is_paused && l->accept_ms < deadline_ms) {
        deadline_ms = l->accept_ms;
    }
    if (poll(fds, COUNT_OF(fds), client_remaining_ms(deadline_ms)) <= 0) {
        return;
    }
    if (fds[0].revents != 0) {
        begin_stop(l);
    } else if (fds[1].revents != 0) {
        accept_client(l, client_now_ms());
    }
}

/* Serves requests until a signal has arrived and all of them are answered. */
static void serve(struct listener *l)
{
    for (;;) {
        uint64_t now_ms = client_now_ms();
        uint64_t deadline_ms = server_advance(&l->server, now_ms);

        if (l->server.is_stopping && l->server.requests_count == 0) {
            return;
        }
        wait_and_accept(l, now_ms, deadline_ms);
    }
}

static bool parse_address(const char *text, struct addr *at)
{
    static const char name[] = "localhost:";
    char numeric[ADDR_TEXT_BYTES];

    if (strncmp(text, name, sizeof(name) - 1) == 0) {
        (void)snprintf(numeric, sizeof(numeric), "127.0.0.1:%.20s", text + sizeof(name) - 1);
        return addr_parse(bytes_text(numeric), at);
    }
    return addr_parse(bytes_text(text), at);
}

/* Reads the token, and opens the listening socket. Returns an exit code. */
static int open_socket(
        struct listener *l, const char *address, const char *token_file, struct addr *bound)
{
    struct addr at;
    struct error err;

    if (!parse_address(address, &at)) {
        return cmd_fail(CMD_EXIT_USAGE,
                "--listen must be an IP address and a port, such as 127.0.0.1:8080, but is \"%s\"",
                address);
    }
    if (token_file == NULL && !addr_is_loopback(&at)) {
        return cmd_fail(CMD_EXIT_USAGE,
                "other machines could send records to %s; add --token-file FILE, or listen on "
                "127.0.0.1",
                address);
    }
    if (token_file == NULL && !l->server.trust.knows_tcp) {
        return cmd_fail(CMD_EXIT_FAILURE,
                "this system does not tell which user sends a request, so any user could send "
                "records to %s; add --token-file FILE",
                address);
    }
    if (token_file != NULL && key_file_read_token(token_file, l->server.token, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "--token-file: \"%s\" %s", token_file, err.text);
    }
    l->listen_fd = addr_posix_listen(&at, bound, &err);
    return l->listen_fd < 0 ? cmd_fail(CMD_EXIT_FAILURE, "%s", err.text) : CMD_EXIT_DONE;
}

static int run(struct listener *l, const struct addr *bound)
{
    char address[ADDR_TEXT_BYTES];
    struct error err;

    l->server_fd = server_init(&l->server, &err);
    if (l->server_fd < 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    l->stop_fd = cmd_catch_signals();
    if (l->server.intake.options->shows_progress) {
        cmd_notice("listening on http://%s", addr_format(bound, address));
    }
    serve(l);
    server_close(&l->server);
    if (intake_close(&l->server.intake, &err) != 0) {
        return cmd_fail(CMD_EXIT_FAILURE, "%s", err.text);
    }
    return CMD_EXIT_DONE;
}

int listen_run(const struct send_options *options, const char *address, const char *token_file,
        uint64_t timeout_ms)
{
    struct listener l = {.server = {.intake.options = options,
                                 .timeout_ms = timeout_ms != 0 ? timeout_ms : DEFAULT_TIMEOUT_MS}};
    struct addr bound;
    int code;

    trust_init(&l.server.trust, options->socket);
    code = open_socket(&l, address, token_file, &bound);
    if (code == CMD_EXIT_DONE) {
        code = run(&l, &bound);
    }
    trust_close(&l.server.trust);
    keyring_wipe(l.server.token, sizeof(l.server.token));
    return code;
}
