#include "node/monitor/pipeline/peer_incidents.h"

#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/programs/incidents_json.h"

bool pipeline_is_present(const struct node *n, uint64_t node)
{
    const struct gossip_member *m = node_member(n, node);

    return m != NULL && !node_member_has_left(m);
}

/* Updates the peer's count of lost messages. It already holds the total that the senders' nodes
 * reported, but a node forgets its losses when it restarts. The incident table survives restarts,
 * but nodes of release 0.10 do not write to it. Either total may be too low, so use the larger. */
static void add_loss(
        struct pipeline_peer *peer, const struct node *n, const struct node_incident *loss)
{
    uint64_t total = 0;

    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *other = &n->incidents.items[i];

        if (strcmp(other->stage, loss->stage) != 0) {
            continue;
        }
        if (!other->is_crash && other->node == loss->node) {
            total += other->count;
        } else if (other->is_crash && other->origin == loss->origin && loss->origin != loss->node) {
            peer->crashed_sender = other->origin;
        }
    }
    peer->lost_messages = MAX(peer->lost_messages, total);
    peer->lost_ms = MIN(peer->lost_ms, node_incident_age_ms(n, loss));
}

/* Adds a crash or a loss to its peer. A restarted container gets a new node id, so a crash on a
 * node that is gone is listed under the id of the latest crash with the same node name. */
static void add_incident(
        struct pipeline_view *view, const struct node *n, const struct node_incident *incident)
{
    struct pipeline_stage *stage = pipeline_view_stage(view, bytes_text(incident->stage));
    uint64_t node = incident->node;
    struct pipeline_peer *peer;

    if (incident->is_crash && !pipeline_is_present(n, node)) {
        node = node_latest_crash(n, incident)->node;
    }
    if (stage == NULL || (peer = pipeline_peer_of(view, stage, node)) == NULL) {
        return;
    }
    if (!incident->is_crash) {
        add_loss(peer, n, incident);
        return;
    }
    if (peer->crashes == 0) {
        peer->crashed_ms = node_incident_age_ms(n, incident);
    }
    peer->crashes += incident->count;
}

void pipeline_add_incidents(struct pipeline_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        add_incident(view, n, &n->incidents.items[i]);
    }
}
