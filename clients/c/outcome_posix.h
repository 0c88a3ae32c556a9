/* Sends the request "outcome" to the node. lifecycle/outcome.h reads the answer. */
#pragma once

#include "clients/c/files/commit_files.h"
#include "clients/c/lifecycle/outcome.h"
#include "node/api/client_posix.h"

/* Requests the outcome of the file's checkpoint on an open connection. Returns the same as
 * client_wait_answer. */
int outcome_request(struct client *client, const struct commit_file *file, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err);

/* Requests the outcome on a new connection. The result is OUTCOME_PENDING if the node does not
 * answer in time. */
enum outcome outcome_ask(const char *socket, const struct commit_file *file, uint64_t timeout_ms);
