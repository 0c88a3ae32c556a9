/* Finds the node's local socket, as the commands do: $WEFT_NODE_SOCKET, then `[node] socket`
 * of the file $WEFT_CONFIG or /etc/weft/weft.ini, then the usual path of this user. */
#pragma once

#include "api/socket_path_posix.h"

/* Returns ERR_IO if $WEFT_CONFIG cannot be read, and ERR_INVALID if the path is too long. Other
 * errors in the file are ignored, because they concern only the node. */
int find_socket(char path[static SOCKET_PATH_BYTES], struct error *err);
