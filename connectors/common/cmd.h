/* The standard streams, signals and exit codes of a command.
 *
 * Data goes to standard output. Messages go to standard error, each as `weft: ` and one
 * sentence. */
#pragma once

#include <stdio.h>

#include "base/text/columns.h"

struct json_object;
struct request;

enum cmd_exit {
    CMD_EXIT_DONE = 0, /* success, or the answer is "yes" */
    CMD_EXIT_FAILURE = 1, /* the node answered with "no", or with an error */
    CMD_EXIT_USAGE = 2,
    CMD_EXIT_NO_NODE = 3,
    CMD_EXIT_TIMED_OUT = 5,
    CMD_EXIT_CONFIG = 78,
    CMD_EXIT_CANNOT_EXECUTE = 126, /* These two codes are the same as in a shell. */
    CMD_EXIT_NOT_FOUND = 127,
    CMD_EXIT_SIGNAL = 128, /* plus the number of the signal */
};

/* Opens /dev/null in place of each closed standard stream. Otherwise the next file to be opened,
 * such as the node's socket, would get that descriptor. The access mode is the opposite of the
 * stream's, so that using the stream still fails. */
void cmd_fill_closed_stdio(void);

/* Installs handlers that exit with CMD_EXIT_SIGNAL plus the signal's number. The first process
 * of a container needs them, because signals have no default action there. */
void cmd_exit_on_signals(void);

/* Blocks SIGINT and SIGTERM and returns a signalfd for them, or -1 if the system does not allow
 * that. After cmd_release_signals, these signals terminate the process again, including a signal
 * that is already pending. */
int cmd_catch_signals(void);
void cmd_release_signals(void);

/* Reads the signal that has arrived at the signalfd, and returns its number. This replaces
 * cmd_release_signals: repetitions of that request are ignored (base/stop_requests.h), and a later
 * signal terminates the process. */
int cmd_accept_signal(int fd);

/* Finishes the program. If `exit` is CMD_EXIT_SIGNAL plus a signal number, the process kills
 * itself with that signal, because only then does a calling shell abort its loop. */
int cmd_end(int exit);

/* Prints one message on standard error and returns `exit`. */
int cmd_fail(int exit, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints a message in the same way, for a command that has not failed. */
#define cmd_notice(...) ((void)cmd_fail(0, __VA_ARGS__))

/* Returns the time on the clock of client_now_ms at which a timeout ends that begins now. A timeout
 * of 0 never ends, and yields UINT64_MAX. */
uint64_t cmd_deadline_ms(uint64_t timeout_ms);

/* Sends one request on a connection of its own, and prints nothing. Returns the answer, which the
 * caller passes to json_close, or NULL if none has arrived within `timeout_ms`. */
struct json_object *cmd_query(
        const char *socket, const struct request *request, uint64_t timeout_ms);

/* Returns the terminal's width in characters, or $COLUMNS or 80 if it does not report one. */
size_t cmd_terminal_width(FILE *out);

/* Returns the style for tables. A terminal that understands escape sequences gets a limited
 * width, and colours unless NO_COLOR is set. */
struct columns_style cmd_style(FILE *out);

/* Flushes standard output and returns `exit`. If the output could not be written,
 * prints a message and returns 1; a closed pipe is no error. */
int cmd_finish(int exit);
