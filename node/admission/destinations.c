#include "node/admission/destinations.h"

#include <inttypes.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "commit/policy/quorum.h"
#include "node/admission/workers.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/sources_sinks/sink.h"

/* The epoch of an assignment that a node has made while it was cut off. Any other assignment is
 * older. */
#define EPOCH_UNKNOWN UINT64_MAX

enum {
    CHECK_MS = 500,
    CONFIRM_MS = 50, /* The interval at which a planned change looks for its epoch. */
    GOSSIP_LAG_MS =
            3000, /* A worker on another node may seem to run for this long after it exits. */
    QUOTED_STAGE_MAX = 20, /* A message has no room to repeat a longer name of a stage. */
};

/* What this node's programs are doing with a stage. */
struct local_use {
    enum node_workers workers;
    bool has_others; /* The stage has a source, or a sink that is kept out. */
    bool has_rival; /* A sink of another kind or location is kept out. */
    uint64_t location; /* The location of a running worker, preferably the assigned one, or 0. */
    uint64_t new_tables; /* Other tables at the assigned location, whose worker waits, or 0. */
};

/* --- the table --- */

static struct node_destination *find(const struct node *n, struct bytes stage)
{
    return array_find_text(
            n->destinations.items, n->destinations.count, sizeof(*n->destinations.items), stage);
}

const struct node_destination *node_find_destination(const struct node *n, struct bytes stage)
{
    const struct node_destination *d = find(n, stage);

    return d != NULL && d->expects_workers ? d : NULL;
}

static struct node_destination *reuse_released(struct node *n)
{
    for (size_t i = 0; i < n->destinations.count; i++) {
        if (!n->destinations.items[i].assignment.is_held) {
            node_withdraw_destination(n, &n->destinations.items[i]);
            return &n->destinations.items[i];
        }
    }
    return NULL;
}

/* Finds or adds the stage. Returns NULL if its name is invalid or the table is full. */
static struct node_destination *destination_of(struct node *n, struct bytes stage)
{
    struct node_destinations *table = &n->destinations;
    struct node_destination *d = find(n, stage);

    if (d != NULL || !shuffle_wire_is_stage(stage)) {
        return d;
    }
    if (table->count < NODE_REPORTS_MAX) {
        d = ARRAY_PUSH(table->items, table->count);
    } else {
        d = reuse_released(n);
    }
    if (d != NULL) {
        *d = (struct node_destination){.seen_ms = n->now_ms};
        memcpy(d->stage, stage.data, stage.size);
    }
    return d;
}

/* --- local programs --- */

static bool admits(const struct stage_assignment *assignment, const struct local_program *program)
{
    return program->is_source || !assignment->is_held ||
           (program->may_use_database &&
                   node_may_be_same_tables(assignment->tables, program->tables));
}

static bool is_attached(const struct node *n, uint32_t client)
{
    return shuffle_program_find(&n->streams, node_program_of(client)) != NULL;
}

/* The programs of a node share one sink, so those that are admitted must attach again too. */
static void evict_other_sinks(struct node *n, const struct node_destination *d)
{
    for (uint32_t client = local_find_client(&n->local, 0); client != LOCAL_NO_CLIENT;
            client = local_find_client(&n->local, client + 1)) {
        const struct local_program *program = &n->local.clients[client].program;

        if (strcmp(program->stage, d->stage) == 0 && is_attached(n, client) &&
                !admits(&d->assignment, program)) {
            node_log(n, LOG_WARN,
                    "detaching a sink of stage %s that is not one of its PostgreSQL workers",
                    d->stage);
            shuffle_streams_enter(&n->streams, n->now_ms);
            shuffle_sink_evict(&n->streams,
                    shuffle_stage_find(&n->streams, bytes_text(d->stage))->sink,
                    "was detached, because the stage now belongs to PostgreSQL workers; to see its "
                    "records, run: python3 -m weft.postgres waiting STAGE DATABASE");
        }
    }
}

static struct local_use read_local_use(const struct node *n, const struct node_destination *d)
{
    struct local_use use = {.workers = NODE_WORKERS_NONE};

    for (uint32_t client = local_find_client(&n->local, 0); client != LOCAL_NO_CLIENT;
            client = local_find_client(&n->local, client + 1)) {
        const struct local_program *program = &n->local.clients[client].program;

        if (strcmp(program->stage, d->stage) != 0) {
            continue;
        }
        if (program->tables != 0 && program->tables == d->assignment.tables) {
            use.workers = NODE_WORKERS_RUNNING;
            if (program->location != 0 &&
                    (use.location == 0 || use.location != d->assignment.location)) {
                use.location = program->location;
            }
        } else if (program->location != 0 && program->location == d->assignment.location) {
            use.new_tables = program->tables;
        } else {
            use.has_rival |= !admits(&d->assignment, program);
        }
        use.has_others |= program->is_source || !admits(&d->assignment, program);
    }
    use.workers = MAX(use.workers, node_workers_state(n, d->stage, d->assignment.tables));
    return use;
}

