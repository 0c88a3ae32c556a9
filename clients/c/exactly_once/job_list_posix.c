#include "clients/c/exactly_once/job_list_posix.h"

#include <assert.h>

enum {
    NAMES_TEXT_BYTES = 200,
};

/* Returns the names that the directory has been waiting for, which may be none. */
static void read_remembered(const struct sink_dir *dir, struct shuffle_job_names *names)
{
    char text[SHUFFLE_JOB_NAMES_BYTES];

    if (shuffle_job_names_parse(
                names, sink_dir_read_sources(dir, text, sizeof(text)), true, NULL) != 0) {
        names->count = 0;
    }
}

void job_list_recall(const struct job_list *list, struct shuffle_job_names *names)
{
    struct shuffle_job_names remembered;
    int rc = shuffle_job_names_parse(names, bytes_text(list->names), false, NULL);

    assert(rc == 0);
    read_remembered(list->dir, &remembered);
    shuffle_job_names_merge(names, &remembered);
}

static bool has_commit(struct sink_dir *dir)
{
    struct commit_file marker;

    return dir->highest_epoch > 0 || dir->latest.epoch > 0 ||
           (sink_dir_read_latest(dir, &marker, NULL) == 0 && marker.epoch > 0);
}

static int reject_earlier_ends(const struct job_list *list, struct bytes text, struct error *err)
{
    char described[NAMES_TEXT_BYTES];
    struct shuffle_job_names reported;
    struct shuffle_job_names known;

    if (shuffle_job_names_parse(&reported, text, true, NULL) != 0 || has_commit(list->dir)) {
        return 0;
    }
    read_remembered(list->dir, &known);
    for (size_t i = 0; i < reported.count; i++) {
        if (shuffle_job_names_find(&known, bytes_text(reported.items[i].text)) < known.count) {
            reported.items[i].state = SHUFFLE_NAME_MISSING;
        }
    }
    if (shuffle_job_names_count(&reported, SHUFFLE_NAME_FINISHED) == 0) {
        return 0;
    }
    return error_set(err, ERR_DENIED,
            "these sources had already finished before this sink started: %s; its new directory "
            "cannot get their records, so give every job new names, and make the sources wait for "
            "all sinks with weft send --sinks N",
            shuffle_job_names_describe(
                    &reported, SHUFFLE_NAME_FINISHED, described, sizeof(described)));
}

int job_list_update(struct job_list *list, struct bytes text, struct error *err)
{
    if (!list->is_reported && reject_earlier_ends(list, text, err) != 0) {
        return ERR_DENIED;
    }
    list->is_reported = true;
    sink_dir_store_sources(list->dir, text);
    return 0;
}

static bool may_have_run(const struct sink_dir *dir)
{
    struct listing list = sink_dir_list(dir);
    struct commit_file marker;
    bool is_found = false;

    while (!is_found && listing_next(&list)) {
        is_found = commit_files_parse_marker(&marker, dir->stage, list.name);
    }
    return sink_dir_end_list(dir, &list, is_found, NULL) != 0;
}

void job_list_forget(struct sink_dir *dir)
{
    char text[SHUFFLE_JOB_NAMES_BYTES];
    struct writer w = writer_of(text, sizeof(text));
    struct shuffle_job_names names;

    if (may_have_run(dir)) {
        return;
    }
    read_remembered(dir, &names);
    if (names.count == 0 || has_commit(dir)) {
        sink_dir_remove_sources(dir);
        return;
    }
    shuffle_job_names_clear_states(&names);
    shuffle_job_names_format(&names, &w);
    sink_dir_store_sources(dir, writer_bytes(&w));
}
