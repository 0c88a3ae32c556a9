#include "node/monitor/programs/incidents_json.h"

#include <stdlib.h>
#include <string.h>

#include <json-c/json.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/build_json.h"
#include "base/text/read_json.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"
#include "node/monitor/programs/rows_json.h"

enum {
    LOOP_CRASHES = 3,
};

uint64_t node_incidents_now_ms(const struct node *n)
{
    return n->now_ms + n->incidents.clock_offset_ms;
}

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident)
{
    return node_incidents_now_ms(n) - MIN(incident->unix_ms, node_incidents_now_ms(n));
}

static bool are_repeated(const struct node_incident *a, const struct node_incident *b)
{
    bool has_same_name = a->name[0] != '\0' && strcmp(a->name, b->name) == 0;

    return a->is_crash && b->is_crash && a->count > 0 && b->count > 0 &&
           strcmp(a->stage, b->stage) == 0 && (has_same_name || a->node == b->node);
}

const struct node_incident *node_latest_crash(
        const struct node *n, const struct node_incident *crash)
{
    const struct node_incident *latest = n->incidents.items;

    assert(crash->is_crash);
    while (latest != crash && !are_repeated(latest, crash)) {
        latest++;
    }
    return latest;
}

/* Nodes that share a name and run at the same time hold copies of a job, and not its restarts. */
static bool follows(const struct node_incident *later, const struct node_incident *earlier)
{
    return (later->node == earlier->node || later->run >= earlier->unix_ms) &&
           are_repeated(later, earlier);
}

/* Nodes before release 0.12 do not report repairs. If such a node may be running the program, for
 * example after a rollback, a minute without another crash counts as a repair. */
static bool seems_repaired_on_older_node(const struct node *n, const struct node_incident *crash)
{
    bool is_gone = !node_is_running(n, crash->node);

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t good_ms = MAX(m->id.generation, crash->unix_ms) + NODE_GOOD_RUN_MS;
        uint64_t level;
        uint64_t id;

        if (!m->is_live || !gossip_member_node_id(m, &id) || node_incidents_now_ms(n) < good_ms ||
                !bytes_to_u64(node_member_value(m, NODE_LEVEL_KEY), &level) ||
                level >= SHUFFLE_LEVEL_0_12) {
            continue;
        }
        if (id == crash->node || (is_gone && m->id.generation >= crash->unix_ms)) {
            return true;
        }
    }
    return false;
}

bool node_is_crash_loop(const struct node *n, const struct node_incident *crash)
{
    const struct node_incident *earliest = crash;
    uint64_t crashes = crash->count;

    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];

        if (row < crash && follows(row, crash)) {
            return false;
        }
        if (row > crash && follows(earliest, row)) {
            crashes += row->count;
            earliest = row;
        }
    }
    return crashes >= LOOP_CRASHES && !crash->is_repaired &&
           !seems_repaired_on_older_node(n, crash);
}

struct node_crash_total node_sum_crashes(const struct node *n, const struct node_incident *latest)
{
    struct node_crash_total total = {.crashes = 0};

    if (!latest->is_crash || node_latest_crash(n, latest) != latest) {
        return total;
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];

        if (are_repeated(latest, row)) {
            total.crashes += row->count;
            total.is_loop |= node_is_crash_loop(n, row);
        }
    }
    return total;
}

/* A node's first generation is the Unix time of its start. */
void node_incidents_init(struct node *n, node_crash_listener *on_crash)
{
    n->incidents.on_crash = on_crash;
    n->incidents.run = n->options.generation;
    n->incidents.clock_offset_ms = n->options.generation - n->now_ms;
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

static void notify_listener(struct node *n, const struct node_incident *row)
{
    uint64_t age_ms = node_incident_age_ms(n, row);

    if (row->is_crash && row->count > 0 && age_ms < NODE_INCIDENT_MS) {
        n->incidents.on_crash(
                n, row->node, row->name, row->stage, row->exit_code, row->signal, age_ms);
    }
}

/* Details are never removed, because nodes of release 0.11 pass a row on without them. */
static void merge_details(
        struct node *n, struct node_incident *known, const struct node_incident *row)
{
    known->count = MAX(known->count, row->count);
    known->successor = MAX(known->successor, row->successor);
    known->is_repaired |= row->is_repaired;
    if (row->exit_code > known->exit_code || row->signal > known->signal) {
        known->exit_code = MAX(known->exit_code, row->exit_code);
        known->signal = MAX(known->signal, row->signal);
        notify_listener(n, known);
    }
}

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

bool node_incident_set_names(struct node_incident *row, struct bytes stage, struct bytes name)
{
    if (shuffle_wire_is_stage(stage)) {
        memcpy(row->stage, stage.data, stage.size);
    } else if (stage.size > 0 || !row->is_crash) {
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
    row.run = n->incidents.run;
    row.unix_ms = node_incidents_now_ms(n);
    (void)node_incident_set_names(
            &row, bytes_text(stage), node_value_of(n, row.node, NODE_NAME_KEY));
    at = find(&n->incidents, &row);
    if (at < n->incidents.count) {
        if (row.count == 0) {
            row.unix_ms = n->incidents.items[at].unix_ms;
        }
        row.count += n->incidents.items[at].count;
    }
    store(n, &row);
}

void node_add_crashes(
        struct node *n, const char *stage, uint64_t count, uint64_t exit_code, uint64_t signal)
{
    add_own(n, stage,
            (struct node_incident){.node = n->options.id,
                    .is_crash = true,
                    .count = count,
                    .exit_code = exit_code,
                    .signal = signal});
}

void node_add_remote_crash(struct node *n, const struct node_incident *crash)
{
    if (find(&n->incidents, crash) == n->incidents.count) {
        store(n, crash);
    }
}

static bool has_own_name(const struct node *n, const struct node_incident *row)
{
    return row->node == n->options.id || strcmp(row->name, n->options.name) == 0;
}

/* Another node replaces a node that is gone if it has started since the crash. If its own name has
 * crashed too, it is a restarted copy of the job, which replaces only its namesakes. */
static bool replaces(const struct node *n, const struct node_incident *crash)
{
    if (crash->node == n->options.id) {
        return true;
    }
    if (n->incidents.run < crash->unix_ms || node_is_running(n, crash->node)) {
        return false;
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        if (n->incidents.items[i].is_crash && has_own_name(n, &n->incidents.items[i])) {
            return has_own_name(n, crash);
        }
    }
    return true;
}

void node_note_later_run(struct node *n, const char *stage, uint64_t began_ms, bool is_good)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        if (row->is_crash && row->unix_ms <= began_ms + n->incidents.clock_offset_ms &&
                strcmp(row->stage, stage) == 0 && replaces(n, row)) {
            row->is_repaired |= is_good;
            if (row->successor == 0 && has_own_name(n, row)) {
                row->successor = n->options.id;
            }
        }
    }
}

