#include "node/monitor/answers/report_json.h"

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "node/core/cluster/member_view.h"

char *report_error(const char *sentence)
{
    struct json_object *object = json_object_new_object();

    json_add_text(object, "error", sentence);
    return json_finish(object);
}

char *report_state(enum node_state state)
{
    struct json_object *object = json_object_new_object();

    json_add_text(object, "state", node_state_name(state));
    return json_finish(object);
}

char *report_epoch_outcome(const struct node *n, enum shuffle_outcome_code outcome,
        const struct node_last_commit *last)
{
    struct json_object *object = json_object_new_object();

    json_add_text(object, "outcome", shuffle_outcome_name(outcome));
    if (n->options.checkpoint.has_disk || commit_head(&n->commit) > 0) {
        json_add_digits(object, "decided", commit_head(&n->commit));
    } else {
        json_add(object, "decided", NULL);
    }
    json_add_digits_or_null(object, "history", n->commit.decided.roster.history);
    json_add_digits(object, "node", n->options.id);
    if (last->cut != 0) {
        json_add_digits(object, "stored_epoch", last->epoch);
        json_add_digits(object, "stored_checkpoint", last->cut);
        json_add_text(object, "stored_in", last->database);
    }
    /* This tells the client that the node supports SHUFFLE_ROLE_WORKER. */
    json_add_text(object, "sinks", "shared");
    /* This tells the client that the node supports SHUFFLE_ROLE_PARTITION. */
    json_add_flag(object, "partitions", true);
    /* This tells the client that the request `status` accepts reports. */
    json_add_flag(object, "reports", true);
    /* This tells the client that ATTACH accepts a destination, and its location. */
    json_add_flag(object, "destinations", true);
    json_add_flag(object, "locations", true);
    /* The level tells the client of all later abilities. */
    json_add_digits(object, "level", SHUFFLE_LEVEL);
    return json_finish(object);
}

char *report_owner(const struct node *n, struct bytes stage,
        const struct shuffle_partition *partition, uint64_t node)
{
    struct json_object *object = json_object_new_object();
    struct bytes name = node_value_of(n, node, NODE_NAME_KEY);

    json_add_bytes(object, "stage", stage);
    if (partition != NULL) {
        uint64_t passed =
                commit_partition_table_passed_epoch(&n->commit.decided.partitions, partition);

        json_add_number(object, "partition", partition->index);
        json_add_number(object, "partitions", partition->count);
        if (passed != 0) {
            json_add_digits(object, "passed_epoch", passed);
        }
    } else {
        json_add(object, "partition", NULL);
        json_add(object, "partitions", NULL);
    }
    json_add_digits_or_null(object, "node", node);
    json_add_bytes_or_null(object, "node_name", name);
    if (partition != NULL && node == 0) {
        json_add_digits(object, "epoch", partition->epoch);
    }
    if (n->checkpoint.is_fenced) {
        json_add_flag(object, "was_paused", true);
    }
    return json_finish(object);
}

char *report_forgotten_partitions(const struct commit_partition_forget *forget)
{
    struct json_object *object = json_object_new_object();

    json_add_text(object, "stage", forget->stage);
    if (!forget->is_whole_stage) {
        json_add_number(object, "partition", forget->index);
    }
    json_add_number(object, "partitions", forget->count);
    return json_finish(object);
}

char *report_leader(uint64_t id)
{
    struct json_object *object = json_object_new_object();

    json_add_digits_or_null(object, "id", id);
    return json_finish(object);
}

char *report_ended_sources(const struct node *n, struct bytes stage)
{
    const struct shuffle_stage *found = shuffle_stage_find(&n->streams, stage);
    const struct shuffle_sink *sink = found == NULL ? NULL : found->sink;
    struct json_object *object = json_object_new_object();

    json_add_digits(object, "ended", sink == NULL ? 0 : shuffle_streams_count_ended(sink));
    return json_finish(object);
}

/* --- streams --- */

char *report_source_summary(const struct shuffle_summary_row *rows, size_t count)
{
    struct json_object *array = json_object_new_array();

    for (size_t i = 0; i < count; i++) {
        struct json_object *row = json_append_object(array);

        json_add_digits(row, "node", rows[i].node);
        json_add_number(row, "records", rows[i].records);
        json_add_number(row, "confirmed", rows[i].confirmed);
        json_add_number(row, "bytes", rows[i].bytes);
    }
    return json_finish(array);
}
