#include "node/core/cluster/introductions.h"

#include <inttypes.h>

#include "node/core/cluster/member_view.h"
#include "shuffle/link/introduction.h"

static void introduce(struct node *n, uint64_t id)
{
    const struct gossip_member *m = node_member(n, id);

    if (n->state == NODE_ACTIVE && (m == NULL || node_member_speaks_weft(m))) {
        shuffle_introduction_start(&n->pool, n->now_ms, id, &n->gossip.self->id.addr,
                commit_known_history(&n->commit));
    }
}

void node_introductions_request(struct node *n, uint64_t id)
{
    shuffle_introduction_request(&n->pool, id);
    introduce(n, id);
}

void node_introductions_retry(struct node *n)
{
    for (size_t i = 0; i < n->pool.remotes.count; i++) {
        const struct shuffle_remote *remote = n->pool.remotes.items[i];

        if (remote->introduction.is_requested &&
                !node_member_is_present(node_member(n, remote->id))) {
            introduce(n, remote->id);
        }
    }
}

void node_introductions_receive(struct node *n, const struct shuffle_pool_action *action)
{
    uint64_t history = commit_known_history(&n->commit);

    if (n->state != NODE_ACTIVE) {
        shuffle_introduction_answer(
                &n->pool, action->link, SHUFFLE_CLOSE_BUSY, "this node is joining or leaving");
    } else if (history != 0 && action->history != 0 && action->history != history) {
        shuffle_introduction_answer(&n->pool, action->link, SHUFFLE_CLOSE_CLUSTER,
                "this node has another commit history");
    } else {
        gossip_early_meet(&n->gossip, n->now_ms, &action->address);
        shuffle_introduction_answer(
                &n->pool, action->link, SHUFFLE_CLOSE_INTRODUCED, "gossip follows");
    }
}

void node_introductions_log_refusal(struct node *n, const struct shuffle_pool_action *action)
{
    char address[ADDR_TEXT_BYTES];

    if (!node_member_is_present(node_member(n, action->node)) &&
            node_may_log_again(n, &n->introduction_logged_ms)) {
        node_log(n, LOG_WARN,
                "cannot join node %" PRIu64 " through its registered address %s, which answers "
                "\"%s\"",
                action->node, addr_format(&action->address, address), action->text);
    }
}
