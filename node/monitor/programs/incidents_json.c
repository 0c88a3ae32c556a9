#include "node/monitor/programs/incidents_json.h"

#include <string.h>

#include <json-c/json.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/rows_json.h"

enum {
    CLOCK_STEP_MS = 2000, /* A smaller difference from the wall clock is ignored. */
};

uint64_t node_to_unix_ms(const struct node *n, uint64_t node_ms)
{
    return node_ms + n->incidents.clock_offset_ms;
}

uint64_t node_incidents_now_ms(const struct node *n)
{
    return node_to_unix_ms(n, n->now_ms);
}

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident)
{
    return node_incidents_now_ms(n) - MIN(incident->unix_ms, node_incidents_now_ms(n));
}

/* --- rows that belong together --- */

bool node_is_peer_crash(const struct node_incident *row, const char *stage)
{
    return row->kind == NODE_INCIDENT_CRASH && row->count > 0 && strcmp(row->stage, stage) == 0;
}

bool node_are_repeated_crashes(const struct node_incident *a, const struct node_incident *b)
{
    bool has_same_name = a->name[0] != '\0' && strcmp(a->name, b->name) == 0;

    if (a->kind == NODE_INCIDENT_GROUP) {
        return a == b;
    }
    return (has_same_name || a->node == b->node) && node_is_peer_crash(a, b->stage) &&
           node_is_peer_crash(b, a->stage);
}

const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash)
{
    const struct node_incident *latest = n->incidents.items;

    assert(crash->kind != NODE_INCIDENT_LOSS);
    while (latest != crash && !node_are_repeated_crashes(latest, crash)) {
        latest++;
    }
    return latest;
}

/* --- the table --- */

/* A node's first generation is the Unix time of its start. */
void node_incidents_init(struct node *n, node_crash_listener *on_crash)
{
    n->incidents.on_crash = on_crash;
    n->incidents.first_generation = n->options.generation;
    n->incidents.started_ms = n->now_ms;
    n->incidents.clock_offset_ms = n->options.generation - n->now_ms;
}

/* Returns the index of the row, or the length of the table. */
static size_t find(const struct node_incidents *table, const struct node_incident *row)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct node_incident *known = &table->items[i];

        if (known->origin == row->origin && known->first_generation == row->first_generation &&
                known->node == row->node && known->kind == row->kind &&
                strcmp(known->stage, row->stage) == 0) {
            return i;
        }
    }
    return table->count;
}

static void notify_listener(struct node *n, const struct node_incident *row)
{
    if (node_is_peer_crash(row, row->stage) && node_incident_age_ms(n, row) < NODE_INCIDENT_MS) {
        n->incidents.on_crash(n, row);
    }
}

/* Details are never removed, because another node may still pass on the row without them. */
static void merge_details(
        struct node *n, struct node_incident *known, const struct node_incident *row)
{
    known->count = MAX(known->count, row->count);
    known->settled = MAX(known->settled, row->settled);
    known->successor = MAX(known->successor, row->successor);
    known->joined_ms = MAX(known->joined_ms, row->joined_ms);
    known->state = MAX(known->state, row->state);
    known->is_planned |= row->is_planned;
    if (row->exit_code > known->exit_code || row->signal > known->signal) {
        known->exit_code = MAX(known->exit_code, row->exit_code);
        known->signal = MAX(known->signal, row->signal);
        notify_listener(n, known);
    }
}

/* Adds the row, or merges it with the version that the table already contains. */
static void store(struct node *n, const struct node_incident *row)
{
    struct node_incidents *table = &n->incidents;
    size_t at = find(table, row);

    if (at < table->count && row->unix_ms == table->items[at].unix_ms) {
        merge_details(n, &table->items[at], row);
        return;
    }
    at = MIN(at, NODE_INCIDENTS_MAX - 1);
    if (at == table->count) {
        table->items = xreallocarray(table->items, ++table->count, sizeof(*row));
    } else if (row->unix_ms <= table->items[at].unix_ms) {
        return;
    }
    for (; at > 0 && table->items[at - 1].unix_ms < row->unix_ms; at--) {
        table->items[at] = table->items[at - 1];
    }
    table->items[at] = *row;
    notify_listener(n, row);
}

void node_incidents_set_clock(struct node *n, uint64_t unix_ms)
{
    uint64_t before_ms = node_incidents_now_ms(n);

    if (MAX(unix_ms, before_ms) - MIN(unix_ms, before_ms) < CLOCK_STEP_MS) {
        return;
    }
    n->incidents.clock_offset_ms = unix_ms - n->now_ms;
    /* Storing a later version moves a row towards the front, so the loop sees each row once. */
    for (size_t i = 0; i < n->incidents.count && unix_ms > before_ms; i++) {
        struct node_incident row = n->incidents.items[i];

        if (row.origin == n->options.id && row.first_generation == n->incidents.first_generation) {
            row.unix_ms += unix_ms - before_ms;
            row.joined_ms += row.joined_ms == 0 ? 0 : unix_ms - before_ms;
            store(n, &row);
        }
    }
}

