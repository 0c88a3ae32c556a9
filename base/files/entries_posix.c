#include "base/files/entries_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

DIR *entries_open(int directory)
{
    /* Unlike dup(), reopening yields a descriptor with its own read position. */
    int fd = openat(directory, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    DIR *list = fd < 0 ? NULL : fdopendir(fd);
    int reason = errno;

    if (list == NULL && fd >= 0) {
        (void)close(fd);
    }
    errno = reason;
    return list;
}
