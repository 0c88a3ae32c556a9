#include "cli/common/cmd.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/deadline.h"
#include "base/stop_requests.h"
#include "base/text/columns.h"
#include "base/text/format.h"
#include "base/text/read_json.h"
#include "cli/common/progress_posix.h"
#include "cli/common/settings_posix.h"
#include "cli/common/start_hint_posix.h"

enum {
    SENTENCE_BYTES = 8 << 10, /* The size of a message, which may contain the longest path. */
    DEFAULT_WIDTH = 80, /* default terminal width, in characters */
};

/* This relies on open returning the lowest free descriptor. */
void cmd_fill_closed_stdio(void)
{
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) == -1) {
            (void)open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY);
        }
    }
}

static void exit_on_signal(int number)
{
    _exit(CLI_EXIT_SIGNAL + number);
}

void cmd_exit_on_signals(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};

    for (size_t i = 0; getpid() == 1 && i < sizeof(numbers) / sizeof(int); i++) {
        (void)signal(numbers[i], exit_on_signal);
    }
}

static sigset_t stop_signals(void)
{
    sigset_t signals;

    (void)sigemptyset(&signals);
    (void)sigaddset(&signals, SIGINT);
    (void)sigaddset(&signals, SIGTERM);
    return signals;
}

int cmd_catch_signals(void)
{
    sigset_t signals = stop_signals();
    int fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK);

    if (fd >= 0) {
        (void)sigprocmask(SIG_BLOCK, &signals, NULL);
    }
    return fd;
}

void cmd_release_signals(void)
{
    sigset_t signals = stop_signals();

    (void)pthread_sigmask(SIG_UNBLOCK, &signals, NULL);
}

/* This thread becomes the only one that accepts the signals, wherever the others are waiting. */
static void *release_signals_later(void *unused)
{
    sigset_t signals = stop_signals();

    (void)poll(NULL, 0, STOP_REQUESTS_SAME_MS);
    while (sigtimedwait(&signals, NULL, &(struct timespec){0}) > 0) {
        /* Discard the repetitions. */
    }
    cmd_release_signals();
    (void)pause();
    return unused;
}

void cmd_await_second_signal(void)
{
    pthread_t thread;

    if (pthread_create(&thread, NULL, release_signals_later, NULL) == 0) {
        (void)pthread_detach(thread);
    } else {
        cmd_release_signals();
    }
}

int cmd_end(int exit)
{
    if (exit > CLI_EXIT_SIGNAL) {
        sigset_t only;

        (void)sigemptyset(&only);
        (void)sigaddset(&only, exit - CLI_EXIT_SIGNAL);
        (void)signal(exit - CLI_EXIT_SIGNAL, SIG_DFL);
        (void)pthread_sigmask(SIG_UNBLOCK, &only, NULL);
        (void)raise(exit - CLI_EXIT_SIGNAL);
    }
    return exit;
}

/* Text from other nodes may be part of the message, so control characters are escaped.
 */
