#define _GNU_SOURCE /* struct ucred */

#include "api/socket_path_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/users_posix.h"

enum {
    LOCK_PATH_BYTES = SOCKET_PATH_BYTES + sizeof(".starting"),
    LOCK_GRACE_MS = 400, /* How long `weft dev` may need to take its lock. */
    POLL_MS = 20,
};

static const char root_directory[] = "/run/weft";
static const char abstract_prefix[] = "@weft-";

/* Formats the path /tmp/weft-UID for this user. */
static void tmp_directory(char directory[static SOCKET_PATH_BYTES])
{
    (void)snprintf(directory, SOCKET_PATH_BYTES, "/tmp/weft-%lu", (unsigned long)geteuid());
}

int socket_path(const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err)
{
    const char *runtime = getenv("XDG_RUNTIME_DIR");
    char directory[SOCKET_PATH_BYTES];
    const char *parent = directory;
    int size;

    if (*configured != '\0') {
        size = snprintf(path, SOCKET_PATH_BYTES, "%s", configured);
    } else {
        tmp_directory(directory);
        if (geteuid() == 0) {
            parent = root_directory;
        } else if (runtime != NULL && *runtime == '/') {
            parent = runtime;
        }
        size = snprintf(path, SOCKET_PATH_BYTES, "%s/weft.sock", parent);
    }
    if (size < 0 || size >= SOCKET_PATH_BYTES) {
        return error_set(err, ERR_INVALID,
                "the path of the local socket is longer than %d bytes: \"%s…\"; set node.socket to "
                "a shorter path",
                SOCKET_PATH_BYTES - 1, path);
    }
    return 0;
}

void socket_path_abstract(uint64_t name, char path[static SOCKET_PATH_BYTES])
{
    (void)snprintf(path, SOCKET_PATH_BYTES, "%s%lu-%016" PRIx64, abstract_prefix,
            (unsigned long)geteuid(), name);
}

bool socket_path_is_abstract(const char *path)
{
    return bytes_starts_with(bytes_text(path), bytes_text(abstract_prefix));
}

/* Returns the size of the address, or 0 if the path is too long. */
static socklen_t make_address(const char *path, struct sockaddr_un *address)
{
    size_t size = strlen(path);

    *address = (struct sockaddr_un){.sun_family = AF_UNIX};
    if (size >= sizeof(address->sun_path)) {
        return 0;
    }
    memcpy(address->sun_path, path, size);
    if (!socket_path_is_abstract(path)) {
        return sizeof(*address);
    }
    address->sun_path[0] = '\0';
    return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + size);
}

bool socket_path_peer_is(int fd, uint64_t user)
{
    struct ucred peer;
    socklen_t size = sizeof(peer);

    if (getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0 || peer.uid != user) {
        return false;
    }
    /* A process without /proc cannot know, and so assumes that some users are unmapped. */
    return user != USERS_OVERFLOW || peer.pid == getpid() || users_are_all_mapped(false);
}

static bool has_named_user(int fd, const char *abstract_path)
{
    struct bytes rest = bytes_text(abstract_path + strlen(abstract_prefix));
    uint64_t user;

    return bytes_to_u64(bytes_cut(&rest, '-'), &user) && socket_path_peer_is(fd, user);
}

int socket_path_connect(int fd, const char *path)
{
    struct sockaddr_un address;
    socklen_t size = make_address(path, &address);

    if (size == 0) {
        return ENAMETOOLONG;
    }
    if (connect(fd, (struct sockaddr *)&address, size) != 0) {
        return errno;
    }
    return socket_path_is_abstract(path) && !has_named_user(fd, path) ? ECONNREFUSED : 0;
}

int socket_path_bind(int fd, const char *path)
{
    struct sockaddr_un address;
    socklen_t size = make_address(path, &address);

    if (size == 0) {
        return ENAMETOOLONG;
    }
    return bind(fd, (struct sockaddr *)&address, size) == 0 ? 0 : errno;
}

int socket_path_probe(const char *path)
{
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    int reason;

    if (fd < 0) {
        return errno;
    }
    reason = socket_path_connect(fd, path);
    (void)close(fd);
    return reason == EAGAIN ? 0 : reason;
}

bool socket_path_is_listening(const char *path)
{
    return socket_path_check(path, NULL) == 0 && socket_path_probe(path) == 0;
}

int socket_path_find(const char *configured, char path[static SOCKET_PATH_BYTES], struct error *err)
{
    const char *runtime = getenv("XDG_RUNTIME_DIR");
    int code = socket_path(configured, path, err);
    char login[SOCKET_PATH_BYTES];
    struct stat st;

    if (code != 0 || *configured != '\0' || geteuid() == 0 ||
            (runtime != NULL && *runtime == '/')) {
        return code;
    }
    (void)snprintf(login, sizeof(login), "/run/user/%lu/weft.sock", (unsigned long)geteuid());
    if (stat(login, &st) == 0 && st.st_uid == geteuid() && !socket_path_is_listening(path)) {
        memcpy(path, login, strlen(login) + 1);
    }
    return 0;
}

/* --- waiting for a cluster that is starting --- */

static const char *lock_path(const char *first, char path[static LOCK_PATH_BYTES])
{
    (void)snprintf(path, LOCK_PATH_BYTES, "%s.starting", first);
    return path;
}

