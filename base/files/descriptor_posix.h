/* Closing a file descriptor that may not be open. */
#pragma once

#include <errno.h>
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
