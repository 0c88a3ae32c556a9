#include "node/core/report/report_json.h"

#include <json-c/json.h>
#include <stdio.h>

#include "node/core/cluster/members.h"
#include "node/core/report/report_internal.h"
#include "shuffle/link/info.h"

enum {
    WAIT_MIN_MS = 1000, /* shorter waits are not reported */
};

static void add_traffic(struct json_object *object, const char *name, const char *unit,
        uint64_t units, uint64_t bytes)
{
    struct json_object *traffic = json_add_object(object, name);

    json_add_number(traffic, unit, units);
    json_add_number(traffic, "bytes", bytes);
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
    struct json_object *dropped;

    if (n->keys.count > 0) {
        (void)keyring_id_text(n->keys.keys[0].id, key);
    }
    json_add_text_or_null(object, "key", key);
    dropped = json_add_object(object, "dropped");
    for (enum gossip_envelope_drop i = 0; i < GOSSIP_ENVELOPE_DROPS; i++) {
        json_add_number(dropped, gossip_sealing_drop_name(i), n->sealing.drops[i]);
    }
}

static void add_gossip_dropped(struct json_object *object, const struct node *n)
{
    const struct gossip_counters *c = &n->gossip.counters;

    for (enum gossip_drop i = GOSSIP_DROP_NONE + 1; i < GOSSIP_DROP_COUNT; i++) {
        json_add_number(object, gossip_drop_name(i), c->malformed[i]);
    }
    for (enum gossip_refusal i = 0; i < GOSSIP_REFUSED_COUNT; i++) {
        json_add_number(object, gossip_refusal_name(i), c->refused[i]);
    }
    json_add_number(object, "truncated", c->truncated);
    json_add_number(object, "udp_receive", n->loop.udp_receive);
    json_add_number(object, "udp_refused", n->loop.udp_refused);
    json_add_number(object, "udp_send", n->loop.udp_send);
    json_add_number(object, "udp_full", n->loop.udp_full);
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
    add_traffic(object, "sent", "packets", c->sent_packets, c->sent_bytes);
    add_traffic(object, "received", "packets", c->received_packets, c->received_bytes);
    add_syns(object, "syns_sent", c->sent_syns);
    add_syns(object, "syns_received", c->received_syns);
    add_gossip_dropped(json_add_object(object, "dropped"), n);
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
    json_add_text(object, "direction", peer->outgoing ? "out" : "in");
    json_add_text(object, "state", peer->state);
    json_add_number(object, "queued_bytes", peer->queued_bytes);
    if (peer->outgoing) {
        flow = shuffle_streams_flow(&n->streams, peer->id);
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
    struct json_object *dropped;
    struct json_object *peers;
    struct shuffle_info peer;

    json_add_addr(object, "addr", &n->shuffle_addr);
    json_add_number(object, "connections", n->pool.links_count);
    add_traffic(object, "sent", "frames", c->frames_out, c->bytes_out);
    add_traffic(object, "received", "frames", c->frames_in, c->bytes_in);
    dropped = json_add_object(object, "dropped");
    for (enum shuffle_drop i = 0; i < SHUFFLE_DROP_COUNT; i++) {
        json_add_number(dropped, shuffle_drop_name(i), n->pool.drops[i]);
    }
    json_add_number(dropped, "accept", n->loop.accept);
    peers = json_add_array(object, "peers");
    for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
        add_peer(json_append_object(peers), n, &peer);
    }
}

/* Why the stage stands still. Committing stages have theirs in `commits`. */
static void add_wait(struct json_object *object, const struct node *n, struct bytes stage)
{
    const struct shuffle_wait *wait = shuffle_waits_find(&n->streams.waits, stage);
    bool is_told = wait != NULL && n->now_ms >= wait->since_ms + WAIT_MIN_MS &&
                   shuffle_waits_find(&n->streams.commit.waiting, stage) == NULL;

    json_add_bytes(object, "obstacle", is_told ? wait->text : bytes_of("", 0));
}

static void add_stage(
        struct json_object *object, const struct node *n, const struct shuffle_stage_info *stage)
{
    size_t count = shuffle_wire_sinks_count(&stage->placement);
    struct json_object *placement;

