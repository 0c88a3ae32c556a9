/* Files that root makes in a directory of another user.
 *
 * A program that root has run once must not leave files behind that lock that user's
 * programs out. */
#pragma once

/* Gives the open file to the owner of the directory, if this process is root. A container
 * may not allow that, and the file stays root's. */
void owner_give(int dir_fd, int fd);
