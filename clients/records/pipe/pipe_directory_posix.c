#include "clients/records/pipe/pipe_directory_posix.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/files/batch_files_posix.h"
#include "clients/c/files/directory_lock_posix.h"
#include "clients/c/run_file_posix.h"
#include "clients/commands/cmd.h"
#include "clients/records/pipe/pipe_names.h"
#include "clients/records/standby_posix.h"

enum {
    DIRECTORY_MODE = 0777,
    NAME_BYTES = 256,
    RUN_BYTES = PIPE_PATH_BYTES + NAME_BYTES,
};

static const char DONE[] = "done-";
static const char ENDED[] = "ended";

static int fail_in_directory(const struct pipe_directory *d, const char *action, const char *name)
{
    return cmd_fail(
            CLI_EXIT_FAILURE, "cannot %s %s/%s: %s", action, d->path, name, strerror(errno));
}

int pipe_directory_check_fence(const struct pipe_directory *d)
{
    struct error err;

    return fence_check(&d->fence, &err) == 0 ? CLI_EXIT_DONE
                                             : cmd_fail(CLI_EXIT_FAILURE, "%s", err.text);
}

/* --- runs --- */

static void format_done_name(uint64_t epoch, char name[static NAME_BYTES])
{
    (void)snprintf(name, NAME_BYTES, "%s%020" PRIu64, DONE, epoch);
}

/* Moves completed output into the spool, or deletes it if it is empty. Its input batches must
 * have been removed. */
static int release_output(const struct pipe_directory *d, uint64_t epoch)
{
    char name[NAME_BYTES];
    struct stat file;

    format_done_name(epoch, name);
    if (fstatat(d->fd, name, &file, 0) != 0 ||
            (file.st_size == 0
                            ? unlinkat(d->fd, name, 0)
                            : renameat(d->fd, name, d->spool.fd, name + sizeof(DONE) - 1)) != 0 ||
            fsync(d->spool.fd) != 0 || fsync(d->fd) != 0) {
        return fail_in_directory(d, "release", name);
    }
    spool_wake(&d->spool);
    return CLI_EXIT_DONE;
}

/* The commit point of a run: gives the runner's file its `name`, and removes the batches up to
 * `epoch`. */
static int commit_run(const struct pipe_directory *d, struct weft_batches *batches,
        const char *name, uint64_t epoch)
{
    if (pipe_directory_check_fence(d) != CLI_EXIT_DONE) {
        return CLI_EXIT_FAILURE;
    }
    if (renameat(d->fd, d->fence.output, d->fd, name) != 0 || fsync(d->fd) != 0) {
        return fail_in_directory(d, "complete", name);
    }
    return weft_batches_remove(batches, epoch) == WEFT_OK
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_FAILURE, "%s", weft_batches_error(batches));
}

int pipe_directory_commit_output(
        const struct pipe_directory *d, struct weft_batches *batches, uint64_t epoch)
{
    char name[NAME_BYTES];
    int code;

    format_done_name(epoch, name);
    code = commit_run(d, batches, name, epoch);
    return code == CLI_EXIT_DONE ? release_output(d, epoch) : code;
}

int pipe_directory_set_aside(
        struct pipe_directory *d, struct weft_batches *batches, uint64_t epoch, uint64_t records)
{
    char name[NAME_BYTES];
    int code;

    set_aside_name(epoch, records, name);
    code = commit_run(d, batches, name, epoch);
    return code == CLI_EXIT_DONE ? set_aside_publish(&d->set_aside, name) : code;
}

/* Finds a name in the directory that matches `pattern`. Returns false if there is none. */
static bool find_name(const char *path, const char *pattern, char name[static NAME_BYTES])
{
    DIR *list = opendir(path);
    const struct dirent *entry = NULL;

    while (list != NULL && (entry = readdir(list)) != NULL &&
            fnmatch(pattern, entry->d_name, 0) != 0) {
    }
    (void)snprintf(name, NAME_BYTES, "%s", entry == NULL ? "" : entry->d_name);
    if (list != NULL) {
        (void)closedir(list);
    }
    return *name != '\0';
}

