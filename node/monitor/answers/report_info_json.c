#include "node/monitor/answers/report_json.h"

#include <json-c/json.h>

#include "base/text/build_json.h"
#include "base/text/format.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/health/fault_log.h"
#include "node/monitor/health/health.h"
#include "node/monitor/metrics/metrics.h"
#include "node/monitor/programs/rows_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/sampling/sample_json.h"
#include "node/monitor/stages/answer_json.h"
#include "shuffle/link/info.h"
#include "shuffle/peers/progress.h"

enum {
    WAIT_MIN_MS = 1000, /* Shorter waits are not reported. */
};

/* `unit` is "packets" or "frames". */
static void add_traffic(
        struct json_object *object, const char *unit, uint64_t count, uint64_t bytes)
{
    json_add_number(object, unit, count);
    json_add_number(object, "bytes", bytes);
}

static void add_drop(void *dropped, const char *reason, uint64_t count)
{
    json_add_number(dropped, reason, count);
}

static void add_syns(
        struct json_object *object, const char *name, const uint64_t counts[static GOSSIP_VERSIONS])
{
    struct json_object *syns = json_add_object(object, name);

    json_add_number(syns, "v0", counts[GOSSIP_V0]);
    json_add_number(syns, "v1", counts[GOSSIP_V1]);
}

static void add_encryption(struct json_object *object, const struct node *n)
{
    char key[KEYRING_ID_TEXT_BYTES] = "";

    if (n->keys.count > 0) {
        (void)keyring_id_text(n->keys.keys[0].id, key);
    }
    json_add_text_or_null(object, "key", key);
    node_encryption_drops(n, add_drop, json_add_object(object, "dropped"));
}

static void add_gossip(struct json_object *object, const struct node *n)
{
    const struct gossip_counters *c = &n->gossip.counters;

    json_add_addr(object, "addr", &n->options.gossip_addr);
    json_add_text(object, "dialect", n->keys.count > 0 ? "encrypted" : "plain");
    json_add_text(object, "protocol", gossip_protocol_name(n->gossip.options.protocol));
    json_add_number(object, "rounds", c->rounds);
    json_add_number(object, "live", node_live_count(n));
    json_add_number(object, "dead", node_dead_count(n));
    json_add_number(object, "deaths", n->totals.detections);
    json_add_number(object, "resets", c->resets);
    add_traffic(json_add_object(object, "sent"), "packets", c->sent_packets, c->sent_bytes);
    add_traffic(
            json_add_object(object, "received"), "packets", c->received_packets, c->received_bytes);
    add_syns(object, "syns_sent", c->sent_syns);
    add_syns(object, "syns_received", c->received_syns);
    node_gossip_drops(n, add_drop, json_add_object(object, "dropped"));
    add_encryption(json_add_object(object, "encryption"), n);
}

static void add_peer(
        struct json_object *object, const struct node *n, const struct shuffle_info *peer)
{
    struct shuffle_flow flow = {0};

    json_add_digits(object, "id", peer->id);
    json_add_addr(object, "addr", &peer->address);
    json_add_text(object, "dialect", peer->dialect == SHUFFLE_WEFT_DIALECT ? "weft" : "laminar");
    json_add_flag(object, "encrypted", peer->is_encrypted);
    json_add_text(object, "cipher", peer->cipher == NULL ? "none" : peer->cipher);
    json_add_text(object, "direction", peer->outgoing ? "out" : "in");
    json_add_text(object, "state", peer->state);
    json_add_number(object, "queued_bytes", peer->queued_bytes);
    if (peer->outgoing) {
        flow = shuffle_streams_count_flow(&n->streams, peer->id);
    }
    json_add_number(object, "records", flow.acked_records);
    json_add_number(object, "unconfirmed_records", flow.unacked_records);
    json_add_number(object, "frames", peer->frames);
    json_add_number(object, "bytes", peer->bytes);
    json_add_number(object, "reconnects", peer->reconnects);
    json_add_text_or_null(object, "last_error", peer->last_error);
}

