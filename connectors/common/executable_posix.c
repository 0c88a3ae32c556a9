#include "connectors/common/executable_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <link.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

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

/* --- interpreters ---
 *
 * Finds the file that the kernel needs to start a program: the interpreter in the #! line of a
 * script, or the dynamic loader in the PT_INTERP header of an ELF executable. */

enum interpreter_kind {
    INTERPRETER_UNKNOWN, /* The program needs none, cannot be read, or has another format. */
    INTERPRETER_OF_SCRIPT,
    INTERPRETER_LOADER,
};

static bool read_at(int fd, void *data, size_t size, size_t offset)
{
    return pread(fd, data, size, (off_t)offset) == (ssize_t)size;
}

static bool read_interpreter(int fd, char path[static PATH_MAX])
{
    char line[FIRST_LINE_BYTES + 1] = "";
    const char *name = line + 2;

    if (pread(fd, line, FIRST_LINE_BYTES, 0) < 2 || strncmp(line, "#!", 2) != 0) {
        return false;
    }
    name += strspn(name, " \t");
    return snprintf(path, PATH_MAX, "%.*s", (int)strcspn(name, " \t\n"), name) > 0;
}

/* Understands only executables with the word size and byte order of this machine. */
static bool read_loader(int fd, char path[static PATH_MAX])
{
    ElfW(Ehdr) file;
    ElfW(Phdr) segment;

    if (!read_at(fd, &file, sizeof(file), 0) || memcmp(file.e_ident, ELFMAG, SELFMAG) != 0 ||
            file.e_phentsize != sizeof(segment)) {
        return false;
    }
    for (size_t i = 0; i < file.e_phnum; i++) {
        if (!read_at(fd, &segment, sizeof(segment), file.e_phoff + i * sizeof(segment))) {
            return false;
        }
        if (segment.p_type == PT_INTERP && segment.p_filesz < PATH_MAX) {
            path[segment.p_filesz] = '\0';
            return read_at(fd, path, segment.p_filesz, segment.p_offset);
        }
    }
    return false;
}

/* Stores the file's name in `path`, unless the result is INTERPRETER_UNKNOWN. */
static enum interpreter_kind find_interpreter(const char *program, char path[static PATH_MAX])
{
    enum interpreter_kind kind = INTERPRETER_UNKNOWN;
    int fd = open(program, O_RDONLY | O_NONBLOCK | O_CLOEXEC);

    if (fd < 0) {
        return kind;
    }
    if (read_interpreter(fd, path)) {
        kind = INTERPRETER_OF_SCRIPT;
    } else if (read_loader(fd, path)) {
        kind = INTERPRETER_LOADER;
    }
    (void)close(fd);
    return kind;
}

static int explain_interpreter(const char *program, int code, struct error *err)
{
    char needed[PATH_MAX];
    enum interpreter_kind kind = find_interpreter(program, needed);

    if (kind == INTERPRETER_UNKNOWN || check_file(needed) != ENOENT) {
        return error_set(
                err, code, "the file exists, but a loader or interpreter that it needs does not");
    }
    if (kind == INTERPRETER_LOADER) {
        return error_set(err, code,
                "the file exists, but its loader %s does not; build the program for this system, "
                "or link it statically",
                needed);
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
