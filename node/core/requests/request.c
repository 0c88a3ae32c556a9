#include "node/core/requests/request.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "api/request.h"
#include "api/request_json.h"
#include "base/text/write_json.h"
#include "node/admission/destinations.h"
#include "node/admission/handover.h"
#include "node/admission/workers.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/introductions.h"
#include "node/core/cluster/member_view.h"
#include "node/core/requests/events.h"
#include "node/core/requests/forget.h"
#include "node/core/requests/kv.h"
#include "node/core/requests/remote.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/metrics/metrics.h"
#include "node/monitor/programs/crash_detector_json.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/programs/source_reports_json.h"
#include "node/monitor/sampling/timeline_json.h"
#include "shuffle/data_path/stage.h"
#include "shuffle/exactly_once/placements.h"
#include "shuffle/sources_sinks/latest_placement.h"
#include "shuffle/sources_sinks/open_send.h"
#include "shuffle/tables/key_owners.h"

/* --- members --- */

void node_answer_members(struct node *n)
{
    uint64_t active = UINT64_MAX; /* The members are counted only if a client is waiting. */

    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        struct local_client *c = &n->local.clients[i];

        if (!node_is_waiting(n, i, LOCAL_WAIT_MEMBERS)) {
            continue;
        }
        if (active == UINT64_MAX) {
            active = node_shown_active_count(n);
        }
        if (c->wait_number <= active) {
            node_end_waiting(n, i, 0, report_members(n));
        }
    }
}

static void request_members(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (r->wait == 0) {
        node_answer_report(n, client, call, 0, report_members(n));
    } else if (node_begin_waiting(n, client, LOCAL_WAIT_MEMBERS, call)) {
        n->local.clients[client].wait_number = r->wait;
        node_answer_members(n);
    }
}

static size_t count_other_registrations(const struct shuffle_remotes *peers, uint64_t id)
{
    size_t count = 0;

    for (size_t i = 0; i < peers->count; i++) {
        if (peers->items[i]->is_registered && peers->items[i]->id != id) {
            count++;
        }
    }
    return count;
}

static int check_peer_id(const struct node *n, uint64_t id, struct error *err)
{
    if (id == 0) {
        return error_set(err, ERR_INVALID,
                "a peer needs a node id from 1 to 2^64-1, which in JSON is a string of digits");
    }
    if (id == n->options.id) {
        return error_set(
                err, ERR_INVALID, "node %" PRIu64 " is the local node, which needs no address", id);
    }
    if (count_other_registrations(&n->pool.remotes, id) >= NODE_REGISTERED_MAX) {
        return error_set(err, ERR_FULL,
                "%d peers are already registered, which is the limit; restart the node to remove "
                "them",
                NODE_REGISTERED_MAX);
    }
    return 0;
}

static int read_address(struct bytes text, struct addr *address, struct error *err)
{
    if (addr_parse(text, address) && addr_is_target(address)) {
        return 0;
    }
    text = request_excerpt(text);
    return error_set(err, ERR_INVALID,
            "\"%.*s\" is not the IP address and port of a node, such as 192.0.2.7:7742 or "
            "[2001:db8::7]:7742",
            (int)text.size, (const char *)text.data);
}

/* Sets the address of another node. The connection pool stores the address as it does for the
 * setting shuffle.peer, until the node stops. */
static void request_register_peer(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    char answer[64 + ADDR_TEXT_BYTES];
    char text[ADDR_TEXT_BYTES];
    struct addr address;
    struct error err;
    int code;

    if (check_peer_id(n, r->node, &err) != 0 || read_address(r->address, &address, &err) != 0) {
        node_refuse_request(n, client, call, 1, "%s", err.text);
        return;
    }
    (void)addr_format(&address, text);
    code = shuffle_pool_register(&n->pool, n->now_ms, r->node, &address);
    if (code == ERR_FULL) {
        node_refuse_request(n, client, call, 1,
                "the node already knows %zu other nodes, which is the limit",
                n->pool.remotes.count);
        return;
    }
    if (code != 0) {
        node_refuse_request(n, client, call, 1, "%s is the address of the local node", text);
        return;
    }
    node_introductions_request(n, r->node);
    (void)snprintf(
            answer, sizeof(answer), "{\"node\":\"%" PRIu64 "\",\"address\":\"%s\"}", r->node, text);
    node_answer(n, client, call, 0, true, bytes_text(answer));
}

