#include "node/core/requests/request.h"

#include <assert.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "node/api/request.h"
#include "node/api/request_json.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/member_view.h"
#include "node/core/requests/answer.h"
#include "node/core/requests/events.h"
#include "node/core/requests/remote.h"
#include "node/core/requests/source_names.h"
#include "node/core/requests/stage_keys.h"
#include "node/core/requests/values.h"
#include "node/core/state/output.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/health/dead_members.h"
#include "node/monitor/health/health.h"
#include "node/monitor/metrics/metrics.h"
#include "node/monitor/pipeline/gather.h"
#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/programs/source_reports.h"
#include "node/monitor/sampling/timeline_json.h"

enum {
    FORGET_REPEAT_MS = 100, /* The interval at which a request to the leader is repeated. */
};

/* The node publishes KV entries with these prefixes itself, so programs must not write them. */
static const char *const reserved_prefixes[] = {
        "node:", "load:", "partitions:", "shuffle:", "control:", "weft:"};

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
            c->wait = LOCAL_WAIT_NONE;
            node_answer_report(n, i, c->wait_call, 0, report_members(n));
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

/* --- health and leaving --- */

static void request_health(struct node *n, uint32_t client, uint32_t call)
{
    struct error reason;
    bool healthy = node_is_healthy(n, &reason);

    node_answer_report(n, client, call, healthy ? 0 : 1, report_health(n));
}

