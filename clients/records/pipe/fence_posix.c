#include "clients/records/pipe/fence_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/files/entries_posix.h"
#include "base/keyring.h"

enum {
    FILE_MODE = 0666,
    TOKEN_BYTES = 16,
};

static const char OWNER[] = ".owner";
static const char OUTPUT[] = "output";

/* Pipes of release 0.4 and earlier use the stem without a token. */
static bool has_stem(const char *name, const char *stem)
{
    size_t size = strlen(stem);

    return strncmp(name, stem, size) == 0 &&
           (name[size] == '\0' ||
                   (name[size] == '-' && strlen(name + size + 1) == TOKEN_BYTES &&
                           strspn(name + size + 1, "0123456789abcdef") == TOKEN_BYTES));
}

/* Renames the files of earlier pipes to `own`. Returns false and sets errno on failure. */
static bool take_over(const struct fence *f, const char *stem, const char *own)
{
    DIR *list = entries_open(f->fd);
    const struct dirent *entry;
    int reason;

    if (list == NULL) {
        return false;
    }
    while ((errno = 0, entry = readdir(list)) != NULL &&
            (!has_stem(entry->d_name, stem) || renameat(f->fd, entry->d_name, f->fd, own) == 0 ||
                    errno == ENOENT)) {
    }
    reason = errno;
    (void)closedir(list);
    errno = reason;
    return reason == 0;
}

/* Unlike stat, open makes an NFS client ask the server. */
static bool open_owner(const struct fence *f, int flags)
{
    int fd = openat(f->fd, f->owner, O_RDONLY | O_CLOEXEC | flags, FILE_MODE);

    return fd >= 0 && close(fd) == 0;
}

int fence_raise(struct fence *f, const char *path, int fd, struct error *err)
{
    uint64_t token;

    keyring_random(&token, sizeof(token));
    *f = (struct fence){.path = path, .fd = fd};
    (void)snprintf(f->owner, sizeof(f->owner), "%s-%016" PRIx64, OWNER, token);
    (void)snprintf(f->output, sizeof(f->output), "%s-%016" PRIx64, OUTPUT, token);
    /* The previous marker may belong to another user, who need not have made it readable. */
    if (take_over(f, OWNER, f->owner) && (open_owner(f, O_CREAT) || errno == EACCES) &&
            take_over(f, OUTPUT, f->output)) {
        return 0;
    }
    return error_set(err, ERR_IO, "cannot take over %.300s: %s", path, strerror(errno));
}

/* A pipe of release 0.4 or earlier leaves the marker alone, so only its lock reveals it. */
int fence_check(const struct fence *f, struct error *err)
{
    if (open_owner(f, 0) || errno == EACCES) {
        if (flock(f->fd, LOCK_EX | LOCK_NB) == 0 || errno != EWOULDBLOCK) {
            return 0;
        }
    } else if (errno != ENOENT && errno != ESTALE) {
        return error_set(
                err, ERR_IO, "cannot open %.300s/%s: %s", f->path, f->owner, strerror(errno));
    }
    return error_set(err, ERR_DENIED,
            "another pipe has taken over %.300s, or the directory was emptied; this pipe stops "
            "without changing it, and can be started again",
            f->path);
}
