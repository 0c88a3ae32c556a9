/* Daemon entry point: runs a node as a process. */
#pragma once

#include "base/error.h"
#include "conf/conf.h"

/* Runs the node in the foreground until it has left. Returns the exit code; if it
 * is not 0, `err` says why. */
int node_run(const struct conf *conf, struct error *err);
