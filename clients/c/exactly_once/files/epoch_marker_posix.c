#include "clients/c/exactly_once/files/epoch_marker_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"

enum {
    FILE_MODE = 0666, /* before the umask is applied */
};

void epoch_marker_name(const struct commit_file *file, const char *suffix,
        char name[static EPOCH_MARKER_NAME_BYTES])
{
    char stem[COMMIT_NAME_BYTES];

    commit_files_unfinished_name(file, stem);
    (void)snprintf(name, EPOCH_MARKER_NAME_BYTES, "%s%s", stem, suffix);
}

/* Returns the name of the next marker in the listing. At its end, returns NULL with errno 0. */
static const char *next_marker(
        DIR *list, struct bytes stage, const char *suffix, struct commit_file *marker)
{
    const struct dirent *entry;

    while ((errno = 0, entry = readdir(list)) != NULL) {
        if (commit_files_parse_suffixed(marker, stage, entry->d_name, suffix)) {
            return entry->d_name;
        }
    }
    return NULL;
}

bool epoch_marker_read(int fd, struct bytes stage, const char *suffix, struct commit_file *marker)
{
    DIR *list = descriptor_list(fd);
    struct commit_file found;
    int reason;

    *marker = (struct commit_file){.epoch = 0};
    if (list == NULL) {
        /* Another process removes the subdirectory of an output directory if it is empty. */
        return errno == ENOENT || errno == ESTALE;
    }
    while (next_marker(list, stage, suffix, &found) != NULL) {
        if (found.epoch > marker->epoch) {
            *marker = found;
        }
    }
    reason = errno;
    (void)closedir(list);
    errno = reason;
    return reason == 0;
}

static void create_empty(int fd, const char *name)
{
    int created = openat(fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, FILE_MODE);

    if (created >= 0) {
        descriptor_inherit_owner(fd, created);
        (void)close(created);
    }
}

void epoch_marker_advance(int fd, const char *suffix, const struct commit_file *file)
{
    char name[EPOCH_MARKER_NAME_BYTES];
    DIR *list = descriptor_list(fd);
    struct commit_file found;
    bool is_recorded = false;
    const char *old_name;

    if (list == NULL) {
        return;
    }
    epoch_marker_name(file, suffix, name);
    while ((old_name = next_marker(list, bytes_text(file->stage), suffix, &found)) != NULL) {
        is_recorded |= found.epoch >= file->epoch || renameat(fd, old_name, fd, name) == 0;
    }
    (void)closedir(list);
    if (!is_recorded) {
        create_empty(fd, name);
    }
}

bool epoch_marker_rename(
        int fd, const char *suffix, const struct commit_file *known, const struct commit_file *file)
{
    char old_name[EPOCH_MARKER_NAME_BYTES];
    char name[EPOCH_MARKER_NAME_BYTES];

    if (known->epoch == 0 || known->epoch >= file->epoch) {
        return false;
    }
    epoch_marker_name(known, suffix, old_name);
    epoch_marker_name(file, suffix, name);
    return renameat(fd, old_name, fd, name) == 0;
}
