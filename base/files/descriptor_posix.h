/* Operations on open files and directories: closing, renaming, ownership and writing. */
#pragma once

#include <errno.h>
#include <stdbool.h>
#include <stddef.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/bytes.h"

/* The permissions of new files and directories, before the umask is applied. */
enum {
    FILE_MODE = 0666,
    DIRECTORY_MODE = 0777,

    /* A private directory holds records that only Weft reads. Its contents keep the permissions of
     * the group, so that an administrator can prepare a directory for several accounts. */
    PRIVATE_DIRECTORY_MODE = 0700,
    PRIVATE_SUBDIRECTORY_MODE = 0770,
    PRIVATE_FILE_MODE = 0660,
};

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

/* Like renameat, but fails with EEXIST if `to` exists. Returns false and sets errno on failure.
 * On file systems without RENAME_NOREPLACE, such as NFS, the check and the rename are separate
 * steps, so the caller must be the only process that creates `to`. */
bool descriptor_rename_exclusive(
        int from_directory, const char *from, int to_directory, const char *to);

/* If the process runs as root, changes the owner of `fd` to the owner of the directory. A failure
 * is ignored, because a container may forbid the change.
 *
 * Running a program once as root must not leave files that the directory's owner cannot open. */
void descriptor_inherit_owner(int dir_fd, int fd);

/* Like openat with O_CREAT and O_NOFOLLOW, followed by descriptor_inherit_owner. */
int descriptor_create(int dir_fd, const char *name, int flags, mode_t mode);

/* Continues after a partial or interrupted write. Returns false and sets errno on failure. */
bool descriptor_write_all(int fd, struct bytes data);

/* Early writeback of a file that will be synced.
 *
 * The kernel buffers written data until fsync, so the program and the disk would otherwise take
 * turns. Starting writeback early lets them work in parallel and leaves little for fsync to do. It
 * is only a hint: it makes nothing durable, and errors are reported by fsync. */
enum {
    WRITEBACK_BYTES = 2 << 20,
};

/* Call this after appending `size` bytes to the file. `*pending` counts the bytes since writeback
 * was last started, and must initially be 0. */
void descriptor_write_back(int fd, size_t *pending, size_t size);
