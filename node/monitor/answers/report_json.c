#include "node/monitor/answers/report_json.h"

#include <stdio.h>

#include <json-c/json.h>

#include "api/request.h"
#include "base/array.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/cluster_keys.h"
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

/* --- checkpoints --- */

/* Adds the checkpoint's outcome, or null if it is still running. */
static void add_outcome(
        struct json_object *object, const char *name, const struct checkpoint_entry *entry)
{
    json_add_text_or_null(
            object, name, entry->is_running ? "" : shuffle_outcome_name(entry->outcome));
}

/* Adds the time from Prepare to the given step, or null if the step has not been reached. */
static void add_step(struct json_object *object, const char *name,
        const struct checkpoint_entry *entry, enum checkpoint_step step)
{
    json_add_number_or_null(object, name, entry->has_step[step], entry->step_us[step]);
}

static void add_entry(struct json_object *object, const struct checkpoint_entry *entry)
{
    size_t named = MIN(entry->members_count, CHECKPOINT_NAMED_MAX);

    json_add_digits(object, "epoch", entry->epoch);
    json_add_digits(object, "checkpoint_id", entry->checkpoint_id);
    json_add_digits(object, "leader", entry->leader);
    add_outcome(object, "outcome", entry);
    json_add_text_or_null(object, "reason", entry->reason);
    json_add_ids(object, "missing", entry->missing, entry->missing_count);
    json_add_ids(object, "participants", entry->members, named);
    json_add_number(object, "participants_count", entry->members_count);
}

char *report_barrier(const struct checkpoint_entry *entry)
{
    struct json_object *object = json_object_new_object();

    add_entry(object, entry);
    json_add_ids(object, "left_out", entry->excluded, entry->excluded_count);
    add_step(object, "duration_us", entry, CHECKPOINT_KNOWN);
    return json_finish(object);
}

static void add_logged(
        struct json_object *object, const struct node *n, const struct checkpoint_entry *entry)
{
    uint64_t prepared_ms = entry->prepared_us / 1000;

    add_entry(object, entry);
    json_add_digits(object, "generation", entry->generation);
    json_add_digits(object, "attempt", entry->attempt);
    json_add_text(object, "dialect", entry->is_laminar ? "laminar" : "weft");
    json_add_number(object, "parked_bytes", entry->parked_bytes);
    json_add_digits_or_null(object, "last_acked", entry->last);
    json_add_number(object, "age_ms", n->now_ms > prepared_ms ? n->now_ms - prepared_ms : 0);
    for (enum checkpoint_step step = 0; step < CHECKPOINT_STEPS; step++) {
        char name[32];

        (void)snprintf(name, sizeof(name), "%s_us", checkpoint_step_name(step));
        add_step(object, name, entry, step);
    }
}

char *report_checkpoint(const struct node *n, const struct checkpoint_entry *entry)
{
    struct json_object *object = json_object_new_object();

    add_logged(object, n, entry);
    return json_finish(object);
}

char *report_checkpoints(const struct node *n)
{
    const struct checkpoint_history *log = &n->checkpoint.history;
    struct json_object *array = json_object_new_array();

    for (size_t age = 0; age < log->count; age++) {
        add_logged(json_append_object(array), n, checkpoint_history_at(log, age));
    }
    return json_finish(array);
}

/* --- the checkpoint section of `weft info` --- */

/* Adds the latest checkpoint that has ended. All fields are null if there is none yet. */
static void add_latest(struct json_object *object, const struct checkpoint_history *log)
{
    static const struct checkpoint_entry none = {.is_running = true};
    const struct checkpoint_entry *entry = &none;

    for (size_t age = 0; entry->is_running && age < log->count; age++) {
        entry = checkpoint_history_at(log, age);
    }
    entry = entry->is_running ? &none : entry;
    json_add_digits_or_null(object, "epoch", entry->epoch);
    json_add_digits_or_null(object, "checkpoint_id", entry->checkpoint_id);
    json_add_digits_or_null(object, "leader", entry->leader);
    add_outcome(object, "last_outcome", entry);
    add_step(object, "last_duration_us", entry, CHECKPOINT_KNOWN);
    json_add_text_or_null(object, "last_reason", entry->reason);
}

