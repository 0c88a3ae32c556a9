/* The host of a node that has its process to itself, as in `weft run`. It handles signals, adjusts
 * the limits of the process, reports to systemd, and measures the thread that runs the loop. */
#pragma once

#include "base/error.h"
#include "conf/conf.h"

/* Runs the node in the foreground until it has left. Returns the exit code. If that is not 0, `err`
 * may hold a message that has not been logged yet. `on_active` may be NULL, and is called each time
 * that the node becomes active in its cluster. SIGRTMIN stops the node as SIGTERM does, for a
 * supervisor that has blocked the usual signals. */
int daemon_run(const struct conf *conf, void (*on_active)(void), struct error *err);
