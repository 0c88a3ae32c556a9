/* What a node needs of its machine to start with these settings: files, a group and a
 * directory. For `weft check-config`. */
#pragma once

#include "clients/commands/settings_posix.h"

/* Where systemd finds the credentials of the installed service. */
#define CHECK_CREDENTIALS "/etc/credstore"

/* Adds every mistake to the report. Root checks the files with secrets as the user of the
 * installed service, to whom node.data_dir belongs. */
void check_machine(struct settings *settings);
