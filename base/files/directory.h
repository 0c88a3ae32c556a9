/* A table of file system operations, through which a core reaches the files of one directory.
 *
 * Recovery reads a directory and decides each step by the result of the previous one, so it is
 * easier to follow as ordinary calls than as a queue of actions. The product passes the table of
 * directory_posix.h. Tests pass a simulated disk, which can lose power between any two calls.
 *
 *     if (d->ops->rename(d, "new", "current") != 0 || d->ops->sync(d, ".") != 0) {
 *         return directory_fail(d, "replace", "current", err);
 *     }
 *
 * A name is a path relative to the directory, such as "a", "out/a", or "." for the directory
 * itself. A change of a file's contents is durable only after that file is synced. A change of a
 * name is durable only after the directory that contains the name is synced. A rename is atomic.
 *
 * Each operation returns 0, ERR_NOT_FOUND if the file or its directory does not exist, ERR_DENIED
 * if a permission is missing, DIRECTORY_EXISTS where that is stated, or ERR_IO. A failure also sets
 * `error`, so only one thread at a time may use a struct directory. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    DIRECTORY_NAME_BYTES = 256, /* The longest name of an entry, including its NUL. */
    DIRECTORY_EXISTS = -100, /* An error code that differs from all codes in base/error.h. */
};

struct file_status {
    uint64_t size;
    uint64_t modified_ns; /* When the contents last changed, by the file system's clock. */
    uint64_t changed_ns; /* When the file was last modified or renamed, by the same clock. */
    bool is_regular;
};

struct directory;

struct directory_ops {
    /* Calls `visit` for each entry of the directory `name` except "." and "..", in any order.
     * `visit` must not change that directory. */
    int (*list)(struct directory *d, const char *name,
            void (*visit)(void *context, const char *entry), void *context);
    /* `stat` describes the target of a symbolic link, and `lstat` describes the link itself. */
    int (*stat)(struct directory *d, const char *name, struct file_status *status);
    int (*lstat)(struct directory *d, const char *name, struct file_status *status);
    /* Reads the first `capacity` bytes of a file, or all of a shorter file. */
    int (*read)(struct directory *d, const char *name, void *buffer, size_t capacity, size_t *size);

    /* Creates an empty file. An existing file is left unchanged, which is not an error. */
    int (*create)(struct directory *d, const char *name);
    /* Creates a file or replaces its contents. This is not atomic. */
    int (*write)(struct directory *d, const char *name, struct bytes contents);
    /* Returns DIRECTORY_EXISTS if the name is in use. */
    int (*make_directory)(struct directory *d, const char *name);
    /* If `to` exists, `rename` replaces it, and `rename_exclusive` returns DIRECTORY_EXISTS. */
    int (*rename)(struct directory *d, const char *from, const char *to);
    int (*rename_exclusive)(struct directory *d, const char *from, const char *to);
    int (*remove)(struct directory *d, const char *name);
    /* Makes the contents of a file, or the names in a directory, durable. Returns ERR_INVALID for
     * a file whose file system is read-only or cannot sync. */
    int (*sync)(struct directory *d, const char *name);
};

struct directory {
    const struct directory_ops *ops;
    const char *path; /* The directory's name in messages; borrowed. */
    int fd; /* The open directory of the POSIX implementation. */
    bool is_private; /* The POSIX implementation gives others no access to new entries. */
    void *context; /* The state of any other implementation. */
    int error; /* The errno value of the latest operation that failed. */
};

/* True if the size and the modification time show no change of a file's contents. */
static inline bool directory_is_unmodified(struct file_status before, struct file_status after)
{
    return before.size == after.size && before.modified_ns == after.modified_ns;
}

/* Writes "cannot ACTION PATH/NAME: REASON" about the latest failure, and returns ERR_IO. */
int directory_fail(
        const struct directory *d, const char *action, const char *name, struct error *err);
