#include "connectors/pipe/pipe_files.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "clients/c/exactly_once/files/commit_files.h"
#include "connectors/spool/spool_format.h"
#include "shuffle/wire/job_names.h"

#define DONE_PREFIX "done-"
#define FAILED_PREFIX "failed-"

static int fail(const struct pipe_files *p, const char *action, const char *name, struct error *err)
{
    return fence_fail(p->fence, &p->directory, action, name, err);
}

/* --- names ---
 *
 * A stage's name may begin with a dot, and may end like an epoch, so a pattern cannot classify the
 * names that contain it. */

/* Removes the last dash, and the text after it. The result is empty if there is no dash. */
static struct bytes without_last_part(struct bytes text)
{
    while (text.size > 0 && text.data[--text.size] != '-') {
    }
    return text;
}

static bool has_number_after(const char *prefix, const char *name)
{
    size_t size = strlen(prefix);

    return strncmp(name, prefix, size) == 0 && isdigit((unsigned char)name[size]);
}

/* Matches done-EPOCH and failed-EPOCH-RECORDS. */
static bool is_committed_run(struct pipe_files *p, const char *name)
{
    (void)p;
    return has_number_after(DONE_PREFIX, name) ||
           (has_number_after(FAILED_PREFIX, name) && strrchr(name, '-') != strchr(name, '-') &&
                   has_number_after("-", strrchr(name, '-')));
}

static bool is_run_marker(struct pipe_files *p, const char *name)
{
    const char *suffix = strrchr(name, '.');

    (void)p;
    return name[0] == '.' && suffix != name && strcmp(suffix, COMMIT_MARKER_SUFFIX) == 0;
}

/* An unfinished file of the stage "a" has the form of a batch of the stage ".a". */
static bool is_foreign_batch(struct pipe_files *p, const char *name)
{
    struct bytes stage = bytes_text(p->stage);
    struct bytes named = without_last_part(without_last_part(bytes_text(name)));
    struct commit_file file;

    return !bytes_equal(named, stage) && !commit_files_parse(&file, stage, name) &&
           shuffle_wire_is_stage(named) && commit_files_parse_final(&file, named, name);
}

/* Hidden files, such as an editor's backups, are ignored unless they are named after the stage. */
static bool is_set_aside(struct bytes stage, const char *name)
{
    return name[0] != '.' || bytes_equal(without_last_part(bytes_text(name)), stage);
}

/* Matches the files of DIR/out that the sender may rename. */
static bool is_output(struct bytes name)
{
    return bytes_starts_with(name, bytes_text(SPOOL_TAKEN_PREFIX)) ||
           (name.size == PIPE_EPOCH_DIGITS && isdigit(name.data[0]));
}

/* The names in a directory that `matches` selects. The caller frees `names`. */
struct search {
    struct pipe_files *files;
    bool (*matches)(struct pipe_files *p, const char *name);
    char (*names)[DIRECTORY_NAME_BYTES];
    size_t count;
};

static void add_match(void *context, const char *name)
{
    struct search *s = context;

    if (s->matches(s->files, name)) {
        s->names = array_grow(s->names, s->count, sizeof(*s->names));
        (void)snprintf(s->names[s->count++], sizeof(*s->names), "%s", name);
    }
}

/* Stores the name of a matching file in `place`, or "" if there is none. */
static int find(struct pipe_files *p, const char *place,
        bool (*matches)(struct pipe_files *p, const char *name),
        char name[static DIRECTORY_NAME_BYTES], struct error *err)
{
    struct search search = {.files = p, .matches = matches};
    int rc = p->directory.ops->list(&p->directory, place, add_match, &search);

    name[0] = '\0';
    if (search.count > 0) {
        memcpy(name, search.names[0], DIRECTORY_NAME_BYTES);
    }
    free(search.names);
    return rc == 0 ? 0 : fail(p, "list", place, err);
}