/* --- monitoring --- */

static void request_info(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *m = node_requested_member(n, client, call, r);

    if (m == n->gossip.self) {
        node_answer_report(n, client, call, 0, report_info(n));
    } else if (m != NULL && node_begin_waiting(n, client, LOCAL_WAIT_NODE, call)) {
        node_query_member(n, client, r->node);
    }
}

static void request_health(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    bool is_healthy;
    char *report = report_health(n, r->stage, &is_healthy);

    node_answer_report(n, client, call, is_healthy ? 0 : 1, report);
}

static char *report_timeline(const struct node *n)
{
    return timeline_answer(n->sampling.timeline, n->now_ms);
}

/* Answers the requests that have no arguments, and only describe the node. */
static void request_report(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    static char *(*const reports[])(const struct node *n) = {
            [REQUEST_STAGES] = report_stages,
            [REQUEST_TIMELINE] = report_timeline,
            [REQUEST_METRICS] = node_metrics,
            [REQUEST_CHECKPOINTS] = report_checkpoints,
            [REQUEST_KEYS] = report_keyring,
    };

    node_answer_report(n, client, call, 0, reports[r->command](n));
}

static void request_events(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    (void)r;
    (void)node_begin_waiting(n, client, LOCAL_WAIT_EVENTS, call);
}

/* --- leaving --- */

static void request_leave(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    (void)r;
    if (node_begin_waiting(n, client, LOCAL_WAIT_LEFT, call)) {
        node_log(n, LOG_INFO, "a local program has requested shutdown");
        node_request_stop(n);
    }
}

void node_answer_left(struct node *n)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, LOCAL_WAIT_LEFT)) {
            node_answer_report(n, i, n->local.clients[i].wait_call, 0, report_state(n->state));
        }
    }
}

/* --- checkpoints --- */

static void request_barrier(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    (void)r;
    if (node_begin_waiting(n, client, LOCAL_WAIT_CHECKPOINT, call)) {
        checkpoint_request(&n->checkpoint, node_now_us(n), client);
    }
}

/* Returns the exit code of `weft barrier`: 0 if committed, 1 if aborted and 5 if unknown. */
static int barrier_exit_code(const struct checkpoint_entry *entry)
{
    switch (entry->outcome) {
    case SHUFFLE_OUTCOME_COMMITTED:
        return 0;
    case SHUFFLE_OUTCOME_ABORTED:
        return 1;
    case SHUFFLE_OUTCOME_UNKNOWN:
        break;
    }
    return 5;
}

void node_answer_barrier(struct node *n, const struct checkpoint_action *answer)
{
    uint32_t client = answer->client;

    if (!node_is_waiting(n, client, LOCAL_WAIT_CHECKPOINT)) {
        return;
    }
    if (answer->entry == NULL) {
        node_end_waiting(n, client, 5, report_error(answer->text));
    } else {
        node_end_waiting(
                n, client, barrier_exit_code(answer->entry), report_barrier(answer->entry));
    }
}

/* --- cluster keys --- */

static void request_key_order(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct node_key_order order;
    struct error err;
    int code = node_key_order_read(&order, r->command, r->key, &err);

    if (code == 0) {
        code = node_order_keys(n, &order, &err);
    }
    if (code == 0) {
        node_answer_report(n, client, call, 0, report_key_order(n, &order));
    } else {
        node_refuse_request(n, client, call, 1, "%s", err.text);
    }
    keyring_wipe(&order, sizeof(order));
}

