#include "connectors/common/cmd.h"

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
#include "base/macros.h"
#include "base/stop_requests.h"
#include "base/terminal_posix.h"
#include "base/text/columns.h"
#include "base/text/read_json.h"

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
    _exit(CMD_EXIT_SIGNAL + number);
}

void cmd_exit_on_signals(void)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGQUIT, SIGTERM};

    for (size_t i = 0; getpid() == 1 && i < COUNT_OF(numbers); i++) {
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

int cmd_accept_signal(int fd)
{
    struct signalfd_siginfo signal = {0};
    pthread_t thread;

    (void)!read(fd, &signal, sizeof(signal));
    if (pthread_create(&thread, NULL, release_signals_later, NULL) == 0) {
        (void)pthread_detach(thread);
    } else {
        cmd_release_signals();
    }
    return (int)signal.ssi_signo;
}

int cmd_end(int exit)
{
    if (exit > CMD_EXIT_SIGNAL) {
        sigset_t only;

        (void)sigemptyset(&only);
        (void)sigaddset(&only, exit - CMD_EXIT_SIGNAL);
        (void)signal(exit - CMD_EXIT_SIGNAL, SIG_DFL);
        (void)pthread_sigmask(SIG_UNBLOCK, &only, NULL);
        (void)raise(exit - CMD_EXIT_SIGNAL);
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
    (void)fprintf(stderr, "%sweft: ", terminal_line_prefix(STDERR_FILENO));
    columns_put_text(bytes_text(sentence), stderr);
    (void)fputc('\n', stderr);
    return exit;
}

uint64_t cmd_deadline_ms(uint64_t timeout_ms)
{
    uint64_t now_ms = client_now_ms();

    return timeout_ms == 0 || timeout_ms > UINT64_MAX - now_ms ? UINT64_MAX : now_ms + timeout_ms;
}

struct json_object *cmd_query(
        const char *socket, const struct request *request, uint64_t timeout_ms)
{
    struct json_object *json = NULL;
    struct client_answer answer;
    struct client client;

    if (client_connect(&client, socket, NULL) != 0) {
        return NULL;
    }
    client_call(&client, request);
    if (client_wait_full_answer(&client, client_now_ms() + timeout_ms, &answer, NULL) == 0) {
        json = json_parse(answer.json);
    }
    client_close(&client);
    return json;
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
    bool is_terminal = terminal_supports_ansi(fileno(out));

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
    return cmd_fail(CMD_EXIT_FAILURE, "cannot write to standard output: %s", strerror(errno));
}