static int remove_batches(const struct pipe_directory *d, uint64_t epoch)
{
    struct batch_files files;
    struct error err;
    int rc = batch_files_open(&files, d->in, d->cli->arguments[0], &err);

    if (rc == 0) {
        rc = batch_files_list(&files, &err);
        rc = rc == 0 ? batch_files_remove(&files, epoch, &err) : rc;
        batch_files_close(&files);
    }
    return rc == 0 ? CLI_EXIT_DONE : cmd_fail(CLI_EXIT_FAILURE, "%s", err.text);
}

int pipe_directory_recover(struct pipe_directory *d)
{
    char name[NAME_BYTES];
    uint64_t epoch;
    int code;

    if (find_name(d->path, SET_ASIDE_PENDING, name)) {
        code = remove_batches(d, set_aside_epoch(name));
        return code == CLI_EXIT_DONE ? set_aside_publish(&d->set_aside, name) : code;
    }
    if (!find_name(d->path, "done-[0-9]*", name)) {
        return CLI_EXIT_DONE;
    }
    epoch = strtoull(name + sizeof(DONE) - 1, NULL, 10);
    code = remove_batches(d, epoch);
    return code == CLI_EXIT_DONE ? release_output(d, epoch) : code;
}

/* --- jobs --- */

/* Finds the path of the batches' run file (run_file_posix.h). Returns false if there is none. */
static bool find_run(const struct pipe_directory *d, char path[static RUN_BYTES])
{
    char name[NAME_BYTES];
    bool is_found = find_name(d->in, ".*" RUN_FILE_SUFFIX, name);

    (void)snprintf(path, RUN_BYTES, "%s/%s", d->in, name);
    return is_found;
}

int pipe_directory_end_input(const struct pipe_directory *d)
{
    char path[RUN_BYTES];

    if (pipe_directory_check_fence(d) != CLI_EXIT_DONE) {
        return CLI_EXIT_FAILURE;
    }
    return !find_run(d, path) || (renameat(AT_FDCWD, path, d->fd, ENDED) == 0 && fsync(d->fd) == 0)
                   ? CLI_EXIT_DONE
                   : fail_in_directory(d, "create", ENDED);
}

int pipe_directory_finish_job(const struct pipe_directory *d)
{
    if (pipe_directory_check_fence(d) != CLI_EXIT_DONE) {
        return CLI_EXIT_FAILURE;
    }
    return (unlinkat(d->fd, ENDED, 0) == 0 ? fsync(d->fd) == 0 : errno == ENOENT)
                   ? CLI_EXIT_DONE
                   : fail_in_directory(d, "remove", ENDED);
}

int pipe_directory_resume_job(struct pipe_directory *d, int *exit)
{
    char path[RUN_BYTES];
    struct stat ended;

    if (d->cli->flag[CLI_FOLLOW].given) {
        /* This pipe never reaches the end of its input, so it reports earlier files now. */
        (void)set_aside_report(&d->set_aside);
        return pipe_directory_finish_job(d);
    }
    (void)snprintf(path, sizeof(path), "%s/%s", d->path, ENDED);
    d->has_ended = stat(path, &ended) == 0;
    *exit = CLI_EXIT_DONE;
    if (d->has_ended || find_run(d, path)) {
        cmd_notice(RUN_FILE_RESUMING "%s", d->path, path);
    }
    if (d->has_ended && ended.st_size == RUN_ENDED_WITH_LOSS) {
        *exit = cmd_fail(CLI_EXIT_FAILURE, RUN_FILE_LOSS);
    }
    return CLI_EXIT_DONE;
}

/* --- opening --- */

/* Rejects the directory of another partition. The batches would do so too, but only after the pipe
 * had waited for the lock. */
static int check_partition(const struct pipe_directory *d)
{
    struct sink_dir dir;
    struct error err;
    int rc;

    sink_dir_init(&dir, d->in, bytes_text(d->cli->arguments[0]), NULL);
    dir.partition = standby_partition(d->cli);
    rc = sink_dir_open(&dir, &err);
    if (rc == 0) {
        rc = sink_dir_check_partition(&dir, &err);
    }
    sink_dir_close(&dir);
    return rc == 0 ? CLI_EXIT_DONE : cmd_fail(CLI_EXIT_FAILURE, "%s", err.text);
}

