#define _GNU_SOURCE /* program_invocation_name, syscall */
#include "connectors/common/children_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/macros.h"

enum {
    /* How many descriptors are closed one by one if the kernel lacks close_range. */
    FILES_MAX = 4096,
    TEXT_BYTES = 256, /* This is enough for the first fields of /proc/PID/stat. */
    LIST_BYTES = 8 << 10,
    DEPTH_MAX = 1024, /* The deepest process tree that is searched. */
    SEARCHES_MAX = 3,
};

/* --- descendants --- */

/* A directory entry as getdents64 returns it. readdir is not an option, because opendir
 * allocates memory. */
struct entry {
    uint64_t inode;
    int64_t offset;
    uint16_t size;
    uint8_t type;
    char name[];
};

static pid_t pid_of(const char *text)
{
    return (pid_t)strtol(text, NULL, 10);
}

/* Returns 0 for a process without a parent, and -1 for a process that no longer exists. */
static pid_t parent_of(int proc_fd, pid_t process)
{
    char text[TEXT_BYTES];
    const char *name_end;
    ssize_t size;
    int fd;

    (void)snprintf(text, sizeof(text), "%d/stat", (int)process);
    fd = openat(proc_fd, text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return -1;
    }
    size = read(fd, text, sizeof(text) - 1);
    (void)close(fd);
    text[size > 0 ? size : 0] = '\0';
    /* The line begins with "PID (NAME) STATE PARENT", and NAME may contain parentheses. */
    name_end = strrchr(text, ')');
    return name_end == NULL || strlen(name_end) < sizeof(") S ")
                   ? -1
                   : pid_of(name_end + strlen(") S "));
}

/* An ancestor may exit during the search. The process then has a new parent, so the search
 * starts again. */
static bool is_descendant(int proc_fd, pid_t process, pid_t self, pid_t *child)
{
    pid_t at = -1;

    for (int search = 0; at < 0 && search < SEARCHES_MAX; search++) {
        *child = process;
        at = parent_of(proc_fd, process);
        for (int depth = 0; at > 0 && at != self && depth < DEPTH_MAX; depth++) {
            *child = at;
            at = parent_of(proc_fd, at);
        }
    }
    return at == self;
}

static bool shows_own_namespace(int proc_fd, pid_t self)
{
    char text[TEXT_BYTES] = "";

    return readlinkat(proc_fd, "self", text, sizeof(text) - 1) > 0 && pid_of(text) == self;
}

static void visit_listed(int proc_fd, pid_t self, children_visitor *visit, void *context)
{
    char list[LIST_BYTES];
    uint16_t entry_bytes;
    long size;

    while ((size = syscall(SYS_getdents64, proc_fd, list, sizeof(list))) > 0) {
        for (const char *at = list; at < list + size; at += entry_bytes) {
            pid_t process = pid_of(at + offsetof(struct entry, name));
            pid_t child = 0;

            memcpy(&entry_bytes, at + offsetof(struct entry, size), sizeof(entry_bytes));
            if (process > 0 && is_descendant(proc_fd, process, self, &child)) {
                visit(context, process, child);
            }
        }
    }
}

bool children_visit_descendants(children_visitor *visit, void *context)
{
    int proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    pid_t self = getpid();
    bool is_usable;

    if (proc_fd < 0) {
        return false;
    }
    is_usable = shows_own_namespace(proc_fd, self);
    if (is_usable) {
        visit_listed(proc_fd, self, visit, context);
    }
    (void)close(proc_fd);
    return is_usable;
}

/* --- preparing a forked child --- */

static bool close_files_from(int first)
{
#ifdef SYS_close_range
    return syscall(SYS_close_range, first, ~0U, 0) == 0;
#else
    (void)first;
    return false;
#endif
}

void children_close_files(const int *kept, size_t count)
{
    int last = 0;

    for (size_t i = 0; i < count; i++) {
        last = MAX(kept[i], last);
    }
    if (!close_files_from(last + 1)) {
        last += FILES_MAX;
    }
    for (int fd = 0; fd <= last; fd++) {
        bool is_kept = false;

        for (size_t i = 0; i < count; i++) {
            is_kept = is_kept || kept[i] == fd;
        }
        if (!is_kept) {
            (void)close(fd);
        }
    }
}

/* The kernel stores the arguments one after the other, beginning with the program's name. */
void children_change_title(const char *title, char *const *command)
{
    char *begin = program_invocation_name;
    const char *last = command[0];
    size_t size;

    for (size_t i = 1; command[i] != NULL; i++) {
        last = command[i];
    }
    size = (size_t)(last - begin) + strlen(last);
    memset(begin, 0, size);
    (void)snprintf(begin, size, "%s", title);
    (void)prctl(PR_SET_NAME, title);
}