static void add_shuffle(struct json_object *object, const struct node *n)
{
    const struct shuffle_count *c = &n->pool.count;
    struct json_object *peers;
    struct shuffle_info peer;

    json_add_addr(object, "addr", &n->shuffle_addr);
    json_add_number(object, "connections", n->pool.links_count);
    add_traffic(json_add_object(object, "sent"), "frames", c->frames_out, c->bytes_out);
    add_traffic(json_add_object(object, "received"), "frames", c->frames_in, c->bytes_in);
    node_shuffle_drops(n, add_drop, json_add_object(object, "dropped"));
    peers = json_add_array(object, "peers");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        add_peer(json_append_object(peers), n, &peer);
    }
}

/* Adds the reason why the stage is stalled. Exactly-once stages report theirs under `commits`. */
static void add_wait(struct json_object *object, const struct node *n, struct bytes stage)
{
    const struct stage_reason *wait = stage_reasons_find(&n->streams.waits, stage);
    bool is_reported = wait != NULL && n->now_ms >= wait->since_ms + WAIT_MIN_MS &&
                       stage_reasons_find(&n->streams.without_epochs, stage) == NULL;

    json_add_bytes(object, "obstacle", is_reported ? wait->text : bytes_of("", 0));
}

static void add_partitions(struct json_object *object, const struct shuffle_stage_info *stage)
{
    struct json_object *held;

    json_add_number(object, "partitions", stage->partitions);
    held = json_add_array(object, "held_partitions");
    for (uint32_t i = 0; stage->is_held != NULL && i < stage->partitions; i++) {
        if (stage->is_held[i]) {
            json_object_array_add(held, json_object_new_int64(i));
        }
    }
}

static void add_stage(
        struct json_object *object, const struct node *n, const struct shuffle_stage_info *stage)
{
    size_t count = shuffle_wire_sinks_count(&stage->placement);
    uint64_t missing_peers = shuffle_progress_missing_peers(stage->stage, n->now_ms);
    struct json_object *placement;

    json_add_bytes(object, "name", stage->name);
    json_add_number(object, "sources", stage->sources);
    json_add_number(object, "sinks", stage->sinks);
    placement = json_add_array(object, "placement");
    for (size_t i = 0; i < count; i++) {
        json_append_id(placement, shuffle_wire_sink_at(&stage->placement, i).node);
    }
    if (stage->partitions > 0) {
        add_partitions(object, stage);
    }
    rows_write(rows_stage_fields, ROW_INFO, stage, object);
    json_add_digits_or_null(object, "waits_for", stage->waits_for);
    add_wait(object, n, stage->name);
    if (missing_peers > 0) {
        json_add_number(object, "missing_peers", missing_peers);
    }
    json_add_text_or_null(object, "mode", stage->mode);
    json_add_digits_or_null(object, "last_commit_epoch", stage->last_commit_epoch);
    json_add_number_or_null(object, "last_commit_ms", stage->last_commit_epoch != 0,
            n->now_ms - stage->last_commit_ms);
}

/* Adds the reasons why stages cannot commit as one text, such as "orders waits for node 3, which
 * does not answer; lines …". */
static void add_obstacle(struct json_object *object, const struct stage_reasons *waiting)
{
    char text[4 * STAGE_REASON_BYTES] = "";

    for (size_t i = 0; i < waiting->count; i++) {
        const struct stage_reason *reason = &waiting->items[i];

        format_append(text, sizeof(text), "%s%.*s %.*s", i == 0 ? "" : "; ",
                (int)reason->stage.size, (const char *)reason->stage.data, (int)reason->text.size,
                (const char *)reason->text.data);
    }
    json_add_text(object, "obstacle", text);
}

static void add_name(struct json_object *row, const struct shuffle_name *name)
{
    json_add_bytes(row, "stage", name->stage);
    json_add_bytes(row, "name", name->name);
    if (name->is_condensed) {
        return;
    }
    json_add_number(row, "records", name->records);
    json_add_digits_or_null(row, "node", name->node);
    json_add_digits_or_null(row, "ended", name->ended);
}

char *report_source_name(const struct shuffle_name *name)
{
    struct json_object *object = json_object_new_object();

    add_name(object, name);
    return json_finish(object);
}

