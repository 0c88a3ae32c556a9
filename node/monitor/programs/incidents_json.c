#include "node/monitor/programs/incidents_json.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"
#include "node/monitor/programs/rows_json.h"

enum {
    CHECK_MS = 1000,
};

static uint64_t unix_now_ms(const struct node *n)
{
    return n->now_ms + n->incidents.clock_offset_ms;
}

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident)
{
    return unix_now_ms(n) - MIN(incident->unix_ms, unix_now_ms(n));
}

bool node_incidents_are_repeated(const struct node_incident *a, const struct node_incident *b)
{
    bool has_same_name = a->name[0] != '\0' && strcmp(a->name, b->name) == 0;

    return a->is_crash && b->is_crash && strcmp(a->stage, b->stage) == 0 &&
           (has_same_name || a->node == b->node);
}

const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash)
{
    const struct node_incident *latest = n->incidents.items;

    assert(crash->is_crash);
    while (!node_incidents_are_repeated(latest, crash)) {
        latest++;
    }
    return latest;
}

void node_incidents_close(struct node *n)
{
    free(n->incidents.items);
    n->incidents = (struct node_incidents){.count = 0};
}

/* --- the table --- */

/* Returns the index of the row, or the length of the table. */
static size_t find(const struct node_incidents *table, const struct node_incident *row)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct node_incident *known = &table->items[i];

        if (known->origin == row->origin && known->run == row->run && known->node == row->node &&
                known->is_crash == row->is_crash && strcmp(known->stage, row->stage) == 0) {
            return i;
        }
    }
    return table->count;
}

static void store(struct node_incidents *table, const struct node_incident *row)
{
    size_t at = MIN(find(table, row), NODE_INCIDENTS_MAX - 1);

    if (at == table->count) {
        table->items = xreallocarray(table->items, ++table->count, sizeof(*row));
    } else if (row->unix_ms < table->items[at].unix_ms) {
        return;
    }
    for (; at > 0 && table->items[at - 1].unix_ms < row->unix_ms; at--) {
        table->items[at] = table->items[at - 1];
    }
    table->items[at] = *row;
}

static void set_names(struct node_incident *row, struct bytes stage, struct bytes name)
{
    memcpy(row->stage, stage.data, stage.size);
    if (name.size > 0 && name.size < sizeof(row->name) && bytes_is_utf8(name)) {
        memcpy(row->name, name.data, name.size);
    }
}

static void add_own(struct node *n, const char *stage, struct node_incident row)
{
    size_t at;

    if (row.count == 0) {
        return;
    }
    row.origin = n->options.id;
    row.run = n->options.generation;
    row.unix_ms = unix_now_ms(n);
    set_names(&row, bytes_text(stage), node_value_of(n, row.node, NODE_NAME_KEY));
    at = find(&n->incidents, &row);
    if (at < n->incidents.count) {
        row.count += n->incidents.items[at].count;
    }
    store(&n->incidents, &row);
}

static void collect(struct node *n, struct shuffle_stage *stage)
{
    for (size_t i = 0; i < stage->pairs.count; i++) {
        struct shuffle_pair *pair = &stage->pairs.items[i];

        add_own(n, stage->name,
                (struct node_incident){.node = pair->node,
                        .count = pair->lost_messages - pair->published_messages});
        pair->published_messages = pair->lost_messages;
    }
    add_own(n, stage->name,
            (struct node_incident){
                    .node = n->options.id, .is_crash = true, .count = stage->new_crashes});
    stage->new_crashes = 0;
}

/* --- gossip --- */

static struct json_object *write_row(const struct node_incident *row)
{
    struct json_object *object = json_object_new_object();

    json_add_digits(object, "origin", row->origin);
    json_add_digits(object, "run", row->run);
    json_add_text(object, "stage", row->stage);
    json_add_digits(object, "node", row->node);
    json_add_text(object, "name", row->name);
    json_add_number(object, row->is_crash ? "crashes" : "lost", row->count);
    json_add_number(object, "unix_ms", row->unix_ms);
    return object;
}

static void merge_row(struct node *n, struct json_object *object)
{
    struct node_incident row = {.is_crash = json_field(object, "crashes") != NULL,
            .unix_ms = json_number(object, "unix_ms")};

    row.count = MIN(json_number(object, row.is_crash ? "crashes" : "lost"), UINT32_MAX);
    if (bytes_to_u64(json_text(object, "origin"), &row.origin) &&
            bytes_to_u64(json_text(object, "run"), &row.run) &&
            bytes_to_u64(json_text(object, "node"), &row.node) &&
            shuffle_wire_is_stage(json_text(object, "stage")) &&
            row.unix_ms < unix_now_ms(n) + NODE_INCIDENT_MS) {
        set_names(&row, json_text(object, "stage"), json_text(object, "name"));
        store(&n->incidents, &row);
    }
}

/* Most members publish the same text, which is parsed only once. */
static void merge_members(struct node *n)
{
    struct bytes previous = bytes_text("");

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        struct bytes text = node_member_value(n->gossip.members.list[i], NODE_INCIDENTS_KEY);
        struct json_object *rows;

        if (text.size == 0 || text.size > NODE_INCIDENTS_ENTRY_BYTES ||
                bytes_equal(text, previous)) {
            continue;
        }
        previous = text;
        rows = json_parse(text);
        for (size_t k = 0; k < json_count(rows); k++) {
            merge_row(n, json_item(rows, k));
        }
        json_close(rows);
    }
}

void node_publish_incidents(struct node *n)
{
    struct bytes published = node_member_value(n->gossip.self, NODE_INCIDENTS_KEY);
    struct json_object *rows = json_object_new_array();
    size_t room = NODE_INCIDENTS_ENTRY_BYTES - strlen("[");
    char *text;

    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        collect(n, stage);
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        if (shuffle_stage_find(&n->streams, bytes_text(n->incidents.items[i].stage)) != NULL) {
            (void)rows_append(rows, write_row(&n->incidents.items[i]), &room);
        }
    }
    text = json_finish(rows);
    if (!bytes_equal_text(published.size == 0 ? bytes_text("[]") : published, text)) {
        node_publish(n, NODE_INCIDENTS_KEY, text);
    }
    free(text);
}

void node_check_incidents(struct node *n)
{
    struct node_incidents *table = &n->incidents;

    if (n->now_ms < table->check_ms) {
        return;
    }
    if (table->check_ms == 0) {
        /* A generation is the Unix time of the node's start. */
        table->clock_offset_ms = n->options.generation - n->now_ms;
    }
    table->check_ms = n->now_ms + CHECK_MS;
    merge_members(n);
    while (table->count > 0 &&
            node_incident_age_ms(n, &table->items[table->count - 1]) >= NODE_INCIDENT_MS) {
        table->count--;
    }
    node_publish_incidents(n);
}
