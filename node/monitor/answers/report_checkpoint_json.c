#include "node/monitor/answers/report_json.h"

#include <stdio.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "node/core/cluster/member_view.h"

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
    json_add_number(dropped, "unannounced", n->streams.barriers->discarded);
}