/* --- the lists of the jobs that have set input aside ---
 *
 * A job that lists its sources receives no records when it is run again, because those sources have
 * finished. Its output still lacks the records in DIR/failed. The marker DIR/.failed-lists/NAME
 * therefore contains the list of the job that has set DIR/failed/NAME aside. It is durable before
 * that file appears, and has no meaning once the operator has removed the file.
 *
 * Every job needs new names, so a list that shares any name with a marker is taken for a retry.
 *
 * Functions that return int return the result of an operation of the directory. */

static const char *marker_path(const char *name, char path[static PIPE_NAME_BYTES])
{
    (void)snprintf(path, PIPE_NAME_BYTES, PIPE_FAILED_LISTS "/%s", name);
    return path;
}

static bool is_file_removed(struct pipe_files *p, const char *name)
{
    char path[PIPE_NAME_BYTES];
    struct file_status file;

    (void)snprintf(path, sizeof(path), PIPE_FAILED "/%s", name);
    return p->directory.ops->lstat(&p->directory, path, &file) == ERR_NOT_FOUND;
}

/* A marker ends with a newline, which shows that no crash has truncated it. */
static bool read_marker(struct directory *d, const char *path, struct shuffle_job_names *names)
{
    char text[SHUFFLE_JOB_NAMES_BYTES + 1];
    size_t size;

    if (d->ops->read(d, path, text, sizeof(text), &size) != 0) {
        return false;
    }
    return size > 0 && text[size - 1] == '\n' &&
           shuffle_job_names_parse(names, bytes_of(text, size - 1), false, NULL) == 0;
}

/* Durably assigns `file`, a path such as "failed/NAME", to `list`, unless the file already has a
 * valid marker. */
static int assign_to_list(struct directory *d, const char *file, const char *list)
{
    char text[SHUFFLE_JOB_NAMES_BYTES + 2];
    char path[PIPE_NAME_BYTES];
    struct shuffle_job_names names;
    int rc;

    if (read_marker(d, marker_path(file + strlen(PIPE_FAILED "/"), path), &names)) {
        return 0;
    }
    rc = d->ops->make_directory(d, PIPE_FAILED_LISTS);
    if (rc != 0 && rc != DIRECTORY_EXISTS) {
        return rc;
    }
    (void)snprintf(text, sizeof(text), "%s\n", list);
    rc = d->ops->sync(d, ".");
    rc = rc == 0 ? d->ops->write(d, path, bytes_text(text)) : rc;
    rc = rc == 0 ? d->ops->sync(d, path) : rc;
    return rc == 0 ? d->ops->sync(d, PIPE_FAILED_LISTS) : rc;
}

/* True if the marker's file remains, and the marker is unreadable or shares a name with the job. */
static bool is_marker_of_job(struct pipe_files *p, const char *name)
{
    char path[PIPE_NAME_BYTES];
    struct shuffle_job_names marked;
    struct shuffle_job_names own;
    int rc = shuffle_job_names_parse(&own, bytes_text(p->list), false, NULL);

    assert(rc == 0);
    if (is_file_removed(p, name)) {
        return false;
    }
    if (!read_marker(&p->directory, marker_path(name, path), &marked)) {
        return true;
    }
    for (size_t i = 0; i < marked.count; i++) {
        if (shuffle_job_names_find(&own, bytes_text(marked.items[i].text)) < own.count) {
            return true;
        }
    }
    return false;
}

