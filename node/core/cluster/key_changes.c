#include "node/core/cluster/key_changes.h"

#include <stdio.h>
#include <string.h>

#include "base/text/format.h"
#include "node/core/cluster/cluster_keys.h"
#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"
#include "shuffle/link/info.h"

#define OBSTACLE "weft:keys-obstacle"

enum {
    RETRY_MS = 1000,
    SILENT_MS = 3000,
    REPORT_MS = 10000,
    ABANDONED_MS = 3000, /* An order that has not been repeated for this long is abandoned. */
};

/* --- this node's disk --- */

void node_note_keys_write_failed(struct node *n, const char *why)
{
    node_log(n, NODE_ERROR, "%s", why);
    node_publish(n, OBSTACLE, why);
    n->key_changes.retry_ms = n->now_ms + RETRY_MS;
}

void node_note_keys_written(struct node *n)
{
    if (n->key_changes.retry_ms != 0) {
        n->key_changes.retry_ms = 0;
        (void)gossip_kv_delete(&n->gossip, n->now_ms, bytes_text(OBSTACLE), NULL);
        node_log(n, NODE_NOTICE, "the cluster keys are now stored in node.data_dir");
    }
}

/* --- rotations --- */

/* Describes who ordered the latest change, as in "node 1 (loom) at 10.0.0.1:7741". */
static void describe_requester(const struct node *n, char text[static NODE_PEER_BYTES + 64])
{
    const struct gossip_member *m =
            n->key_history.ordered_by == 0 ? NULL : node_member(n, n->key_history.ordered_by);
    char peer[NODE_PEER_BYTES];
    char address[ADDR_TEXT_BYTES];

    if (n->key_history.ordered_by == 0) {
        (void)snprintf(text, NODE_PEER_BYTES + 64, "a program on this node");
    } else {
        (void)snprintf(text, NODE_PEER_BYTES + 64, "%s%s%s",
                node_peer_text(n, n->key_history.ordered_by, peer), m == NULL ? "" : " at ",
                m == NULL ? "" : addr_format(&m->id.addr, address));
    }
}

/* Logs a change of the primary key. A second change within a minute is logged when that minute is
 * over. */
static void log_rotation(struct node *n)
{
    uint64_t key = n->keys.count == 0 ? 0 : n->keys.keys[0].id;
    char by[NODE_PEER_BYTES + 64];
    char ids[2][KEYRING_ID_TEXT_BYTES];

    if (n->key_changes.logged_key == 0) {
        n->key_changes.logged_key = key;
    }
    if (key == n->key_changes.logged_key ||
            !node_may_log_again(n, &n->key_changes.rotation_logged_ms)) {
        return;
    }
    describe_requester(n, by);
    node_log(n, NODE_NOTICE, "now encrypting with cluster key %s instead of %s, as requested by %s",
            keyring_id_text(key, ids[0]), keyring_id_text(n->key_changes.logged_key, ids[1]), by);
    n->key_changes.logged_key = key;
}

/* --- orders that wait for other nodes --- */

/* Returns why the latest connection to the member failed, or an empty string. */
static const char *connection_error(const struct node *n, uint64_t id)
{
    struct shuffle_info row;

    for (size_t i = 0; shuffle_info_at(&n->pool, i, &row); i++) {
        if (row.id == id && row.outgoing) {
            return shuffle_pool_link_to(&n->pool, id) == 0 ? row.last_error : "";
        }
    }
    return "";
}

void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES])
{
    struct bytes reason = node_member_value(m, OBSTACLE);
    char peer[NODE_PEER_BYTES];
    char took[FORMAT_TEXT_BYTES];
    const char *error;
    uint64_t silence_ms;
    uint64_t id = 0;

    (void)gossip_member_node_id(m, &id);
    (void)node_peer_text(n, id, peer);
    error = connection_error(n, id);
    if (reason.size > 0) {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s %.*s", peer, (int)reason.size,
                (const char *)reason.data);
    } else if (!m->is_self && gossip_member_silence_ms(m, n->now_ms, &silence_ms) &&
               silence_ms >= SILENT_MS) {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s has been silent for %s", peer,
                format_ms(silence_ms, took));
    } else {
        (void)snprintf(text, NODE_OBSTACLE_BYTES, "%s has not updated its cluster keys yet%s%s",
                peer, *error == '\0' ? "" : ": ", error);
    }
}

void node_note_key_order(struct node *n, const struct node_key_order *order)
{
    struct node_key_wait *w = &n->key_changes.wait;

    if (w->key != order->key || w->verb != (int)order->verb) {
        bool is_reported = w->is_reported;

        *w = (struct node_key_wait){.key = order->key,
                .verb = (int)order->verb,
                .since_ms = n->now_ms,
                .is_reported = is_reported};
    }
    w->asked_ms = n->now_ms;
}

/* Returns the first node that has not carried out the order, or NULL. */
static const struct gossip_member *find_pending_member(const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_key_holder(n, &next)) != NULL &&
            node_key_order_is_done(
                    m, (enum node_key_verb)n->key_changes.wait.verb, n->key_changes.wait.key)) {
    }
    return m;
}

static void check_order(struct node *n)
{
    struct node_key_wait *w = &n->key_changes.wait;
    const struct gossip_member *pending = w->key == 0 ? NULL : find_pending_member(n);
    char text[NODE_OBSTACLE_BYTES];

    if (w->key == 0) {
        return;
    }
    if (pending == NULL || n->now_ms >= w->asked_ms + ABANDONED_MS) {
        if (w->is_reported) {
            node_log(n, NODE_NOTICE, "the cluster key change %s",
                    pending == NULL ? "is no longer blocked" : "was abandoned");
        }
        *w = (struct node_key_wait){.key = 0};
    } else if (!w->is_reported && n->now_ms >= w->since_ms + REPORT_MS) {
        node_key_obstacle(n, pending, text);
        node_log(n, NODE_WARNING, "the cluster key change has been blocked for 10 s: %s", text);
        w->is_reported = true;
    }
}

void node_check_keys(struct node *n)
{
    if (n->key_changes.retry_ms != 0 && n->now_ms >= n->key_changes.retry_ms) {
        n->key_changes.retry_ms = n->now_ms + RETRY_MS;
        node_queue_action(n, &(struct node_action){.type = NODE_STORE_KEYS});
    }
    node_adopt_primary_key(n);
    log_rotation(n);
    check_order(n);
}
