#define _GNU_SOURCE /* F_SETLEASE, renameat2 */
#include "clients/records/spool_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/files/entries_posix.h"
#include "base/keyring.h"
#include "base/text/xmalloc.h"

enum {
    DIRECTORY_MODE = 0777,
    FILE_MODE = 0666,
    ID_BYTES = 16, /* of a random name */
    NUMBER_BYTES = 20, /* digits of each number in the name of a taken file */
};

static const char PREFIX[] = ".sent-";
static const size_t NUMBERS_END = sizeof(PREFIX) + (size_t)2 * NUMBER_BYTES;
static const char SOURCE[] = ".source"; /* file with the source's name */

static int fail_file(const struct spool *s, const char *action,
        const char *name, struct error *err)
{
    return error_set(err, ERR_IO, "cannot %s %.300s%s%s: %s", action, s->path,
            *name == '\0' ? "" : "/", name, strerror(errno));
}

/* --- the source's name --- */

static int read_source(struct spool *s, struct error *err)
{
    int fd = openat(s->fd, SOURCE, O_RDONLY | O_CLOEXEC);
    ssize_t size = fd < 0 ? -1 : read(fd, s->source, sizeof(s->source) - 1);

    if (fd >= 0) {
        (void)close(fd);
    }
    if (size < 0) {
        return errno == ENOENT ? 0 : fail_file(s, "read", SOURCE, err);
    }
    s->source[size] = '\0';
    return shuffle_wire_is_stage(bytes_text(s->source))
                   ? 1
                   : error_set(err, ERR_INVALID,
                             "%.300s/%s has no name of a source", s->path,
                             SOURCE);
}

/* Under another name first, so that it is never empty. */
static int make_source(struct spool *s, struct error *err)
{
    static const char new_name[] = ".source.new";
    uint8_t id[ID_BYTES];
    int fd = openat(s->fd, new_name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC,
            FILE_MODE);
    bool ok;

    keyring_random(id, sizeof(id));
    for (size_t i = 0; i < sizeof(id); i++) {
        (void)snprintf(s->source + 2 * i, 3, "%02x", id[i]);
    }
    ok = fd >= 0 &&
         write(fd, s->source, strlen(s->source)) ==
                 (ssize_t)strlen(s->source) &&
         fsync(fd) == 0 && renameat(s->fd, new_name, s->fd, SOURCE) == 0 &&
         fsync(s->fd) == 0;
    if (fd >= 0) {
        (void)close(fd);
    }
    return ok ? 0 : fail_file(s, "write", SOURCE, err);
}

/* --- taken files --- */

/* Numbers in names have leading zeros, so that they sort. */
static bool read_number(struct bytes digits, uint64_t *number)
{
    while (digits.size > 1 && digits.data[0] == '0') {
        digits = bytes_skip(digits, 1);
    }
    return bytes_to_u64(digits, number);
}

static bool parse_taken_name(
        const char *name, uint64_t *begin, uint64_t *serial)
{
    struct bytes rest = bytes_text(name);

    if (!bytes_starts_with(rest, bytes_text(PREFIX)) ||
            rest.size < NUMBERS_END) {
        return false;
    }
    rest.size = NUMBERS_END;
    rest = bytes_skip(rest, sizeof(PREFIX) - 1);
    return read_number(bytes_cut(&rest, '-'), begin) &&
           read_number(rest, serial);
}

/* The name of a taken file before it was taken, or NULL. */
static const char *former_name(const char *taken)
{
    return taken[NUMBERS_END] == '-' ? taken + NUMBERS_END + 1 : NULL;
}

static struct spool_file *add_taken_file(
        struct spool *s, const char *name, uint64_t begin)
{
    struct spool_file *file;

    s->files = xrealloc(s->files, (s->count + 1) * sizeof(*s->files));
    file = &s->files[s->count++];
    *file = (struct spool_file){.begin = begin, .end = UINT64_MAX};
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    return file;
}

/* The files are in the order of their names. */
static int compare_names(const void *a, const void *b)
{
    const struct spool_file *left = a;
    const struct spool_file *right = b;

    return strcmp(left->name, right->name);
}

static bool is_regular(const struct spool *s, const char *name)
{
    struct stat file;

    return fstatat(s->fd, name, &file, 0) == 0 && S_ISREG(file.st_mode);
}

