#include "base/files/directory_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/listing_posix.h"

int directory_posix_error(struct directory *d)
{
    d->error = errno;
    /* NFS reports ESTALE for a file or directory that another host has removed. */
    if (errno == ENOENT || errno == ESTALE) {
        return ERR_NOT_FOUND;
    }
    return errno == EEXIST ? DIRECTORY_EXISTS : errno == EACCES ? ERR_DENIED : ERR_IO;
}

static int result(struct directory *d, bool is_success)
{
    return is_success ? 0 : directory_posix_error(d);
}

static int open_file(const struct directory *d, const char *name, int flags)
{
    if (d->is_private && (flags & O_CREAT) != 0) {
        return descriptor_create(d->fd, name, flags, PRIVATE_FILE_MODE);
    }
    return openat(d->fd, name, flags | O_CLOEXEC, FILE_MODE);
}

/* --- reading --- */

static int list(struct directory *d, const char *name,
        void (*visit)(void *context, const char *entry), void *context)
{
    struct listing entries = listing_open_at(d->fd, name);

    while (listing_next(&entries)) {
        visit(context, entries.name);
    }
    return result(d, listing_close(&entries));
}

static uint64_t nanoseconds(struct timespec time)
{
    return (uint64_t)time.tv_sec * 1000000000 + (uint64_t)time.tv_nsec;
}

struct file_status directory_posix_status(const struct stat *file)
{
    return (struct file_status){.size = (uint64_t)file->st_size,
            .modified_ns = nanoseconds(file->st_mtim),
            .changed_ns = nanoseconds(file->st_ctim),
            .is_regular = S_ISREG(file->st_mode)};
}

static int stat_with(struct directory *d, const char *name, int flags, struct file_status *status)
{
    struct stat file;

    if (fstatat(d->fd, name, &file, flags) != 0) {
        return directory_posix_error(d);
    }
    *status = directory_posix_status(&file);
    return 0;
}

static int stat_target(struct directory *d, const char *name, struct file_status *status)
{
    return stat_with(d, name, 0, status);
}

static int stat_link(struct directory *d, const char *name, struct file_status *status)
{
    return stat_with(d, name, AT_SYMLINK_NOFOLLOW, status);
}

static int read_file(
        struct directory *d, const char *name, void *buffer, size_t capacity, size_t *size)
{
    int fd = open_file(d, name, O_RDONLY);
    ssize_t count = fd < 0 ? -1 : 1;

    *size = 0;
    while (count > 0 && *size < capacity) {
        count = read(fd, (char *)buffer + *size, capacity - *size);
        *size += count > 0 ? (size_t)count : 0;
    }
    descriptor_close(&fd);
    return result(d, count >= 0);
}

/* --- changing --- */

/* An existing file may belong to another user, so it is not opened for writing. */
static int create(struct directory *d, const char *name)
{
    int fd = open_file(d, name, O_RDONLY | O_CREAT);

    return result(d, fd >= 0 && close(fd) == 0);
}

static int write_file(struct directory *d, const char *name, struct bytes contents)
{
    int fd = open_file(d, name, O_WRONLY | O_CREAT | O_TRUNC);

    if (fd >= 0 && !descriptor_write_all(fd, contents)) {
        descriptor_close(&fd);
    }
    return result(d, fd >= 0 && close(fd) == 0);
}

static int make_directory(struct directory *d, const char *name)
{
    mode_t mode = d->is_private ? PRIVATE_SUBDIRECTORY_MODE : DIRECTORY_MODE;

    return result(d, mkdirat(d->fd, name, mode) == 0);
}

static int rename_replacing(struct directory *d, const char *from, const char *to)
{
    return result(d, renameat(d->fd, from, d->fd, to) == 0);
}

static int rename_unless_used(struct directory *d, const char *from, const char *to)
{
    return result(d, descriptor_rename_exclusive(d->fd, from, d->fd, to));
}

static int remove_file(struct directory *d, const char *name)
{
    return result(d, unlinkat(d->fd, name, 0) == 0);
}

static int sync_file(struct directory *d, const char *name)
{
    int fd;
    int rc;

    if (strcmp(name, ".") == 0) {
        return result(d, fsync(d->fd) == 0);
    }
    fd = open_file(d, name, O_RDONLY | O_NONBLOCK | O_NOCTTY);
    rc = result(d, fd >= 0 && fsync(fd) == 0);
    descriptor_close(&fd);
    return rc != 0 && (d->error == EINVAL || d->error == EROFS) ? ERR_INVALID : rc;
}

struct directory directory_posix(int fd, const char *path)
{
    static const struct directory_ops OPS = {
            .list = list,
            .stat = stat_target,
            .lstat = stat_link,
            .read = read_file,
            .create = create,
            .write = write_file,
            .make_directory = make_directory,
            .rename = rename_replacing,
            .rename_exclusive = rename_unless_used,
            .remove = remove_file,
            .sync = sync_file,
    };

    return (struct directory){.ops = &OPS, .path = path, .fd = fd};
}