int cmd_fail(int exit, const char *format, ...)
{
    char sentence[SENTENCE_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(sentence, sizeof(sentence), format, args);
    va_end(args);
    (void)fflush(stdout);
    (void)fputs("weft: ", stderr);
    columns_put_text(bytes_text(sentence), stderr);
    (void)fputc('\n', stderr);
    return exit;
}

/* Describes the event that a command was waiting for, or returns NULL if it only waits for an
 * answer. */
static const char *missing_event(const struct cli *cli)
{
    switch (cli->verb) {
    case CLI_LEAVE:
        return "the node has not shut down yet";
    case CLI_BARRIER:
        return "the checkpoint has not finished";
    case CLI_FORGET_SOURCE:
        return "the cluster has not committed the removal (see weft info)";
    case CLI_FORGET_PARTITION:
    case CLI_FORGET_STAGE:
        return "the cluster has not committed the change (see weft info)";
    case CLI_FORGET_NODE:
        return "the cluster has not confirmed the new voters (see weft info)";
    case CLI_KV_WATCH:
        return "stopped watching";
    case CLI_SEND:
    case CLI_PIPE:
        return "the source was not attached";
    case CLI_RECV:
        return "the sink was not attached";
    default:
        if (cli->flag[CLI_WAIT].given) {
            return "too few members are live and active";
        }
        return cli->flag[CLI_WAIT_VOTERS].given ? "too few voters are present" : NULL;
    }
}

int cmd_fail_answer(const struct client_answer *answer)
{
    struct json_object *json = json_parse(answer->json);
    struct bytes error = json_text(json, "error");
    int exit = answer->exit;

    if (exit == 0 || error.size == 0) {
        exit = cmd_fail(CLI_EXIT_NO_NODE, "cannot parse the answer: the program at this socket is "
                                          "not a compatible Weft node");
    } else {
        (void)cmd_fail(exit, "%.*s", (int)error.size, (const char *)error.data);
    }
    json_close(json);
    return exit;
}

int cmd_timed_out(const struct cli *cli)
{
    const char *text =
            cli->flag[CLI_TIMEOUT].given ? cli->flag[CLI_TIMEOUT].text : "the default timeout";
    const char *event = missing_event(cli);

    if (event == NULL) {
        return cmd_fail(CLI_EXIT_NO_NODE,
                "the node did not answer within %s; it may be paused or overloaded", text);
    }
    return cmd_fail(CLI_EXIT_TIMED_OUT, "%s (timed out after %s)", event, text);
}

/* While a socket is being created its permissions may be wrong too, so ERR_DENIED is
 * retried for CMD_GRACE_MS. */
static uint64_t retry_until_ms(
        const struct cli *cli, int rc, uint64_t began_ms, uint64_t deadline_ms)
{
    bool has_timeout = cli->flag[CLI_TIMEOUT].given;
    uint64_t until_ms = began_ms;

    if (rc == CLIENT_BUSY || (has_timeout && rc == ERR_NOT_FOUND)) {
        return deadline_ms;
    }
    if (has_timeout || cli_waits_for_cluster(cli)) {
        until_ms += CMD_GRACE_MS;
    }
    return until_ms < deadline_ms ? until_ms : deadline_ms;
}

/* Reports, only once, that the command is still waiting for its node. */
static void report_wait(const struct cli *cli, int rc, const struct error *err, uint64_t waited_ms,
        bool *is_reported)
{
    if (waited_ms >= CMD_REPORT_MS && !*is_reported && !cli->flag[CLI_QUIET].given) {
        cmd_notice("%s; still trying",
                rc == CLIENT_BUSY ? "the node is not accepting connections" : err->text);
        *is_reported = true;
    }
}

int cmd_connect(const struct cli *cli, uint64_t deadline_ms, struct client *client)
{
    uint64_t began_ms = client_now_ms();
    char path[CONF_SOCKET_BYTES];
    char waited[FORMAT_TEXT_BYTES];
    struct error err;
    char hint[START_HINT_BYTES] = "";
    bool is_reported = false;
    int rc = settings_socket(cli, path);

    if (rc != CLI_EXIT_DONE) {
        return rc;
    }
    while ((rc = client_connect(client, path, &err)) != 0 &&
            client_remaining_ms(retry_until_ms(cli, rc, began_ms, deadline_ms)) != 0) {
        report_wait(cli, rc, &err, client_now_ms() - began_ms, &is_reported);
        (void)poll(NULL, 0, CMD_RETRY_MS);
    }
    if (rc == 0) {
        if (is_reported) {
            cmd_notice("connected to the node");
        }
        return CLI_EXIT_DONE;
    }
    if (rc == CLIENT_BUSY) {
        return cmd_timed_out(cli);
    }
    if (rc == ERR_NOT_FOUND) {
        (void)start_hint(cli, path, hint);
    }
    if (!cli->flag[CLI_TIMEOUT].given) {
        return cmd_fail(CLI_EXIT_NO_NODE, "%s%s", err.text, hint);
    }
    return cmd_fail(CLI_EXIT_NO_NODE, "%s%s (waited %s)", err.text, hint,
            format_ms(client_now_ms() - began_ms, waited));
}

int cmd_await_answer(const struct cli *cli, struct client *client, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err)
{
    struct progress progress = {.is_wanted = !cli->flag[CLI_QUIET].given};
    const char *event = missing_event(cli);
    uint64_t began_ms = client_now_ms();
    uint64_t report_ms = began_ms + CMD_REPORT_MS;
    char socket[CONF_SOCKET_BYTES];
    struct error sentence;

    (void)error_set(
            &sentence, 0, "still waiting: %s", event != NULL ? event : "no answer has arrived");
    progress_wait(&progress, began_ms, bytes_text(sentence.text));
    for (;;) {
        int rc = client_wait_full_answer(
                client, deadline_earlier(deadline_ms, report_ms), answer, err);

        if (rc != CLIENT_TIMED_OUT || deadline_ms <= report_ms) {
            return rc;
        }
        progress.socket = settings_peek_socket(cli, socket);
        progress_tick(&progress, client_now_ms());
        report_ms = client_now_ms() + PROGRESS_LONG_MS;
    }
}

uint64_t cmd_deadline_ms(const struct cli *cli)
{
    uint64_t timeout_ms = cli_timeout_ms(cli);
    uint64_t now_ms = client_now_ms();

    if (timeout_ms == CLI_NO_TIMEOUT || timeout_ms > UINT64_MAX - now_ms) {
        return UINT64_MAX;
    }
    return now_ms + timeout_ms;
}

bool cmd_supports_ansi(FILE *out)
{
    const char *term = getenv("TERM");

    return isatty(fileno(out)) != 0 && (term == NULL || strcmp(term, "dumb") != 0);
}

size_t cmd_terminal_width(FILE *out)
{
    const char *columns = getenv("COLUMNS");
    struct winsize size = {0};
    long width = 0;

    if (ioctl(fileno(out), TIOCGWINSZ, &size) == 0) {
        width = size.ws_col;
    }
    if (width == 0 && columns != NULL) {
        width = strtol(columns, NULL, 10);
    }
    return width > 0 ? (size_t)width : DEFAULT_WIDTH;
}

struct columns_style cmd_style(FILE *out)
{
    const char *no_color = getenv("NO_COLOR");
    bool is_terminal = cmd_supports_ansi(out);

    return (struct columns_style){
            .is_coloured = is_terminal && (no_color == NULL || *no_color == '\0'),
            .width = is_terminal ? cmd_terminal_width(out) : 0,
    };
}

int cmd_finish(int exit)
{
    if ((fflush(stdout) == 0 && ferror(stdout) == 0) || errno == EPIPE) {
        return exit;
    }
    return cmd_fail(CLI_EXIT_FAILURE, "cannot write to standard output: %s", strerror(errno));
}
