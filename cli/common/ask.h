/* Connects a command to its node, sends a request and waits for the answer.
 *
 * Each command takes the parsed command line and returns the exit code. Most commands send one
 * request to the node's local socket; run, sim, check-config and version need no running node. */
#pragma once

#include "cli/common/cli.h"
#include "connectors/common/cmd.h"

struct client;
struct client_answer;

enum {
    CMD_GRACE_MS = 2000, /* time allowed for a starting node to open its socket */
    CMD_RETRY_MS = 50,
    CMD_REPORT_MS = 5000, /* a wait for the node is reported after this time */
};

/* True if systemd runs this machine, and has a unit for the node. */
bool cmd_has_service(void);

/* Prints the error message of an answer, or that it cannot be read. Returns the exit
 * code. */
int cmd_fail_answer(const struct client_answer *answer);

/* Reports a timeout and returns the exit code: CMD_EXIT_TIMED_OUT for a command that
 * waits for an event, CMD_EXIT_NO_NODE for others. */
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
