#define _GNU_SOURCE /* renameat2, sync_file_range */
#include "base/files/descriptor_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

bool descriptor_rename_exclusive(
        int from_directory, const char *from, int to_directory, const char *to)
{
    struct stat existing;

    if (renameat2(from_directory, from, to_directory, to, RENAME_NOREPLACE) == 0) {
        return true;
    }
    if (errno != EINVAL && errno != ENOSYS && errno != EOPNOTSUPP) {
        return false;
    }
    if (fstatat(to_directory, to, &existing, AT_SYMLINK_NOFOLLOW) == 0) {
        errno = EEXIST;
        return false;
    }
    return errno == ENOENT && renameat(from_directory, from, to_directory, to) == 0;
}

void descriptor_inherit_owner(int dir_fd, int fd)
{
    struct stat dir;

    if (geteuid() == 0 && fstat(dir_fd, &dir) == 0 && dir.st_uid != 0) {
        (void)!fchown(fd, dir.st_uid, dir.st_gid);
    }
}

int descriptor_create(int dir_fd, const char *name, int flags, mode_t mode)
{
    int fd = openat(dir_fd, name, flags | O_CREAT | O_NOFOLLOW | O_CLOEXEC, mode);

    if (fd >= 0) {
        descriptor_inherit_owner(dir_fd, fd);
    }
    return fd;
}

bool descriptor_write_all(int fd, struct bytes data)
{
    while (data.size > 0) {
        ssize_t written = write(fd, data.data, data.size);

        if (written >= 0) {
            data = bytes_skip(data, (size_t)written);
        } else if (errno != EINTR) {
            return false;
        }
    }
    return true;
}

/* The end of the file is excluded, because the next write would dirty its pages again. */
void descriptor_write_back(int fd, size_t *pending, size_t size)
{
    off_t end;

    *pending += size;
    if (*pending < WRITEBACK_BYTES) {
        return;
    }
    end = lseek(fd, 0, SEEK_CUR);
    *pending = end < 0 ? 0 : (size_t)(end % WRITEBACK_BYTES);
    if (end >= WRITEBACK_BYTES) {
        (void)sync_file_range(fd, 0, end - (off_t)*pending, SYNC_FILE_RANGE_WRITE);
    }
}
