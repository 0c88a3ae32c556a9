/* Tells the user when the programs of `weft run` or `weft dev` wait for a group or for peers.
 *
 * A node has a KV entry for each member that waits, which is cheap to poll. The whole cluster is
 * asked for the details only when the same entry has been there for five seconds. */
#pragma once

#include <stddef.h>

/* Watches the nodes at these sockets for ever, so it needs a process of its own. */
_Noreturn void forming_report(const char *const *sockets, size_t count);
