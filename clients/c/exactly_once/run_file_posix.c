#include "clients/c/exactly_once/run_file_posix.h"

#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text/json_walk.h"
#include "clients/c/stream_posix.h"

enum {
    ANSWER_MS = 2000,
};

/* --- markers --- */

void run_file_init(struct run_file *r, struct sink_dir *dir)
{
    *r = (struct run_file){.dir = dir};
    sink_dir_track(dir, &r->marker);
}

/* Resumes the run of a program that has exited, if there is one. A `node` of 0 matches all. */
static int resume_run(struct run_file *r, uint64_t node, struct error *err)
{
    struct listing list;
    struct stat marker;
    int rc = SINK_GONE;

    if (sink_dir_follow(r->dir, err) != 0) {
        return ERR_IO;
    }
    list = sink_dir_list(r->dir);
    while ((rc == SINK_GONE || rc == SINK_HELD) && listing_next(&list)) {
        if (commit_files_parse_marker(&r->file, r->dir->stage, list.name) &&
                (node == 0 || r->file.node == node)) {
            rc = sink_dir_lock(r->dir, &r->marker, list.name, err);
        }
    }
    rc = sink_dir_end_list(r->dir, &list, rc, err);
    if (rc != SINK_LOCKED) {
        return rc < 0 ? rc : 0;
    }
    if (fstat(r->marker.fd, &marker) != 0) {
        return sink_dir_fail_file(r->dir, "read", &r->marker, err);
    }
    r->end = marker.st_size < RUN_ENDED_WITH_LOSS ? (enum run_end)marker.st_size
                                                  : RUN_ENDED_WITH_LOSS;
    r->is_resumed = true;
    return 0;
}

/* Another program that is starting may take over the new marker before it is locked. This
 * program then creates a second one. */
static int create_marker(struct run_file *r, uint64_t node, uint64_t epoch, struct error *err)
{
    char name[SINK_DIR_NAME_BYTES];
    int rc = SINK_HELD;

    r->file = (struct commit_file){.epoch = epoch, .node = node};
    memcpy(r->file.stage, r->dir->stage.data, r->dir->stage.size);
    while (rc == SINK_HELD) {
        if (getrandom(&r->file.cut_id, sizeof(r->file.cut_id), 0) < 0) {
            return sink_dir_fail(r->dir, "name a file in", "", err);
        }
        commit_files_unfinished_name(&r->file, name);
        (void)strcat(name, COMMIT_MARKER_SUFFIX);
        rc = sink_dir_create(r->dir, &r->marker, name, false, err);
    }
    return rc == SINK_LOCKED ? sink_dir_sync(r->dir, err) : rc;
}

/* --- runs --- */

/* Sources may have ended in epochs that the node lacks. Asking for the outcome of the next epoch
 * makes the node fetch them. */
static bool knows_latest(struct run_file *r, struct client *client, uint64_t *decided)
{
    struct client_answer answer;

    if (r->next == 0) {
        r->next = *decided + 1;
        r->deadline_ms = client_now_ms() + RUN_LATEST_MS;
    }
    return stream_ask(client, &(struct request){.command = REQUEST_OUTCOME, .epoch = r->next},
                   client_now_ms() + ANSWER_MS, &answer) &&
           json_walk_digits(answer.json, "decided", decided) && *decided >= r->next;
}

int run_file_begin(struct run_file *r, bool is_exclusive, struct client *client,
        const struct outcome_node *node, struct error *err)
{
    uint64_t decided = node->decided;
    int rc;

    r->is_counting = node->has_decided;
    if (!r->is_counting || r->marker.fd >= 0) {
        return 0;
    }
    rc = resume_run(r, is_exclusive ? 0 : node->id, err);
    if (rc != 0 || r->is_resumed) {
        return rc;
    }
    if (!knows_latest(r, client, &decided)) {
        return client_remaining_ms(r->deadline_ms) > 0 ? 1 : 0;
    }
    return create_marker(r, node->id, decided, err);
}

uint64_t run_file_epoch(const struct run_file *r)
{
    return r->is_counting && r->marker.fd >= 0 ? r->file.epoch : WEFT_NO_EPOCH;
}

/* The state is stored in the file's size, because that needs no room on a full disk. */
int run_file_complete(struct run_file *r, enum run_end end, struct error *err)
{
    if (r->marker.fd < 0 || (ftruncate(r->marker.fd, end) == 0 && fsync(r->marker.fd) == 0)) {
        return 0;
    }
    return sink_dir_fail_file(r->dir, "write", &r->marker, err);
}

int run_file_end(struct run_file *r, struct error *err)
{
    if (r->marker.fd < 0) {
        return 0;
    }
    if (sink_dir_follow(r->dir, err) != 0 || sink_dir_remove(r->dir, &r->marker, err) != 0) {
        return ERR_IO;
    }
    return sink_dir_sync(r->dir, err);
}
