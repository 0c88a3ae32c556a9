/* The Linux implementation of struct peer_io. All connections of a handle are in one epoll set, so
 * that a call or an event loop waits for a single descriptor. */
#pragma once

#include <sys/types.h>

#include "clients/c/peers/peer_io.h"
#include "clients/c/peers/posix/peer_mapping_posix.h"

/* The handle initializes and frees these fields. */
struct peer_epoll {
    int fd;
    char *path; /* The path of the node's socket. */
    pid_t process; /* The process that has opened the handle. */
    struct peer_pins pins;
};

struct peer_io peer_epoll_io(struct peer_epoll *set);
