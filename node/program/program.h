/* The commands that contain a node: all others ask one. */
#pragma once

#include "clients/commands/cmd.h"

int cmd_run(const struct cli *cli);
int cmd_check_config(const struct cli *cli);
int cmd_sim(const struct cli *cli);
int cmd_version(const struct cli *cli);
