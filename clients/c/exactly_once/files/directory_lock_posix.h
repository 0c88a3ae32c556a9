/* An exclusive lock on a directory that also works between machines.
 *
 * NFS shares a lock on a file between its clients, but not a lock on a directory. The lock is
 * therefore an flock on the empty file `.lock`. Releases up to 0.4 lock the directory itself, so
 * the holder takes that lock as well.
 *
 * The holder may remove the file as its last action, so a process that has locked the file checks
 * that it still has its name. NFS may answer that check from a cache, so only a directory that was
 * never used should lose the file. */
#pragma once

#define DIRECTORY_LOCK_FILE ".lock"

/* Tries to lock the directory `dir_fd`, without waiting. The lock file is in `parent_fd`, which is
 * either `dir_fd` or a subdirectory. `*lock_fd` must be -1 or the result of an earlier call, whose
 * lock is replaced if the file has changed. Returns 0, or else -1 with errno and no lock held.
 * EWOULDBLOCK means that another process holds the lock.
 *
 * Closing both `dir_fd` and `*lock_fd` releases the lock. */
int directory_lock(int dir_fd, int parent_fd, int *lock_fd);

/* Releases the lock, and leaves `dir_fd` open. Preserves errno. A forked child must close its
 * descriptors instead, because this function would release the lock of its parent too. */
void directory_unlock(int dir_fd, int *lock_fd);
