/* The command `weft send --listen`: a source that receives its records over HTTP, and answers each
 * request once its records are committed (docs/sources-and-sinks/sources.md). */
#pragma once

#include "cli/common/cli.h"

int cmd_listen(const struct cli *cli);