static void collect_losses(struct node *n, struct shuffle_stage *stage)
{
    for (size_t i = 0; i < stage->pairs.count; i++) {
        struct shuffle_pair *pair = &stage->pairs.items[i];

        if (pair->lost_messages == pair->published_messages) {
            continue;
        }
        add_own(n, stage->name,
                (struct node_incident){.node = pair->node,
                        .count = pair->lost_messages - pair->published_messages});
        pair->published_messages = pair->lost_messages;
    }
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
    if (row->exit_code != 0 || row->signal != 0) {
        json_add_number(object, "exit_code", row->exit_code);
        json_add_number(object, "signal", row->signal);
    }
    if (row->successor != 0 || row->is_repaired) {
        json_add_digits(object, "successor", row->successor);
        json_add_flag(object, "is_repaired", row->is_repaired);
    }
    return object;
}

static void merge_row(struct node *n, struct json_object *object)
{
    struct node_incident row = {.is_crash = json_field(object, "crashes") != NULL,
            .unix_ms = json_number(object, "unix_ms"),
            .exit_code = MIN(json_number(object, "exit_code"), UINT8_MAX),
            .signal = MIN(json_number(object, "signal"), UINT8_MAX),
            .is_repaired = json_flag(object, "is_repaired")};

    (void)bytes_to_u64(json_text(object, "successor"), &row.successor);
    row.count = MIN(json_number(object, row.is_crash ? "crashes" : "lost"), UINT32_MAX);
    if (bytes_to_u64(json_text(object, "origin"), &row.origin) &&
            bytes_to_u64(json_text(object, "run"), &row.run) &&
            bytes_to_u64(json_text(object, "node"), &row.node) &&
            node_incident_set_names(&row, json_text(object, "stage"), json_text(object, "name")) &&
            row.unix_ms < node_incidents_now_ms(n) + NODE_INCIDENT_MS) {
        if (row.origin == 0 && row.node == n->options.id && row.run == n->incidents.run &&
                row.count > 0) {
            /* The row reports the death of this very process, so it is withdrawn. */
            row.count = 0;
            row.unix_ms++;
        }
        store(n, &row);
    }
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
    struct bytes published = node_member_value(n->gossip.self, NODE_INCIDENTS_KEY);
    struct json_object *rows = json_object_new_array();
    size_t room = NODE_INCIDENTS_ENTRY_BYTES - strlen("[");
    char *text;

    for (struct shuffle_stage *stage = n->streams.stages; stage != NULL; stage = stage->next) {
        collect_losses(n, stage);
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct bytes stage = bytes_text(n->incidents.items[i].stage);

        if (stage.size == 0 || shuffle_stage_find(&n->streams, stage) != NULL) {
            (void)rows_append(rows, write_row(&n->incidents.items[i]), &room);
        }
    }
    text = json_finish(rows);
    if (!bytes_equal_text(published.size == 0 ? bytes_text("[]") : published, text)) {
        node_publish(n, NODE_INCIDENTS_KEY, text);
    }
    free(text);
}

/* A crash that has been repeated is kept for up to twice as long. Otherwise, the count of a program
 * that is restarted every five minutes would alternate between two and three. */
static bool has_expired(const struct node *n, const struct node_incident *row)
{
    const struct node_incident *latest = row->is_crash ? node_latest_crash(n, row) : row;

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
