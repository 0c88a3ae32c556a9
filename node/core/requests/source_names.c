#include "node/core/requests/source_names.h"

#include <inttypes.h>

#include "node/core/requests/answer.h"
#include "node/core/state/output.h"
#include "node/monitor/answers/report_json.h"
#include "shuffle/endpoint/named.h"

static bool is_forgetting(const struct local_client *c)
{
    return c->role == LOCAL_CALLER && c->wait == LOCAL_WAIT_FORGET_SOURCE;
}

/* Returns the source name that a waiting client wants to remove, which is stored as "STAGE
 * NAME". */
static struct shuffle_name wanted_by(const struct local_client *c)
{
    struct shuffle_name name = {.name = bytes_of(c->wait_text, c->wait_text_bytes)};

    name.stage = bytes_cut(&name.name, ' ');
    return name;
}

void node_forget_name(struct node *n, uint32_t client, struct bytes stage, struct bytes name)
{
    struct local_client *c = &n->local.clients[client];
    struct writer w = writer_of(c->wait_text, sizeof(c->wait_text));

    writer_put(&w, stage);
    writer_put(&w, bytes_text(" "));
    writer_put(&w, name);
    assert(!w.failed);
    c->wait_text_bytes = w.size;
    c->wait_number = commit_head(&n->commit);
    node_schedule_forgetting(n);
}

bool node_continue_forgetting_name(struct node *n, uint32_t client)
{
    const struct local_client *c = &n->local.clients[client];
    struct shuffle_name name = wanted_by(c);
    struct error err;

    if (commit_forget_source_name(&n->commit, n->now_ms, &name, c->wait_number, &err) != 0) {
        node_end_waiting(n, client, 1, report_error(err.text));
        return false;
    }
    return true;
}

static void log_removal(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal)
{
    bool is_loss = removal == COMMIT_EVICTED && !shuffle_name_is_generated(name);
    const char *why = "while this node was away";

    if (removal == COMMIT_FORGOTTEN) {
        why = "on request";
    } else if (removal == COMMIT_EVICTED) {
        why = "because the table of names is full";
    }
    node_log(n, is_loss ? NODE_WARNING : NODE_NOTICE,
            "the source name %.*s of stage %.*s (%" PRIu64 " records) was removed %s%s",
            (int)name->name.size, (const char *)name->name.data, (int)name->stage.size,
            (const char *)name->stage.data, name->records, why,
            is_loss ? "; sending its input again would duplicate them" : "");
}

void node_on_source_name_removed(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal)
{
    log_removal(n, name, removal);
    shuffle_streams_name_removed(&n->streams, n->now_ms, name);
    node_update_ended_sources(n);
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        const struct local_client *c = &n->local.clients[i];
        struct shuffle_name wanted;

        if (!is_forgetting(c)) {
            continue;
        }
        wanted = wanted_by(c);
        if (bytes_equal(wanted.stage, name->stage) && bytes_equal(wanted.name, name->name)) {
            node_end_waiting(n, i, 0, report_source_name(name));
        }
    }
}

void node_update_ended_sources(struct node *n)
{
    for (const struct shuffle_sink *sink = n->streams.sinks; sink != NULL; sink = sink->next) {
        if (sink->ended.counts_names) {
            shuffle_streams_set_ended_sources(&n->streams, sink->program.client,
                    commit_count_ended_sources(
                            &n->commit, bytes_text(sink->stage->name), sink->ended.names_since));
        }
    }
}
