/* The commands: each function takes the parsed command line and returns the exit code.
 *
 * Data goes to standard output. Messages go to standard error, each as `weft: ` and one
 * sentence. Most commands send one request to the node's local socket; run, sim,
 * check-config and version need no running node. */
#pragma once

#include <stdio.h>

#include "base/text/columns.h"
#include "clients/commands/cli.h"

struct client;
struct client_answer;
struct progress;
struct request;

enum {
    CMD_GRACE_MS = 2000, /* for a starting node to open its socket */
    CMD_RETRY_MS = 50,
    CMD_REPORT_MS = 10000, /* of waiting for the node, until a message */
};

int cmd_request(const struct cli *cli); /* the commands with one answer */
int cmd_members(const struct cli *cli);
int cmd_kv_set(const struct cli *cli);
int cmd_kv_watch(const struct cli *cli);
int cmd_keys_gen(const struct cli *cli);
int cmd_keys_change(const struct cli *cli); /* add, use, remove, rotate */

/* Opens /dev/null for each standard file that is closed, in the wrong direction, so
 * that using it still fails. Otherwise the next file to be opened, such as the node's
 * socket, would get its number. */
void cmd_hold_closed_files(void);

/* Signals have no default action in the first process of a container. This gives them
 * one: exit with CLI_EXIT_SIGNAL and the signal's number. */
void cmd_end_by_signals(void);

/* Returns a signalfd for SIGINT and SIGTERM, which no longer end the process; -1 if the
 * system does not allow it. After cmd_release_signals they end it at once, and so does
 * one that is pending. */
int cmd_catch_signals(void);
void cmd_release_signals(void);

/* Ends the program. For CLI_EXIT_SIGNAL and a number the process kills itself with that
 * signal, because only then does a shell end its loop. */
int cmd_end(int exit);

/* Prints one message on standard error and returns `exit`. */
int cmd_fail(int exit, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* Prints the error message of an answer, or that it cannot be read. Returns the exit
 * code. */
int cmd_fail_answer(const struct client_answer *answer);

/* Sends a request on a new connection, and waits for its answer, which fits `field`
 * (answer_fits). After 0 the caller closes the client. Otherwise returns the exit code
 * after a message. */
int cmd_ask(const struct cli *cli, const struct request *request, const char *field,
        uint64_t deadline_ms, struct client *client, struct client_answer *answer);

/* Shows for what a command waits, for a short time after which it repeats its request.
 * False when the time is over. */
bool cmd_wait(
        struct progress *progress, uint64_t began_ms, uint64_t deadline_ms, const char *sentence);

/* Reports a timeout and returns the exit code: CLI_EXIT_TIMED_OUT for a command that
 * waits for an event, CLI_EXIT_NO_NODE for others. */
int cmd_timed_out(const struct cli *cli);

/* Connects to the node; returns 0, or the exit code after a message. If no node
 * answers, a command with --timeout retries until the deadline, and one with --wait for
 * CMD_GRACE_MS. If the node accepts no connection, every command retries until the
 * deadline. */
int cmd_connect(const struct cli *cli, uint64_t deadline_ms, struct client *client);

/* The command's deadline on client_now_ms's clock; UINT64_MAX = none. */
uint64_t cmd_deadline_ms(const struct cli *cli);

/* True for a terminal that understands escape sequences. */
bool cmd_has_escapes(FILE *out);

/* In characters; $COLUMNS or 80 if the terminal does not report its width. */
size_t cmd_terminal_width(FILE *out);

/* Colours and a limited width for a terminal that understands escape sequences; no
 * colours if NO_COLOR is set. */
struct columns_style cmd_style(FILE *out);

/* Flushes standard output and returns `exit`. If the output could not be written,
 * prints a message and returns 1; a closed pipe is no error. */
int cmd_finish(int exit);
