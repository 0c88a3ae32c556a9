#include "connectors/pipe/handover_posix.h"

#include <limits.h>
#include <stdlib.h>
#include <string.h>

#include "base/files/directory_posix.h"
#include "base/macros.h"
#include "base/text/read_json.h"
#include "clients/c/exactly_once/files/batch_files_posix.h"
#include "connectors/common/cmd.h"

enum {
    ANSWER_MS = 3000, /* A node collects the reports of the other nodes for up to two seconds. */
};

/* --- this pipe --- */

/* The epochs in the names of the files that hold uncommitted output. */
struct outputs {
    uint64_t oldest;
    uint64_t newest;
};

/* Adds the output file of a completed run. Without its token, the name of such a file ends in an
 * epoch. */
static void add_output(void *context, const char *name)
{
    struct outputs *found = context;
    size_t size = fence_strip_token(name).size;
    const char *digits = name + size - MIN(size, PIPE_EPOCH_DIGITS);

    if (strspn(digits, "0123456789") == PIPE_EPOCH_DIGITS) {
        uint64_t epoch = strtoull(digits, NULL, 10);

        found->oldest = MIN(found->oldest, epoch);
        found->newest = MAX(found->newest, epoch);
    }
}

/* Records move from DIR/in through DIR to DIR/out, and are looked for in that order. A listing may
 * miss a file that is being renamed, so DIR/out is listed twice. */
uint64_t handover_find_passed(struct handover *h, uint64_t settled_epoch)
{
    const struct pipe_directory *d = h->dir;
    struct directory root = directory_posix(d->fd, d->path);
    struct outputs outputs = {.oldest = UINT64_MAX};
    struct batch_usage input;

    if (batch_files_measure(d->in, d->options->stage, 0, &input, NULL) != 0 ||
            root.ops->list(&root, ".", add_output, &outputs) != 0 ||
            root.ops->list(&root, PIPE_OUT, add_output, &outputs) != 0 ||
            root.ops->list(&root, PIPE_OUT, add_output, &outputs) != 0 ||
            outputs.oldest <= h->output_epoch) {
        return h->passed_epoch;
    }
    h->passed_epoch = MAX(h->passed_epoch, h->processed_epoch);
    h->processed_epoch = settled_epoch;
    if (input.files > 0) {
        h->processed_epoch = MIN(settled_epoch, input.oldest_epoch - 1);
    }
    h->output_epoch = outputs.newest;
    if (outputs.newest == 0) {
        h->passed_epoch = MAX(h->passed_epoch, h->processed_epoch);
    }
    return h->passed_epoch;
}

/* --- the other pipes --- */

/* Returns the row of another running sink that is not known to have passed `epoch`, or NULL. */
static struct json_object *find_lagging(
        struct json_object *answer, uint64_t epoch, struct bytes own_directory)
{
    struct json_object *rows = json_field(json_item(json_field(answer, "stages"), 0), "sink_rows");
    struct json_object *unanswered = json_field(answer, "unanswered");

    for (size_t i = 0; i < json_count(rows); i++) {
        struct json_object *row = json_item(rows, i);

        if (bytes_equal(json_text(row, "node"), json_text(answer, "node")) &&
                bytes_equal(json_text(row, "directory"), own_directory)) {
            continue;
        }
        if (!json_flag(row, "live") || json_flag(row, "is_stale")) {
            continue;
        }
        if (json_find_item(unanswered, "", json_text(row, "node")) != NULL ||
                (json_field(row, "passed_epoch") != NULL &&
                        json_number(row, "passed_epoch") < epoch)) {
            return row;
        }
    }
    return NULL;
}

/* Returns NULL, and explains why, if the node does not answer. */
static struct json_object *query(
        const struct pipe_options *options, const struct request *request, struct error *why)
{
    struct json_object *answer = cmd_query(options->send.socket, request, ANSWER_MS);

    if (answer == NULL) {
        (void)error_set(
                why, 0, "waiting for the node to report the other pipes of %s", options->stage);
    }
    return answer;
}

/* Nodes of release 0.16 reveal their pipes only in the request `pipeline`, so that request decides
 * until the whole cluster has been upgraded. */
static bool is_complete_during_upgrade(
        const struct pipe_options *options, const struct request *handover, struct error *why)
{
    const struct request request = {.command = REQUEST_PIPELINE, .stage = handover->stage};
    struct json_object *answer = query(options, &request, why);
    struct json_object *lagging;

    if (answer == NULL) {
        return false;
    }
    lagging = find_lagging(answer, handover->epoch, handover->value);
    if (lagging != NULL) {
        struct bytes id = json_text(lagging, "node");

        (void)error_set(why, 0,
                "waiting for the pipe on node %.*s to pass on its earlier records, which may have "
                "the same keys",
                (int)id.size, (const char *)id.data);
    }
    json_close(answer);
    return lagging == NULL;
}

bool handover_is_complete(const struct handover *h, struct error *why)
{
    const struct pipe_options *options = h->dir->options;
    struct request request = {.command = REQUEST_HANDOVER, .stage = bytes_text(options->stage)};
    char directory[PATH_MAX];
    struct json_object *answer;
    struct batch_usage input;
    bool is_complete;

    /* If the directory cannot be read, let the run begin, because it will report that error. */
    if (realpath(h->dir->path, directory) == NULL ||
            batch_files_measure(h->dir->in, options->stage, 0, &input, NULL) != 0 ||
            input.files == 0) {
        return true;
    }
    request.epoch = input.oldest_epoch - 1;
    request.value = bytes_text(directory);
    answer = query(options, &request, why);
    if (answer == NULL) {
        return false;
    }
    if (json_field(answer, "error") != NULL) {
        is_complete = is_complete_during_upgrade(options, &request, why);
    } else {
        struct bytes reason = json_text(answer, "reason");

        is_complete = json_flag(answer, "is_complete");
        (void)error_set(why, 0, "%.*s", (int)reason.size, (const char *)reason.data);
    }
    json_close(answer);
    return is_complete;
}