static bool is_directory_at_its_path(const struct pipe_directory *d)
{
    struct stat opened;
    struct stat named;

    return fstat(d->fd, &opened) == 0 && stat(d->path, &named) == 0 &&
           opened.st_dev == named.st_dev && opened.st_ino == named.st_ino;
}

/* The pipe of a partition waits here, as a standby, while another pipe uses the directory. */
static int lock_directory(struct pipe_directory *d)
{
    struct standby standby;
    struct error err;

    standby_init(&standby, d->cli, d->path, cmd_deadline_ms(d->cli));
    while (directory_lock(d->fd, d->fd, &d->lock_fd) != 0) {
        if (errno != EWOULDBLOCK) {
            return fail_in_directory(d, "lock", DIRECTORY_LOCK_FILE);
        }
        if (!d->cli->flag[CLI_PARTITION].given) {
            return cmd_fail(CLI_EXIT_FAILURE,
                    "another pipe is using %s; each pipe needs its own --dir", d->path);
        }
        if (!standby_pause(&standby)) {
            return CLI_EXIT_TIMED_OUT;
        }
    }
    standby_end(&standby);
    if (!is_directory_at_its_path(d)) {
        return cmd_fail(CLI_EXIT_FAILURE,
                "%s was moved or replaced while this pipe waited for its lock; start it again",
                d->path);
    }
    return fence_raise(&d->fence, d->path, d->fd, &err) == 0
                   ? CLI_EXIT_DONE
                   : cmd_fail(CLI_EXIT_FAILURE, "%s", err.text);
}

/* Rejects a directory with batches of another stage, because they would never be processed. */
static int check_stage(const struct pipe_directory *d)
{
    struct bytes stage = bytes_text(d->cli->arguments[0]);
    DIR *list = opendir(d->in);
    const struct dirent *entry;
    int code = CLI_EXIT_DONE;

    if (list == NULL) {
        return fail_in_directory(d, "list", "in");
    }
    while (code == CLI_EXIT_DONE && (entry = readdir(list)) != NULL) {
        if (pipe_names_is_foreign_batch(stage, entry->d_name)) {
            code = cmd_fail(CLI_EXIT_FAILURE,
                    "%s/%s is a batch of another stage; each pipe needs its own --dir", d->in,
                    entry->d_name);
        }
    }
    (void)closedir(list);
    return code;
}

int pipe_directory_open(struct pipe_directory *d, const struct cli *cli)
{
    struct error err;
    int code;

    *d = (struct pipe_directory){.cli = cli,
            .path = cli->flag[CLI_DIR].text,
            .fd = -1,
            .lock_fd = -1,
            .spool = SPOOL_CLOSED};
    (void)snprintf(d->in, sizeof(d->in), "%s/in", d->path);
    (void)snprintf(d->out, sizeof(d->out), "%s/out", d->path);
    if (mkdir(d->path, DIRECTORY_MODE) != 0 && errno != EEXIST) {
        return fail_in_directory(d, "create", "");
    }
    d->fd = open(d->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd < 0) {
        return fail_in_directory(d, "open", "");
    }
    if (access(d->path, W_OK) != 0 || (mkdir(d->in, DIRECTORY_MODE) != 0 && errno != EEXIST)) {
        return fail_in_directory(d, "create files in", "");
    }
    code = check_partition(d);
    if (code == CLI_EXIT_DONE) {
        code = lock_directory(d);
    }
    if (code != CLI_EXIT_DONE) {
        return code;
    }
    d->set_aside = (struct set_aside){.path = d->path, .fd = d->fd, .stage = d->cli->arguments[0]};
    return spool_open(&d->spool, d->out, NULL, &err) == 0
                   ? check_stage(d)
                   : cmd_fail(CLI_EXIT_FAILURE, "%s", err.text);
}

void pipe_directory_close(struct pipe_directory *d)
{
    spool_close(&d->spool);
    descriptor_close(&d->lock_fd);
    descriptor_close(&d->fd);
}