/* Finds the taken files, or with `next` the first one that is not. */
static int scan(struct spool *s, char *next, struct error *err)
{
    DIR *list = entries_open(s->fd);
    const struct dirent *entry;
    uint64_t begin;
    uint64_t serial;

    if (list == NULL) {
        return fail_file(s, "list", "", err);
    }
    while ((errno = 0, entry = readdir(list)) != NULL) {
        const char *name = entry->d_name;

        if (next == NULL && parse_taken_name(name, &begin, &serial)) {
            (void)add_taken_file(s, name, begin);
            s->serial = serial > s->serial ? serial : s->serial;
        } else if (next != NULL && name[0] != '.' &&
                   (*next == '\0' || strcmp(name, next) < 0) &&
                   is_regular(s, name)) {
            (void)snprintf(next, SPOOL_NAME_BYTES, "%s", name);
        }
    }
    (void)closedir(list);
    return errno == 0 ? 0 : fail_file(s, "list", "", err);
}

static int remove_first(struct spool *s, struct error *err)
{
    if (unlinkat(s->fd, s->files[0].name, 0) != 0 && errno != ENOENT) {
        return fail_file(s, "remove", s->files[0].name, err);
    }
    s->count--;
    s->next--;
    memmove(s->files, s->files + 1, s->count * sizeof(*s->files));
    return 0;
}

int spool_committed(struct spool *s, uint64_t records, struct error *err)
{
    int rc = 0;

    if (records > s->committed) {
        s->committed = records;
    }
    while (rc == 0 && s->next > 0 && s->files[0].end <= s->committed) {
        rc = remove_first(s, err);
    }
    return rc;
}

/* --- life cycle --- */

static int lock(struct spool *s, struct error *err)
{
    if (flock(s->fd, LOCK_EX | LOCK_NB) == 0) {
        return 0;
    }
    return errno == EWOULDBLOCK
                   ? error_set(err, ERR_IO,
                             "another command sends the files of %.300s",
                             s->path)
                   : fail_file(s, "lock", "", err);
}

static int watch_directory(struct spool *s, struct error *err)
{
    s->watch_fd = inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
    return s->watch_fd < 0 || inotify_add_watch(s->watch_fd, s->path,
                                      IN_MOVED_TO | IN_CREATE | IN_ATTRIB) < 0
                   ? fail_file(s, "watch", "", err)
                   : 0;
}

int spool_open(
        struct spool *s, const char *path, const char *name, struct error *err)
{
    int rc;

    *s = (struct spool){.path = path, .fd = -1, .watch_fd = -1};
    if (mkdir(path, DIRECTORY_MODE) != 0 && errno != EEXIST) {
        return fail_file(s, "create the directory", "", err);
    }
    s->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    rc = s->fd < 0 ? fail_file(s, "open the directory", "", err) : lock(s, err);
    if (rc == 0) {
        rc = watch_directory(s, err);
    }
    if (rc == 0 && name != NULL) {
        (void)snprintf(s->source, sizeof(s->source), "%s", name);
    } else if (rc == 0) {
        s->has_own_name = true;
        rc = read_source(s, err);
        rc = rc == 0 ? make_source(s, err) : rc > 0 ? 0 : rc;
    }
    if (rc != 0) {
        spool_close(s);
    }
    return rc;
}

void spool_close(struct spool *s)
{
    if (s->fd >= 0) {
        (void)close(s->fd);
    }
    if (s->watch_fd >= 0) {
        (void)close(s->watch_fd);
    }
    free(s->files);
    *s = SPOOL_CLOSED;
}

/* --- sending --- */

int spool_begin(
        struct spool *s, uint64_t committed, uint64_t *skip, struct error *err)
{
    int rc = scan(s, NULL, err);

    *skip = 0;
    s->committed = committed;
    if (rc != 0 || s->count == 0) {
        return rc;
    }
    qsort(s->files, s->count, sizeof(*s->files), compare_names);
    if (s->files[0].begin > committed) {
        return error_set(err, ERR_INVALID,
                "%.300s/%s begins behind %" PRIu64
                " records of the source %s, and the cluster knows of %" PRIu64
                ": it has lost its state, or the file was sent to another "
                "stage",
                s->path, s->files[0].name, s->files[0].begin, s->source,
                committed);
    }
    *skip = committed - s->files[0].begin;
    s->missing = *skip;
    return 0;
}

/* The number of the file's first record. */
static uint64_t next_begin(const struct spool *s)
{
    return s->count == 0 ? s->committed : s->files[s->count - 1].end;
}

/* A read lease is refused while there is a writer. One that comes meanwhile causes a signal,
 * and SIGURG does nothing. A new file is visible a moment before it has its writer. */
static bool has_writer(const struct spool *s, int fd)
{
    struct stat file;

    if (atomic_load(&s->is_followed) && fstat(fd, &file) == 0 &&
            file.st_size == 0 && labs(time(NULL) - file.st_ctime) <= 1) {
        return true;
    }
    if (fcntl(fd, F_SETSIG, SIGURG) != 0 ||
            fcntl(fd, F_SETLEASE, F_RDLCK) != 0) {
        return errno == EAGAIN;
    }
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return false;
}

