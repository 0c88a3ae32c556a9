#define _GNU_SOURCE /* struct ucred */

#include "node/daemon/exit_watch_uv.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/xmalloc.h"

/* The headers may be older than the kernel on which the node runs. */
#ifndef SO_PEERPIDFD
#define SO_PEERPIDFD 77
#endif
#ifndef SYS_pidfd_open
#define SYS_pidfd_open 434
#endif

/* Returns a pidfd of the process that has connected, or -1 with errno set. */
static int open_process(int socket_fd)
{
    struct ucred peer;
    int fd;
    socklen_t size = sizeof(fd);

    if (getsockopt(socket_fd, SOL_SOCKET, SO_PEERPIDFD, &fd, &size) == 0) {
        return fd;
    }
    size = sizeof(peer);
    if (errno == ESRCH || getsockopt(socket_fd, SOL_SOCKET, SO_PEERCRED, &peer, &size) != 0) {
        return -1;
    }
    /* A process outside this namespace has the id 0, for which the call fails with EINVAL. */
    return (int)syscall(SYS_pidfd_open, peer.pid, 0);
}

static void on_process_exit(uv_poll_t *poll, int status, int events)
{
    const struct exit_watch *watch = poll->data;

    (void)status;
    (void)events;
    (void)uv_poll_stop(poll);
    (void)shutdown(watch->socket_fd, SHUT_RDWR);
}

struct exit_watch *exit_watch_start(uv_loop_t *loop, int socket_fd)
{
    int process_fd = open_process(socket_fd);
    struct exit_watch *watch;

    if (process_fd < 0) {
        if (errno == ESRCH) {
            (void)shutdown(socket_fd, SHUT_RDWR);
        }
        return NULL;
    }
    watch = xmalloc(sizeof(*watch));
    *watch = (struct exit_watch){.process_fd = process_fd, .socket_fd = socket_fd};
    if (uv_poll_init(loop, &watch->poll, process_fd) != 0) {
        (void)close(process_fd);
        free(watch);
        return NULL;
    }
    watch->poll.data = watch;
    (void)uv_poll_start(&watch->poll, UV_READABLE, on_process_exit);
    return watch;
}

static void on_closed(uv_handle_t *handle)
{
    struct exit_watch *watch = handle->data;

    (void)close(watch->process_fd);
    free(watch);
}

void exit_watch_close(struct exit_watch *watch)
{
    if (watch != NULL) {
        uv_close((uv_handle_t *)&watch->poll, on_closed);
    }
}
