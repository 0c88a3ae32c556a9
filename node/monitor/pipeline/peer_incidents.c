#include "node/monitor/pipeline/peer_incidents.h"

#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/pipeline/groups_json.h"
#include "node/monitor/programs/crash_rules.h"

enum {
    SAME_EVENT_MS = 1500, /* A node records its losses up to a second late. */
};

bool pipeline_is_present(const struct node *n, uint64_t node)
{
    const struct gossip_member *m = node_member(n, node);

    return m != NULL && !node_member_has_left(m);
}

static bool has_caused(const struct node_incident *crash, const struct node_incident *loss)
{
    return crash->origin == loss->origin && loss->origin != loss->node &&
           loss->unix_ms >= crash->unix_ms && loss->unix_ms < crash->unix_ms + SAME_EVENT_MS;
}

/* Updates the peer's count of lost messages. It already holds the total that the senders' nodes
 * reported, but a node forgets its losses when it restarts. The incident table survives restarts,
 * but arrives later through gossip. Either total may be too low, so use the larger. */
static void add_loss(
        struct pipeline_peer *peer, const struct node *n, const struct node_incident *loss)
{
    uint64_t total = 0;

    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *other = &n->incidents.items[i];

        if (strcmp(other->stage, loss->stage) != 0) {
            continue;
        }
        if (other->kind == NODE_INCIDENT_LOSS && other->node == loss->node) {
            total += other->count;
        } else if (other->kind == NODE_INCIDENT_CRASH && has_caused(other, loss)) {
            peer->crashed_sender = other->origin;
        }
    }
    peer->lost_messages = MAX(peer->lost_messages, total);
    peer->lost_ms = MIN(peer->lost_ms, node_incident_age_ms(n, loss));
}

/* Adds a crash or a loss to its peer. A restarted container gets a new node id, so a crash on a
 * node that is gone is listed under the id of the latest run with the same node name. */
static void add_incident(
        struct pipeline_view *view, const struct node *n, const struct node_incident *incident)
{
    struct pipeline_stage *stage = pipeline_view_stage(view, bytes_text(incident->stage));
    uint64_t node = incident->node;
    struct pipeline_peer *peer;

    if (incident->kind == NODE_INCIDENT_CRASH && !node_is_running(n, node)) {
        const struct node_incident *latest = node_latest_crash(n, incident);

        node = latest->successor != 0 ? latest->successor : latest->node;
    }
    if (stage == NULL || (peer = pipeline_peer_of(view, stage, node)) == NULL) {
        return;
    }
    if (incident->kind == NODE_INCIDENT_LOSS) {
        add_loss(peer, n, incident);
        return;
    }
    if (peer->crashes == 0) {
        peer->crashed_ms = node_incident_age_ms(n, incident);
        peer->exit_code = incident->exit_code;
        peer->signal = incident->signal;
        peer->has_crashed_last = !peer->is_attached && incident->successor == 0;
        peer->has_open_crash = peer->has_crashed_last && node_is_open_crash(n, incident);
    }
    peer->crashes += incident->count;
    peer->is_crash_loop |= node_is_crash_loop(n, incident);
}

static void add_failed_runs(
        struct pipeline_view *view, const struct node *n, const struct node_incident *incident)
{
    struct pipeline_group *group = pipeline_group_of(view, bytes_text(incident->stage));

    if (group == NULL) {
        return;
    }
    group->crashes = incident->count;
    group->crashed_ms = node_incident_age_ms(n, incident);
    if (node_is_crash_loop(n, incident)) {
        group->cause = "the runs of the group keep failing";
    } else if (node_is_open_crash(n, incident)) {
        group->cause = "a run of the group has failed, and no other has started";
    }
}

void pipeline_add_incidents(struct pipeline_view *view, const struct node *n)
{
    for (size_t i = 0; i < n->incidents.count; i++) {
        const struct node_incident *incident = &n->incidents.items[i];

        if (incident->kind == NODE_INCIDENT_GROUP) {
            add_failed_runs(view, n, incident);
        } else if (incident->count > 0 && incident->stage[0] != '\0') {
            add_incident(view, n, incident);
        }
    }
}