/* A file that is sent must survive a crash of the system. Sets `is_busy`. */
static int make_durable(struct spool *s, const char *name, struct error *err)
{
    int fd = openat(s->fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    int rc;

    if (fd < 0) {
        return fail_file(s, "read", name, err);
    }
    s->is_busy = !s->is_of_pipe && has_writer(s, fd);
    rc = s->is_busy || fsync(fd) == 0 ? 0 : fail_file(s, "sync", name, err);
    (void)close(fd);
    return rc;
}

static int take_file(struct spool *s, const char *name, struct error *err)
{
    char taken[SPOOL_NAME_BYTES];
    uint64_t begin = next_begin(s);

    (void)snprintf(taken, sizeof(taken), "%s%020" PRIu64 "-%020" PRIu64, PREFIX,
            begin, s->serial + 1);
    if (!s->is_of_pipe && NUMBERS_END + 1 + strlen(name) < sizeof(taken)) {
        taken[NUMBERS_END] = '-';
        memcpy(taken + NUMBERS_END + 1, name, strlen(name) + 1);
    }
    if (renameat(s->fd, name, s->fd, taken) != 0 || fsync(s->fd) != 0) {
        return fail_file(s, "rename", name, err);
    }
    (void)add_taken_file(s, taken, begin);
    s->serial++;
    return 0;
}

/* Takes the first file, if it is complete: 1, or 0 if there is none. */
static int take_first(struct spool *s, struct error *err)
{
    char name[SPOOL_NAME_BYTES] = "";
    int rc = scan(s, name, err);

    s->is_busy = false;
    if (rc != 0 || name[0] == '\0') {
        return rc;
    }
    rc = make_durable(s, name, err);
    if (s->is_busy && !atomic_load(&s->is_followed)) {
        return error_set(err, ERR_IO,
                "%.200s/%s is still being written; start again when it is "
                "complete",
                s->path, name);
    }
    if (rc != 0 || s->is_busy) {
        return rc;
    }
    rc = take_file(s, name, err);
    return rc == 0 ? 1 : rc;
}

int spool_next(struct spool *s, struct error *err)
{
    const char *name;
    int rc;

    if (s->next == s->count && s->missing > 0) {
        /* The source would skip so many records of new files. */
        return error_set(err, ERR_INVALID,
                "a file of %.300s was removed while it was sent, and %" PRIu64
                " of its records are committed; start again for the next files",
                s->path, s->missing);
    }
    rc = s->next == s->count ? take_first(s, err) : 1;
    if (rc != 1) {
        return rc;
    }
    name = s->files[s->next++].name;
    (void)snprintf(s->file, sizeof(s->file), "%s/%s", s->path, name);
    (void)snprintf(s->shown, sizeof(s->shown), "%s/%s", s->path,
            former_name(name) != NULL ? former_name(name) : name);
    return 1;
}

/* Later files begin behind its records, so only the last one can return. */
bool spool_return(struct spool *s)
{
    const struct spool_file *file = &s->files[s->next - 1];
    const char *name = former_name(file->name);

    if (name == NULL || s->next < s->count || file->begin < s->committed ||
            renameat2(s->fd, file->name, s->fd, name, RENAME_NOREPLACE) != 0) {
        return false;
    }
    s->count--;
    s->next--;
    return true;
}

int spool_end(struct spool *s, uint64_t records, struct error *err)
{
    struct spool_file *file = &s->files[s->next - 1];

    file->end = file->begin + records;
    s->missing -= records < s->missing ? records : s->missing;
    return spool_committed(s, s->committed, err);
}

void spool_end_source(struct spool *s)
{
    if (s->has_own_name && s->count == 0 && fsync(s->fd) == 0) {
        (void)unlinkat(s->fd, SOURCE, 0);
    }
}

uint64_t spool_bytes(const struct spool *s)
{
    DIR *list = entries_open(s->fd);
    const struct dirent *entry;
    uint64_t bytes = 0;
    struct stat file;

    while (list != NULL && (entry = readdir(list)) != NULL) {
        if (fstatat(s->fd, entry->d_name, &file, 0) == 0 &&
                S_ISREG(file.st_mode) && strcmp(entry->d_name, SOURCE) != 0) {
            bytes += (uint64_t)file.st_size;
        }
    }
    if (list != NULL) {
        (void)closedir(list);
    }
    return bytes;
}

void spool_finish(struct spool *s, bool is_fine)
{
    if (is_fine) {
        atomic_store(&s->is_followed, false);
    } else {
        atomic_store(&s->has_failed, true);
    }
    spool_wake(s);
}

void spool_wake(const struct spool *s)
{
    (void)futimens(s->fd, NULL); /* makes `watch_fd` readable */
}

void spool_woken(const struct spool *s)
{
    char events[4096];

    while (read(s->watch_fd, events, sizeof(events)) > 0) {
    }
}
