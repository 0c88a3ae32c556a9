/* What a program of a stage does, for `weft info`: the request `status` of docs/requests.md.
 *
 * The node shows the text until its connection ends. A status is only a report: without a node,
 * or with one of an earlier release, it is missing, and nothing fails. */
#pragma once

#include "clients/protocol/client_posix.h"

/* Replaces the connection `c`, whose `fd` is -1 at first, by one with this text. Does not wait
 * for the answer. `socket` is a path, or NULL for the default. */
void status_report(struct client *c, const char *socket, const char *stage, const char *text);

/* Removes the status, also if a child has a copy of the connection. */
void status_close(struct client *c);
