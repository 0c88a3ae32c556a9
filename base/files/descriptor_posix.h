/* Closing a file descriptor that may not be open, and checking that its file still has a name. */
#pragma once

#include <errno.h>
#include <stdbool.h>
#include <sys/stat.h>
#include <unistd.h>

/* Closes `*fd` unless it is negative, and sets it to -1. Preserves errno. */
static inline void descriptor_close(int *fd)
{
    int reason = errno;

    if (*fd >= 0) {
        (void)close(*fd);
    }
    *fd = -1;
    errno = reason;
}

/* True if `name` in the directory `parent` refers to the open file `fd`. `flags` are
 * those of fstatat. */
static inline bool descriptor_has_name(int fd, int parent, const char *name, int flags)
{
    struct stat entry;
    struct stat file;

    return fstatat(parent, name, &entry, flags) == 0 && fstat(fd, &file) == 0 &&
           file.st_ino == entry.st_ino && file.st_dev == entry.st_dev;
}
