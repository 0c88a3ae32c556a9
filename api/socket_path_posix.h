/* The path and the permissions of the local socket.
 *
 * The path is the setting `[node] socket`. By default it is /run/weft/weft.sock for root, and
 * $XDG_RUNTIME_DIR/weft.sock for other users, or /tmp/weft-UID/weft.sock if that variable is not
 * set. Every user can write to /tmp and could impersonate the node there, so /tmp/weft-UID is used
 * only if it belongs to this user and is closed to others. The setting `[node] socket_group` lets
 * the programs of a group connect.
 *
 * A path of the form @weft-UID-NAME stands for a socket in Linux's abstract namespace, which an
 * embedded node uses if it cannot create a file. Such a socket has no mode, and anybody may take a
 * free name. So the node admits only its own user and root, and a client accepts only a node of the
 * user UID. */
#pragma once

#include <sys/types.h>

#include "base/error.h"
#include "conf/conf.h"

enum {
    SOCKET_PATH_BYTES = CONF_SOCKET_BYTES,
    SOCKET_PATH_START_MS = 30000, /* the longest that `weft dev` may take to start */
};

#define SOCKET_GROUP_NONE ((gid_t)-1)

/* Determines the socket's path. `configured` is the value of `[node] socket`, or "". Returns
 * ERR_INVALID if the path is too long for a socket. */
int socket_path(const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err);

/* Like socket_path, but for a client. A cron job has no XDG_RUNTIME_DIR, although the user's node
 * may have been started with it. Such a client therefore uses /run/user/UID/weft.sock if that
 * socket exists and belongs to this user, unless a node is listening in /tmp/weft-UID. */
int socket_path_find(
        const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err);

/* Formats the path of an abstract socket of this user. */
void socket_path_abstract(uint64_t name, char path[static SOCKET_PATH_BYTES]);
bool socket_path_is_abstract(const char *path);

/* Returns true if the other end of a connection certainly belongs to this user. The kernel reports
 * every user outside a user namespace as 65534, so that id proves nothing there. */
bool socket_path_peer_is(int fd, uint64_t user);

/* These work like connect and bind, and return 0 or an errno. */
int socket_path_connect(int fd, const char *path);
int socket_path_bind(int fd, const char *path);

/* Tries to connect. Returns 0 if a process is listening, and otherwise an errno: ECONNREFUSED if
 * that process has exited, and EACCES if the socket belongs to another user. */
int socket_path_probe(const char *path);

/* True if a process is listening on the socket, and socket_path_check accepts the path. */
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

/* Returns ERR_DENIED if the path is in /tmp/weft-UID, and that directory belongs to another user or
 * can be searched by users outside its group. A missing directory is not an error. */
int socket_path_check(const char *path, struct error *err);

/* Call this before the node binds the socket. For a default path, it creates the directory, checks
 * it with socket_path_check, and lets the group search it. The directory of any other path must
 * already exist. */
int socket_path_prepare(const char *path, gid_t group, struct error *err);

/* Changes the group of a file or directory, unless it is SOCKET_GROUP_NONE. */
int socket_path_set_group(const char *path, gid_t group, struct error *err);

/* True if programs of the group may search the path's directory. */
bool socket_path_group_can_search(const char *path, gid_t group);
