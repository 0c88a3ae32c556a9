#include "clients/c/run_file_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/entries_posix.h"
#include "base/files/owner_posix.h"
#include "clients/protocol/fields.h"
#include "clients/c/settle_posix.h"
#include "clients/c/weft.h"

static const char SUFFIX[] = RUN_FILE_SUFFIX;

enum {
    NAME_BYTES = COMMIT_NAME_BYTES + sizeof(SUFFIX) - 1,
    FILE_MODE = 0666, /* and the umask */
    ANSWER_MS = 2000,
};

/* --- names --- */

static void name_of(
        const struct commit_file *file, char name[static NAME_BYTES])
{
    commit_files_name(file, name);
    (void)strcat(name, SUFFIX);
}

static bool parse(
        struct commit_file *file, struct bytes stage, const char *name)
{
    size_t size = strlen(name);
    size_t suffix = sizeof(SUFFIX) - 1;
    char rest[COMMIT_NAME_BYTES];

    if (size < suffix || size - suffix >= sizeof(rest) ||
            strcmp(name + size - suffix, SUFFIX) != 0) {
        return false;
    }
    (void)snprintf(rest, sizeof(rest), "%.*s", (int)(size - suffix), name);
    return commit_files_parse(file, stage, rest);
}

/* --- files --- */

void run_file_init(struct run_file *r, const struct commit_directory *directory)
{
    *r = (struct run_file){.directory = directory, .fd = -1};
}

void run_file_close(struct run_file *r)
{
    if (r->fd >= 0) {
        (void)close(r->fd);
        r->fd = -1;
    }
}

/* Opens the file, and keeps it unless another program has locked or removed it. */
static int open_file(struct run_file *r, int flags, struct error *err)
{
    char name[NAME_BYTES];
    struct stat found;
    int rc = 0;
    int fd;

    name_of(&r->file, name);
    fd = openat(r->directory->fd, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC | flags,
            FILE_MODE);
    if (fd < 0) {
        return errno == ENOENT
                       ? 0
                       : commit_files_fail(r->directory, "open", name, err);
    }
    if (flock(fd, LOCK_EX | LOCK_NB) != 0 || fstat(fd, &found) != 0) {
        rc = errno == EWOULDBLOCK
                     ? 0
                     : commit_files_fail(r->directory, "lock", name, err);
    } else if (found.st_nlink > 0) {
        r->fd = fd;
        r->end = found.st_size < RUN_ENDED_WITH_LOSS
                         ? (enum run_end)found.st_size
                         : RUN_ENDED_WITH_LOSS;
        return 0;
    }
    (void)close(fd);
    return rc;
}

/* Takes the file of a program that has ended, if there is one. */
static int find_file(struct run_file *r, struct bytes stage, uint64_t node,
        struct error *err)
{
    DIR *list = entries_open(r->directory->fd);
    const struct dirent *entry;
    int rc = 0;

    if (list == NULL) {
        return commit_files_fail(r->directory, "list", "", err);
    }
    while (rc == 0 && r->fd < 0 && (entry = readdir(list)) != NULL) {
        if (parse(&r->file, stage, entry->d_name) &&
                (node == 0 || r->file.node == node)) {
            rc = open_file(r, 0, err);
        }
    }
    (void)closedir(list);
    return rc;
}

/* Another program that starts may take the new file before it is locked: then there is one
 * more. */
static int create_file(struct run_file *r, struct bytes stage, uint64_t node,
        uint64_t epoch, struct error *err)
{
    int rc = 0;

    r->file = (struct commit_file){.epoch = epoch, .node = node};
    memcpy(r->file.stage, stage.data, stage.size);
    while (rc == 0 && r->fd < 0) {
        if (getrandom(&r->file.checkpoint, sizeof(r->file.checkpoint), 0) < 0) {
            return commit_files_fail(r->directory, "name a file in", "", err);
        }
        rc = open_file(r, O_CREAT | O_EXCL, err);
    }
    if (rc == 0) {
        owner_give(r->directory->fd, r->fd);
        rc = commit_files_sync(r->directory, err);
    }
    return rc;
}

/* --- runs --- */

/* Sources may have ended in epochs that the node lacks. It learns them when it needs the outcome
 * of the next one. */
static bool knows_latest(
        struct run_file *r, struct client *client, uint64_t *decided)
{
    struct client_answer answer;

    if (r->next == 0) {
        r->next = *decided + 1;
        r->deadline_ms = client_now_ms() + RUN_LATEST_MS;
    }
    return settle_request(client, &(struct commit_file){.epoch = r->next},
                   client_now_ms() + ANSWER_MS, &answer, NULL) == 0 &&
           fields_digits(answer.json, "decided", decided) &&
           *decided >= r->next;
}

int run_file_begin(struct run_file *r, struct bytes stage, bool is_sole,
        struct client *client, const struct client_answer *answer,
        struct error *err)
{
    uint64_t decided;
    uint64_t node;
    int rc;

    r->is_counting = fields_digits(answer->json, "decided", &decided) &&
                     fields_digits(answer->json, "node", &node);
    if (!r->is_counting || r->fd >= 0) {
        return 0;
    }
    rc = find_file(r, stage, is_sole ? 0 : node, err);
    r->is_continued = r->fd >= 0;
    if (rc != 0 || r->is_continued) {
        return rc;
    }
    if (!knows_latest(r, client, &decided)) {
        return client_left_ms(r->deadline_ms) > 0 ? 1 : 0;
    }
    return create_file(r, stage, node, decided, err);
}

uint64_t run_file_epoch(const struct run_file *r)
{
    return r->is_counting && r->fd >= 0 ? r->file.epoch : WEFT_NO_EPOCH;
}

/* The size alone counts, which needs no room on a full disk. */
int run_file_complete(struct run_file *r, enum run_end end, struct error *err)
{
    char name[NAME_BYTES];

    if (r->fd < 0 || (ftruncate(r->fd, end) == 0 && fsync(r->fd) == 0)) {
        return 0;
    }
    name_of(&r->file, name);
    return commit_files_fail(r->directory, "write", name, err);
}

int run_file_end(struct run_file *r, struct error *err)
{
    char name[NAME_BYTES];

    if (r->fd < 0) {
        return 0;
    }
    name_of(&r->file, name);
    if (unlinkat(r->directory->fd, name, 0) != 0 && errno != ENOENT) {
        return commit_files_fail(r->directory, "remove", name, err);
    }
    run_file_close(r);
    return commit_files_sync(r->directory, err);
}
