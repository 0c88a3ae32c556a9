#include "connectors/pipe/pipe_files.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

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
static bool is_committed_run(struct bytes stage, const char *name)
{
    (void)stage;
    return has_number_after(DONE_PREFIX, name) ||
           (has_number_after(FAILED_PREFIX, name) && strrchr(name, '-') != strchr(name, '-') &&
                   has_number_after("-", strrchr(name, '-')));
}

static bool is_run_marker(struct bytes stage, const char *name)
{
    const char *suffix = strrchr(name, '.');

    (void)stage;
    return name[0] == '.' && suffix != name && strcmp(suffix, COMMIT_MARKER_SUFFIX) == 0;
}

/* An unfinished file of the stage "a" has the form of a batch of the stage ".a". */
static bool is_foreign_batch(struct bytes stage, const char *name)
{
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

struct search {
    bool (*matches)(struct bytes stage, const char *name);
    struct bytes stage;
    char found[DIRECTORY_NAME_BYTES]; /* This is empty if no name matches. */
};

static void match_name(void *context, const char *name)
{
    struct search *s = context;

    if (s->matches(s->stage, name)) {
        (void)snprintf(s->found, sizeof(s->found), "%s", name);
    }
}

static int find(struct pipe_files *p, const char *place, struct search *s, struct error *err)
{
    struct directory *d = &p->directory;

    s->stage = bytes_text(p->stage);
    return d->ops->list(d, place, match_name, s) == 0 ? 0 : fail(p, "list", place, err);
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

enum {
    PRUNED_MAX = 128, /* How many markers are removed after one listing. */
};

static const char *marker_path(const char *name, char path[static PIPE_NAME_BYTES])
{
    (void)snprintf(path, PIPE_NAME_BYTES, PIPE_FAILED_LISTS "/%s", name);
    return path;
}

static bool is_file_removed(struct directory *d, const char *name)
{
    char path[PIPE_NAME_BYTES];
    struct file_status file;

    (void)snprintf(path, sizeof(path), PIPE_FAILED "/%s", name);
    return d->ops->lstat(d, path, &file) == ERR_NOT_FOUND;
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

struct list_search {
    struct directory *directory;
    struct shuffle_job_names names;
    bool is_found;
};

static bool share_a_name(const struct shuffle_job_names *a, const struct shuffle_job_names *b)
{
    for (size_t i = 0; i < a->count; i++) {
        if (shuffle_job_names_find(b, bytes_text(a->items[i].text)) < b->count) {
            return true;
        }
    }
    return false;
}

static void match_marker(void *context, const char *name)
{
    struct list_search *s = context;
    char path[PIPE_NAME_BYTES];
    struct shuffle_job_names names;

    if (s->is_found || is_file_removed(s->directory, name)) {
        return;
    }
    s->is_found = !read_marker(s->directory, marker_path(name, path), &names) ||
                  share_a_name(&names, &s->names);
}

static bool has_file_of_list(struct directory *d, const char *list)
{
    struct list_search search = {.directory = d};
    int rc = shuffle_job_names_parse(&search.names, bytes_text(list), false, NULL);

    assert(rc == 0);
    rc = d->ops->list(d, PIPE_FAILED_LISTS, match_marker, &search);
    return search.is_found || (rc != 0 && rc != ERR_NOT_FOUND);
}

struct stale_markers {
    struct directory *directory;
    char paths[PRUNED_MAX][PIPE_NAME_BYTES];
    size_t count;
};

static void collect_if_stale(void *context, const char *name)
{
    struct stale_markers *stale = context;

    if (stale->count < PRUNED_MAX && is_file_removed(stale->directory, name)) {
        (void)marker_path(name, stale->paths[stale->count++]);
    }
}

/* Durably removes the markers whose files do not exist. */
static int prune_lists(struct directory *d)
{
    struct stale_markers stale = {.directory = d};
    int rc;

    do {
        stale.count = 0;
        rc = d->ops->list(d, PIPE_FAILED_LISTS, collect_if_stale, &stale);
        for (size_t i = 0; rc == 0 && i < stale.count; i++) {
            rc = d->ops->remove(d, stale.paths[i]);
        }
        if (rc == 0 && stale.count > 0) {
            rc = d->ops->sync(d, PIPE_FAILED_LISTS);
        }
    } while (rc == 0 && stale.count == PRUNED_MAX);
    return rc == ERR_NOT_FOUND ? 0 : rc;
}

/* --- input that was set aside --- */

struct failed_listing {
    struct directory *directory;
    const char *stage;
    void (*visit)(void *context, const char *name, const struct file_status *file);
    void *context;
};

static void visit_if_set_aside(void *context, const char *name)
{
    const struct failed_listing *l = context;
    struct directory *d = l->directory;
    char path[PIPE_NAME_BYTES];
    struct file_status file;

    (void)snprintf(path, sizeof(path), PIPE_FAILED "/%s", name);
    if (is_set_aside(bytes_text(l->stage), name) && d->ops->stat(d, path, &file) == 0 &&
            file.is_regular) {
        l->visit(l->context, path, &file);
    }
}

void pipe_files_visit_failed(struct directory *d, const char *stage,
        void (*visit)(void *context, const char *name, const struct file_status *file),
        void *context)
{
    struct failed_listing listing = {d, stage, visit, context};

    (void)d->ops->list(d, PIPE_FAILED, visit_if_set_aside, &listing);
}

static void measure_file(void *context, const char *name, const struct file_status *file)
{
    struct pipe_usage *usage = context;

    (void)name;
    usage->files++;
    usage->bytes += file->size;
}

struct pipe_usage pipe_files_measure_failed(struct pipe_files *p)
{
    struct pipe_usage usage = {0};

    pipe_files_visit_failed(&p->directory, p->stage, measure_file, &usage);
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
    rc = prune_lists(&p->directory);
    if (rc == 0 && p->list != NULL) {
        rc = assign_to_list(&p->directory, name, p->list);
    }
    return rc == 0 ? 0 : fail(p, "update", PIPE_FAILED_LISTS, err);
}

struct adoption {
    struct pipe_files *files;
    int rc;
};

static void adopt_file(void *context, const char *name, const struct file_status *file)
{
    struct adoption *a = context;

    (void)file;
    if (a->rc == 0) {
        a->rc = assign_to_list(&a->files->directory, name, a->files->list);
    }
}

/* Release 0.8 records only that the unfinished job is incomplete. Any file without a list may then
 * belong to that job. */
static int recover_lists(struct pipe_files *p, struct error *err)
{
    struct adoption adoption = {p, prune_lists(&p->directory)};

    if (p->list != NULL && pipe_files_is_incomplete(p)) {
        pipe_files_visit_failed(&p->directory, p->stage, adopt_file, &adoption);
    }
    return adoption.rc == 0 ? 0 : fail(p, "update", PIPE_FAILED_LISTS, err);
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
    struct search run = {.matches = is_committed_run};
    int rc = find(p, ".", &run, err);

    rc = rc == 0 ? sync_earlier_steps(p, err) : rc;
    if (rc == 0 && run.found[0] != '\0') {
        /* The batches are removed without the fence, and the run might be a successor's. */
        rc = fence_check(p->fence, err);
        rc = rc == 0 ? complete_run(p, run.found, err) : rc;
    }
    rc = rc == 0 ? recover_lists(p, err) : rc;
    return rc == 0 ? fence_claim(p->fence, PIPE_OUT, is_output, err) : rc;
}

int pipe_files_check_stage(struct pipe_files *p, struct error *err)
{
    struct search batch = {.matches = is_foreign_batch};
    int rc = find(p, PIPE_IN, &batch, err);

    if (rc != 0 || batch.found[0] == '\0') {
        return rc;
    }
    return error_set(err, ERR_INVALID,
            "%.250s/" PIPE_IN "/%s is a batch of another stage; each pipe needs its own --dir",
            p->directory.path, batch.found);
}

/* --- jobs --- */

/* Stores the path of the run marker, or "" if there is none. */
static int find_run_marker(
        struct pipe_files *p, char path[static PIPE_NAME_BYTES], struct error *err)
{
    struct search marker = {.matches = is_run_marker};
    int rc = find(p, PIPE_IN, &marker, err);

    path[0] = '\0';
    if (marker.found[0] != '\0') {
        (void)snprintf(path, PIPE_NAME_BYTES, PIPE_IN "/%s", marker.found);
    }
    return rc;
}

int pipe_files_find_job(struct pipe_files *p, struct pipe_job *job, struct error *err)
{
    struct directory *d = &p->directory;
    char marker[PIPE_NAME_BYTES];
    struct file_status ended;
    int rc;

    if (d->ops->stat(d, PIPE_ENDED, &ended) == 0) {
        *job = (struct pipe_job){.is_unfinished = true, .has_ended = true, .end = ended.size};
        return 0;
    }
    rc = find_run_marker(p, marker, err);
    *job = (struct pipe_job){.is_unfinished = rc == 0 && marker[0] != '\0'};
    return rc;
}

int pipe_files_end_input(struct pipe_files *p, struct error *err)
{
    struct directory *d = &p->directory;
    char marker[PIPE_NAME_BYTES];
    int rc = fence_check(p->fence, err);

    rc = rc == 0 ? find_run_marker(p, marker, err) : rc;
    if (rc != 0 || marker[0] == '\0') {
        return rc;
    }
    /* An earlier pipe may have woken up and made the same rename. */
    rc = d->ops->rename(d, marker, PIPE_ENDED);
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
    return p->list != NULL && has_file_of_list(&p->directory, p->list);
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
