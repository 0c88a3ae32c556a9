/* An iterator over the names in an open directory. An error ends the iteration, and is reported
 * when the listing is closed. */
#pragma once

#include "base/files/descriptor_posix.h"

struct listing {
    int fd; /* The directory; borrowed. */
    DIR *stream; /* NULL if the listing could not be opened. */
    int error; /* The value of errno, or 0. */
    const char *name; /* The current entry, which is valid until the next call. */
};

static inline struct listing listing_open(int fd)
{
    DIR *stream = descriptor_list(fd);

    return (struct listing){.fd = fd, .stream = stream, .error = stream == NULL ? errno : 0};
}

/* Advances to the next entry, or returns false if there is none. */
static inline bool listing_next(struct listing *l)
{
    const struct dirent *entry;

    if (l->error != 0) {
        return false;
    }
    errno = 0;
    entry = readdir(l->stream);
    if (entry == NULL) {
        l->error = errno;
        return false;
    }
    l->name = entry->d_name;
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
