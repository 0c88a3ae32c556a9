#include "cli/common/executable_posix.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Returns 0 if the file can be executed, and otherwise the errno that starting it would give. */
static int check_file(const char *path)
{
    struct stat file;

    if (stat(path, &file) != 0 || access(path, X_OK) != 0) {
        return errno;
    }
    return S_ISDIR(file.st_mode) ? EISDIR : 0;
}

/* Searches as posix_spawnp does. An empty entry is the working directory. */
static int check_in_path(const char *name, const char *directories)
{
    char path[PATH_MAX];
    int reason = ENOENT;

    for (const char *at = directories; reason != 0; at++) {
        int size = (int)strcspn(at, ":");
        int found;

        (void)snprintf(path, sizeof(path), "%.*s%s%s", size, at, size == 0 ? "" : "/", name);
        found = check_file(path);
        reason = found == 0 || found == EACCES ? found : reason;
        at += size;
        if (*at == '\0') {
            break;
        }
    }
    return reason;
}

int executable_check(const char *name, struct error *err)
{
    const char *directories = getenv("PATH");
    int reason = strchr(name, '/') != NULL ? check_file(name)
                 : directories != NULL     ? check_in_path(name, directories)
                                           : 0;

    if (reason == 0) {
        return 0;
    }
    if (reason == ENOENT && check_file(name) == 0) {
        return error_set(err, ERR_NOT_FOUND,
                "cannot start %s: it is not in PATH; write ./%s for the file in this directory",
                name, name);
    }
    return error_set(err, reason == ENOENT ? ERR_NOT_FOUND : ERR_DENIED, "cannot start %s: %s",
            name, strerror(reason));
}
