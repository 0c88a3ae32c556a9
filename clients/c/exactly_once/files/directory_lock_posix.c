#include "clients/c/exactly_once/files/directory_lock_posix.h"

#include <fcntl.h>
#include <stdbool.h>
#include <sys/file.h>

#include "base/files/descriptor_posix.h"

/* NFS grants an exclusive lock only on a file that is open for writing. A local file system also
 * accepts a read-only descriptor, which is all that we may get for the file of another user. */
static int open_file(int parent_fd, mode_t mode)
{
    const int flags = O_NOFOLLOW | O_CLOEXEC;
    int fd = descriptor_create(parent_fd, DIRECTORY_LOCK_FILE, O_RDWR | O_EXCL, mode);

    if (fd < 0 && errno == EEXIST) {
        fd = openat(parent_fd, DIRECTORY_LOCK_FILE, O_RDWR | flags);
        if (fd < 0 && errno == EACCES) {
            fd = openat(parent_fd, DIRECTORY_LOCK_FILE, O_RDONLY | flags);
        }
    }
    return fd;
}

static bool is_lock_file(int parent_fd, int fd)
{
    return descriptor_has_name(fd, parent_fd, DIRECTORY_LOCK_FILE, AT_SYMLINK_NOFOLLOW);
}

static bool try_lock(int fd)
{
    return fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) == 0;
}

int directory_lock(int parent_fd, mode_t mode, int *lock_fd)
{
    bool is_locked = try_lock(*lock_fd);

    if (!is_locked && *lock_fd >= 0 && errno == EWOULDBLOCK) {
        return -1;
    }
    if (!is_locked || !is_lock_file(parent_fd, *lock_fd)) {
        int fd = open_file(parent_fd, mode);

        is_locked = try_lock(fd);
        directory_unlock(lock_fd);
        *lock_fd = fd;
    }
    if (is_locked && !is_lock_file(parent_fd, *lock_fd)) {
        directory_unlock(lock_fd);
        errno = EWOULDBLOCK; /* Its holder has just removed it, so the caller must try again. */
        return -1;
    }
    return is_locked ? 0 : -1;
}

void directory_unlock(int *lock_fd)
{
    int reason = errno;

    /* A forked child may still have a copy of the descriptor, so closing it is not enough. */
    if (*lock_fd >= 0) {
        (void)flock(*lock_fd, LOCK_UN);
    }
    descriptor_close(lock_fd);
    errno = reason;
}
