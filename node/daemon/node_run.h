/* Daemon entry point: runs a node as a process. */
#pragma once

#include "base/error.h"
#include "conf/conf.h"

/* Runs the node in the foreground until it has left. Returns the exit code. If that is not 0, `err`
 * may hold a message that has not been logged yet. */
int node_run(const struct conf *conf, struct error *err);
