#include "clients/records/spool/spool_directory_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

enum {
    FILE_MODE = 0666,
};

static const char LOCK_FILE[] = SPOOL_SOURCE_FILE ".lock";

/* statfs(2) lists most of these magic numbers. Older kernel headers do not define all of them. */
enum spool_leases spool_directory_leases_of(uint32_t type)
{
    switch (type) {
    case 0x0000EF53: /* ext2, ext3 and ext4 */
    case 0x58465342: /* XFS */
    case 0x9123683E: /* Btrfs */
    case 0x2FC12FC1: /* ZFS */
    case 0xCA451A4E: /* bcachefs */
    case 0xF2F52010: /* F2FS */
    case 0x3153464A: /* JFS */
    case 0x24051905: /* UBIFS */
    case 0x00004D44: /* FAT */
    case 0x2011BAB0: /* exFAT */
    case 0x01021994: /* tmpfs */
    case 0x858458F6: /* ramfs */
    case 0x794C7630: /* overlayfs */
        return SPOOL_LEASES_COMPLETE;
    case 0x00006969: /* NFS */
    case 0x0000517B: /* SMB */
    case 0xFE534D42: /* SMB2 */
    case 0xFF534D42: /* CIFS */
        return SPOOL_LEASES_USELESS;
    default:
        return SPOOL_LEASES_PARTIAL;
    }
}

enum spool_leases spool_directory_leases(int fd)
{
    struct statfs system;

    return fstatfs(fd, &system) == 0 ? spool_directory_leases_of((uint32_t)system.f_type)
                                     : SPOOL_LEASES_PARTIAL;
}

int spool_directory_fail(const char *path, const char *action, const char *name, struct error *err)
{
    return error_set(err, ERR_IO, "cannot %s %.300s%s%s: %s", action, path,
            *name == '\0' ? "" : "/", name, strerror(errno));
}

static int lock(int fd, const char *path, struct error *err)
{
    if (flock(fd, LOCK_EX | LOCK_NB) == 0) {
        return 0;
    }
    return errno == EWOULDBLOCK
                   ? error_set(err, ERR_DENIED,
                             "another command is already sending the files of %.300s", path)
                   : spool_directory_fail(path, "lock", "", err);
}

int spool_directory_lock(int fd, const char *path, int *lock_fd, struct error *err)
{
    int rc = lock(fd, path, err);

    *lock_fd = -1;
    if (rc == ERR_DENIED || (rc == 0 && spool_directory_leases(fd) == SPOOL_LEASES_COMPLETE)) {
        return rc;
    }
    /* NFS grants an exclusive lock only on a file that is open for writing. */
    *lock_fd = openat(fd, LOCK_FILE, O_RDWR | O_CREAT | O_CLOEXEC, FILE_MODE);
    return *lock_fd < 0 ? spool_directory_fail(path, "create", LOCK_FILE, err)
                        : lock(*lock_fd, path, err);
}
