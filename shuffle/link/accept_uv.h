/* TCP acceptor that recovers from errors of accept().
 *
 * After an error, such as running out of file descriptors, the acceptor counts the error and
 * pauses for 100 ms. (LaminarDB stops listening permanently.) It polls the socket itself,
 * because libuv cannot pause its own listeners. */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/socket.h>

#include <uv.h>

enum {
    SHUFFLE_ACCEPT_PAUSE_MS = 100,
};

struct shuffle_accept {
    void *owner; /* passed to the callbacks; set it before init */

    /* Called with each new non-blocking connection. The callee owns `fd`. */
    void (*on_accepted)(void *owner, int fd, const struct sockaddr *from);

    /* An optional callback. While it returns false, new connections wait in the listen backlog. */
    bool (*has_room)(void *owner);

    uint64_t errors; /* failed calls of accept */

    uv_poll_t poll;
    uv_timer_t pause;
    int fd;
};

/* Starts accepting on `fd`, a non-blocking listening socket. Returns 0 or a libuv error code. On
 * success, the acceptor owns the socket. */
int shuffle_accept_init(struct shuffle_accept *self, uv_loop_t *loop, int fd);

/* Replaces the listening socket with `fd`, and takes ownership of `fd`. */
void shuffle_accept_replace(struct shuffle_accept *self, int fd);

/* Ends a pause early, because the owner has room again. */
void shuffle_accept_resume(struct shuffle_accept *self);

void shuffle_accept_close(struct shuffle_accept *self);