static void request_leave(struct node *n, uint32_t client, uint32_t call)
{
    if (node_begin_waiting(n, client, LOCAL_WAIT_LEFT, call)) {
        node_log(n, NODE_NOTICE, "a local program has requested shutdown");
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

static void request_barrier(struct node *n, uint32_t client, uint32_t call)
{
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
    struct local_client *c = &n->local.clients[client];

    if (!node_is_waiting(n, client, LOCAL_WAIT_CHECKPOINT)) {
        return;
    }
    c->wait = LOCAL_WAIT_NONE;
    if (answer->entry == NULL) {
        node_answer_report(n, client, c->wait_call, 5, report_error(answer->text));
    } else {
        node_answer_report(n, client, c->wait_call, barrier_exit_code(answer->entry),
                report_barrier(answer->entry));
    }
}

/* --- KV entries --- */

static struct report_kv_entry describe_entry(uint64_t node, const struct kv_entry *entry)
{
    return (struct report_kv_entry){.node = node,
            .key = entry->node.key,
            .has_value = true,
            .value = entry->value,
            .version = entry->version};
}

static void answer_entry(
        struct node *n, uint32_t client, uint32_t call, uint64_t node, const struct kv_entry *entry)
{
    struct report_kv_entry key = describe_entry(node, entry);

    node_answer_report(n, client, call, 0, report_kv_entry(&key));
}

const char *node_reserved_prefix(struct bytes key)
{
    for (size_t i = 0; i < COUNT_OF(reserved_prefixes); i++) {
        if (bytes_starts_with(key, bytes_text(reserved_prefixes[i]))) {
            return reserved_prefixes[i];
        }
    }
    return NULL;
}

static int check_key(const struct request *r, struct error *err)
{
    const char *prefix = node_reserved_prefix(r->key);

    return prefix == NULL ? 0
                          : error_set(err, ERR_INVALID,
                                    "names that begin with \"%s\" are reserved for the node's own "
                                    "KV entries; choose another name",
                                    prefix);
}

/* Returns the member that the request names. If it is unknown, sends an error and returns NULL. */
static const struct gossip_member *find_owner(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *owner =
            r->node == 0 || r->node == n->options.id ? n->gossip.self : node_member(n, r->node);
    struct error err;

    if (owner == NULL) {
        (void)error_set(&err, ERR_NOT_FOUND,
                "node %" PRIu64 " is not a known member; see weft members", r->node);
        node_answer_error(n, client, call, 1, &err);
    }
    return owner;
}

/* The KV entry often belongs to another node, in which case the message names that node. */
static void explain_missing_entry(const struct node *n, const struct request *r, struct error *err)
{
    struct gossip_kv_cursor cursor = {.index = 0};
    struct gossip_kv_found found;

    if (r->node == 0 && gossip_kv_scan(&n->gossip, r->key, &cursor, &found)) {
        (void)error_set(err, ERR_NOT_FOUND,
                "this node has no KV entry \"%.*s\", but node %" PRIu64
                " does; read it with --node %" PRIu64,
                (int)r->key.size, (const char *)r->key.data, found.node_id, found.node_id);
        return;
    }
    (void)error_set(err, ERR_NOT_FOUND, "there is no KV entry \"%.*s\"", (int)r->key.size,
            (const char *)r->key.data);
}

static void request_info(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *m = find_owner(n, client, call, r);

    if (m == n->gossip.self) {
        node_answer_report(n, client, call, 0, report_info(n));
    } else if (m != NULL && node_begin_waiting(n, client, LOCAL_WAIT_NODE, call)) {
        node_query_member(n, client, r->node);
    }
}

static void request_get(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *owner = find_owner(n, client, call, r);
    const struct kv_entry *entry = owner == NULL ? NULL : kv_state_get(&owner->state, r->key);
    struct error err;

    if (entry != NULL) {
        answer_entry(n, client, call, r->node == 0 ? n->options.id : r->node, entry);
    } else if (owner != NULL) {
        explain_missing_entry(n, r, &err);
        node_answer_error(n, client, call, 1, &err);
    }
}

/* Delays the answer until the change is on disk, and returns true. Returns false if the entry is
 * not persistent, or if the client already waits for something else. */
static bool wait_for_disk(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];
    uint64_t change = node_value_changed(n, r->key, r->keep);

    if (change == 0 || c->wait != LOCAL_WAIT_NONE) {
        return false;
    }
    c->wait = LOCAL_WAIT_DISK;
    c->wait_call = call;
    c->wait_number = change;
    c->wait_text_bytes = r->key.size;
    memcpy(c->wait_text, r->key.data, r->key.size);
    return true;
}

static void request_set(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct gossip_member *self = n->gossip.self;
    struct error err;
    int code = check_key(r, &err);

    if (code == 0 && r->keep) {
        code = r->ttl ? error_set(&err, ERR_INVALID, "a KV entry cannot have both --keep and --ttl")
                      : node_check_persistent_value(n, r->key, r->value, &err);
    }
    if (code == 0) {
        code = r->ttl ? gossip_kv_set_with_ttl(&n->gossip, n->now_ms, r->key, r->value, &err)
                      : gossip_kv_set(&n->gossip, r->key, r->value, &err);
    }
    if (code != 0) {
        node_answer_error(n, client, call, 1, &err);
        return;
    }
    if (!wait_for_disk(n, client, call, r)) {
        answer_entry(n, client, call, n->options.id, kv_state_get(&self->state, r->key));
    }
}

static void request_del(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    const struct report_kv_entry key = {.node = n->options.id, .key = r->key};
    struct error err;
    int code = check_key(r, &err);

    if (code == 0) {
        code = gossip_kv_delete(&n->gossip, n->now_ms, r->key, &err);
    }
    if (code != 0) {
        node_answer_error(n, client, call, 1, &err);
        return;
    }
    if (!wait_for_disk(n, client, call, r)) {
        node_answer_report(n, client, call, 0, report_kv_entry(&key));
    }
}

void node_answer_stored(struct node *n, uint64_t change, const char *why)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        struct local_client *c = &n->local.clients[i];
        struct report_kv_entry key = {
                .node = n->options.id, .key = bytes_of(c->wait_text, c->wait_text_bytes)};
        const struct kv_entry *entry;
        struct error err;

        if (!node_is_waiting(n, i, LOCAL_WAIT_DISK) || c->wait_number > change) {
            continue;
        }
        c->wait = LOCAL_WAIT_NONE;
        entry = kv_state_get(&n->gossip.self->state, key.key);
        if (why != NULL) {
            (void)error_set(&err, ERR_IO,
                    "the KV entry was changed, but could not be saved to disk: %s", why);
            node_answer_error(n, i, c->wait_call, 1, &err);
        } else if (entry != NULL) {
            answer_entry(n, i, c->wait_call, n->options.id, entry);
        } else {
            node_answer_report(n, i, c->wait_call, 0, report_kv_entry(&key));
        }
    }
}

static void request_ls(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct report_kv_filter filter = {
            .prefix = r->prefix,
            .owner = r->all ? NULL : find_owner(n, client, call, r),
            .dead = r->dead,
    };

    if (r->all || filter.owner != NULL) {
        node_answer_report(n, client, call, 0, report_kv_entries(n, &filter));
    }
}

