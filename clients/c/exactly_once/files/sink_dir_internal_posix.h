/* What sink_dir_files_posix.c uses of sink_dir_posix.c. */
#pragma once

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/sink_dir_posix.h"

enum {
    /* How often an operation is tried while other processes remove what it needs. */
    ATTEMPTS_MAX = 16,
    ATTRIBUTE_BYTES = sizeof(SINK_DIR_ATTRIBUTE) + SHUFFLE_STAGE_MAX,
};

/* True for the output of `weft recv`, whose unfinished files are kept in a subdirectory. */
static inline bool is_output(const struct sink_dir *dir)
{
    return dir->suffix != NULL;
}

static inline mode_t file_mode(const struct sink_dir *dir)
{
    return is_output(dir) ? FILE_MODE : PRIVATE_FILE_MODE;
}

/* Returns the directory that holds the unfinished files and the markers. */
static inline int work_directory(const struct sink_dir *dir)
{
    return is_output(dir) ? dir->hidden_fd : dir->fd;
}

/* NFS reports a file or directory that another host has removed as ESTALE. */
static inline bool is_missing(int reason)
{
    return reason == ENOENT || reason == ESTALE;
}

static inline bool contains_file(int parent, const struct sink_file *file)
{
    return descriptor_has_name(file->fd, parent, file->name, AT_SYMLINK_NOFOLLOW);
}

/* Some file systems, such as CIFS, cannot sync a directory and return EINVAL. */
static inline int sync_directory(int fd)
{
    return fsync(fd) != 0 && errno != EINVAL ? -1 : 0;
}

/* Opens the subdirectory again, and creates it if it is missing. */
int sink_dir_open_hidden(struct sink_dir *dir, struct error *err);

/* Closes the directory and its subdirectory, but leaves the tracked files open. */
void sink_dir_close_directories(struct sink_dir *dir);

/* Opens and locks a file, which must be closed. Returns enum sink_lock, or ERR_IO. */
int sink_dir_open_locked(const struct sink_dir *dir, struct sink_file *file, const char *name,
        int flags, bool waits, struct error *err);

/* Returns the name of the extended attribute that stores the marker of the latest commit. */
const char *sink_dir_name_attribute(const struct sink_dir *dir, char name[static ATTRIBUTE_BYTES]);

/* Reads that attribute. Returns false if there is none. */
bool sink_dir_read_attribute(const struct sink_dir *dir, struct commit_file *marker);

/* Recreates the lock and the markers of a acquired partition in a replaced subdirectory. */
int sink_dir_restore_partition(struct sink_dir *dir, struct error *err);
