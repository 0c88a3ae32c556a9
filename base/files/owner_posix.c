#include "base/files/owner_posix.h"

#include <sys/stat.h>
#include <unistd.h>

void owner_give(int dir_fd, int fd)
{
    struct stat dir;

    if (geteuid() == 0 && fstat(dir_fd, &dir) == 0 && dir.st_uid != 0) {
        (void)!fchown(fd, dir.st_uid, dir.st_gid);
    }
}
