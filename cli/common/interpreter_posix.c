#include "cli/common/interpreter_posix.h"

#include <fcntl.h>
#include <link.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum {
    FIRST_LINE_BYTES = 256, /* Linux reads no more of a script than this. */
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

enum interpreter_kind interpreter_find(const char *program, char path[static PATH_MAX])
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