static void send_entry(struct node *n, uint32_t client, const struct report_kv_entry *key)
{
    char *report = report_kv_entry(key);

    node_answer(n, client, n->local.clients[client].wait_call, 0, false, report);
    free(report);
}

/* Sends a changed KV entry to the clients that watch it or subscribe to events. */
static void notify_watches(struct node *n, const struct report_kv_entry *key)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];

        if (node_is_waiting(n, i, LOCAL_WAIT_KV_CHANGES) &&
                bytes_starts_with(key->key, bytes_of(c->wait_text, c->wait_text_bytes))) {
            send_entry(n, i, key);
        }
    }
    node_event_kv_entry(n, key);
}

void node_notify_kv_changed(struct node *n, const struct gossip_action *event)
{
    const struct gossip_member *m = event->member;
    struct report_kv_entry key = describe_entry(0, event->entry);

    key.has_value = kv_entry_is_visible(event->entry);
    if (gossip_member_is_live(m) && gossip_member_node_id(m, &key.node) &&
            node_member(n, key.node) == m) {
        notify_watches(n, &key);
    }
}

/* A watch shows the KV entries of each node's newest generation, as long as it is live. Changes
 * that gossip has yet to report are skipped here, because they are sent when it reports them. */
void node_notify_liveness(struct node *n, const struct gossip_member *m)
{
    struct bytes all = bytes_of(NULL, 0);
    const struct gossip_member *newest;
    uint64_t id;

    if (!gossip_member_node_id(m, &id)) {
        return;
    }
    newest = node_member(n, id);
    for (const struct kv_entry *e = kv_state_first(&m->state, all); e != NULL;
            e = kv_state_next(&m->state, e, all)) {
        struct report_kv_entry key = describe_entry(id, e);

        key.has_value = newest != NULL && gossip_member_is_live(newest) &&
                        kv_state_get(&newest->state, e->node.key) != NULL;
        if (!key.has_value || (m == newest && kv_state_is_reported(&m->state, e))) {
            notify_watches(n, &key);
        }
    }
}

/* Sends the current KV entries with this prefix, from all live nodes. */
static void send_entries(struct node *n, uint32_t client, struct bytes prefix)
{
    struct gossip_kv_cursor cursor = {.index = 0};
    struct gossip_kv_found found;

    while (gossip_kv_scan(&n->gossip, bytes_text("node:state"), &cursor, &found)) {
        const struct gossip_member *m = node_member(n, found.node_id);

        for (const struct kv_entry *e = kv_state_first(&m->state, prefix); e != NULL;
                e = kv_state_next(&m->state, e, prefix)) {
            struct report_kv_entry key = describe_entry(found.node_id, e);

            send_entry(n, client, &key);
        }
    }
}

static void request_watch(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];
    struct error err;

    if (r->prefix.size > LOCAL_PREFIX_BYTES) {
        (void)error_set(&err, ERR_INVALID, "the prefix is longer than the limit of %d bytes",
                LOCAL_PREFIX_BYTES);
        node_answer_error(n, client, call, 1, &err);
        return;
    }
    if (!node_begin_waiting(n, client, LOCAL_WAIT_KV_CHANGES, call)) {
        return;
    }
    memcpy(c->wait_text, r->prefix.data, r->prefix.size);
    c->wait_text_bytes = r->prefix.size;
    send_entries(n, client, r->prefix);
}

/* --- cluster keys --- */

static void request_key_order(
        struct node *n, uint32_t client, uint32_t call, enum node_key_verb verb, struct bytes key)
{
    struct node_key_order order;
    struct error err;
    int code = node_key_order_read(&order, verb, key, &err);

    if (code == 0) {
        code = node_order_keys(n, &order, &err);
    }
    if (code == 0) {
        node_answer_report(n, client, call, 0, report_key_order(n, &order));
    } else {
        node_answer_error(n, client, call, 1, &err);
    }
    keyring_wipe(&order, sizeof(order));
}

/* --- commits --- */

/* Reports the outcome of an epoch. If it is still undecided, asks the commit core for a decision,
 * which comes with the next cut at the latest. */