char *report_forgotten_names(struct bytes stage, size_t count)
{
    struct json_object *object = json_object_new_object();

    json_add_bytes(object, "stage", stage);
    json_add_number(object, "names", count);
    return json_finish(object);
}

/* Two sides that have diverged under one history id have different leaders. */
static void add_proposer(struct json_object *object, const struct commit_log *log)
{
    const struct commit_range none = {.leader = 0};
    const struct commit_range *latest = log->count > 0 ? &log->ranges[log->count - 1] : &none;

    json_add_digits_or_null(object, "proposer", latest->leader);
    json_add_digits_or_null(object, "proposer_generation", latest->generation);
}

static void add_voters(struct json_object *object, const struct node *n)
{
    struct error why;

    json_add_digits_or_null(object, "history", n->commit.decided.roster.history);
    add_proposer(object, &n->commit.decided.log);
    monitor_add_voters(object, n);
    json_add_text_or_null(object, "voters_obstacle",
            commit_keeper_rule_is_required(&n->commit, &why) ? why.text : "");
}

/* Returns true if the request led to a forced recovery. The request alone does not show that,
 * because the majority may have returned or been lost while the request was waiting. */
static bool has_recovered(const struct commit_roster *roster, const struct commit_forget *command)
{
    return command->is_forced && roster->history != command->history &&
           (command->is_recovery || roster->former_history != 0);
}

char *report_forgotten_nodes(const struct node *n, const struct local_forget *forget)
{
    struct json_object *object = json_object_new_object();
    struct json_object *removed = json_add_array(object, "removed");
    struct json_object *not_voters = json_add_array(object, "not_voters");
    struct json_object *unknown = json_add_array(object, "unknown");

    for (size_t i = 0; i < forget->command.count; i++) {
        json_append_id(forget->was_voter[i] ? removed : not_voters, forget->command.ids[i]);
        if (!forget->was_known[i]) {
            json_append_id(unknown, forget->command.ids[i]);
        }
    }
    json_add_flag(object, "recovered", has_recovered(&n->commit.decided.roster, &forget->command));
    json_add_digits(object, "epoch", commit_head(&n->commit));
    add_voters(object, n);
    json_add_flag(object, "is_diskless", !n->options.checkpoint.has_disk);
    return json_finish(object);
}

/* Adds the `commits` object, but only if an epoch has been decided or a stage waits for one. */
static void add_commits(struct json_object *object, const struct node *n)
{
    const struct stage_reasons *waiting = &n->streams.without_epochs;
    const struct shuffle_names *names = &n->commit.decided.named_sources;
    uint64_t epoch = commit_head(&n->commit);
    struct json_object *commits;

    if (epoch > 0 || waiting->count > 0) {
        commits = json_add_object(object, "commits");
        json_add_digits(commits, "epoch", epoch);
        add_obstacle(commits, waiting);
        add_voters(commits, n);
        for (size_t i = 0; i < names->count; i++) {
            add_name(json_append_row(commits, "names"), &names->items[i]);
        }
        if (n->commit.decided.archive.count > 0) {
            json_add_number(commits, "archived_names", n->commit.decided.archive.count);
        }
    }
}

/* Describes the shared memory of the peer of this stage, which has an area for each busy connection
 * that could get one. */
static void add_shared_memory(struct json_object *row, const struct local *l, const char *stage)
{
    uint64_t bytes = 0;
    uint64_t areas = 0;
    uint64_t missing = 0;

    for (uint32_t i = 0; i < l->clients_count; i++) {
        const struct area *a = l->clients[i].area;

        if (a != NULL && strcmp(l->clients[i].program.stage, stage) == 0) {
            bytes += a->bytes;
            areas += a->bytes > 0;
            missing += a->lacks_room || a->state == AREA_DECLINED;
        }
    }
    json_add_text(row, "stage", stage);
    json_add_number(row, "bytes", bytes);
    json_add_number(row, "areas", areas);
    json_add_number(row, "missing_areas", missing);
}

