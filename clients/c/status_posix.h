/* Tells the node what a program is doing, so that `weft info` can show it. See the request `status`
 * in docs/requests.md.
 *
 * The node shows the text until the connection is closed. A status is only informative, so it is
 * not an error if there is no node, or if the node is too old for the request. */
#pragma once

#include "clients/protocol/client_posix.h"

/* Closes the connection `c`, unless its `fd` is -1, and sends the text on a new one. Does not wait
 * for the answer. `socket` is a path, or NULL for the default. */
void status_report(struct client *c, const char *socket, const char *stage, const char *text);

/* Removes the status, even if a child process has a copy of the connection. */
void status_close(struct client *c);
