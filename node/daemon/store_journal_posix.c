#define _GNU_SOURCE /* O_DIRECT */
#include "node/daemon/store_journal_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/macros.h"

#define TEMPORARY STORE_COMMITS ".new"

enum {
    PAGE_BYTES = 4096,
};

static bool write_at(int fd, struct bytes data, size_t offset)
{
    errno = ENOSPC; /* A short write does not set errno. */
    return pwrite(fd, data.data, data.size, (off_t)offset) == (ssize_t)data.size;
}

/* Larger writes would make the kernel cache the file in larger units, all of which count as
 * written when an entry passes through the cache. */
static bool write_zeros(int fd, size_t from, size_t to)
{
    static const uint8_t zeros[PAGE_BYTES];

    while (from < to) {
        size_t size = MIN(PAGE_BYTES - from % PAGE_BYTES, to - from);

        if (!write_at(fd, bytes_of(zeros, size), from)) {
            return false;
        }
        from += size;
    }
    return true;
}

static bool begin_file(struct store_journal *j, int dir_fd, const struct commit_write *write)
{
    store_journal_close(j);
    /* A file that a crash has left is not reused, because a backup may have a link to it. */
    if (unlinkat(dir_fd, TEMPORARY, 0) != 0 && errno != ENOENT) {
        return false;
    }
    j->fd = openat(dir_fd, TEMPORARY, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    j->is_open = j->fd >= 0;
    if (!j->is_open) {
        return false;
    }
    descriptor_inherit_owner(dir_fd, j->fd);
    if (!write_at(j->fd, write->data, 0) ||
            !write_zeros(j->fd, write->data.size, write->file_bytes) || fdatasync(j->fd) != 0 ||
            renameat(dir_fd, TEMPORARY, dir_fd, STORE_COMMITS) != 0) {
        int reason = errno;

        (void)unlinkat(dir_fd, TEMPORARY, 0); /* It must not keep a full disk full. */
        errno = reason;
        return false;
    }
    (void)fcntl(j->fd, F_SETFL, O_DIRECT); /* Not all file systems support it. */
    return fsync(dir_fd) == 0;
}

/* A direct write needs aligned memory. It fails with EINVAL if the disk has larger sectors than
 * the journal, in which case this file uses the page cache from then on. */
static bool write_entry(int fd, const struct commit_write *write)
{
    void *aligned = NULL;
    bool ok;

    errno = posix_memalign(&aligned, PAGE_BYTES, write->data.size);
    if (errno != 0) {
        return false;
    }
    memcpy(aligned, write->data.data, write->data.size);
    ok = write_at(fd, bytes_of(aligned, write->data.size), write->offset) ||
         (errno == EINVAL && fcntl(fd, F_SETFL, 0) == 0 &&
                 write_at(fd, write->data, write->offset));
    free(aligned);
    return ok;
}

/* An entry in a file that was deleted, renamed or replaced would not survive a restart. The link
 * count cannot show that, because some FUSE file systems do not even lower it for a deletion. */
static bool has_name(int dir_fd, int fd)
{
    errno = ENOENT;
    return descriptor_has_name(fd, dir_fd, STORE_COMMITS, 0);
}

bool store_journal_write(struct store_journal *j, int dir_fd, const struct commit_write *write)
{
    bool ok;
    int reason;

    assert(write->offset == 0 || j->is_open);
    ok = write->offset == 0
                 ? begin_file(j, dir_fd, write)
                 : write_entry(j->fd, write) && fdatasync(j->fd) == 0 && has_name(dir_fd, j->fd);
    reason = errno;
    if (!ok) {
        store_journal_close(j);
    }
    errno = reason;
    return ok;
}

void store_journal_close(struct store_journal *j)
{
    if (j->is_open) {
        (void)close(j->fd);
    }
    j->is_open = false;
}
