/* Unix socket server: the libuv adaptor that accepts, reads and writes for the node's local
 * clients.
 *
 * All clients share one read buffer, and each client's output is written once per turn of the loop.
 * Descriptors are polled instead of using libuv pipes, so that output is sent from the node's
 * outbox without a copy. Roles and limits of clients are in node/local/local.h.
 *
 * The path may disappear while the node runs: /tmp is cleaned, or /run/user/UID is
 * removed with the user's last session. It is checked every LOCAL_UV_CHECK_MS and
 * bound again as soon as possible; attached clients stay connected. The socket of
 * another node at the same path is not replaced. */
#pragma once

#include <sys/types.h>

#include <uv.h>

#include "base/error.h"
#include "node/daemon/log_posix.h"
#include "node/local/local.h"
#include "shuffle/link/accept_uv.h"
#include "shuffle/streams.h"

struct node;

enum {
    LOCAL_UV_CHECK_MS = 2000,
};

/* A connection to a local client. libuv owns it from the accept until the close callback. */
struct local_uv_client {
    uv_poll_t poll;
    struct local_uv *owner;
    struct ring dirty_link;
    uint32_t number; /* The client's number in the node. */
    int fd;
    int area_fd; /* The shared memory that the next write passes to the client, or -1. */
    bool ends_with_process; /* The client has attached as a peer or as a member of a group. */
    int process_fd; /* A pidfd of the process of such a client, or -1. */
    uv_poll_t exit_poll; /* This handle is open if there is a pidfd. */
    unsigned open_handles;
    bool reading;
    bool blocked; /* The socket buffer is full. */
};

struct local_uv_options {
    const char *path; /* The path is copied. */
    gid_t group; /* A group whose programs may connect too, or SOCKET_GROUP_NONE. */
    bool shares_memory;
    /* local_uv_close leaves the clients' sockets open, so that `weft leave` waits until the process
     * has exited. */
    bool keeps_connections;
    struct log *log;
    void *owner;
    void (*on_turn)(void *owner); /* Called after events were passed to the node. */
    void (*on_socket)(void *owner, int fd); /* Called for each new listener and client. */
};

struct local_uv {
    uv_loop_t *loop;
    struct node *node;
    struct local_uv_options options;
    struct shuffle_accept listener;
    uv_timer_t check; /* Checks the path periodically. */
    char path[108];
    dev_t device; /* `device` and `inode` identify the socket file that was bound. */
    ino_t inode;
    bool is_lost; /* The path has disappeared, and that has been logged. */
    bool closing;
    /* Indexed by client number. Unused slots are NULL. */
    struct local_uv_client *clients[LOCAL_CLIENTS_MAX];
    struct ring dirty; /* The clients with output to write, most recent first. */
    /* All reads share this buffer, which is not initialised. */
    uint8_t buffer[SHUFFLE_CLIENT_READ_MAX];
};

/* Binds the path with mode 0600, or 0660 if a group is given. A socket that a crashed process left
 * there is replaced. Returns ERR_IO if another process listens on the path, or if this user may not
 * connect to the existing socket. */
int local_uv_init(struct local_uv *self, uv_loop_t *loop, struct node *node,
        const struct local_uv_options *options, struct error *err);

void local_uv_perform(struct local_uv *self, const struct local_action *action);

/* Writes the output that was queued during this turn. */
void local_uv_flush(struct local_uv *self);

/* Reads from the clients that have sent no frame yet, if a client's time limit has expired. Call it
 * before node_tick. After a pause of the process, timers run before sockets are polled, so the
 * node would otherwise disconnect clients whose first frame has arrived in time. */
void local_uv_read_before_timeout(struct local_uv *self);

/* Checks the path now. */
void local_uv_check(struct local_uv *self);

/* Removes the path if it still belongs to this node, and does not create it again. */
void local_uv_remove_path(struct local_uv *self);

/* Removes the path, and closes all handles. */
void local_uv_close(struct local_uv *self);

/* Returns true if local_uv_flush has anything to write. */
static inline bool local_uv_has_output(const struct local_uv *self)
{
    return !ring_is_empty(&self->dirty);
}
