#include "clients/python/native/guard_posix.h"

#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>

/* Closes this process's copy of a socket, but keeps its number in use. */
static void replace_socket(int fd)
{
    int unconnected = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);

    if (unconnected >= 0) {
        (void)dup3(unconnected, fd, O_CLOEXEC);
        (void)close(unconnected);
    }
}

/* A call of another thread or process may never return, so its connection is ended at once. */
bool native_guard_close(struct native_guard *guard)
{
    if (!native_guard_is_busy(guard)) {
        return true;
    }
    guard->must_free = true;
    if (guard->process != getpid()) {
        replace_socket(guard->fd);
    } else if (guard->thread != PyThread_get_thread_ident()) {
        (void)shutdown(guard->fd, SHUT_RDWR);
    }
    return false;
}
