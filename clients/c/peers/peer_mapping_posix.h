/* Maps the shared memory of a handle.
 *
 * A forked child does not inherit an area, so it cannot damage its parent's messages. It may still
 * read the messages that its parent had received before the fork, as a worker process does. fork()
 * therefore gives the child a private copy of each area that holds received messages. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* Returns NULL on failure. The caller keeps the descriptor. */
uint8_t *peer_mapping_open(int fd, size_t bytes, bool has_received_messages);

/* Only the process that has mapped the memory may call this. */
void peer_mapping_close(uint8_t *memory, size_t bytes);
