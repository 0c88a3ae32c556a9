#define _GNU_SOURCE

#include "snapshots.h"

#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "query.h"

/* No peer can be more than one snapshot ahead of another, so two files are enough. */
static const char *const names[] = {"snapshot-even", "snapshot-odd"};
static int directory_fd;
static const char *directory_name;
static bool is_result_current;

/* --- files --- */

static FILE *open_file(const char *name, int flags, const char *mode)
{
    int fd = openat(directory_fd, name, flags, 0666);

    return fd < 0 ? NULL : fdopen(fd, mode);
}

static FILE *begin_writing(const void *head, size_t size)
{
    FILE *file = open_file("unfinished", O_WRONLY | O_CREAT | O_TRUNC, "w");

    if (file == NULL || fwrite(head, 1, size, file) != size) {
        err(1, "cannot create a file");
    }
    return file;
}

static void finish_writing(FILE *file, const char *name)
{
    if (fflush(file) != 0 || ferror(file) || fsync(fileno(file)) != 0 || fclose(file) != 0 ||
            renameat(directory_fd, "unfinished", directory_fd, name) != 0 ||
            fsync(directory_fd) != 0) {
        err(1, "cannot write the file %s", name);
    }
}

/* Opens a file and reads its head. Returns NULL, and leaves `head` alone, if it does not exist. */
static FILE *begin_reading(const char *name, void *head, size_t size)
{
    FILE *file = open_file(name, O_RDONLY, "r");

    if (file == NULL && errno != ENOENT) {
        err(1, "cannot open the file %s", name);
    }
    if (file != NULL && fread(head, 1, size, file) != size) {
        errx(1, "the file %s is damaged", name);
    }
    return file;
}

static void finish_reading(FILE *file)
{
    if (file != NULL && (ferror(file) || fclose(file) != 0)) {
        err(1, "cannot read a file");
    }
}

static void delete_file(const char *name)
{
    if ((unlinkat(directory_fd, name, 0) != 0 && errno != ENOENT) || fsync(directory_fd) != 0) {
        err(1, "cannot delete the file %s", name);
    }
}

static bool has_file(const char *name)
{
    return faccessat(directory_fd, name, F_OK, 0) == 0;
}

/* --- the directory --- */

static void refuse_directory(const char *part)
{
    errx(1, "the directory %s belongs to a job with other %s; delete it to start again",
            directory_name, part);
}

void snapshots_open(const char *directory)
{
    directory_name = directory;
    if (mkdir(directory, 0777) != 0 && errno != EEXIST) {
        err(1, "cannot create the directory %s", directory);
    }
    directory_fd = open(directory, O_RDONLY | O_DIRECTORY);
    if (directory_fd < 0) {
        err(1, "cannot open the directory %s", directory);
    }
    if (flock(directory_fd, LOCK_EX | LOCK_NB) != 0) {
        err(1, "cannot lock %s; each peer needs a directory of its own", directory);
    }
    if (has_file("input") && !has_file("code")) {
        refuse_directory("code"); /* Nothing shows which query has written these files. */
    }
}

void snapshots_claim(const char *part, uint64_t checksum)
{
    uint64_t stored = 0;

    finish_reading(begin_reading(part, &stored, sizeof(stored)));
    if (has_file(part) && stored == checksum) {
        return;
    }
    if (has_file(names[0]) || has_file(names[1])) {
        refuse_directory(part);
    }
    finish_writing(begin_writing(&checksum, sizeof(checksum)), part);
}

/* --- snapshots --- */

static uint64_t number_in(const char *name)
{
    struct position position = {0};

    finish_reading(begin_reading(name, &position, sizeof(position)));
    return position.snapshot;
}

uint64_t snapshots_newest(void)
{
    uint64_t even = number_in(names[0]);
    uint64_t odd = number_in(names[1]);

    return even > odd ? even : odd;
}

uint64_t snapshots_size(uint64_t number)
{
    struct stat file = {0};

    if (number > 0 && fstatat(directory_fd, names[number % 2], &file, 0) != 0) {
        err(1, "cannot find snapshot %" PRIu64, number);
    }
    return (uint64_t)file.st_size;
}

void snapshots_save(struct position position)
{
    FILE *file = begin_writing(&position, sizeof(position));

    query_save(file);
    finish_writing(file, names[position.snapshot % 2]);
}

struct position snapshots_restore(uint64_t number, uint64_t inputs_checksum)
{
    struct position position = {.inputs_checksum = inputs_checksum};
    FILE *file = NULL;

    if (number > 0) {
        file = begin_reading(names[number % 2], &position, sizeof(position));
    }
    if (position.snapshot != number) {
        errx(1, "snapshot %" PRIu64 " is missing; delete the directory to start again", number);
    }
    if (position.inputs_checksum != inputs_checksum) {
        refuse_directory("input at another peer");
    }
    query_load(file);
    finish_reading(file);

    /* A newer snapshot would not fit the ones that the other peers are about to take. */
    snapshots_delete_after(number);
    return position;
}

void snapshots_delete_after(uint64_t number)
{
    is_result_current = false;
    delete_file("result");
    for (size_t i = 0; i < 2; i++) {
        if (number_in(names[i]) > number) {
            delete_file(names[i]);
        }
    }
}

/* --- the epoch and the result --- */

uint64_t snapshots_read_epoch(void)
{
    uint64_t epoch = 0;

    finish_reading(begin_reading("epoch", &epoch, sizeof(epoch)));
    return epoch;
}

void snapshots_write_epoch(uint64_t epoch)
{
    finish_writing(begin_writing(&epoch, sizeof(epoch)), "epoch");
}

void snapshots_write_result(void)
{
    FILE *file = begin_writing("", 0);

    query_print_result(file);
    finish_writing(file, "result");
    is_result_current = true;
}

bool snapshots_have_result(void)
{
    return has_file("result");
}

bool snapshots_result_is_current(void)
{
    return is_result_current;
}
