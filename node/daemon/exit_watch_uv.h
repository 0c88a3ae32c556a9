/* Ends a local connection when the process that opened it exits.
 *
 * The kernel keeps a connection open as long as any child of that process has the descriptor. A
 * watch therefore polls a pidfd of the process, and shuts the socket down when the process has
 * exited. The socket's owner then reads the remaining input and its end, as after a normal close.
 *
 * This needs Linux 5.3, or Linux 6.5 if the process is outside the node's PID namespace. */
#pragma once

#include <uv.h>

struct exit_watch {
    uv_poll_t poll;
    int process_fd;
    int socket_fd; /* This descriptor is borrowed. */
};

/* Returns NULL if the process cannot be watched. If that is because it has already exited, the
 * socket is shut down at once. */
struct exit_watch *exit_watch_start(uv_loop_t *loop, int socket_fd);

/* Frees the watch, which may be NULL. Call this before the socket is closed. */
void exit_watch_close(struct exit_watch *watch);
