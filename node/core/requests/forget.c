#include "node/core/requests/forget.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "node/admission/destinations.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/answers/report_json.h"
#include "node/monitor/health/dead_members.h"
#include "node/monitor/stages/backlog_gossip_json.h"
#include "node/monitor/programs/crash_rules.h"
#include "shuffle/exactly_once/named_source.h"

enum {
    FORGET_REPEAT_MS = 100, /* The interval at which a request to the leader is repeated. */
};

/* --- source names --- */

/* Returns the source name that a waiting client wants to remove, which is stored as "STAGE
 * NAME". The name is empty if the client wants to remove all finished names of the stage. */
static struct shuffle_name wanted_by(const struct local_client *c)
{
    struct shuffle_name name = {.name = bytes_of(c->wait_text, c->wait_text_bytes)};

    name.stage = bytes_cut(&name.name, ' ');
    return name;
}

/* Begins to remove the name for a client that waits with LOCAL_WAIT_FORGET_SOURCE. */
static void begin_forgetting_name(
        struct node *n, uint32_t client, struct bytes stage, struct bytes name)
{
    struct local_client *c = &n->local.clients[client];
    struct writer w = writer_of(c->wait_text, sizeof(c->wait_text));

    writer_put(&w, stage);
    writer_put(&w, bytes_text(" "));
    writer_put(&w, name);
    assert(!w.failed);
    c->wait_text_bytes = w.size;
    c->wait_number = commit_head(&n->commit);
    c->forget_names = (struct commit_names_forget){.fresh_epoch = c->wait_number + 1};
    n->forget_ms = n->now_ms;
}

void node_forget_source(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    if (r->all && r->name.size > 0) {
        node_refuse_request(n, client, call, 2, "give either the name of a source or --all");
    } else if (!shuffle_wire_is_stage(r->stage) || (!r->all && !shuffle_wire_is_stage(r->name))) {
        node_refuse_request(n, client, call, 2,
                "the name of a stage or source must be 1 to 64 letters, digits, dots, dashes or "
                "underscores");
    } else if (!n->options.checkpoint.has_disk) {
        node_refuse_request(n, client, call, 1,
                "this node has no node.data_dir, so it does not know the names of sources; use a "
                "node that has one");
    } else if (node_begin_waiting(n, client, LOCAL_WAIT_FORGET_SOURCE, call)) {
        begin_forgetting_name(n, client, r->stage, r->name);
    }
}

static void continue_forgetting_all(struct node *n, uint32_t client, struct bytes stage)
{
    struct commit_names_forget *forget = &n->local.clients[client].forget_names;
    struct error err;

    if (!commit_forget_finished_names(&n->commit, n->now_ms, stage, forget)) {
        return;
    }
    if (forget->count > 0) {
        node_end_waiting(n, client, 0, report_forgotten_names(stage, forget->count));
        return;
    }
    (void)error_set(&err, ERR_NOT_FOUND, "the stage %.*s has no finished sources", (int)stage.size,
            (const char *)stage.data);
    node_end_waiting(n, client, 1, report_error(err.text));
}

static void continue_forgetting_name(struct node *n, uint32_t client)
{
    const struct local_client *c = &n->local.clients[client];
    struct shuffle_name name = wanted_by(c);
    struct error err;

    if (name.name.size == 0) {
        continue_forgetting_all(n, client, name.stage);
    } else if (commit_forget_source_name(&n->commit, n->now_ms, &name, c->wait_number, &err) != 0) {
        node_end_waiting(n, client, 1, report_error(err.text));
    }
}

static void log_removal(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal)
{
    const char *why = "while this node was away";
    char count[sizeof("18446744073709551615 records")] = "finished long ago";

    if (removal == COMMIT_FORGOTTEN) {
        why = "on request";
    } else if (removal == COMMIT_EVICTED) {
        why = "because the table of names is full";
    }
    if (!name->is_condensed) {
        (void)snprintf(count, sizeof(count), "%" PRIu64 " records", name->records);
    }
    node_log(n, LOG_INFO, "the source name %.*s of stage %.*s (%s) was removed %s",
            (int)name->name.size, (const char *)name->name.data, (int)name->stage.size,
            (const char *)name->stage.data, count, why);
}

