/* Finds the node's local socket, as the commands do: $WEFT_NODE_SOCKET, then `[node] socket`
 * of the file $WEFT_CONFIG or /etc/weft/weft.ini, then the usual path of this user. The two
 * variables must not contradict each other. */
#pragma once

#include "api/socket_path_posix.h"

/* Returns ERR_IO if $WEFT_CONFIG cannot be read, and ERR_INVALID if the path is too long or the
 * variables conflict. Other errors in the file are ignored, because they concern only the node. */
int find_socket(char path[static SOCKET_PATH_BYTES], struct error *err);

/* Checks that $WEFT_NODE_SOCKET does not lead a client away from the node whose settings file the
 * user has selected. `in_file` is the socket that the file names, or "" if it names none or cannot
 * be read. Returns ERR_INVALID if the sockets differ, or if the file does not exist, because its
 * name may be mistyped. */
int find_socket_check_conflict(
        const char *file, const char *in_file, const char *in_variable, struct error *err);
