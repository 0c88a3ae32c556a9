#include "node/monitor/programs/incidents.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"

enum {
    LOOP_CRASHES = 3,
    OPEN_CRASH_MS = 10000, /* A supervisor needs about this long to restart a program. */
};

static uint64_t to_unix_ms(const struct node *n, uint64_t node_ms)
{
    return node_ms + n->incidents.clock_offset_ms;
}

uint64_t node_incidents_now_ms(const struct node *n)
{
    return to_unix_ms(n, n->now_ms);
}

uint64_t node_incident_age_ms(const struct node *n, const struct node_incident *incident)
{
    return node_incidents_now_ms(n) - MIN(incident->unix_ms, node_incidents_now_ms(n));
}

/* --- loops and open crashes --- */

static bool is_peer_crash(const struct node_incident *row, const char *stage)
{
    return row->is_crash && !row->is_group && row->count > 0 && strcmp(row->stage, stage) == 0;
}

static bool are_repeated(const struct node_incident *a, const struct node_incident *b)
{
    bool has_same_name = a->name[0] != '\0' && strcmp(a->name, b->name) == 0;

    if (a->is_group) {
        return a == b;
    }
    return (has_same_name || a->node == b->node) && is_peer_crash(a, b->stage) &&
           is_peer_crash(b, a->stage);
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

/* If a row does not say when its peer joined, the start of its node is the best estimate. */
static uint64_t joined_ms(const struct node_incident *crash)
{
    return MAX(crash->joined_ms, crash->run);
}

/* Peers that ran at the same time are copies of a job, and not its restarts. Planned ends under
 * different names are the work of an autoscaler or a rollout. */
static bool follows(const struct node_incident *later, const struct node_incident *earlier)
{
    if ((later->is_planned || earlier->is_planned) && !are_repeated(later, earlier)) {
        return false;
    }
    return (later->node == earlier->node || joined_ms(later) >= earlier->unix_ms) &&
           is_peer_crash(later, earlier->stage) && is_peer_crash(earlier, later->stage);
}

/* True if `last` is at least the third of successive crashes. As the second crash, the search keeps
 * the one whose peer joined last, because the first crash must have happened before that join. */
static bool ends_series(const struct node *n, const struct node_incident *last)
{
    const struct node_incident *end = n->incidents.items + n->incidents.count;
    const struct node_incident *second = NULL;

    for (const struct node_incident *row = last + 1; row < end; row++) {
        if (!follows(last, row)) {
            continue;
        }
        if (last->count + row->count >= LOOP_CRASHES || (second != NULL && follows(second, row))) {
            return true;
        }
        if (second == NULL || joined_ms(row) > joined_ms(second)) {
            second = row;
        }
    }
    return last->count >= LOOP_CRASHES;
}

static bool is_below_level(const struct gossip_member *m, uint64_t level)
{
    uint64_t own;

    return bytes_to_u64(node_member_value(m, NODE_LEVEL_KEY), &own) && own < level;
}

/* Nodes before release 0.12 do not report repairs. If such a node may be running the program, for
 * example after a rollback, a minute without another crash counts as a repair. */
static bool seems_repaired_on_older_node(const struct node *n, const struct node_incident *crash)
{
    bool is_gone = crash->is_group || !node_is_running(n, crash->node);

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t good_ms = MAX(m->id.generation, crash->unix_ms) + NODE_GOOD_RUN_MS;
        uint64_t id;

        if (!m->is_live || !gossip_member_node_id(m, &id) || node_incidents_now_ms(n) < good_ms ||
                !is_below_level(m, SHUFFLE_LEVEL_0_12)) {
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
    for (const struct node_incident *row = n->incidents.items; row < crash; row++) {
        if (are_repeated(row, crash) && follows(row, crash)) {
            return false;
        }
    }
    return !crash->is_repaired && ends_series(n, crash) && !seems_repaired_on_older_node(n, crash);
}

/* Nodes before release 0.13 close no crashes, so the job may have recovered on such a node if it
 * has been running since the crash. */
bool node_is_open_crash(const struct node *n, const struct node_incident *crash)
{
    uint64_t age_ms = node_incident_age_ms(n, crash);

    if (crash->is_closed || age_ms < OPEN_CRASH_MS) {
        return false;
    }
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        uint64_t silence_ms;

        if (gossip_member_silence_ms(m, n->now_ms, &silence_ms) && silence_ms <= age_ms &&
                is_below_level(m, SHUFFLE_LEVEL_0_13)) {
            return false;
        }
    }
    return true;
}

bool node_is_failing_group(const struct node *n, const struct node_incident *row)
{
    return row->is_group && (node_is_open_crash(n, row) || node_is_crash_loop(n, row));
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

/* --- the table --- */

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

/* Returns the index of the row, or the length of the table. */
static size_t find(const struct node_incidents *table, const struct node_incident *row)
{
    for (size_t i = 0; i < table->count; i++) {
        const struct node_incident *known = &table->items[i];

        if (known->origin == row->origin && known->run == row->run && known->node == row->node &&
                known->is_crash == row->is_crash && known->is_group == row->is_group &&
                strcmp(known->stage, row->stage) == 0) {
            return i;
        }
    }
    return table->count;
}

static void notify_listener(struct node *n, const struct node_incident *row)
{
    uint64_t age_ms = node_incident_age_ms(n, row);

    if (is_peer_crash(row, row->stage) && age_ms < NODE_INCIDENT_MS) {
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
    known->joined_ms = MAX(known->joined_ms, row->joined_ms);
    known->is_closed |= row->is_closed;
    known->is_planned |= row->is_planned;
    known->is_repaired |= row->is_repaired;
    if (row->exit_code > known->exit_code || row->signal > known->signal) {
        known->exit_code = MAX(known->exit_code, row->exit_code);
        known->signal = MAX(known->signal, row->signal);
        notify_listener(n, known);
    }
}

void node_store_incident(struct node *n, const struct node_incident *row)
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
    } else if (stage.size > 0 || !row->is_crash || row->is_group) {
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
        row.joined_ms = n->incidents.items[at].joined_ms;
    }
    node_store_incident(n, &row);
}

void node_add_crashes(struct node *n, const char *stage, uint64_t began_ms, uint64_t count,
        const struct request_end *end)
{
    add_own(n, stage,
            (struct node_incident){.node = n->options.id,
                    .is_crash = true,
                    .count = count,
                    .joined_ms = to_unix_ms(n, began_ms),
                    .exit_code = end->exit_code,
                    .signal = end->signal});
}

/* Returns the row of the group, or NULL. */
static struct node_incident *find_group(struct node *n, struct bytes name)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        if (row->is_group && bytes_equal_text(name, row->stage)) {
            return row;
        }
    }
    return NULL;
}

