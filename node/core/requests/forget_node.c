#include "node/core/requests/forget_node.h"

#include <assert.h>

#include "node/core/report/report_json.h"
#include "node/core/requests/answer.h"
#include "node/core/requests/request.h"

static_assert((int)REQUEST_NODES_MAX == (int)CONTROL_VOTERS_MAX, "one request can list all voters");

int node_forget_voters(
        struct node *n, struct local_forget *forget, const struct request *r, struct error *err)
{
    *forget = (struct local_forget){.command = {.count = r->nodes_count, .is_forced = r->force}};
    for (size_t i = 0; i < r->nodes_count; i++) {
        forget->command.ids[i] = r->nodes[i];
        forget->was_voter[i] = commit_roster_find_voter(&n->commit.roster, r->nodes[i]) != NULL;
    }
    node_schedule_forgetting(n);
    return commit_forget_begin(&n->commit, &forget->command, err);
}

bool node_continue_forgetting_voters(struct node *n, uint32_t client)
{
    const struct local_forget *forget = &n->local.clients[client].forget;
    struct error err;
    bool is_done;

    if (commit_forget_continue(&n->commit, n->now_ms, &forget->command, &is_done, &err) != 0) {
        node_end_waiting(n, client, 1, report_error(err.text));
        return false;
    }
    if (is_done) {
        node_end_waiting(n, client, 0, report_forgotten_nodes(n, forget));
    }
    return !is_done;
}