static void request_outcome(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    enum shuffle_outcome_code outcome =
            commit_log_find(&n->commit.decided.log, r->epoch, r->checkpoint);

    if (r->epoch > commit_head(&n->commit)) {
        commit_request_outcome(&n->commit, n->now_ms, r->epoch);
    }
    node_answer_report(n, client, call, 0, report_epoch_outcome(n, outcome));
}

static void request_forget_source(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct error err;

    if (!shuffle_wire_is_stage(r->stage) || !shuffle_wire_is_stage(r->name)) {
        (void)error_set(&err, ERR_INVALID,
                "the name of a stage or source must be 1 to 64 letters, digits, dots, dashes or "
                "underscores");
        node_answer_error(n, client, call, 2, &err);
    } else if (!n->options.checkpoint.has_disk) {
        (void)error_set(&err, ERR_INVALID,
                "this node has no node.data_dir, so it does not know the names of sources; use a "
                "node that has one");
        node_answer_error(n, client, call, 1, &err);
    } else if (node_begin_waiting(n, client, LOCAL_WAIT_FORGET_SOURCE, call)) {
        node_forget_name(n, client, r->stage, r->name);
    }
}

static_assert((int)REQUEST_NODES_MAX == (int)CONTROL_VOTERS_MAX, "one request can list all voters");

/* Checks the request, and prepares `forget` for a client that will wait for the result. */
static int begin_forgetting_voters(
        struct node *n, struct local_forget *forget, const struct request *r, struct error *err)
{
    *forget = (struct local_forget){.command = {.count = r->nodes_count, .is_forced = r->force}};
    for (size_t i = 0; i < r->nodes_count; i++) {
        forget->command.ids[i] = r->nodes[i];
        forget->was_voter[i] =
                commit_roster_find_voter(&n->commit.decided.roster, r->nodes[i]) != NULL;
    }
    node_schedule_forgetting(n);
    return commit_forget_begin(&n->commit, &forget->command, err);
}

/* Repeats the client's request to the leader. Returns false once it has answered the client. */
static bool continue_forgetting_voters(struct node *n, uint32_t client)
{
    const struct local_forget *forget = &n->local.clients[client].forget;
    struct error err;
    bool is_done;

    if (commit_forget_continue(&n->commit, n->now_ms, &forget->command, &is_done, &err) != 0) {
        node_end_waiting(n, client, 1, report_error(err.text));
        return false;
    }
    if (is_done) {
        for (size_t i = 0; i < forget->command.count; i++) {
            node_forget_member(n, forget->command.ids[i]);
        }
        node_end_waiting(n, client, 0, report_forgotten_nodes(n, forget));
    }
    return !is_done;
}

static void request_forget_node(
        struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_forget forget;
    struct error err;

    if (!n->options.checkpoint.has_disk) {
        (void)error_set(&err, ERR_INVALID,
                "this node has no node.data_dir, so it does not know the voters; use a node that "
                "has one");
        node_answer_error(n, client, call, 1, &err);
    } else if (begin_forgetting_voters(n, &forget, r, &err) != 0) {
        node_answer_error(n, client, call, 1, &err);
    } else if (node_begin_waiting(n, client, LOCAL_WAIT_FORGET_NODE, call)) {
        n->local.clients[client].forget = forget;
    }
}

void node_repeat_forgetting(struct node *n)
{
    if (n->now_ms < n->forget_ms) {
        return;
    }
    n->forget_ms = UINT64_MAX;
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if ((node_is_waiting(n, i, LOCAL_WAIT_FORGET_SOURCE) &&
                    node_continue_forgetting_name(n, i)) ||
                (node_is_waiting(n, i, LOCAL_WAIT_FORGET_PARTITIONS) &&
                        node_continue_forgetting_partitions(n, i)) ||
                (node_is_waiting(n, i, LOCAL_WAIT_FORGET_NODE) &&
                        continue_forgetting_voters(n, i))) {
            n->forget_ms = n->now_ms + FORGET_REPEAT_MS;
        }
    }
}

/* Records a program's status, which `weft info` shows until the program disconnects. A status with
 * a directory is a report, which goes to the table of reports instead and may outlive its program. */
