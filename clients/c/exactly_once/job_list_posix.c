#include "clients/c/exactly_once/job_list_posix.h"

#include <assert.h>

enum {
    NAMES_TEXT_BYTES = 300,
};

void job_list_recall(const struct job_list *list, struct shuffle_job_names *names)
{
    char text[SHUFFLE_JOB_NAMES_BYTES];
    struct bytes stored = sink_dir_read_sources(list->dir, text, sizeof(text));
    struct shuffle_job_names remembered;
    int rc = shuffle_job_names_parse(names, bytes_text(list->names), false, NULL);

    assert(rc == 0);
    if (shuffle_job_names_parse(&remembered, stored, true, NULL) == 0) {
        shuffle_job_names_merge(names, &remembered);
    }
}

/* A name that has finished without the directory's knowledge may belong to an earlier job. */
static void warn_of_finished_names(const struct job_list *list, struct bytes text)
{
    char described[NAMES_TEXT_BYTES];
    struct shuffle_job_names reported;
    struct shuffle_job_names known;
    struct error warning;

    job_list_recall(list, &known);
    if (shuffle_job_names_parse(&reported, text, true, NULL) != 0 ||
            !shuffle_job_names_match(&reported, &known)) {
        return;
    }
    for (size_t i = 0; i < reported.count; i++) {
        if (known.items[i].state == SHUFFLE_NAME_FINISHED) {
            reported.items[i].state = SHUFFLE_NAME_MISSING;
        }
    }
    if (shuffle_job_names_count(&reported, SHUFFLE_NAME_FINISHED) > 0) {
        (void)error_set(&warning, 0,
                "these sources had already finished before this sink started: %s; if they belong "
                "to an earlier job, note that every job needs new names",
                shuffle_job_names_describe(
                        &reported, SHUFFLE_NAME_FINISHED, described, sizeof(described)));
        list->warn(list->context, warning.text);
    }
}

void job_list_update(struct job_list *list, struct bytes text)
{
    if (!list->is_reported && list->warn != NULL) {
        warn_of_finished_names(list, text);
    }
    list->is_reported = true;
    sink_dir_store_sources(list->dir, text);
}

static int is_run_marker(void *stage, const char *name)
{
    struct commit_file marker;

    return commit_files_parse_marker(&marker, *(struct bytes *)stage, name);
}

void job_list_forget(const struct sink_dir *dir)
{
    struct bytes stage = dir->stage;

    if (sink_dir_list(dir, is_run_marker, &stage, NULL) == 0) {
        sink_dir_remove_sources(dir);
    }
}
