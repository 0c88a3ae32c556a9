/* Queries about a client's TCP socket that libmicrohttpd does not answer. The library does not
 * watch a suspended connection, and reports a request only when its header is complete. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/* Returns true if the client has closed the connection or its sending side, which look the same. */
bool socket_has_hung_up(int fd);

/* Returns the number of bytes that have arrived so far, or 0 if the kernel does not count them. */
uint64_t socket_received_bytes(int fd);
