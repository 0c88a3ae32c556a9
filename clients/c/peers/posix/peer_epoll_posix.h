/* The port of a handle whose node is another process. All its sockets are in one epoll set, so that
 * a call or an event loop waits for a single descriptor. */
#pragma once

#include "clients/c/peers/posix/peer_port_posix.h"

/* Opens a port, and returns false with errno set if that fails. */
bool peer_epoll_open(struct peer_port *port);