static void add_suspended(struct json_object *array, const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_member(n, &next)) != NULL) {
        if (node_member_id(m) != n->options.id && node_member_is_suspended(n, m)) {
            json_append_id(array, node_member_id(m));
        }
    }
}

void report_add_checkpoint(struct json_object *object, const struct node *n)
{
    struct control_watermark watermark = n->checkpoint.watermark;
    struct json_object *dropped;

    add_latest(object, &n->checkpoint.history);
    json_add_flag(object, "running", checkpoint_is_running(&n->checkpoint));
    json_add(object, "watermark_ms", watermark.is_set ? json_object_new_int64(watermark.ms) : NULL);
    add_suspended(json_add_array(object, "suspended"), n);
    dropped = json_add_object(object, "dropped");
    json_add_number(dropped, "record", n->invalid_control_count);
    json_add_number(dropped, "contradicting", n->checkpoint.contradictions);
    json_add_number(dropped, "unannounced", n->streams.alignment->discarded);
}

/* --- cluster keys --- */

static void add_fingerprint(struct json_object *object, uint64_t key)
{
    char text[KEYRING_ID_TEXT_BYTES];

    json_add_text(object, "fingerprint", keyring_id_text(key, text));
}

static void append_member(struct json_object *ids, const struct gossip_member *m)
{
    char text[FORMAT_TEXT_BYTES];
    struct bytes id = node_member_id_text(m, text);

    (void)json_object_array_add(
            ids, json_object_new_string_len((const char *)id.data, (int)id.size));
}

/* Returns the ids of the members that use, hold or lack the key, as selected by the relation. */
static struct json_object *nodes_with(
        const struct node *n, uint64_t key, enum node_key_relation relation)
{
    struct json_object *ids = json_object_new_array();
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (node_key_relation(m, key) == relation) {
            append_member(ids, m);
        }
    }
    return ids;
}

/* Adds a row for a cluster key, unless the key is already in `listed` or the list is full. */
static void add_key(const struct node *n, struct json_object *rows, uint64_t key,
        uint64_t listed[static REQUEST_KEYS_MAX])
{
    size_t count = json_count(rows);
    struct json_object *row;

    if (array_has_u64(listed, count, key) || count == REQUEST_KEYS_MAX) {
        return;
    }
    listed[count] = key;
    row = json_append_object(rows);
    add_fingerprint(row, key);
    json_add(row, "used_by", nodes_with(n, key, NODE_KEY_USED));
    json_add(row, "held_by", nodes_with(n, key, NODE_KEY_HELD));
    json_add(row, "missing", nodes_with(n, key, NODE_KEY_MISSING));
}

char *report_keyring(const struct node *n)
{
    struct json_object *rows = json_object_new_array();
    uint64_t listed[REQUEST_KEYS_MAX] = {0};
    const struct gossip_member *m;
    size_t next = 0;
    uint64_t key;

    for (size_t i = 0; i < n->keys.count; i++) {
        add_key(n, rows, n->keys.keys[i].id, listed);
    }
    while ((m = node_next_key_holder(n, &next)) != NULL) {
        for (size_t i = 0; !m->is_self && node_key_at(m, i, &key); i++) {
            add_key(n, rows, key, listed);
        }
    }
    return json_finish(rows);
}

char *report_key_order(const struct node *n, const struct node_key_order *order)
{
    struct json_object *object = json_object_new_object();
    struct json_object *ids = json_object_new_array();
    struct json_object *skipped = json_object_new_array();
    char obstacle[NODE_OBSTACLE_BYTES] = "";
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (!node_key_order_is_done(m, order->verb, order->key)) {
            append_member(node_member_has_keys(m) ? ids : skipped, m);
            if (node_member_has_keys(m) && obstacle[0] == '\0') {
                node_key_obstacle(n, m, obstacle);
            }
        }
    }
    add_fingerprint(object, order->key);
    json_add(object, "waits_for", ids);
    json_add_text(object, "obstacle", obstacle);
    json_add(object, "skipped", skipped);
    return json_finish(object);
}
