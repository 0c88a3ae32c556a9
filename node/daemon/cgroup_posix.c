#include "node/daemon/cgroup_posix.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"
#include "base/macros.h"
#include "conf/text.h"

/* The files in which a group may state a limit, and the text that precedes the number. */
static const struct limit_file {
    const char *name;
    const char *label;
    bool is_hard; /* The kernel kills a process at this limit, instead of throttling it. */
} limit_files[] = {
        {"memory.max", "", true},
        {"memory.high", "", false},
        {"memory.limit_in_bytes", "", true},
        /* This covers groups outside a container. */
        {"memory.stat", "hierarchical_memory_limit ", true},
};

/* Returns NULL if the file cannot be opened. */
static FILE *open_in(const char *directory, const char *name)
{
    char path[PATH_MAX];

    if (snprintf(path, sizeof(path), "%s/%s", directory, name) >= (int)sizeof(path)) {
        return NULL;
    }
    return fopen(path, "re");
}

static uint64_t read_limit(const char *directory, const struct limit_file *kind)
{
    FILE *file = open_in(directory, kind->name);
    struct bytes label = bytes_text(kind->label);
    uint64_t limit = UINT64_MAX;
    char line[128];

    if (file == NULL) {
        return limit;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        struct bytes text = bytes_of(line, strcspn(line, "\n"));
        uint64_t number;

        if (bytes_starts_with(text, label) && bytes_to_u64(bytes_skip(text, label.size), &number)) {
            limit = number;
        }
    }
    (void)fclose(file);
    return limit;
}

/* A container without a cgroup namespace sees its group's path on the host, such as /docker/ID/app,
 * although only the container's subtree is mounted. Leading components are therefore dropped until
 * the directory exists. */
static void find_group(const char *mount, const char *group, char directory[static PATH_MAX])
{
    for (; group != NULL && group[0] != '\0'; group = strchr(group + 1, '/')) {
        if (snprintf(directory, PATH_MAX, "%s%s", mount, group) < PATH_MAX &&
                access(directory, F_OK) == 0) {
            return;
        }
    }
    (void)snprintf(directory, PATH_MAX, "%s", mount);
}

/* Returns the smallest limit of the group and its ancestors. */
static uint64_t smallest_limit(
        const char *root, const char *hierarchy, const char *group, bool only_hard)
{
    uint64_t smallest = UINT64_MAX;
    char directory[PATH_MAX];
    char mount[PATH_MAX];

    (void)snprintf(mount, sizeof(mount), "%s%s", root, hierarchy);
    find_group(mount, group, directory);
    while (strlen(directory) >= strlen(mount)) {
        for (size_t i = 0; i < COUNT_OF(limit_files); i++) {
            bool counts = limit_files[i].is_hard || !only_hard;
            uint64_t limit = counts ? read_limit(directory, &limit_files[i]) : UINT64_MAX;

            smallest = MIN(smallest, limit);
        }
        *strrchr(directory, '/') = '\0';
    }
    return smallest;
}

/* Handles a line of /proc/self/cgroup, which has the form ID:CONTROLLERS:GROUP. Version 1 lists its
 * controllers with commas, and version 2 lists none. */
static uint64_t limit_of_line(const char *root, const char *line, bool only_hard)
{
    struct bytes rest = bytes_text(line);
    struct bytes id = bytes_cut(&rest, ':');
    struct bytes controllers = bytes_cut(&rest, ':');
    const char *group = (const char *)rest.data;
    struct bytes name;

    if (group[0] != '/') {
        return UINT64_MAX;
    }
    if (bytes_equal_text(id, "0")) {
        return smallest_limit(root, "/sys/fs/cgroup", group, only_hard);
    }
    while (conf_text_item(&controllers, &name)) {
        if (bytes_equal_text(name, "memory")) {
            return smallest_limit(root, "/sys/fs/cgroup/memory", group, only_hard);
        }
    }
    return UINT64_MAX;
}

uint64_t cgroup_memory_limit(const char *root, bool only_hard)
{
    FILE *file = open_in(root, "proc/self/cgroup");
    uint64_t smallest = UINT64_MAX;
    char line[PATH_MAX];

    if (file == NULL) {
        return smallest;
    }
    while (fgets(line, sizeof(line), file) != NULL) {
        uint64_t limit;

        line[strcspn(line, "\n")] = '\0';
        limit = limit_of_line(root, line, only_hard);
        smallest = MIN(smallest, limit);
    }
    (void)fclose(file);
    return smallest;
}
