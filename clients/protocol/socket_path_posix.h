/* Path and permissions of the local socket.
 *
 * The path is `[node] socket`; by default /run/weft/weft.sock for root, otherwise
 * $XDG_RUNTIME_DIR/weft.sock, otherwise /tmp/weft-UID/weft.sock. Since every user
 * can write to /tmp, the last one is used only if its directory belongs to this
 * user and is closed to others: another user could impersonate the node otherwise.
 * `[node] socket_group` lets programs of a group connect. */
#pragma once

#include <sys/types.h>

#include "base/error.h"
#include "conf/conf.h"

enum {
    SOCKET_PATH_BYTES = CONF_SOCKET_BYTES,
    SOCKET_PATH_START_MS = 30000, /* the longest that `weft dev` may take to start */
};

#define SOCKET_GROUP_NONE ((gid_t)-1)

/* Writes the path; `configured` is `[node] socket` or "". ERR_INVALID if it is too
 * long for a socket. */
int socket_path(const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err);

/* Like socket_path, but for a client. Jobs of cron have no XDG_RUNTIME_DIR, although the
 * user's node may have had one. So unless a node is listening in /tmp/weft-UID, they use
 * /run/user/UID/weft.sock if it exists and belongs to this user. */
int socket_path_find(
        const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err);

/* True if a process is listening on the socket. */
bool socket_path_is_listening(const char *path);

/* These three functions let a script run a command directly after `weft dev &`.
 *
 * While `weft dev` starts its nodes, it holds a lock on the file FIRST.starting, where
 * FIRST is the socket of node 1. socket_path_await waits for the release of that lock. If
 * there is no lock and nothing is listening on `path`, it first allows `weft dev` a
 * fraction of a second to take the lock. */
int socket_path_hold(const char *first, int *fd, struct error *err);
void socket_path_release(const char *first, int fd);
void socket_path_await(const char *first, const char *path);

/* ERR_DENIED if the path is in a /tmp/weft-UID that belongs to another user or that
 * others than the group may search. A missing directory is no error. */
int socket_path_check(const char *path, struct error *err);

/* The id of `[node] socket_group`, which is a name or a number; "" gives
 * SOCKET_GROUP_NONE. ERR_NOT_FOUND if the system has no such group. */
int socket_group(const char *configured, gid_t *group, struct error *err);

/* Called before the node binds the path. Creates the directory of a default path,
 * checks it as above, and opens it to the group. Other directories must exist. */
int socket_path_prepare(const char *path, gid_t group, struct error *err);

/* Changes the group of a file or directory, unless it is SOCKET_GROUP_NONE. */
int socket_path_give(const char *path, gid_t group, struct error *err);

/* True if programs of the group may search the path's directory. */
bool socket_path_is_open(const char *path, gid_t group);
