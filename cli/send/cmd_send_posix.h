/* The commands that start a connector: `weft send` in all of its modes, and `weft pipe`. */
#pragma once

#include "cli/common/cli.h"

int cmd_send(const struct cli *cli);
int cmd_pipe(const struct cli *cli);
