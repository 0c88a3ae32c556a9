/* Ownership of the files that root creates in another user's directory.
 *
 * Running a program once as root must not leave files that the directory's owner cannot open. */
#pragma once

/* If the process runs as root, changes the owner of `fd` to the owner of the directory. A failure
 * is ignored, because a container may forbid the change. */
void owner_give(int dir_fd, int fd);
