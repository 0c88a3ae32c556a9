/* Creates the areas of node/local/area.h, and passes them to programs. */
#pragma once

#include <stdint.h>
#include <sys/socket.h>

/* Maps a new file in memory, and stores its descriptor in `fd`. Returns NULL on failure. The size
 * is sealed, because a program that truncated the file would crash the node. */
uint8_t *shared_memory_map(size_t bytes, int *fd);

void shared_memory_release_pages(uint8_t *memory, size_t bytes);
void shared_memory_unmap(uint8_t *memory, size_t bytes);

/* Works like sendmsg without SIGPIPE. Unless `*fd` is -1, the message also passes that descriptor,
 * which is then closed. If the system refuses the descriptor, the message is sent without it. */
ssize_t shared_memory_send(int socket, const struct msghdr *message, int *fd);