void node_on_source_name_removed(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal)
{
    struct shuffle_name archived;

    shuffle_streams_name_removed(&n->streams, n->now_ms, name);
    if (removal == COMMIT_ARCHIVED ||
            commit_archive_find(&n->commit.decided.archive, name, &archived)) {
        return;
    }
    log_removal(n, name, removal);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct shuffle_name wanted;

        if (!node_is_waiting(n, i, LOCAL_WAIT_FORGET_SOURCE)) {
            continue;
        }
        wanted = wanted_by(c);
        if (bytes_equal(wanted.stage, name->stage) && bytes_equal(wanted.name, name->name)) {
            node_end_waiting(n, i, 0, report_source_name(name));
        }
    }
}

/* --- partitions and stages --- */

void node_forget_partitions(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct commit_partition_forget forget = {
            .is_whole_stage = r->command == REQUEST_FORGET_STAGE, .index = r->partition};

    if (node_check_requested_stage(n, client, call, r) &&
            node_begin_waiting(n, client, LOCAL_WAIT_FORGET_PARTITIONS, call)) {
        memcpy(forget.stage, r->stage.data, r->stage.size);
        n->local.clients[client].forget_partitions = forget;
        n->forget_ms = n->now_ms;
    }
}

/* Explains that this node knows of nothing to forget, which usually means that the stage's name was
 * mistyped. A node without a data directory cannot tell whether the stage has partitions. */
static void explain_unknown_stage(const struct node *n, const char *stage, struct error *err)
{
    if (n->options.checkpoint.has_disk) {
        (void)error_set(err, ERR_NOT_FOUND,
                "the stage %s is unknown, or has no partitions, crashes or stopped programs to "
                "forget; weft stages lists the known stages",
                stage);
    } else {
        (void)error_set(err, ERR_NOT_FOUND,
                "the stage %s is unknown, or has no crashes to forget; weft stages lists the known "
                "stages. This node has no node.data_dir, so to forget partitions or stopped "
                "programs, run the command on another node",
                stage);
    }
}

static void continue_forgetting_partitions(struct node *n, uint32_t client)
{
    struct commit_partition_forget *forget = &n->local.clients[client].forget_partitions;
    struct bytes stage = bytes_text(forget->stage);
    const struct node_destination *destination = node_find_destination(n, stage);
    bool has_workers = destination != NULL && destination->has_workers;
    bool has_crashes = node_latest_unsettled_ms(n, forget->stage) != 0;
    bool is_done = false;
    struct error err;
    int code = 0;

    /* Peers and groups have no partitions. A node that takes no part in any commit history can
     * therefore close their crashes at once, even if it has no data directory or no majority. */
    if (forget->is_whole_stage && has_crashes && !has_workers &&
            (!n->options.checkpoint.has_disk || commit_known_history(&n->commit) == 0)) {
        is_done = true;
    } else {
        code = commit_forget_partitions(&n->commit, n->now_ms, forget, &is_done, &err);
    }
    if (forget->is_whole_stage && code == ERR_NOT_FOUND) {
        /* The stage has no partitions, but it may still have crashes, reports of stopped programs
         * or a destination to forget. */
        if (has_workers && n->now_ms < forget->refuse_ms) {
            return; /* The workers may have exited just now. */
        }
        if (has_workers) {
            (void)error_set(&err, code,
                    "PostgreSQL workers of stage %s are running; stop them first", forget->stage);
        }
        is_done = node_knows_stale_report(n, stage) ||
                  ((destination != NULL || has_crashes) && !has_workers);
    }
    if (code != 0 && !is_done) {
        if (forget->is_whole_stage && !has_workers &&
                (code == ERR_NOT_FOUND || !n->options.checkpoint.has_disk)) {
            explain_unknown_stage(n, forget->stage, &err);
        }
        node_end_waiting(n, client, 1, report_error(err.text));
        return;
    }
    if (is_done && forget->is_whole_stage) {
        node_forget_destination(n, stage);
    }
    if (is_done) {
        node_forget_reports(n, forget->stage, forget->is_whole_stage ? ROW_UNKNOWN : forget->index);
        node_end_waiting(n, client, 0, report_forgotten_partitions(forget));
    }
}

/* --- voters --- */

static_assert((int)REQUEST_NODES_MAX == (int)CONTROL_VOTERS_MAX, "one request can list all voters");

/* Returns false if none of the listed nodes can be a voter, because none had a data directory. */
static bool may_list_voter(const struct node *n, const struct local_forget *forget)
{
    for (size_t i = 0; i < forget->command.count; i++) {
        if (forget->was_voter[i] || !node_is_known_diskless(n, forget->command.ids[i])) {
            return true;
        }
    }
    return false;
}

