/* The Linux implementation of struct peer_io. All connections of a handle are in one epoll set, so
 * that a call or an event loop waits for a single descriptor. */
#pragma once

#include <sys/types.h>

#include "clients/c/peers/peer_io.h"
#include "clients/c/peers/posix/peer_mapping_posix.h"
#include "clients/c/sharing_posix.h"

/* The handle initializes and frees these fields. */
struct peer_epoll {
    int fd;
    char *path; /* The path of the node's socket. */
    pid_t process; /* The process that has opened the handle. */
    /* The keys that the leader's wait has found ready, which save the next poll a system call. */
    uint64_t ready[PEER_IO_POLL_MAX];
    size_t ready_count;
    struct peer_pins pins;
};

struct peer_io peer_epoll_io(struct peer_epoll *set);

/* Adds the descriptor that wakes the leader to the set. Returns false on failure. */
bool peer_epoll_add_waker(const struct peer_epoll *set, const struct sharing *sharing);

/* Sleeps without the lock until a socket is ready, as the leader or as its follower. The caller
 * must serve the sockets before it releases the lock again. */
void peer_epoll_wait(struct peer_epoll *set, struct sharing *sharing, uint64_t until_ms);