/* --- changes --- */

static void adopt(struct node *n, struct node_destination *d, struct stage_assignment assignment)
{
    struct stage_assignment former = d->assignment;
    bool has_same_holder =
            assignment.is_held == former.is_held && assignment.tables == former.tables;

    d->assignment = assignment;
    if (assignment.generation == former.generation && has_same_holder) {
        return;
    }
    if (former.is_held && assignment.generation > former.generation) {
        const char *change = "no longer belongs to its PostgreSQL tables";

        if (assignment.is_held) {
            change = has_same_holder ? "has followed its PostgreSQL tables to another address"
                                     : "now belongs to new PostgreSQL tables";
        }
        node_log(n, LOG_INFO, "stage %s %s (generation %" PRIu64 ")", d->stage, change,
                assignment.generation);
    }
    d->expects_workers = assignment.is_held || (d->expects_workers && assignment.tables != 0);
    d->remains = NODE_REMAINS_UNKNOWN;
    d->seen_ms = n->now_ms;
    d->planned.generation = 0;
    n->destinations.has_changed = true;
    n->destinations.due_ms = n->now_ms + 1;
}

static bool is_cut_off(const struct node *n)
{
    return n->checkpoint.is_fenced || !commit_quorum_is_possible(&n->commit);
}

/* What a local worker has left in the tables is outdated once another worker has run after it. */
static void update_remains(struct node *n, struct node_destination *d,
        const struct local_use *local, const struct node_remote_use *remote)
{
    if (local->workers >= NODE_WORKERS_RUNNING) {
        d->remains_until_ms = n->now_ms + GOSSIP_LAG_MS;
        d->remains = NODE_REMAINS_POSSIBLE;
    } else if ((remote->workers == NODE_WORKERS_REPORTING && n->now_ms >= d->remains_until_ms) ||
               (remote->was_in_use && d->remains == NODE_REMAINS_NONE)) {
        d->remains = NODE_REMAINS_UNKNOWN;
    }
}

/* Plans the next generation of a stage without workers, if one is due. A sink that arrives after
 * that does not cancel the plan, because it has found the stage unused. */
static void plan_change(struct node *n, struct node_destination *d, const struct local_use *local,
        const struct node_remote_use *remote)
{
    bool is_unused = d->remains == NODE_REMAINS_NONE && !local->has_others && !remote->is_needed &&
                     !remote->is_contested;

    if (d->planned.generation == 0 && (local->new_tables != 0 || is_unused)) {
        d->planned = (struct stage_assignment){.generation = d->assignment.generation + 1,
                .is_held = local->new_tables != 0,
                .tables = local->new_tables != 0 ? local->new_tables : d->assignment.tables,
                .location = d->assignment.location,
                .epoch = commit_head(&n->commit) + 1};
    }
}

/* Plans the next generation of a stage whose workers have all left the assigned location. Workers
 * may reach one database under several names, so the location stays while any worker uses it. */
static void plan_move(struct node *n, struct node_destination *d, const struct local_use *local,
        const struct node_remote_use *remote)
{
    if (local->location == 0 || local->location == d->assignment.location ||
            remote->is_at_location) {
        d->planned.generation = 0;
    } else if (d->planned.generation == 0 || d->planned.location != local->location) {
        d->planned = d->assignment;
        d->planned.generation++;
        d->planned.location = local->location;
        d->planned.epoch = commit_head(&n->commit) + 1;
    }
}

/* A node raises the generation only after a new epoch has proved that it is not cut off. */
static void confirm_change(struct node *n, struct node_destination *d)
{
    if (d->planned.generation == 0) {
        return;
    }
    if (commit_head(&n->commit) >= d->planned.epoch) {
        adopt(n, d, d->planned);
    } else if (n->destinations.due_ms == 0) {
        commit_request_outcome(&n->commit, n->now_ms, d->planned.epoch);
        n->destinations.due_ms = n->now_ms + CONFIRM_MS;
    }
}

