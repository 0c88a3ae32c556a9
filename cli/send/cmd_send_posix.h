/* The commands that start a connector: `weft send` in all of its modes, and `weft pipe`. */
#pragma once

#include "cli/common/cli.h"
#include "connectors/send/send_posix.h"

/* Returns the options that the command's flags specify. The caller adds the files. */
struct send_options send_options_of(const struct cli *cli);

int cmd_send(const struct cli *cli);
int cmd_pipe(const struct cli *cli);
