/* An exclusive lock on a directory that also works between machines.
 *
 * NFS shares a lock on a file between its clients, but not a lock on a directory. The lock is
 * therefore an flock on the empty file `.lock`.
 *
 * The holder may remove the file as its last action, so a process that has locked the file checks
 * that it still has its name. NFS may answer that check from a cache, so only a directory that was
 * never used should lose the file.
 *
 * If the user deletes the file, its holder locks a new one before it releases the old one. A
 * waiting process keeps the old file open until then, so that it cannot overtake the holder. */
#pragma once

#include <sys/types.h>

#define DIRECTORY_LOCK_FILE ".lock"

/* Tries to lock the file in the directory `parent_fd`, without waiting. `*lock_fd` must be -1 or
 * the result of an earlier call. Returns 0, or else -1 with errno and no lock held. EWOULDBLOCK
 * means that another process holds the lock.
 *
 * A new lock file gets the permissions `mode`. The caller must close `*lock_fd` even after a
 * failure. Closing it releases the lock. */
int directory_lock(int parent_fd, mode_t mode, int *lock_fd);

/* Releases the lock, closes the file, and preserves errno. A forked child must close its descriptor
 * instead, because this function would release the lock of its parent too. */
void directory_unlock(int *lock_fd);