/* Combines what all nodes know about the stage, and applies the result. */
static void update(struct node *n, struct node_destination *d)
{
    struct local_use local;
    struct node_remote_use remote;

    adopt(n, d, node_merge_assignments(n, bytes_text(d->stage), d->assignment));
    local = read_local_use(n, d);
    remote = node_read_remote_use(n, d);
    remote.is_contested |= local.has_rival;
    update_remains(n, d, &local, &remote);
    d->has_workers =
            d->assignment.is_held && MAX(local.workers, remote.workers) >= NODE_WORKERS_RUNNING;
    if (d->has_workers) {
        d->seen_ms = n->now_ms;
        d->assignment.location =
                d->assignment.location != 0 ? d->assignment.location : local.location;
    }
    if (!d->assignment.is_held || is_cut_off(n)) {
        d->planned.generation = 0;
    } else if (d->has_workers) {
        plan_move(n, d, &local, &remote);
    } else {
        plan_change(n, d, &local, &remote);
    }
    confirm_change(n, d);
    if (d->assignment.epoch == EPOCH_UNKNOWN && !is_cut_off(n)) {
        d->assignment.epoch = commit_head(&n->commit);
    }
    d->has_reporting_worker = MAX(local.workers, remote.workers) == NODE_WORKERS_REPORTING;
    evict_other_sinks(n, d);
    /* A move or a replacement passes the contest on to the new generation. */
    node_publish_observations(n, d, remote.is_contested, local.location);
    node_publish_destination(
            n, d, local.workers, local.has_others || d->remains == NODE_REMAINS_POSSIBLE);
}

/* Makes a worker's tables the destination, unless the stage has one or will refuse the worker. */
static void acquire(struct node *n, struct bytes stage, uint64_t tables)
{
    bool is_possible = n->state == NODE_ACTIVE && n->streams.options.can_commit &&
                       commit_find_partitions(&n->commit, stage) == NULL;
    struct node_destination *d = is_possible ? destination_of(n, stage) : NULL;

    if (d != NULL && (!d->assignment.is_held || (d->assignment.tables == 0 && tables != 0))) {
        adopt(n, d,
                (struct stage_assignment){.generation = d->assignment.generation,
                        .is_held = true,
                        .tables = tables,
                        .epoch = EPOCH_UNKNOWN});
        update(n, d);
    }
}

/* --- events --- */

bool node_admit_program(struct node *n, uint32_t client, const struct shuffle_wire_attach *attach,
        struct shuffle_reason *why)
{
    struct local_program *program = &n->local.clients[client].program;
    struct node_destination *d;
    const char *name;

    *program = (struct local_program){.is_source = attach->role == SHUFFLE_ROLE_SOURCE};
    if (!shuffle_wire_is_stage(attach->stage) || attach->options.is_malformed) {
        return true;
    }
    memcpy(program->stage, attach->stage.data, attach->stage.size);
    program->may_use_database = attach->options.may_use_database && attach->want == 0;
    if (program->may_use_database && attach->options.destination != 0) {
        program->tables = attach->options.destination;
        program->location = attach->options.location;
        acquire(n, attach->stage, program->tables);
    }
    d = find(n, attach->stage);
    if (d == NULL) {
        return true;
    }
    update(n, d);
    if (program->tables != 0) {
        acquire(n, attach->stage, program->tables); /* The update may have released the stage. */
    }
    program->is_kept_out = !admits(&d->assignment, program);
    name = attach->stage.size <= QUOTED_STAGE_MAX ? d->stage : "STAGE";
    if (d->planned.generation != 0 && !d->has_workers) {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_NODE_NOT_READY, 0,
                "waiting for the cluster to release the stage from its former PostgreSQL tables");
    } else {
        (void)shuffle_reason_set(why, SHUFFLE_WAIT_DESTINATION, 0,
                "waiting, because the stage belongs to PostgreSQL workers%s; to see its records, "
                "run: python3 -m weft.postgres waiting %s DATABASE; to move it, stop those workers "
                "and run: weft forget stage %s",
                program->may_use_database ? " of other tables" : "", name, name);
    }
    return !program->is_kept_out;
}

void node_dismiss_program(struct node *n, uint32_t client)
{
    struct local_program *program = &n->local.clients[client].program;
    struct node_destination *d = find(n, bytes_text(program->stage));

    *program = (struct local_program){.is_source = false};
    if (d != NULL) {
        update(n, d);
        node_publish_last_commit(n, d);
    }
}

void node_destinations_read_report(struct node *n, const struct request *r)
{
    const struct request_report *report = &r->report;
    struct node_destination *d = report->is_final ? find(n, r->key) : NULL;

    if (d != NULL && request_report_kind_is_database(report->kind) &&
            row_known_or_zero(report->destination) == d->assignment.tables &&
            report->progress.batches == 0 &&
            row_known_or_zero(report->progress.failed_records) == 0) {
        d->remains = NODE_REMAINS_NONE;
        update(n, d);
    }
}