int socket_path_hold(const char *first, int *fd, struct error *err)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char path[LOCK_PATH_BYTES];

    *fd = open(lock_path(first, path), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (*fd < 0) {
        return error_set(err, ERR_IO,
                "cannot create the socket %s: %s; choose another path with -S", first,
                strerror(errno));
    }
    if (fcntl(*fd, F_SETLK, &lock) != 0) {
        (void)close(*fd);
        *fd = -1;
        return error_set(err, ERR_IO,
                "another weft dev is starting on %s; stop it, or give this cluster another socket "
                "with -S PATH",
                first);
    }
    return 0;
}

void socket_path_release(const char *first, int fd)
{
    char path[LOCK_PATH_BYTES];

    (void)unlink(lock_path(first, path));
    (void)close(fd);
}

static bool is_starting(const char *first)
{
    struct flock lock = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    char path[LOCK_PATH_BYTES];
    int fd = open(lock_path(first, path), O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_held;

    if (fd < 0) {
        return false;
    }
    is_held = fcntl(fd, F_GETLK, &lock) == 0 && lock.l_type != F_UNLCK;
    (void)close(fd);
    return is_held;
}

void socket_path_await(const char *first, const char *path)
{
    for (int waited_ms = 0; waited_ms < SOCKET_PATH_START_MS; waited_ms += POLL_MS) {
        /* Check the socket before the lock, because the lock is taken before any node listens. */
        bool may_proceed = waited_ms >= LOCK_GRACE_MS || socket_path_is_listening(path);

        if (may_proceed && !is_starting(first)) {
            return;
        }
        (void)poll(NULL, 0, POLL_MS);
    }
}

/* --- permissions --- */

/* True if the path is directly inside this directory. */
static bool is_directly_in(const char *path, const char *directory)
{
    size_t size = strlen(directory);

    return strncmp(path, directory, size) == 0 && path[size] == '/' &&
           strchr(path + size + 1, '/') == NULL;
}

int socket_path_check(const char *path, struct error *err)
{
    char directory[SOCKET_PATH_BYTES];
    struct stat st;

    tmp_directory(directory);
    if (!is_directly_in(path, directory) || lstat(directory, &st) != 0) {
        return 0;
    }
    if (!S_ISDIR(st.st_mode) || st.st_uid != geteuid() ||
            (st.st_mode & 07777 & ~(mode_t)S_IXGRP) != 0700) {
        return error_set(err, ERR_DENIED,
                "%s must belong to this user and have mode 0700, or another user could impersonate "
                "the node; remove the directory, or set node.socket",
                directory);
    }
    return 0;
}

int socket_path_set_group(const char *path, gid_t group, struct error *err)
{
    if (group == SOCKET_GROUP_NONE || chown(path, (uid_t)-1, group) == 0) {
        return 0;
    }
    return error_set(err, ERR_IO,
            "cannot change the group of %s to node.socket_group %lu (%s); the node must run as "
            "root or as a member of that group",
            path, (unsigned long)group, strerror(errno));
}

static bool may_search(const struct stat *st, gid_t group)
{
    return (st->st_mode & S_IXOTH) != 0 || (st->st_gid == group && (st->st_mode & S_IXGRP) != 0);
}

bool socket_path_group_can_search(const char *path, gid_t group)
{
    char directory[SOCKET_PATH_BYTES];
    struct stat st;

    (void)snprintf(directory, sizeof(directory), "%s", path);
    return stat(dirname(directory), &st) != 0 || may_search(&st, group);
}

/* Lets the group search the directory. That is enough to connect, and does not allow the group
 * to create a socket there. */
static int allow_group_search(const char *directory, gid_t group, struct error *err)
{
    struct stat st;
    int code;

    if (group == SOCKET_GROUP_NONE || stat(directory, &st) != 0 || st.st_uid != geteuid() ||
            may_search(&st, group)) {
        return 0;
    }
    code = socket_path_set_group(directory, group, err);
    if (code == 0 && chmod(directory, 0710) != 0) {
        code = error_set(err, ERR_IO, "cannot make %s accessible to node.socket_group: %s",
                directory, strerror(errno));
    }
    return code;
}

int socket_path_prepare(const char *path, gid_t group, struct error *err)
{
    char directory[SOCKET_PATH_BYTES];
    mode_t mode = 0700;
    int code;

    if (socket_path_is_abstract(path) && group != SOCKET_GROUP_NONE) {
        return error_set(err, ERR_INVALID,
                "node.socket_group needs a socket in the file system; set node.socket to a path");
    }
    tmp_directory(directory);
    if (is_directly_in(path, root_directory)) {
        (void)snprintf(directory, sizeof(directory), "%s", root_directory);
        mode = 0755;
    }
    if (!is_directly_in(path, directory)) {
        return 0;
    }
    if (mkdir(directory, mode) != 0 && errno != EEXIST) {
        return error_set(err, ERR_IO,
                "cannot create the directory %s for the local socket: %s; set node.socket to "
                "another path",
                directory, strerror(errno));
    }
    code = socket_path_check(path, err);
    return code == 0 ? allow_group_search(directory, group, err) : code;
}