static void add_resources(struct json_object *object, const struct node *n)
{
    struct json_object *memory = json_add_object(object, "memory");
    struct json_object *loop = json_add_object(object, "loop");
    struct json_object *shared = json_add_array(object, "shared_memory");

    json_add_number(memory, "queued_bytes", node_queued_bytes(n));
    json_add_number(memory, "budget_bytes", n->budget.max_bytes);
    json_add_number(memory, "remote_bytes", n->gossip.remote_budget.used_bytes);
    json_add_number(memory, "max_remote_bytes", n->options.gossip.remote_max_bytes);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];

        if (c->role == LOCAL_SINK && c->is_peer) {
            add_shared_memory(json_append_object(shared), &n->local, c->program.stage);
        }
    }
    json_add_number(loop, "longest_turn_us", n->loop.longest_turn_us);
    json_add_number(loop, "latest_round_ms", n->gossip.counters.latest_round_ms);
}

/* Appends a row for each stage that a local program has used. */
static void add_stages(struct json_object *array, const struct node *n)
{
    struct shuffle_stage_info stage = {.stage = NULL};

    while (shuffle_streams_next_stage(&n->streams, &stage)) {
        add_stage(json_append_object(array), n, &stage);
    }
}

char *report_stages(const struct node *n)
{
    struct json_object *array = json_object_new_array();

    add_stages(array, n);
    return json_finish(array);
}

/* Returns the verdict. */
static bool add_health(struct json_object *object, const struct node *n, struct bytes stage)
{
    struct error reason;
    bool is_healthy =
            stage.size > 0 ? node_is_peer_healthy(n, stage, &reason) : node_is_healthy(n, &reason);

    json_add_flag(object, "healthy", is_healthy);
    json_add_flag(object, "alone", node_is_alone(n));
    json_add_text(object, "reason", reason.text);
    json_add_text_or_null(object, "commit_trouble",
            node_find_trouble(n, &reason) == COMMIT_TROUBLE_NONE ? "" : reason.text);
    if (node_find_join_trouble(n, &reason)) {
        json_add_text(object, "join_trouble", reason.text);
    }
    return is_healthy;
}

/* The verdict comes from the latest sample, so that a probe never waits for other nodes. */
static void add_stage_verdict(struct json_object *object, const struct node *n, struct bytes name)
{
    const struct sample_stage *stage = sample_find(sample_current(n), name);

    json_add_text_or_null(object, "stage_state", stage != NULL ? monitor_states[stage->state] : "");
    json_add_bytes_or_null(object, "stage_cause", stage != NULL ? stage->cause : bytes_text(""));
}

char *report_health(const struct node *n, struct bytes stage, bool *is_healthy)
{
    struct json_object *object = json_object_new_object();

    *is_healthy = add_health(object, n, stage);
    if (stage.size > 0) {
        json_add_bytes(object, "stage", stage);
        add_stage_verdict(object, n, stage);
    }
    json_add_text(object, "state", node_state_name(n->state));
    return json_finish(object);
}

char *report_info(const struct node *n)
{
    struct json_object *object = json_object_new_object();

    json_add_digits(object, "id", n->options.id);
    json_add_bytes(object, "gossip_id", n->gossip.self->id.node_id);
    json_add_text(object, "name", n->options.name);
    json_add_text(object, "cluster", n->options.cluster);
    json_add_digits(object, "generation", n->options.generation);
    json_add_text(object, "version", n->options.version);
    json_add_text(object, "state", node_state_name(n->state));
    (void)add_health(json_add_object(object, "health"), n, bytes_text(""));
    json_add_number(object, "uptime_ms", n->now_ms - n->life.started_ms);
    json_add_digits_or_null(object, "leader", n->checkpoint.leader);
    add_gossip(json_add_object(object, "gossip"), n);
    add_shuffle(json_add_object(object, "shuffle"), n);
    add_stages(json_add_array(object, "stages"), n);
    report_add_checkpoint(json_add_object(object, "checkpoint"), n);
    add_commits(object, n);
    node_add_sink_rows(object, n);
    add_resources(object, n);
    return json_finish(object);
}
