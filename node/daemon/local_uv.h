/* Unix socket server: the libuv adaptor that accepts, reads and writes for the node's local
 * clients.
 *
 * All clients share one read buffer, and each is written once per loop turn.
 * Descriptors are polled instead of using libuv pipes, so that output is sent from
 * the node's outbox without a copy. Roles and limits of clients are in
 * node/local/local.h.
 *
 * The path may disappear while the node runs: /tmp is cleaned, or /run/user/UID is
 * removed with the user's last session. It is checked every LOCAL_UV_CHECK_MS and
 * bound again as soon as possible; attached clients stay connected. The socket of
 * another node at the same path is not replaced. */
#pragma once

#include <sys/types.h>

#include <uv.h>

#include "base/bytes.h"
#include "base/error.h"
#include "node/local/local.h"
#include "shuffle/link/accept_uv.h"
#include "shuffle/stream/streams.h"

struct node;
struct node_action;

enum {
    LOCAL_UV_CHECK_MS = 2000,
};

/* Owned by libuv from accept to the close callback. */
struct local_uv_client {
    uv_poll_t poll;
    struct local_uv *owner;
    struct local_uv_client *next_dirty;
    uint32_t number; /* the client's number in the node */
    int fd;
    bool reading;
    bool blocked; /* the socket buffer is full */
    bool dirty; /* has output for the end of the turn */
};

struct local_uv_options {
    const char *path; /* copied */
    gid_t group; /* programs of this group may connect too; or SOCKET_GROUP_NONE */
    void *owner;
    void (*on_turn)(void *owner); /* the node has new events */
    /* Called with a reason when the socket's path is lost, and with NULL when it has been bound
     * again. */
    void (*on_path)(void *owner, const char *why);
};

struct local_uv {
    uv_loop_t *loop;
    struct node *node;
    struct local_uv_options options;
    struct shuffle_accept listener;
    uv_timer_t check; /* checks the path periodically */
    char path[108];
    dev_t device; /* identifies the bound file, together with `inode` */
    ino_t inode;
    bool is_lost; /* the path was lost, and on_path was called */
    bool closing;
    struct local_uv_client *clients[LOCAL_CLIENTS_MAX]; /* by number; or NULL */
    struct local_uv_client *dirty; /* clients with output to write, most recent first */
    uint8_t buffer[SHUFFLE_CLIENT_READ_MAX]; /* for all reads; not cleared */
};

/* Binds the path with mode 0600, or 0660 with a group. The socket of a crashed
 * process is replaced. ERR_IO if a process listens there, or if this user may not
 * connect to it. `on_turn` is called after each event. */
int local_uv_init(struct local_uv *self, uv_loop_t *loop, struct node *node,
        const struct local_uv_options *options, struct error *err);

/* Performs an action of the node's local clients. */
void local_uv_perform(struct local_uv *self, const struct local_action *action);

/* Writes the output of the turn, one write per client. */
void local_uv_flush(struct local_uv *self);

/* Checks the path now. */
void local_uv_check(struct local_uv *self);

/* Removes the path if it still belongs to this node, and closes all handles. May be
 * called twice. Connections end with the process. */
void local_uv_close(struct local_uv *self);
