#define _GNU_SOURCE /* accept4 */

#include "shuffle/link/accept_uv.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

static void on_readable(uv_poll_t *poll, int status, int events);

void shuffle_accept_resume(struct shuffle_accept *self)
{
    if (!uv_is_active((uv_handle_t *)&self->poll)) {
        (void)uv_poll_start(&self->poll, UV_READABLE, on_readable);
    }
}

static void on_pause_over(uv_timer_t *timer)
{
    shuffle_accept_resume(timer->data);
}

/* Stops polling for a while. If polling continued, the pending connection would wake the loop again
 * immediately. */
static void pause_listening(struct shuffle_accept *self)
{
    (void)uv_poll_stop(&self->poll);
    (void)uv_timer_start(&self->pause, on_pause_over, SHUFFLE_ACCEPT_PAUSE_MS, 0);
}

/* True if accept() found no pending connection, or if the error affects only one connection. */
static bool is_harmless(int error)
{
    return error == EAGAIN || error == EWOULDBLOCK || error == EINTR || error == ECONNABORTED;
}

/* Accepts only one connection per call, so that `has_room` is checked before each accept. */
static void on_readable(uv_poll_t *poll, int status, int events)
{
    struct shuffle_accept *self = poll->data;
    struct sockaddr_storage from;
    socklen_t size = sizeof(from);
    int fd;

    (void)events;
    if (self->has_room != NULL && !self->has_room(self->owner)) {
        pause_listening(self);
        return;
    }
    fd = accept4(self->fd, (struct sockaddr *)&from, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (fd >= 0) {
        self->on_accepted(self->owner, fd, (const struct sockaddr *)&from);
    } else if (status < 0 || !is_harmless(errno)) {
        self->errors++;
        pause_listening(self);
    }
}

int shuffle_accept_init(struct shuffle_accept *self, uv_loop_t *loop, int fd)
{
    int code = uv_poll_init(loop, &self->poll, fd);

    if (code == 0) {
        (void)uv_timer_init(loop, &self->pause);
        self->fd = fd;
        self->errors = 0;
        self->poll.data = self;
        self->pause.data = self;
        (void)uv_poll_start(&self->poll, UV_READABLE, on_readable);
    }
    return code;
}

void shuffle_accept_replace(struct shuffle_accept *self, int fd)
{
    (void)uv_poll_stop(&self->poll);
    (void)dup3(fd, self->fd, O_CLOEXEC);
    (void)close(fd);
    (void)uv_poll_start(&self->poll, UV_READABLE, on_readable);
}

void shuffle_accept_close(struct shuffle_accept *self)
{
    uv_close((uv_handle_t *)&self->poll, NULL);
    uv_close((uv_handle_t *)&self->pause, NULL);
    (void)close(self->fd);
}