/* Every member's node reports the same failed run, which must be counted only once. If the known
 * failure is later than the start of this run, another node has already reported it. */
void node_add_group_failure(struct node *n, struct bytes name, uint64_t began_ms)
{
    const struct node_incident *known = find_group(n, name);
    struct node_incident row = {
            .is_crash = true, .is_group = true, .count = 1, .unix_ms = node_incidents_now_ms(n)};

    if (known != NULL) {
        if (known->unix_ms > to_unix_ms(n, began_ms)) {
            return;
        }
        row.count += known->count;
    }
    if (node_incident_set_names(&row, name, bytes_text(""))) {
        node_store_incident(n, &row);
    }
}

void node_add_remote_crash(struct node *n, const struct node_incident *crash)
{
    if (find(&n->incidents, crash) == n->incidents.count) {
        node_store_incident(n, crash);
    }
}

/* --- closing and repairing crashes --- */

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

/* A loop under one name needs a replacement to repair it. Any good run repairs a loop that moves
 * from node to node. */
void node_note_later_run(struct node *n, const char *stage, uint64_t began_ms, bool is_good)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        if (!is_peer_crash(row, stage) || row->unix_ms > to_unix_ms(n, began_ms)) {
            continue;
        }
        row->is_closed = true;
        if (row->successor == 0 && has_own_name(n, row) && replaces(n, row)) {
            row->successor = n->options.id;
        }
        if (is_good && !row->is_repaired) {
            row->is_repaired = replaces(n, row) || node_sum_crashes(n, row).crashes < LOOP_CRASHES;
        }
    }
}

void node_note_group_run(struct node *n, struct bytes name, uint64_t began_ms, bool is_good)
{
    struct node_incident *row = find_group(n, name);

    if (row != NULL && row->unix_ms <= to_unix_ms(n, began_ms)) {
        row->is_closed = true;
        row->is_repaired |= is_good;
    }
}

/* A peer that stops just after several crashes has probably given up a job that was falling
 * apart. */
static bool has_given_up(const struct node *n, const char *stage, uint64_t ended_unix_ms)
{
    size_t crashes = 0;

    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *row = &n->incidents.items[i];

        if (row->unix_ms <= ended_unix_ms && ended_unix_ms < row->unix_ms + OPEN_CRASH_MS &&
                is_peer_crash(row, stage)) {
            crashes++;
        }
    }
    return crashes > 1;
}

void node_note_good_end(struct node *n, const char *stage, uint64_t ended_ms)
{
    uint64_t ended_unix_ms = to_unix_ms(n, ended_ms);

    if (has_given_up(n, stage, ended_unix_ms)) {
        return;
    }
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];
        /* The death of a node is dated at its return, and may have happened much earlier. */
        uint64_t earliest_ms = row->origin == 0 ? row->run : row->unix_ms;

        row->is_closed |= earliest_ms <= ended_unix_ms && is_peer_crash(row, stage);
    }
}

void node_note_planned_end(struct node *n, const char *stage)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        if (row->origin == n->options.id && row->run == n->incidents.run &&
                is_peer_crash(row, stage)) {
            row->is_closed = true;
            row->is_planned = true;
        }
    }
}

void node_close_crashes(struct node *n, const char *stage, uint64_t age_ms)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        struct node_incident *row = &n->incidents.items[i];

        row->is_closed |= node_incident_age_ms(n, row) >= age_ms && is_peer_crash(row, stage);
    }
}

/* --- losses and expiry --- */

void node_collect_losses(struct node *n, struct shuffle_stage *stage)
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