static void request_status(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_client *c = &n->local.clients[client];
    struct writer w = writer_of(c->wait_text, sizeof(c->wait_text));
    struct bytes text = r->value;
    struct error err;

    if (!shuffle_wire_is_stage(r->key)) {
        (void)error_set(&err, ERR_INVALID, "the \"key\" of a status request must be a stage name");
        node_answer_error(n, client, call, 2, &err);
        return;
    }
    if (!node_is_waiting(n, client, LOCAL_WAIT_STATUS) &&
            !node_begin_waiting(n, client, LOCAL_WAIT_STATUS, call)) {
        return;
    }
    if (r->report.directory.size > 0) {
        c->wait_text_bytes = 0;
        if (node_store_report(n, client, r, &err) != 0) {
            node_answer_error(n, client, call, 1, &err);
        } else {
            node_answer_report(n, client, call, 0, report_ended_sources(n, r->key));
        }
        return;
    }
    writer_put(&w, r->key);
    writer_put(&w, bytes_text(" "));
    if (text.size > sizeof(c->wait_text) - w.size) {
        text = bytes_trim_partial_utf8(bytes_of(text.data, sizeof(c->wait_text) - w.size));
    }
    writer_put(&w, text);
    c->wait_text_bytes = w.size;
    c->wait_number = n->now_ms;
    node_answer_report(n, client, call, 0, report_ended_sources(n, r->key));
}

/* --- dispatch --- */

static void dispatch(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    switch (r->command) {
    case REQUEST_MEMBERS:
        request_members(n, client, call, r);
        break;
    case REQUEST_INFO:
        request_info(n, client, call, r);
        break;
    case REQUEST_HEALTH:
        request_health(n, client, call);
        break;
    case REQUEST_STAGES:
        node_answer_report(n, client, call, 0, report_stages(n));
        break;
    case REQUEST_METRICS:
        node_answer_report(n, client, call, 0, node_metrics(n));
        break;
    case REQUEST_EVENTS:
        (void)node_begin_waiting(n, client, LOCAL_WAIT_EVENTS, call);
        break;
    case REQUEST_LEAVE:
        request_leave(n, client, call);
        break;
    case REQUEST_BARRIER:
        request_barrier(n, client, call);
        break;
    case REQUEST_CHECKPOINTS:
        node_answer_report(n, client, call, 0, report_checkpoints(n));
        break;
    case REQUEST_OUTCOME:
        request_outcome(n, client, call, r);
        break;
    case REQUEST_STATUS:
        request_status(n, client, call, r);
        break;
    case REQUEST_SOURCE_STATUS:
        node_store_source_status(n, r);
        node_store_sources(n, node_publish_sources(n));
        node_answer_report(n, client, call, 0, report_state(n->state));
        break;
    case REQUEST_FORGET_SOURCE:
        request_forget_source(n, client, call, r);
        break;
    case REQUEST_FORGET_NODE:
        request_forget_node(n, client, call, r);
        break;
    case REQUEST_FORGET_PARTITION:
    case REQUEST_FORGET_STAGE:
        node_forget_partitions(n, client, call, r);
        break;
    case REQUEST_OWNER:
        node_request_owner(n, client, call, r);
        break;
    case REQUEST_PIPELINE:
        node_request_pipeline(n, client, call, r);
        break;
    case REQUEST_TIMELINE:
        node_answer_report(n, client, call, 0, timeline_answer(n->sampling.timeline, n->now_ms));
        break;
    case REQUEST_KEYS:
        node_answer_report(n, client, call, 0, report_keyring(n));
        break;
    case REQUEST_KEYS_ADD:
        request_key_order(n, client, call, NODE_KEY_ADD, r->key);
        break;
    case REQUEST_KEYS_USE:
        request_key_order(n, client, call, NODE_KEY_USE, r->key);
        break;
    case REQUEST_KEYS_REMOVE:
        request_key_order(n, client, call, NODE_KEY_REMOVE, r->key);
        break;
    case REQUEST_KV_GET:
        request_get(n, client, call, r);
        break;
    case REQUEST_KV_SET:
        request_set(n, client, call, r);
        break;
    case REQUEST_KV_DEL:
        request_del(n, client, call, r);
        break;
    case REQUEST_KV_LS:
        request_ls(n, client, call, r);
        break;
    case REQUEST_KV_WATCH:
        request_watch(n, client, call, r);
        break;
    }
}

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call)
{
    struct request r;
    struct error err;

    if (request_parse(&r, call->json, &err) != 0) {
        node_answer_error(n, client, call->id, 2, &err);
        return;
    }
    dispatch(n, client, call->id, &r);
    request_close(&r);
}
