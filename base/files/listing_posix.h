/* An iterator over the names in a directory, except "." and "..". An error ends the iteration, and
 * is reported when the listing is closed. */
#pragma once

#include <dirent.h>
#include <fcntl.h>
#include <string.h>

#include "base/files/descriptor_posix.h"

struct listing {
    int fd; /* The descriptor from which the listing was opened; borrowed. */
    DIR *stream; /* NULL if the listing could not be opened. */
    int error; /* The value of errno, or 0. */
    const char *name; /* The current entry, which is valid until the next call. */
    unsigned char type; /* The d_type of that entry. */
};

/* Lists the directory `name` in `parent`. */
static inline struct listing listing_open_at(int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct listing l = {.fd = parent, .stream = fd < 0 ? NULL : fdopendir(fd)};

    if (l.stream == NULL) {
        l.error = errno;
        descriptor_close(&fd);
    }
    return l;
}

/* Unlike dup(), reopening yields a descriptor with its own read position. */
static inline struct listing listing_open(int fd)
{
    return listing_open_at(fd, ".");
}

/* Advances to the next entry, or returns false if there is none. */
static inline bool listing_next(struct listing *l)
{
    const struct dirent *entry;

    if (l->stream == NULL || l->error != 0) {
        return false;
    }
    do {
        errno = 0;
        entry = readdir(l->stream);
    } while (
            entry != NULL && (strcmp(entry->d_name, ".") == 0 || strcmp(entry->d_name, "..") == 0));
    if (entry == NULL) {
        l->error = errno;
        return false;
    }
    l->name = entry->d_name;
    l->type = entry->d_type;
    return true;
}

/* True if the directory had been removed, as happens to the empty subdirectory of an output
 * directory. NFS reports that as ESTALE. */
static inline bool listing_was_removed(const struct listing *l)
{
    return l->stream == NULL && (l->error == ENOENT || l->error == ESTALE);
}

/* Returns false, and sets errno, if the listing has failed. */
static inline bool listing_close(struct listing *l)
{
    if (l->stream != NULL) {
        (void)closedir(l->stream);
    }
    if (l->error != 0) {
        errno = l->error;
    }
    return l->error == 0;
}
