#include "clients/c/batches/taken_mark_posix.h"

#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"

enum {
    LINE_BYTES = 2 * sizeof("18446744073709551615") + TAKEN_MARK_BOOT_ID_BYTES + 1,
};

void taken_mark_init(struct taken_mark *m, const char *stage)
{
    int fd = open("/proc/sys/kernel/random/boot_id", O_RDONLY | O_CLOEXEC);

    *m = (struct taken_mark){.name = ""};
    (void)snprintf(m->name, sizeof(m->name), ".%s.taken", stage);
    if (fd < 0 || read(fd, m->boot_id, TAKEN_MARK_BOOT_ID_BYTES) != TAKEN_MARK_BOOT_ID_BYTES) {
        m->boot_id[0] = '\0';
    }
    descriptor_close(&fd);
}

static void format_line(const struct taken_mark *m, const struct stat *file, uint64_t epoch,
        char line[static LINE_BYTES + 1])
{
    (void)snprintf(line, LINE_BYTES + 1, "%020" PRIu64 " %020" PRIu64 " %36s\n", epoch,
            (uint64_t)file->st_ino, m->boot_id);
}

/* A restored backup may have the inode number of the file that it replaces, but its times have then
 * been set after its contents were written. */
static bool is_original(const struct stat *file)
{
    return file->st_mtim.tv_sec == file->st_ctim.tv_sec &&
           file->st_mtim.tv_nsec == file->st_ctim.tv_nsec;
}

/* Returns false if there is no valid mark. */
static bool read_mark(const struct taken_mark *m, int directory_fd, uint64_t *epoch)
{
    int fd = openat(directory_fd, m->name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    char found[LINE_BYTES + 1] = "";
    char expected[LINE_BYTES + 1];
    struct stat file;
    bool is_read = fd >= 0 && read(fd, found, LINE_BYTES) == LINE_BYTES && fstat(fd, &file) == 0;

    descriptor_close(&fd);
    if (!is_read || m->boot_id[0] == '\0' || !is_original(&file)) {
        return false;
    }
    *epoch = strtoull(found, NULL, 10);
    format_line(m, &file, *epoch, expected);
    return strcmp(found, expected) == 0;
}

/* If a batch above the mark has been removed, then some reader has not kept the mark up to date. */
static bool is_current(const struct batch_files *files, uint64_t mark)
{
    struct commit_file removed;

    return epoch_marker_read(files->fd, bytes_text(files->stage), EPOCH_MARKER_REMOVED, &removed) &&
           removed.epoch <= mark;
}

int taken_mark_accept(const struct taken_mark *m, const struct batch_files *files, uint64_t after,
        uint64_t oldest, struct error *err)
{
    uint64_t mark;

    if (!read_mark(m, files->fd, &mark) || !is_current(files, mark)) {
        /* The file may belong to another user, or be valid for another machine that shares it. */
        taken_mark_remove(m, files->fd);
    } else if (after <= mark) {
        return 0;
    } else if (oldest <= after) {
        return error_set(err, ERR_INVALID,
                "the program's stored number is %" PRIu64
                ", but its directory has handed out no batch after %" PRIu64
                ", so the waiting batches are kept; each reader needs its own stored number; to "
                "drop the batches up to %" PRIu64 " instead, delete %.150s/%s",
                after, mark, after, files->path, m->name);
    }
    taken_mark_write(m, files->fd, after);
    return 0;
}

void taken_mark_write(const struct taken_mark *m, int directory_fd, uint64_t epoch)
{
    int fd = openat(directory_fd, m->name, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    char line[LINE_BYTES + 1];
    struct stat file;
    bool is_written = false;

    if (fd < 0) {
        taken_mark_remove(m, directory_fd);
        fd = descriptor_create(directory_fd, m->name, O_WRONLY | O_EXCL, PRIVATE_FILE_MODE);
    }
    if (fd >= 0 && fstat(fd, &file) == 0) {
        format_line(m, &file, epoch, line);
        is_written = descriptor_write_all(fd, bytes_of(line, LINE_BYTES));
    }
    if (fd < 0 || close(fd) != 0 || !is_written) {
        taken_mark_remove(m, directory_fd);
    }
}

void taken_mark_remove(const struct taken_mark *m, int directory_fd)
{
    (void)unlinkat(directory_fd, m->name, 0);
}
