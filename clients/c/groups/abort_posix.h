/* Tells the node why a member fails. The reason travels on a second connection, because the node
 * does not read a member's connection while a receiver is behind. */
#pragma once

/* Sends the reason to the node at `path`, and waits for at most a second. `member_fd` is the socket
 * of a member that has joined the group `name`. Its input is discarded, and the caller must then
 * shut it down, which fails the group even if the node has not received the reason. */
void abort_send(const char *path, const char *name, int member_fd, const char *reason);
