#include "connectors/common/executable_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"

enum {
    FIRST_LINE_BYTES = 256, /* Linux reads no more of a script than this. */
};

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
static int check_in_path(const char *name, const char *directories, char path[static PATH_MAX])
{
    int reason = ENOENT;

    for (const char *at = directories; reason != 0; at++) {
        int size = (int)strcspn(at, ":");
        int found;

        (void)snprintf(path, PATH_MAX, "%.*s%s%s", size, at, size == 0 ? "" : "/", name);
        found = check_file(path);
        reason = found == 0 || found == EACCES ? found : reason;
        at += size;
        if (*at == '\0') {
            break;
        }
    }
    return reason;
}

/* Returns the same as check_file, and stores the program's file in `path`. Without $PATH, the
 * search is left to the C library, so the result is 0 and `path` is empty. */
static int find_program(const char *name, char path[static PATH_MAX])
{
    const char *directories = getenv("PATH");

    if (strchr(name, '/') != NULL) {
        (void)snprintf(path, PATH_MAX, "%s", name);
        return check_file(name);
    }
    path[0] = '\0';
    return directories == NULL ? 0 : check_in_path(name, directories, path);
}

int executable_check(const char *name, struct error *err)
{
    char path[PATH_MAX];
    int reason = find_program(name, path);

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

/* Stores the interpreter in the #! line of a script. Returns false for any other file. */
static bool read_interpreter(const char *program, char path[static PATH_MAX])
{
    char line[FIRST_LINE_BYTES + 1] = "";
    const char *name = line + 2;
    int fd = open(program, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    bool is_script = fd >= 0 && read(fd, line, FIRST_LINE_BYTES) > 2 && strncmp(line, "#!", 2) == 0;

    descriptor_close(&fd);
    name += strspn(name, " \t");
    return is_script && snprintf(path, PATH_MAX, "%.*s", (int)strcspn(name, " \t\n"), name) > 0;
}

static int explain_interpreter(const char *program, int code, struct error *err)
{
    char needed[PATH_MAX];

    if (!read_interpreter(program, needed) || check_file(needed) != ENOENT) {
        return error_set(err, code,
                "the file exists, but a loader or interpreter that it needs does not; build the "
                "program for this system, or link it statically");
    }
    if (strchr(needed, '\r') != NULL) {
        return error_set(err, code,
                "the name of its interpreter ends with a carriage return; convert the script to "
                "Unix line endings");
    }
    return error_set(err, code,
            "the file exists, but its interpreter %s does not; install it, or change the script's "
            "first line",
            needed);
}

int executable_explain(const char *name, int reason, int code, struct error *err)
{
    char path[PATH_MAX];

    if (reason != ENOENT || find_program(name, path) != 0 || path[0] == '\0') {
        return error_set(err, code, "cannot start %s: %s", name, strerror(reason));
    }
    return error_prefix(err, explain_interpreter(path, code, err), "cannot start %s: ", name);
}