struct node_last_commit node_exchange_last_commit(
        struct node *n, const struct request *r, enum shuffle_outcome_code outcome)
{
    bool is_stored = r->value.size > 0 && outcome == SHUFFLE_OUTCOME_COMMITTED;
    struct node_destination *d = is_stored ? destination_of(n, r->stage) : find(n, r->stage);

    if (d != NULL && is_stored) {
        node_note_last_commit(n, d, r->epoch, r->checkpoint, r->value);
    } else if (d != NULL && r->force) {
        node_forget_last_commit(n, d);
    }
    return node_read_last_commit(n, r->stage, d);
}

static void update_all(struct node *n)
{
    for (size_t i = 0; i < n->workers.count; i++) {
        const struct node_worker *worker = &n->workers.items[i];

        if (!worker->is_pipe && n->now_ms >= worker->steady_ms) {
            acquire(n, bytes_text(worker->stage), worker->tables);
        }
    }
    for (size_t i = 0; i < n->destinations.count; i++) {
        struct node_destination *d = &n->destinations.items[i];

        node_publish_last_commit(n, d);
        if (d->assignment.is_held) {
            update(n, d);
        } else if (d->expects_workers && node_stage_has_sink(n, bytes_text(d->stage))) {
            d->expects_workers = false;
            node_publish_expectation(n, d);
        }
    }
}

bool node_check_destinations(struct node *n)
{
    struct node_destinations *table = &n->destinations;
    bool has_changed;

    if (n->now_ms >= table->check_ms || (table->due_ms != 0 && n->now_ms >= table->due_ms)) {
        table->check_ms = n->now_ms + CHECK_MS;
        table->due_ms = 0;
        update_all(n);
    }
    has_changed = table->has_changed;
    table->has_changed = false;
    return has_changed;
}

/* A full table gives up no released stage for another, or nodes would exchange them for ever. */
static bool is_worth_adding(const struct node *n, struct bytes stage)
{
    struct stage_assignment assignment =
            node_merge_assignments(n, stage, (struct stage_assignment){.is_held = false});

    return assignment.is_held ||
           (assignment.generation > 0 && n->destinations.count < NODE_REPORTS_MAX);
}

void node_destinations_read_entry(struct node *n, const struct kv_entry *entry)
{
    struct bytes stage = node_destination_stage_of(entry->node.key);
    struct node_destination *d;

    if (shuffle_wire_is_stage(stage) && (find(n, stage) != NULL || is_worth_adding(n, stage)) &&
            (d = destination_of(n, stage)) != NULL) {
        update(n, d);
    }
}

void node_destinations_read_member(struct node *n, const struct gossip_member *m)
{
    struct bytes prefix = bytes_text("weft:");

    for (const struct kv_entry *e = kv_state_first(&m->state, prefix); e != NULL && !m->is_self;
            e = kv_state_next(e, prefix)) {
        node_destinations_read_entry(n, e);
    }
}

void node_forget_destination(struct node *n, struct bytes stage)
{
    struct node_destination *d = find(n, stage);

    if (d == NULL) {
        return;
    }
    update(n, d);
    if (d->has_workers) {
        return;
    }
    node_forget_last_commit(n, d);
    if (d->expects_workers) {
        adopt(n, d, (struct stage_assignment){.generation = d->assignment.generation + 1});
        update(n, d);
    }
}

/* --- restarts --- */

/* The node does not remember how its workers have stopped, so it assumes that they left records. */
static void restore(struct node *n, struct bytes stage, struct bytes listed)
{
    struct node_destination *d = n->destinations.count < NODE_REPORTS_MAX && find(n, stage) == NULL
                                         ? destination_of(n, stage)
                                         : NULL;

    if (d != NULL) {
        node_load_destination(n, d, listed);
        d->remains = NODE_REMAINS_POSSIBLE;
    }
}

void node_restore_destinations(struct node *n)
{
    const struct kv_state *own = &n->gossip.self->state;
    struct bytes list = node_member_value(n->gossip.self, NODE_DESTINATIONS_KEY);
    struct bytes prefix = bytes_text("weft:");
    struct bytes item;

    while ((item = bytes_cut(&list, ',')).size > 0) {
        struct bytes stage = bytes_cut(&item, ' ');

        restore(n, stage, item);
    }
    for (const struct kv_entry *e = kv_state_first(own, prefix); e != NULL;
            e = kv_state_next(e, prefix)) {
        restore(n, node_destination_stage_of(e->node.key), bytes_of(NULL, 0));
    }
    for (size_t i = 0; i < n->destinations.count; i++) {
        node_publish_destination(n, &n->destinations.items[i], NODE_WORKERS_NONE, true);
    }
}
