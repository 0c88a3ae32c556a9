/* The group whose programs may connect to the local socket. */
#pragma once

#include "api/socket_path_posix.h"

/* Resolves `[node] socket_group`, which is a name or a number, to a group id. An empty setting
 * yields SOCKET_GROUP_NONE. Returns ERR_NOT_FOUND if there is no such group. */
int socket_group(const char *configured, gid_t *group, struct error *err);