/* Durably removes the markers whose files do not exist. */
static int prune_lists(struct pipe_files *p)
{
    struct directory *d = &p->directory;
    struct search stale = {.files = p, .matches = is_file_removed};
    char path[PIPE_NAME_BYTES];
    int rc = d->ops->list(d, PIPE_FAILED_LISTS, add_match, &stale);

    for (size_t i = 0; rc == 0 && i < stale.count; i++) {
        rc = d->ops->remove(d, marker_path(stale.names[i], path));
    }
    if (rc == 0 && stale.count > 0) {
        rc = d->ops->sync(d, PIPE_FAILED_LISTS);
    }
    free(stale.names);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* --- input that was set aside --- */

static void add_if_set_aside(void *context, const char *name)
{
    struct pipe_failed *failed = context;
    struct directory *d = failed->directory;
    struct pipe_failed_file file;

    (void)snprintf(file.path, sizeof(file.path), PIPE_FAILED "/%s", name);
    if (is_set_aside(bytes_text(failed->stage), name) &&
            d->ops->stat(d, file.path, &file.status) == 0 && file.status.is_regular) {
        *ARRAY_PUSH(failed->files, failed->count) = file;
    }
}

struct pipe_failed pipe_files_list_failed(struct directory *d, const char *stage)
{
    struct pipe_failed failed = {.directory = d, .stage = stage};

    (void)d->ops->list(d, PIPE_FAILED, add_if_set_aside, &failed);
    return failed;
}

struct pipe_usage pipe_files_measure_failed(struct pipe_files *p)
{
    struct pipe_failed failed = pipe_files_list_failed(&p->directory, p->stage);
    struct pipe_usage usage = {.files = failed.count};

    for (size_t i = 0; i < failed.count; i++) {
        usage.bytes += failed.files[i].status.size;
    }
    free(failed.files);
    return usage;
}

int pipe_files_prepare_failed(struct pipe_files *p, struct error *err)
{
    struct directory *d = &p->directory;
    int rc = d->ops->make_directory(d, PIPE_FAILED);

    rc = rc == 0 ? d->ops->sync(d, ".") : rc;
    return rc == 0 || rc == DIRECTORY_EXISTS ? 0 : fail(p, "create", PIPE_FAILED, err);
}

int pipe_files_update_note(
        struct pipe_files *p, const char *name, bool is_needed, struct error *err)
{
    struct directory *d = &p->directory;

    if (is_needed) {
        return d->ops->create(d, name) == 0 ? 0 : fail(p, "create", name, err);
    }
    if (pipe_files_measure_failed(p).files == 0) {
        (void)d->ops->remove(d, name);
    }
    return 0;
}

/* The name may be in use, because epochs begin at 1 again when a cluster loses its state. */
static void choose_failed_name(
        struct pipe_files *p, uint64_t epoch, char name[static PIPE_NAME_BYTES])
{
    struct directory *d = &p->directory;
    int size = snprintf(name, PIPE_NAME_BYTES, PIPE_FAILED "/%s-%012" PRIu64, p->stage, epoch);
    struct file_status file;

    for (unsigned copy = 2; d->ops->lstat(d, name, &file) == 0; copy++) {
        (void)snprintf(name + size, PIPE_NAME_BYTES - (size_t)size, ".%u", copy);
    }
}

/* Assigns the future file of `epoch` to the job. This precedes the commit point, because the pipe
 * that completes the run after a crash may have another list. */
static int assign_next_file(struct pipe_files *p, uint64_t epoch, struct error *err)
{
    char name[PIPE_NAME_BYTES];
    int rc = fence_check(p->fence, err);

    if (rc != 0) {
        return rc;
    }
    choose_failed_name(p, epoch, name);
    rc = prune_lists(p);
    if (rc == 0 && p->list != NULL) {
        rc = assign_to_list(&p->directory, name, p->list);
    }
    return rc == 0 ? 0 : fail(p, "update", PIPE_FAILED_LISTS, err);
}

/* Release 0.8 records only that the unfinished job is incomplete. Any file without a list may then
 * belong to that job. */
static int recover_lists(struct pipe_files *p, struct error *err)
{
    struct pipe_failed failed = {.count = 0};
    int rc = prune_lists(p);

    if (p->list != NULL && pipe_files_is_incomplete(p)) {
        failed = pipe_files_list_failed(&p->directory, p->stage);
    }
    for (size_t i = 0; rc == 0 && i < failed.count; i++) {
        rc = assign_to_list(&p->directory, failed.files[i].path, p->list);
    }
    free(failed.files);
    return rc == 0 ? 0 : fail(p, "update", PIPE_FAILED_LISTS, err);
}

/* --- runs --- */

/* Moves failed-EPOCH-RECORDS into DIR/failed. */
static int publish_input(struct pipe_files *p, const char *name, uint64_t epoch, struct error *err)
{
    struct directory *d = &p->directory;
    char published[PIPE_NAME_BYTES];
    int rc = pipe_files_prepare_failed(p, err);

    if (rc == 0 && p->has_job) {
        rc = pipe_files_mark_incomplete(p, err);
    }
    if (rc != 0) {
        return rc;
    }
    choose_failed_name(p, epoch, published);
    if (d->ops->rename(d, name, published) != 0 || d->ops->sync(d, PIPE_FAILED) != 0 ||
            d->ops->sync(d, ".") != 0) {
        return fail(p, "set aside", name, err);
    }
    p->on_set_aside(p->context, published, strtoull(strrchr(name, '-') + 1, NULL, 10));
    return 0;
}

/* Moves done-EPOCH into the spool, or deletes it if it is empty. */
static int publish_output(struct pipe_files *p, const char *name, uint64_t epoch, struct error *err)
{
    struct directory *d = &p->directory;
    char published[PIPE_NAME_BYTES];
    struct file_status file;
    int rc = d->ops->stat(d, name, &file);

    (void)snprintf(published, sizeof(published), PIPE_OUT "/%020" PRIu64, epoch);
    if (rc == 0) {
        rc = file.size == 0 ? d->ops->remove(d, name) : d->ops->rename(d, name, published);
    }
    return rc == 0 && d->ops->sync(d, PIPE_OUT) == 0 && d->ops->sync(d, ".") == 0
                   ? 0
                   : fail(p, "release", name, err);
}

/* Performs the steps after the commit point of the run whose file is called `name`. */
static int complete_run(struct pipe_files *p, const char *name, struct error *err)
{
    uint64_t epoch = strtoull(strchr(name, '-') + 1, NULL, 10);
    int rc = p->remove_batches(p->context, epoch, err);

    if (rc != 0) {
        return rc;
    }
    return has_number_after(DONE_PREFIX, name) ? publish_output(p, name, epoch, err)
                                               : publish_input(p, name, epoch, err);
}

static int commit_run(struct pipe_files *p, const char *name, struct error *err)
{
    struct directory *d = &p->directory;

    if (d->ops->rename(d, p->fence->output, name) != 0 || d->ops->sync(d, ".") != 0) {
        return fail(p, "complete", name, err);
    }
    return complete_run(p, name, err);
}

int pipe_files_commit_output(struct pipe_files *p, uint64_t epoch, struct error *err)
{
    char name[PIPE_NAME_BYTES];

    (void)snprintf(name, sizeof(name), DONE_PREFIX "%020" PRIu64, epoch);
    return commit_run(p, name, err);
}

int pipe_files_set_aside(struct pipe_files *p, uint64_t epoch, uint64_t records, struct error *err)
{
    char name[PIPE_NAME_BYTES];
    int rc = assign_next_file(p, epoch, err);

    if (rc != 0) {
        return rc;
    }
    (void)snprintf(name, sizeof(name), FAILED_PREFIX "%020" PRIu64 "-%" PRIu64, epoch, records);
    return commit_run(p, name, err);
}

/* The previous pipe may have been killed between a step and its sync. If a power failure undid that
 * step after the next one, the batches of a run would be lost or processed twice. */
static int sync_earlier_steps(struct pipe_files *p, struct error *err)
{
    static const char *const PLACES[] = {".", PIPE_IN, PIPE_OUT, PIPE_FAILED};
    struct directory *d = &p->directory;

    for (size_t i = 0; i < COUNT_OF(PLACES); i++) {
        int rc = d->ops->sync(d, PLACES[i]);

        /* DIR/failed is optional, and only setting input aside requires access to it. */
        if (rc != 0 && strcmp(PLACES[i], PIPE_FAILED) != 0) {
            return fail(p, "sync", PLACES[i], err);
        }
    }
    return 0;
}

int pipe_files_recover(struct pipe_files *p, struct error *err)
{
    char run[DIRECTORY_NAME_BYTES];
    int rc = find(p, ".", is_committed_run, run, err);

    rc = rc == 0 ? sync_earlier_steps(p, err) : rc;
    if (rc == 0 && run[0] != '\0') {
        /* The batches are removed without the fence, and the run might be a successor's. */
        rc = fence_check(p->fence, err);
        rc = rc == 0 ? complete_run(p, run, err) : rc;
    }
    rc = rc == 0 ? recover_lists(p, err) : rc;
    return rc == 0 ? fence_take_files(p->fence, PIPE_OUT, is_output, err) : rc;
}

int pipe_files_check_stage(struct pipe_files *p, struct error *err)
{
    char batch[DIRECTORY_NAME_BYTES];
    int rc = find(p, PIPE_IN, is_foreign_batch, batch, err);

    if (rc != 0 || batch[0] == '\0') {
        return rc;
    }
    return error_set(err, ERR_INVALID,
            "%.250s/" PIPE_IN "/%s is a batch of another stage; each pipe needs its own --dir",
            p->directory.path, batch);
}

/* --- jobs --- */

int pipe_files_find_job(struct pipe_files *p, struct pipe_job *job, struct error *err)
{
    struct directory *d = &p->directory;
    char marker[DIRECTORY_NAME_BYTES];
    struct file_status ended;
    int rc;

    if (d->ops->stat(d, PIPE_ENDED, &ended) == 0) {
        *job = (struct pipe_job){.is_unfinished = true, .has_ended = true, .end = ended.size};
        return 0;
    }
    rc = find(p, PIPE_IN, is_run_marker, marker, err);
    *job = (struct pipe_job){.is_unfinished = rc == 0 && marker[0] != '\0'};
    return rc;
}

int pipe_files_end_input(struct pipe_files *p, struct error *err)
{
    struct directory *d = &p->directory;
    char marker[DIRECTORY_NAME_BYTES];
    char path[PIPE_NAME_BYTES];
    int rc = fence_check(p->fence, err);

    rc = rc == 0 ? find(p, PIPE_IN, is_run_marker, marker, err) : rc;
    if (rc != 0 || marker[0] == '\0') {
        return rc;
    }
    (void)snprintf(path, sizeof(path), PIPE_IN "/%s", marker);
    /* An earlier pipe may have woken up and made the same rename. */
    rc = d->ops->rename(d, path, PIPE_ENDED);
    return (rc == 0 || rc == ERR_NOT_FOUND) && d->ops->sync(d, ".") == 0
                   ? 0
                   : fail(p, "create", PIPE_ENDED, err);
}

int pipe_files_mark_incomplete(struct pipe_files *p, struct error *err)
{
    struct directory *d = &p->directory;

    return d->ops->create(d, PIPE_INCOMPLETE) == 0 && d->ops->sync(d, ".") == 0
                   ? 0
                   : fail(p, "create", PIPE_INCOMPLETE, err);
}

bool pipe_files_is_incomplete(struct pipe_files *p)
{
    struct directory *d = &p->directory;
    struct file_status file;

    return d->ops->stat(d, PIPE_INCOMPLETE, &file) != ERR_NOT_FOUND;
}

bool pipe_files_has_failed_input(struct pipe_files *p)
{
    struct search markers = {.files = p, .matches = is_marker_of_job};
    int rc;

    if (p->list == NULL) {
        return false;
    }
    rc = p->directory.ops->list(&p->directory, PIPE_FAILED_LISTS, add_match, &markers);
    free(markers.names);
    return markers.count > 0 || (rc != 0 && rc != ERR_NOT_FOUND);
}

static int remove_marker(struct pipe_files *p, const char *name, struct error *err)
{
    struct directory *d = &p->directory;
    int rc = fence_check(p->fence, err);

    if (rc != 0) {
        return rc;
    }
    rc = d->ops->remove(d, name);
    return rc == ERR_NOT_FOUND || (rc == 0 && d->ops->sync(d, ".") == 0)
                   ? 0
                   : fail(p, "remove", name, err);
}

int pipe_files_reopen_input(struct pipe_files *p, struct error *err)
{
    return remove_marker(p, PIPE_ENDED, err);
}

/* The cluster has stored how the output ended. In this order, a crash cannot fail the next job. */
int pipe_files_finish_job(struct pipe_files *p, struct error *err)
{
    int rc = remove_marker(p, PIPE_INCOMPLETE, err);

    return rc == 0 ? remove_marker(p, PIPE_ENDED, err) : rc;
}