/* Checks a command that will only dismiss members, and leave the voters as they are. A node without
 * a data directory refers the operator to a node that can change the voters, if there is one.
 *
 * A node with a data directory accepts even a member that seems to be running, as all releases have
 * done, because a script may forget a member that it has only just killed. */
static int check_dismissal(
        const struct node *n, const struct local_forget *forget, struct error *err)
{
    const struct gossip_member *m;
    char peer[NODE_PEER_BYTES];
    size_t next = 0;
    uint64_t id;

    if (n->options.checkpoint.has_disk) {
        return 0;
    }
    for (size_t i = 0; i < forget->command.count; i++) {
        if (node_is_running(n, forget->command.ids[i])) {
            return error_set(err, ERR_INVALID, "node %" PRIu64 " is running; stop it first",
                    forget->command.ids[i]);
        }
    }
    if (!may_list_voter(n, forget)) {
        return 0;
    }
    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (gossip_member_node_id(m, &id) && node_is_running(n, id) &&
                node_member_value(m, NODE_EPOCHS_KEY).size > 0) {
            return error_set(err, ERR_INVALID,
                    "this node has no node.data_dir, so it does not know the voters; run the "
                    "command on %s",
                    node_peer_text(n, id, peer));
        }
    }
    if (n->state != NODE_ACTIVE) {
        return error_set(err, ERR_INVALID,
                "this node has no node.data_dir, and is still joining the cluster, or is leaving "
                "it; try again in a few seconds, or on another node");
    }
    return 0;
}

/* Dismisses the listed members on all nodes, and returns the answer to the command. */
static char *dismiss_members(struct node *n, const struct local_forget *forget)
{
    for (size_t i = 0; i < forget->command.count; i++) {
        node_forget_member(n, forget->command.ids[i]);
    }
    return report_forgotten_nodes(n, forget);
}

static void continue_forgetting_voters(struct node *n, uint32_t client)
{
    const struct local_forget *forget = &n->local.clients[client].forget;
    struct error err;
    bool is_done;

    if (commit_forget_continue(&n->commit, n->now_ms, &forget->command, &is_done, &err) != 0) {
        node_end_waiting(n, client, 1, report_error(err.text));
    } else if (is_done) {
        node_end_waiting(n, client, 0, dismiss_members(n, forget));
    }
}

void node_forget_voters(struct node *n, uint32_t client, uint32_t call, const struct request *r)
{
    struct local_forget forget = {.command = {.count = r->nodes_count, .is_forced = r->force}};
    struct error err;
    bool needs_leader;
    int code;

    for (size_t i = 0; i < r->nodes_count; i++) {
        forget.command.ids[i] = r->nodes[i];
        forget.was_voter[i] =
                commit_roster_find_voter(&n->commit.decided.roster, r->nodes[i]) != NULL;
        forget.was_known[i] = forget.was_voter[i] || node_remembers_member(n, r->nodes[i]);
    }
    needs_leader = n->options.checkpoint.has_disk && (r->force || may_list_voter(n, &forget));
    code = needs_leader ? commit_forget_begin(&n->commit, &forget.command, &err)
                        : check_dismissal(n, &forget, &err);
    if (code != 0) {
        node_refuse_request(n, client, call, 1, "%s", err.text);
    } else if (!needs_leader) {
        node_answer_report(n, client, call, 0, dismiss_members(n, &forget));
    } else if (node_begin_waiting(n, client, LOCAL_WAIT_FORGET_NODE, call)) {
        n->local.clients[client].forget = forget;
        n->forget_ms = n->now_ms;
    }
}

/* --- retries --- */

void node_repeat_forgetting(struct node *n)
{
    if (n->now_ms < n->forget_ms) {
        return;
    }
    n->forget_ms = UINT64_MAX;
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (node_is_waiting(n, i, LOCAL_WAIT_FORGET_SOURCE)) {
            continue_forgetting_name(n, i);
        } else if (node_is_waiting(n, i, LOCAL_WAIT_FORGET_PARTITIONS)) {
            continue_forgetting_partitions(n, i);
        } else if (node_is_waiting(n, i, LOCAL_WAIT_FORGET_NODE)) {
            continue_forgetting_voters(n, i);
        } else {
            continue;
        }
        n->forget_ms = n->now_ms + FORGET_REPEAT_MS;
    }
}
