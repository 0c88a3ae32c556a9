/* Sends answers to local clients, and keeps track of clients that wait for an answer.
 *
 * A client sends a CALL frame and receives one or more RESULT frames. `client` is the client's
 * number in node/local/local.h, and `call` is the id in its CALL frame. */
#pragma once

#include "node/core/state/state.h"

/* Executes a request of api/request_table.h. It answers the call, or makes the client wait. */
typedef void node_handler(struct node *n, uint32_t client, uint32_t call, const struct request *r);

/* Sends a RESULT to a client; `json` is copied. */
void node_answer(struct node *n, uint32_t client, uint32_t call, int exit_code, bool last,
        struct bytes json);

/* Returns true if there is room for the client to become long-lived. Otherwise writes a message
 * for the client to `why`, and logs the first such refusal. */
bool node_admit_long_lived(
        struct node *n, uint32_t client, enum local_wait wait, struct error *why);

/* Sends the report to a client that keeps waiting for more, and frees the report. */
void node_send_update(struct node *n, uint32_t client, char *report);

/* Sends the report to a waiting client as its last answer, and frees the report. */
void node_end_waiting(struct node *n, uint32_t client, int exit_code, char *report);

/* Sends the report as the last answer to a call, and frees the report. A report that is too long is
 * replaced by an error. */
void node_answer_report(
        struct node *n, uint32_t client, uint32_t call, int exit_code, char *report);

/* Formats an error message, and sends it as the last answer to a call. */
void node_refuse_request(struct node *n, uint32_t client, uint32_t call, int exit_code,
        const char *format, ...) __attribute__((format(printf, 5, 6)));

/* Returns true if the client is a caller that waits for `wait`. */
bool node_is_waiting(const struct node *n, uint32_t client, enum local_wait wait);

/* Makes the client wait. If it already waits for something else, or there are too many long-lived
 * clients, answers the call with an error and returns false. */
bool node_begin_waiting(struct node *n, uint32_t client, enum local_wait wait, uint32_t call);

/* Returns the member that the request names. If it is unknown, sends an error and returns NULL. */
const struct gossip_member *node_requested_member(
        struct node *n, uint32_t client, uint32_t call, const struct request *r);

/* Answers with an error, and returns false, unless the request names a valid stage. */
bool node_check_requested_stage(
        struct node *n, uint32_t client, uint32_t call, const struct request *r);