/* --- sinks and sources --- */

/* Reports the outcome of an epoch. If it is still undecided, asks the commit core for a decision,
 * which comes with the next cut at the latest. */
static void request_outcome(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    enum shuffle_outcome_code outcome =
            commit_log_find(&n->commit.decided.log, r->epoch, r->checkpoint);
    struct node_last_commit last = {.epoch = 0};

    if (shuffle_wire_is_stage(r->stage)) {
        last = node_exchange_last_commit(n, r, outcome);
    }
    if (r->epoch > commit_head(&n->commit)) {
        commit_request_outcome(&n->commit, n->now_ms, r->epoch);
    }
    node_answer_report(n, client, call, 0, report_epoch_outcome(n, outcome, &last));
}

static void request_handover(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    char json[6 * sizeof(struct error) + 64]; /* There is room to escape every byte. */
    struct writer w = writer_of(json, sizeof(json));
    struct error why;

    if (!node_check_requested_stage(n, client, call, r)) {
        return;
    }
    if (!shuffle_members_have_level(&n->streams.members, NODE_HANDOVER_LEVEL)) {
        node_refuse_request(n, client, call, 1,
                "a member runs an earlier release, which cannot answer this request; upgrade it");
        return;
    }
    if (node_handover_is_complete(n, r->stage, r->epoch, r->value, &why)) {
        json_write(&w, "{\"is_complete\":true}");
    } else {
        json_write(&w, "{\"is_complete\":false,\"reason\":");
        json_write_text(&w, bytes_trim_partial_utf8(bytes_text(why.text)));
        json_write(&w, "}");
    }
    node_answer(n, client, call, 0, true, writer_bytes(&w));
}

/* Records a program's status, which `weft info` shows until the program disconnects. A status with
 * a directory is a report, which goes to the table of reports instead and may outlive its program. */
static void request_status(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];
    struct writer w = writer_of(c->wait_text, sizeof(c->wait_text));
    struct error err;

    if (!shuffle_wire_is_stage(r->key)) {
        node_refuse_request(
                n, client, call, 2, "the \"key\" of a status request must be a stage name");
        return;
    }
    if (!node_is_waiting(n, client, LOCAL_WAIT_STATUS) &&
            !node_begin_waiting(n, client, LOCAL_WAIT_STATUS, call)) {
        return;
    }
    if (r->report.directory.size > 0) {
        c->wait_text_bytes = 0;
        node_workers_read_report(n, client, r);
        node_destinations_read_report(n, r);
        if (node_store_report(n, client, r, &err) != 0) {
            node_refuse_request(n, client, call, 1, "%s", err.text);
        } else {
            node_answer_report(n, client, call, 0, report_ended_sources(n, r->key));
        }
        return;
    }
    writer_put(&w, r->key);
    writer_put(&w, bytes_text(" "));
    writer_put(&w, bytes_shorten_utf8(r->value, sizeof(c->wait_text) - w.size));
    c->wait_text_bytes = w.size;
    c->wait_number = n->now_ms;
    node_answer_report(n, client, call, 0, report_ended_sources(n, r->key));
}

static void request_source_status(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    node_store_source_status(n, r);
    node_publish_sources(n);
    node_answer_report(n, client, call, 0, report_state(n->state));
}

/* --- the owners of keys --- */

struct owner {
    const struct shuffle_partition *partition; /* NULL if the stage has no partitions */
    uint64_t node; /* 0 while nobody holds the key */
};

static struct shuffle_sink_id sink_of_hash(
        const struct node *n, const struct shuffle_wire_sinks *sinks, uint64_t hash)
{
    struct shuffle_placement placement;
    struct shuffle_sink_id sink;

    shuffle_placement_init(&placement, n->streams.owner_tables, sinks);
    sink = shuffle_wire_sink_at(&placement.sinks, shuffle_placement_owner(&placement, hash));
    shuffle_placement_close(&placement);
    return sink;
}