    json_add_bytes(object, "name", stage->name);
    json_add_number(object, "sources", stage->sources);
    json_add_number(object, "sinks", stage->sinks);
    placement = json_add_array(object, "placement");
    for (size_t i = 0; i < count; i++) {
        json_append_id(placement, shuffle_wire_sink_at(&stage->placement, i).node);
    }
    json_add_number(object, "records_in", stage->records_in);
    json_add_number(object, "records_out", stage->records_out);
    json_add_number(object, "bytes_in", stage->bytes_in);
    json_add_number(object, "bytes_out", stage->bytes_out);
    json_add_number(object, "waiting_bytes", stage->waiting_bytes);
    json_add_number(object, "longest_without_credit_ms", stage->longest_without_credit_ms);
    json_add_digits_or_null(object, "waits_for", stage->waits_for);
    add_wait(object, n, stage->name);
}

/* "orders waits for node 3, which does not answer; lines …" */
static void add_obstacle(struct json_object *object, const struct shuffle_waits *waiting)
{
    char text[4 * SHUFFLE_WAIT_BYTES] = "";
    size_t size = 0;

    for (size_t i = 0; i < waiting->count && size < sizeof(text); i++) {
        const struct shuffle_wait *reason = &waiting->items[i];

        size += (size_t)snprintf(text + size, sizeof(text) - size, "%s%.*s %.*s",
                i == 0 ? "" : "; ", (int)reason->stage.size, (const char *)reason->stage.data,
                (int)reason->text.size, (const char *)reason->text.data);
    }
    json_add_text(object, "obstacle", text);
}

static void add_name(struct json_object *row, const struct shuffle_name *name)
{
    json_add_bytes(row, "stage", name->stage);
    json_add_bytes(row, "name", name->name);
    json_add_number(row, "records", name->records);
    json_add_digits_or_null(row, "node", name->node);
    json_add_digits_or_null(row, "ended", name->ended);
}

char *report_name(const struct shuffle_name *name)
{
    struct json_object *object = json_object_new_object();

    add_name(object, name);
    return json_finish(object);
}

/* The names of sources, if there are any. */
static void add_names(struct json_object *object, const struct shuffle_names *names)
{
    struct json_object *rows = names->count == 0 ? NULL : json_add_array(object, "names");

    for (size_t i = 0; i < names->count; i++) {
        add_name(json_append_object(rows), &names->items[i]);
    }
}

/* Only where committing stages are used, or wanted. */
static void add_commits(struct json_object *object, const struct node *n)
{
    const struct shuffle_waits *waiting = &n->streams.commit.waiting;
    uint64_t epoch = commit_log_head(&n->commit.log);
    struct json_object *commits;

    if (epoch > 0 || waiting->count > 0) {
        commits = json_add_object(object, "commits");
        json_add_digits(commits, "epoch", epoch);
        add_obstacle(commits, waiting);
        report_add_voters(commits, n);
        add_names(commits, &n->commit.names);
    }
}

/* The programs that have reported a status, where there are any. */
static void add_programs(struct json_object *object, const struct node *n)
{
    struct json_object *rows = NULL;

    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct bytes text = bytes_of(c->prefix, c->prefix_bytes);
        struct json_object *row;

        if (c->role != LOCAL_CALLER || c->wait != LOCAL_WAIT_STATUS) {
            continue;
        }
        rows = rows == NULL ? json_add_array(object, "programs") : rows;
        row = json_append_object(rows);
        json_add_bytes(row, "stage", bytes_cut(&text, ' '));
        json_add_bytes(row, "status", text);
        json_add_number(row, "age_ms", n->now_ms - c->wait_count);
    }
}

static void add_resources(struct json_object *object, const struct node *n)
{
    struct json_object *memory = json_add_object(object, "memory");
    struct json_object *loop = json_add_object(object, "loop");

    json_add_number(memory, "queued_bytes", node_queued_bytes(n));
    json_add_number(memory, "budget_bytes", n->budget.max_bytes);
    json_add_number(memory, "remote_bytes", n->gossip.remote_budget.used_bytes);
    json_add_number(memory, "max_remote_bytes", n->options.gossip.remote_max_bytes);
    json_add_number(loop, "longest_turn_us", n->loop.longest_turn_us);
    json_add_number(loop, "latest_round_ms", n->gossip.counters.latest_round_ms);
}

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
    report_add_health(json_add_object(object, "health"), n);
    json_add_number(object, "uptime_ms", n->now_ms - n->life.started_ms);
    json_add_digits_or_null(object, "leader", checkpoint_leader(&n->checkpoint));
    add_gossip(json_add_object(object, "gossip"), n);
    add_shuffle(json_add_object(object, "shuffle"), n);
    add_stages(json_add_array(object, "stages"), n);
    report_add_checkpoint(json_add_object(object, "checkpoint"), n);
    add_commits(object, n);
    add_programs(object, n);
    add_resources(object, n);
    return json_finish(object);
}
