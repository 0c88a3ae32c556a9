/* The command `weft send --listen`: a source that receives its records over HTTP, and answers each
 * request once its records are committed (docs/sources-and-sinks/sources.md). */
#pragma once

#include "connectors/send/send_posix.h"

/* Serves requests until a signal arrives, and returns the exit code. `token_file` may be NULL, and
 * a `timeout_ms` of 0 selects the default. */
int listen_run(const struct send_options *options, const char *address, const char *token_file,
        uint64_t timeout_ms);
