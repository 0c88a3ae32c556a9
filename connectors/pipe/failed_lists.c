#include "connectors/pipe/failed_lists.h"

#include <assert.h>
#include <stdio.h>
#include <string.h>

#include "shuffle/wire/job_names.h"

enum {
    PATH_BYTES = sizeof(PIPE_FAILED_LISTS) + DIRECTORY_NAME_BYTES,
    PRUNED_MAX = 128, /* How many markers are removed after one listing. */
};

static const char *marker_path(const char *name, char path[static PATH_BYTES])
{
    (void)snprintf(path, PATH_BYTES, PIPE_FAILED_LISTS "/%s", name);
    return path;
}

static bool is_file_removed(struct directory *d, const char *name)
{
    char path[PATH_BYTES];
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

int failed_lists_assign(struct directory *d, const char *file, const char *list)
{
    char text[SHUFFLE_JOB_NAMES_BYTES + 2];
    char path[PATH_BYTES];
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

/* --- finding the files of a list --- */

struct search {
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
    struct search *s = context;
    char path[PATH_BYTES];
    struct shuffle_job_names names;

    if (s->is_found || is_file_removed(s->directory, name)) {
        return;
    }
    s->is_found = !read_marker(s->directory, marker_path(name, path), &names) ||
                  share_a_name(&names, &s->names);
}

bool failed_lists_has_file(struct directory *d, const char *list)
{
    struct search search = {.directory = d};
    int rc = shuffle_job_names_parse(&search.names, bytes_text(list), false, NULL);

    assert(rc == 0);
    rc = d->ops->list(d, PIPE_FAILED_LISTS, match_marker, &search);
    return search.is_found || (rc != 0 && rc != ERR_NOT_FOUND);
}

/* --- pruning --- */

struct stale_markers {
    struct directory *directory;
    char paths[PRUNED_MAX][PATH_BYTES];
    size_t count;
};

static void collect_if_stale(void *context, const char *name)
{
    struct stale_markers *stale = context;

    if (stale->count < PRUNED_MAX && is_file_removed(stale->directory, name)) {
        (void)marker_path(name, stale->paths[stale->count++]);
    }
}

int failed_lists_prune(struct directory *d)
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
