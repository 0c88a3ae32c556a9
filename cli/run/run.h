/* The commands that run, simulate or describe a node. All other commands are clients of one. */
#pragma once

#include "cli/common/ask.h"

extern char **environ; /* NOLINT(cppcoreguidelines-*): the system's own */

int cmd_dev(const struct cli *cli);
int cmd_run(const struct cli *cli);
int cmd_check_config(const struct cli *cli);
int cmd_sim(const struct cli *cli);
int cmd_version(const struct cli *cli);
