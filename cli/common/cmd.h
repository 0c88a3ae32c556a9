/* The helpers that all commands share. Each command takes the parsed command
 * line and returns the exit code.
 *
 * Data goes to standard output. Messages go to standard error, each as `weft: ` and one
 * sentence. Most commands send one request to the node's local socket; run, sim,
 * check-config and version need no running node. */
#pragma once

#include <stdio.h>

#include "base/text/columns.h"
#include "cli/common/cli.h"

struct client;
struct client_answer;
struct request;

enum {
    CMD_GRACE_MS = 2000, /* time allowed for a starting node to open its socket */
    CMD_RETRY_MS = 50,
    CMD_REPORT_MS = 5000, /* a wait for the node is reported after this time */
};

/* Opens /dev/null in place of each closed standard stream. Otherwise the next file to be opened,
 * such as the node's socket, would get that descriptor. The access mode is the opposite of the
 * stream's, so that using the stream still fails. */
void cmd_fill_closed_stdio(void);

/* Installs handlers that exit with CLI_EXIT_SIGNAL plus the signal's number. The first process
 * of a container needs them, because signals have no default action there. */
void cmd_exit_on_signals(void);

/* Blocks SIGINT and SIGTERM and returns a signalfd for them, or -1 if the system does not allow
 * that. After cmd_release_signals, these signals terminate the process again, including a signal
 * that is already pending. */
int cmd_catch_signals(void);
void cmd_release_signals(void);

/* Call this instead of cmd_release_signals after a signal has arrived. Repetitions of that request
 * are ignored (base/stop_requests.h), and a later signal terminates the process. */
void cmd_await_second_signal(void);

/* Finishes the program. If `exit` is CLI_EXIT_SIGNAL plus a signal number, the process kills
 * itself with that signal, because only then does a calling shell abort its loop. */
int cmd_end(int exit);

/* Prints one message on standard error and returns `exit`. */
int cmd_fail(int exit, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints a message in the same way, for a command that has not failed. */
#define cmd_notice(...) ((void)cmd_fail(0, __VA_ARGS__))

/* Prints the error message of an answer, or that it cannot be read. Returns the exit
 * code. */
int cmd_fail_answer(const struct client_answer *answer);

/* Reports a timeout and returns the exit code: CLI_EXIT_TIMED_OUT for a command that
 * waits for an event, CLI_EXIT_NO_NODE for others. */
int cmd_timed_out(const struct cli *cli);

/* Connects to the node; returns 0, or the exit code after a message. If no node
 * answers, a command with --timeout retries until the deadline, and one with --wait for
 * CMD_GRACE_MS. If the node accepts no connection, every command retries until the
 * deadline. */
int cmd_connect(const struct cli *cli, uint64_t deadline_ms, struct client *client);

/* Sends a request on a new connection, waits for the answer, and checks it with answer_has_field
 * for `field`. On success, returns 0 and the caller closes the client. Otherwise prints a message
 * and returns the exit code. */
int cmd_ask(const struct cli *cli, const struct request *request, const char *field,
        uint64_t deadline_ms, struct client *client, struct client_answer *answer);

/* Works like client_wait_full_answer, but reports a wait that lasts longer than CMD_REPORT_MS. */
int cmd_await_answer(const struct cli *cli, struct client *client, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err);

/* Returns the command's deadline on the clock of client_now_ms, or UINT64_MAX if it has none. */
uint64_t cmd_deadline_ms(const struct cli *cli);

/* Returns the terminal's width in characters, or $COLUMNS or 80 if it does not report one. */
size_t cmd_terminal_width(FILE *out);

/* Returns the style for tables. A terminal that understands escape sequences gets a limited
 * width, and colours unless NO_COLOR is set. */
struct columns_style cmd_style(FILE *out);

/* Flushes standard output and returns `exit`. If the output could not be written,
 * prints a message and returns 1; a closed pipe is no error. */
int cmd_finish(int exit);
