#include "node/monitor/programs/incidents_json.h"

#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/rows_json.h"

static struct json_object *write_row(const struct node_incident *row)
{
    struct json_object *object = json_object_new_object();

    json_add_number(object, "unix_ms", row->unix_ms);
    if (row->state >= NODE_CRASH_CLOSED) {
        json_add_flag(object, "is_closed", true);
    }
    if (row->is_planned) {
        json_add_flag(object, "is_planned", true);
    }
    if (row->state == NODE_CRASH_REPAIRED) {
        json_add_flag(object, "is_repaired", true);
    }
    if (row->settled != 0) {
        json_add_number(object, "settled", row->settled);
    }
    if (row->kind == NODE_INCIDENT_GROUP) {
        json_add_text(object, "group", row->stage);
        json_add_number(object, "failures", row->count);
        return object;
    }
    json_add_digits(object, "origin", row->origin);
    json_add_digits(object, "run", row->first_generation);
    json_add_text(object, "stage", row->stage);
    json_add_digits(object, "node", row->node);
    json_add_text(object, "name", row->name);
    json_add_number(object, row->kind == NODE_INCIDENT_CRASH ? "crashes" : "lost", row->count);
    if (row->joined_ms != 0) {
        json_add_number(object, "joined_ms", row->joined_ms);
    }
    if (row->exit_code != 0 || row->signal != 0) {
        json_add_number(object, "exit_code", row->exit_code);
        json_add_number(object, "signal", row->signal);
    }
    if (row->successor != 0) {
        json_add_digits(object, "successor", row->successor);
    }
    return object;
}

/* Reads the fields that identify a row, and its count. Returns false if they are invalid. */
static bool read_subject(struct node_incident *row, struct json_object *object)
{
    if (json_field(object, "group") != NULL) {
        row->kind = NODE_INCIDENT_GROUP;
        row->count = json_number(object, "failures");
        return node_incident_set_names(row, json_text(object, "group"), bytes_text(""));
    }
    row->kind = json_field(object, "crashes") != NULL ? NODE_INCIDENT_CRASH : NODE_INCIDENT_LOSS;
    row->count = json_number(object, row->kind == NODE_INCIDENT_CRASH ? "crashes" : "lost");
    return bytes_to_u64(json_text(object, "origin"), &row->origin) &&
           bytes_to_u64(json_text(object, "run"), &row->first_generation) &&
           bytes_to_u64(json_text(object, "node"), &row->node) && row->node != 0 &&
           node_incident_set_names(row, json_text(object, "stage"), json_text(object, "name"));
}

static enum node_crash_state read_state(struct json_object *object)
{
    if (json_flag(object, "is_repaired")) {
        return NODE_CRASH_REPAIRED;
    }
    return json_flag(object, "is_closed") ? NODE_CRASH_CLOSED : NODE_CRASH_OPEN;
}

static void merge_row(struct node *n, struct json_object *object)
{
    struct node_incident row = {.unix_ms = json_number(object, "unix_ms"),
            .joined_ms = json_number(object, "joined_ms"),
            .exit_code = MIN(json_number(object, "exit_code"), UINT8_MAX),
            .signal = MIN(json_number(object, "signal"), UINT8_MAX),
            .state = read_state(object),
            .is_planned = json_flag(object, "is_planned")};

    if (!read_subject(&row, object) || row.unix_ms >= node_incidents_now_ms(n) + NODE_INCIDENT_MS) {
        return;
    }
    row.count = MIN(row.count, UINT32_MAX);
    row.settled = MIN(json_number(object, "settled"), row.count);
    (void)bytes_to_u64(json_text(object, "successor"), &row.successor);
    if (row.origin == 0 && row.node == n->options.id &&
            row.first_generation == n->incidents.first_generation && row.count > 0) {
        /* The row reports the death of this very process, so it is withdrawn. */
        row.count = 0;
        row.settled = 0;
        row.unix_ms++;
    }
    node_store_incident(n, &row);
}

/* Most members publish the same table as this node, which contains nothing new. */
void node_merge_incidents(struct node *n, const struct gossip_member *m)
{
    struct bytes text = node_member_value(m, NODE_INCIDENTS_KEY);
    struct json_object *rows;

    if (text.size > NODE_INCIDENTS_ENTRY_BYTES ||
            bytes_equal(text, node_member_value(n->gossip.self, NODE_INCIDENTS_KEY))) {
        return;
    }
    rows = json_parse(text);
    for (size_t i = 0; i < json_count(rows); i++) {
        merge_row(n, json_item(rows, i));
    }
    json_close(rows);
    node_expire_incidents(n);
}

void node_publish_incidents(struct node *n)
{
    struct json_object *rows = json_object_new_array();
    size_t room = NODE_INCIDENTS_ENTRY_BYTES - strlen("[");

    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        node_collect_losses(n, stage);
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];
        struct bytes stage = bytes_text(row->stage);

        if (row->kind == NODE_INCIDENT_GROUP || stage.size == 0 ||
                shuffle_stage_find(&n->streams, stage) != NULL) {
            (void)rows_append(rows, write_row(row), &room);
        }
    }
    (void)rows_publish(n, NODE_INCIDENTS_KEY, rows);
}