bool node_incident_set_names(struct node_incident *row, struct bytes stage, struct bytes name)
{
    if (shuffle_wire_is_stage(stage)) {
        memcpy(row->stage, stage.data, stage.size);
    } else if (stage.size > 0 || row->kind != NODE_INCIDENT_CRASH) {
        return false;
    }
    if (name.size > 0 && name.size < sizeof(row->name) && bytes_is_utf8(name)) {
        memcpy(row->name, name.data, name.size);
    }
    return true;
}

static void add_own(struct node *n, const char *stage, struct node_incident row)
{
    size_t at;

    row.origin = n->options.id;
    row.first_generation = n->incidents.first_generation;
    row.unix_ms = node_incidents_now_ms(n);
    (void)node_incident_set_names(
            &row, bytes_text(stage), node_value_of(n, row.node, NODE_NAME_KEY));
    at = find(&n->incidents, &row);
    if (at < n->incidents.count) {
        /* The clock may have been set back since the previous version. */
        row.unix_ms = MAX(row.count == 0 ? 0 : row.unix_ms, n->incidents.items[at].unix_ms);
        row.count += n->incidents.items[at].count;
        row.settled = n->incidents.items[at].settled;
        row.joined_ms = n->incidents.items[at].joined_ms;
    }
    store(n, &row);
}

void node_add_crashes(struct node *n, const char *stage, uint64_t began_ms, uint64_t count,
        const struct request_end *end)
{
    add_own(n, stage,
            (struct node_incident){.node = n->options.id,
                    .kind = NODE_INCIDENT_CRASH,
                    .count = count,
                    .joined_ms = node_to_unix_ms(n, began_ms),
                    .exit_code = end->exit_code,
                    .signal = end->signal});
}

struct node_incident *node_find_group_incident(struct node *n, struct bytes name)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        if (row->kind == NODE_INCIDENT_GROUP && bytes_equal_text(name, row->stage)) {
            return row;
        }
    }
    return NULL;
}

/* Every member's node reports the same failed run, which must be counted only once. If the known
 * failure is later than the start of this run, another node has already reported it. */
void node_add_group_failure(struct node *n, struct bytes name, uint64_t began_ms)
{
    const struct node_incident *known = node_find_group_incident(n, name);
    struct node_incident row = {
            .kind = NODE_INCIDENT_GROUP, .count = 1, .unix_ms = node_incidents_now_ms(n)};

    if (known != NULL) {
        if (known->unix_ms > node_to_unix_ms(n, began_ms)) {
            return;
        }
        row.count += known->count;
        row.settled = known->settled;
    }
    if (node_incident_set_names(&row, name, bytes_text(""))) {
        store(n, &row);
    }
}

void node_add_remote_crash(struct node *n, const struct node_incident *crash)
{
    if (find(&n->incidents, crash) == n->incidents.count) {
        store(n, crash);
    }
}

/* --- losses and expiry --- */

/* Adds the messages that the local peer of the stage has lost since the previous call. */
static void collect_losses(struct node *n, struct shuffle_stage *stage)
{
    for (size_t i = 0; i < stage->pairs.count; i++) {
        struct shuffle_pair *pair = &stage->pairs.items[i];

        if (pair->lost_messages == pair->published_messages) {
            continue;
        }
        add_own(n, stage->name,
                (struct node_incident){.node = pair->node,
                        .kind = NODE_INCIDENT_LOSS,
                        .count = pair->lost_messages - pair->published_messages});
        pair->published_messages = pair->lost_messages;
    }
}

/* A crash that has been repeated is kept for up to twice as long. Otherwise, the count of a program
 * that is restarted every five minutes would alternate between two and three. */
static bool has_expired(const struct node *n, const struct node_incident *row)
{
    const struct node_incident *latest =
            row->kind == NODE_INCIDENT_LOSS ? row : node_latest_crash(n, row);

    return node_incident_age_ms(n, latest) >= NODE_INCIDENT_MS ||
           latest->unix_ms - row->unix_ms >= NODE_INCIDENT_MS;
}

void node_expire_incidents(struct node *n)
{
    struct node_incidents *table = &n->incidents;

    for (size_t i = table->count; i > 0; i--) {
        if (has_expired(n, &table->items[i - 1])) {
            array_remove(table->items, &table->count, i - 1, 1, sizeof(*table->items));
        }
    }
}

/* --- replication --- */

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
    store(n, &row);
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
        collect_losses(n, stage);
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];
        struct bytes stage = bytes_text(row->stage);

        if (row->kind == NODE_INCIDENT_GROUP || stage.size == 0 ||
                shuffle_stage_find(&n->streams, stage) != NULL) {
            (void)rows_append(rows, write_row(row), &room);
        }
    }
    rows_publish(n, NODE_INCIDENTS_KEY, rows);
}
