/* Preflight checks for `weft check-config`: the files, group and directory that a node needs in
 * order to start with these settings. */
#pragma once

#include "clients/commands/settings_posix.h"

/* Where systemd finds the credentials of the installed service. */
#define CHECK_CREDENTIALS "/etc/credstore"

/* Adds every error to the report. When run as root, checks the files with secrets as the user of
 * the installed service, who owns node.data_dir. */
void check_machine(struct settings *settings);
