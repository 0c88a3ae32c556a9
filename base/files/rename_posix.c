#define _GNU_SOURCE /* renameat2 */
#include "base/files/rename_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>

bool rename_exclusive(int from_directory, const char *from, int to_directory, const char *to)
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