/* Returns the at-most-once sinks that a new source would use: the sinks that running sources
 * use, or all of the stage's sinks if no source is running. */
static struct shuffle_wire_sinks at_most_once_sinks(const struct node *n, struct bytes name)
{
    const struct shuffle_stage *stage = shuffle_stage_find(&n->streams, name);
    struct shuffle_wire_sinks all =
            shuffle_open_send_list_sinks(&n->streams, name, &(struct shuffle_excluded){0});
    struct shuffle_wire_sinks in_use = {0};
    struct shuffle_stage unused = {0};

    memcpy(unused.name, name.data, name.size);
    shuffle_latest_placement_find(&n->streams, stage != NULL ? stage : &unused, &all, &in_use);
    return in_use.packed.size > 0 ? in_use : all;
}

/* Chooses among the kinds of sinks in the same order as a source does. Returns false if the stage
 * is unknown. */
static bool find_owner(const struct node *n, struct bytes stage, uint64_t hash, struct owner *owner)
{
    const struct shuffle_partition *partitions = commit_find_partitions(&n->commit, stage);
    const struct shuffle_wire_sinks *placed = commit_find_unpartitioned_sinks(&n->commit, stage);
    struct shuffle_wire_sinks sinks;

    *owner = (struct owner){.node = 0};
    if (partitions != NULL) {
        owner->partition = &partitions[hash % partitions->count];
        owner->node = owner->partition->holder.number != 0 ? owner->partition->holder.node : 0;
        return true;
    }
    if (placed != NULL && shuffle_placements_in_force(&n->streams, stage) != NULL) {
        struct shuffle_sink_id sink = sink_of_hash(n, placed, hash);

        owner->node = shuffle_sink_is_committing(&n->streams, stage, &sink) ? sink.node : 0;
        return true;
    }
    sinks = at_most_once_sinks(n, stage);
    if (sinks.packed.size > 0) {
        owner->node = sink_of_hash(n, &sinks, hash).node;
    }
    return placed != NULL || node_stage_has_sink(n, stage);
}

/* Finds the partition and the node that hold a key. The answer follows from what this node knows,
 * without asking the leader. */
static void request_owner(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct owner owner;

    if (!node_check_requested_stage(n, client, call, r)) {
        return;
    }
    if (find_owner(n, r->stage, r->hash, &owner)) {
        node_answer_report(
                n, client, call, 0, report_owner(n, r->stage, owner.partition, owner.node));
        return;
    }
    node_refuse_request(n, client, call, 1,
            "stage %.*s has no partitions and no sinks; check its name, or start its sinks first",
            (int)r->stage.size, (const char *)r->stage.data);
}

/* --- launchers --- */

static void request_program(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (r->command == REQUEST_PROGRAM_STARTED) {
        node_note_program_start(n);
    } else {
        node_note_program_end(n, &r->end);
    }
    node_answer_report(n, client, call, 0, report_state(n->state));
}

/* --- groups --- */

static void request_abort_group(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (!shuffle_groups_abort(&n->groups, n->now_ms, r->name, r->reason)) {
        node_refuse_request(
                n, client, call, 1, "this node has no unfinished member of a group with that name");
        return;
    }
    node_answer_report(n, client, call, 0, report_state(n->state));
}

/* --- dispatch --- */

#define HANDLER(command, name, handler, access) [command] = (handler),
static node_handler *const handlers[] = {REQUEST_TABLE(HANDLER)};

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call)
{
    struct request r;
    struct error err;

    if (request_parse(&r, call->json, &err) != 0) {
        node_refuse_request(n, client, call->id, 2, "%s", err.text);
        return;
    }
    handlers[r.command](n, client, call->id, &r);
    request_close(&r);
}
