#include "clients/records/pipe/set_aside_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/entries_posix.h"
#include "base/text/format.h"
#include "clients/commands/cmd.h"
#include "clients/records/pipe/pipe_names.h"

enum {
    DIRECTORY_MODE = 0777,
    FILE_MODE = 0666,
};

static int open_failed(const struct set_aside *a)
{
    return openat(a->fd, SET_ASIDE_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

struct set_aside_usage set_aside_measure(const struct set_aside *a)
{
    struct set_aside_usage usage = {0};
    int fd = open_failed(a);
    DIR *list = fd < 0 ? NULL : entries_open(fd);
    const struct dirent *entry;
    struct stat file;

    while (list != NULL && (entry = readdir(list)) != NULL) {
        if (pipe_names_is_set_aside(bytes_text(a->stage), entry->d_name) &&
                fstatat(fd, entry->d_name, &file, 0) == 0 && S_ISREG(file.st_mode)) {
            usage.files++;
            usage.bytes += (uint64_t)file.st_size;
        }
    }
    if (list != NULL) {
        (void)closedir(list);
    }
    if (fd >= 0) {
        (void)close(fd);
    }
    return usage;
}

int set_aside_prepare(const struct set_aside *a)
{
    if (mkdirat(a->fd, SET_ASIDE_DIRECTORY, DIRECTORY_MODE) == 0) {
        return fsync(a->fd);
    }
    return errno == EEXIST ? 0 : -1;
}

/* A note stays for as long as any earlier file may need it. */
static int update_note(const struct set_aside *a, const char *name, bool is_needed)
{
    int fd;

    if (!is_needed) {
        if (set_aside_measure(a).files == 0) {
            (void)unlinkat(a->fd, name, 0);
        }
        return 0;
    }
    fd = openat(a->fd, name, O_RDONLY | O_CREAT | O_CLOEXEC, FILE_MODE);
    return fd < 0 ? -1 : close(fd);
}

int set_aside_note_format(const struct set_aside *a, bool has_header, bool has_keys)
{
    return update_note(a, REPLAY_HAS_HEADER, has_header) == 0
                   ? update_note(a, REPLAY_HAS_KEYS, has_keys)
                   : -1;
}

void set_aside_name(uint64_t epoch, uint64_t records, char name[static SET_ASIDE_NAME_BYTES])
{
    (void)snprintf(name, SET_ASIDE_NAME_BYTES, "failed-%020" PRIu64 "-%" PRIu64, epoch, records);
}

uint64_t set_aside_epoch(const char *name)
{
    return strtoull(strchr(name, '-') + 1, NULL, 10);
}

static uint64_t records_of(const char *name)
{
    return strtoull(strrchr(name, '-') + 1, NULL, 10);
}

/* The name may be in use, because epochs begin at 1 again when a cluster loses its state. */
static void choose_name(const struct set_aside *a, int failed_fd, uint64_t epoch,
        char name[static SET_ASIDE_NAME_BYTES])
{
    int size = snprintf(name, SET_ASIDE_NAME_BYTES, "%s-%012" PRIu64, a->stage, epoch);
    struct stat file;

    for (unsigned copy = 2; fstatat(failed_fd, name, &file, AT_SYMLINK_NOFOLLOW) == 0; copy++) {
        (void)snprintf(name + size, SET_ASIDE_NAME_BYTES - (size_t)size, ".%u", copy);
    }
}

/* Returns 0 or an errno value. */
static int move_to_failed(
        const struct set_aside *a, const char *name, char published[static SET_ASIDE_NAME_BYTES])
{
    int fd = set_aside_prepare(a) == 0 ? open_failed(a) : -1;
    int reason = 0;

    if (fd < 0) {
        return errno;
    }
    choose_name(a, fd, set_aside_epoch(name), published);
    if (renameat(a->fd, name, fd, published) != 0 || fsync(fd) != 0 || fsync(a->fd) != 0) {
        reason = errno;
    }
    (void)close(fd);
    return reason;
}

int set_aside_publish(struct set_aside *a, const char *name)
{
    char published[SET_ASIDE_NAME_BYTES] = "";
    char count[FORMAT_TEXT_BYTES];
    uint64_t records = records_of(name);
    int reason = move_to_failed(a, name, published);

    if (reason != 0) {
        return cmd_fail(CLI_EXIT_FAILURE, "cannot move %s/%s into %s/" SET_ASIDE_DIRECTORY ": %s",
                a->path, name, a->path, strerror(reason));
    }
    a->records += records;
    return cmd_fail(CLI_EXIT_DONE,
            "set aside %s unprocessed record%s in %s/" SET_ASIDE_DIRECTORY
            "/%s; continuing with the next records; when you send that file again, repeat the "
            "flags of its first send",
            format_count(records, count), records == 1 ? "" : "s", a->path, published);
}

int set_aside_report(const struct set_aside *a)
{
    uint64_t files = set_aside_measure(a).files;
    char count[FORMAT_TEXT_BYTES];

    if (files > 0) {
        return cmd_fail(CLI_EXIT_FAILURE,
                "%s/" SET_ASIDE_DIRECTORY
                " holds %s file%s of records that were set aside; correct the records, send them "
                "to %s again with the flags of their first send, and remove the file%s",
                a->path, format_count(files, count), files == 1 ? "" : "s", a->stage,
                files == 1 ? "" : "s");
    }
    if (a->records > 0) {
        return cmd_fail(CLI_EXIT_FAILURE, "the output is incomplete, because %s record%s set aside",
                format_count(a->records, count), a->records == 1 ? " was" : "s were");
    }
    return CLI_EXIT_DONE;
}
