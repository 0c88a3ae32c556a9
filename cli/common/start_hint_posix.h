/* Troubleshooting hint: tells the user how to start a node when a command cannot find one. */
#pragma once

#include "cli/common/cli.h"

enum {
    START_HINT_BYTES = 1024,
};

/* True if systemd runs this machine, and has a unit for the node. */
bool start_hint_has_service(void);

/* Writes the text that follows the message that no node answers at `path`. */
void start_hint(const struct cli *cli, const char *path, char hint[static START_HINT_BYTES]);
