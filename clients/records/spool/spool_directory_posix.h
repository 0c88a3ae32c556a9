/* Directory-level operations of a spool: locking, and the leases of its file system.
 *
 * Each function takes an open directory. Its `path` is used only in messages. */
#pragma once

#include "clients/records/spool/spool_format.h"

/* What a file lease reveals about the writers of a file. */
enum spool_leases {
    SPOOL_LEASES_COMPLETE, /* The file system is known to be local, so it reveals all writers. */
    SPOOL_LEASES_PARTIAL, /* Any other may be shared, and a lease misses remote writers. */
    SPOOL_LEASES_USELESS, /* NFS and SMB refuse a lease even if there is no writer. */
};

/* These two classify a file system by its magic number, and by a file or directory in it. */
enum spool_leases spool_directory_leases_of(uint32_t type);
enum spool_leases spool_directory_leases(int fd);

/* Writes "cannot ACTION PATH/NAME: REASON" with the reason in errno, and returns ERR_IO. `name`
 * is "" for the directory itself. */
int spool_directory_fail(const char *path, const char *action, const char *name, struct error *err);

/* Locks the directory against other commands until `fd` and `*lock_fd` are closed. Where a lock
 * on the directory is unsupported or invisible to other hosts, `*lock_fd` is a lock file;
 * otherwise it is -1. Returns 0, ERR_DENIED if another command holds the lock, or ERR_IO if the
 * file system cannot lock. */
int spool_directory_lock(int fd, const char *path, int *lock_fd, struct error *err);
