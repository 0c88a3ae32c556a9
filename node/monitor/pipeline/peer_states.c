#include "node/monitor/pipeline/peer_states.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/sort.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/pipeline/peer_incidents.h"

enum {
    SLOW_PERCENT = 50,
    /* A wait is about a second old when it is first reported. */
    LONG_REPORTED_MS = PIPELINE_LONG_WAIT_MS - 1000,
    CHAIN_MAX = 16, /* A longer chain of waits counts as a cycle. */
};

/* --- alignments --- */

static bool has_waited(const struct pipeline_peer *peer)
{
    return peer->wait != SHUFFLE_PEER_WAIT_NONE && peer->progress.wait_ms >= LONG_REPORTED_MS;
}

/* Returns the peer that delays the alignment of `peer`, or NULL if it is unknown. Each step moves
 * to the peer whose barrier is awaited, until one is not waiting for another peer's barrier. In a
 * cycle, the blame falls on the peer awaited by the member with the fewest completed alignments. */
static struct pipeline_peer *find_late_peer(
        const struct pipeline_stage *stage, struct pipeline_peer *peer)
{
    const struct pipeline_peer *earliest = peer;

    for (int i = 0; i < CHAIN_MAX; i++) {
        if (peer == NULL || peer->wait != SHUFFLE_PEER_WAIT_BARRIER ||
                peer->progress.awaited == peer->node) {
            return peer;
        }
        if (peer->progress.alignments < earliest->progress.alignments) {
            earliest = peer;
        }
        peer = pipeline_find_peer(stage, peer->progress.awaited);
    }
    return pipeline_find_peer(stage, earliest->progress.awaited);
}

static void note_late_peer(const struct pipeline_stage *stage, struct pipeline_peer *peer)
{
    bool is_aligning =
            peer->wait == SHUFFLE_PEER_WAIT_BARRIER || peer->wait == SHUFFLE_PEER_WAIT_RESUME;
    struct pipeline_peer *late = find_late_peer(stage, peer);

    if (is_aligning && has_waited(peer) && late != NULL && late->progress.is_known) {
        late->late_ms = MAX(late->late_ms, peer->progress.wait_ms);
    }
}

/* --- states --- */

/* True if the peer is reading a backlog that will last for more than two seconds. */
static bool is_catching_up(const struct pipeline_peer *peer)
{
    return peer->wait == SHUFFLE_PEER_WAIT_NONE && peer->progress.taken_per_minute > 0 &&
           peer->progress.unread > peer->progress.taken_per_minute / 30;
}

static enum pipeline_peer_state state_of(const struct pipeline_view *view, const struct node *n,
        const struct pipeline_peer *peer, bool has_back_pressure)
{
    const struct pipeline_member *asked = pipeline_view_member(view, peer->node);
    bool has_answered = peer->node == n->options.id || (asked != NULL && asked->has_answered);

    if (!has_answered && pipeline_is_present(n, peer->node)) {
        return PEER_UNKNOWN;
    }
    if (!peer->is_attached && peer->crashes > 0) {
        return PEER_CRASHED;
    }
    if (peer->silent_ms >= PIPELINE_LONG_WAIT_MS || peer->wait == SHUFFLE_PEER_WAIT_OTHER_HANDLE) {
        return PEER_UNRESPONSIVE;
    }
    if (peer->late_ms > 0 && is_catching_up(peer)) {
        return PEER_SLOW;
    }
    if (peer->late_ms > 0 && !has_back_pressure) {
        return PEER_BLOCKING;
    }
    if (peer->waiting_percent >= SLOW_PERCENT || has_waited(peer)) {
        return PEER_WAITING;
    }
    if (peer->awaited_percent >= SLOW_PERCENT) {
        return PEER_SLOW;
    }
    if (!peer->is_attached) {
        return peer->has_sender ? PEER_UNKNOWN : PEER_GONE;
    }
    return peer->is_leaving ? PEER_LEAVING : PEER_RUNNING;
}

const struct pipeline_peer *pipeline_find_stuck_peer(const struct pipeline_stage *stage)
{
    const struct pipeline_peer *blocking = NULL;

    for (size_t i = 0; i < stage->peers_count; i++) {
        if (stage->peers[i].state == PEER_UNRESPONSIVE) {
            return &stage->peers[i];
        }
        if (stage->peers[i].state == PEER_BLOCKING) {
            blocking = &stage->peers[i];
        }
    }
    return blocking;
}

static void blame(struct pipeline_wait *wait, const struct pipeline_peer *peer)
{
    const char *action = "read its messages";

    if (peer->state == PEER_BLOCKING) {
        action = peer->wait == SHUFFLE_PEER_WAIT_RESUME ? "resume its senders" : "send its barrier";
    }
    if (wait->node == 0) {
        wait->node = peer->node;
    }
    if (peer->late_ms > 0) {
        wait->duration_ms = MAX(peer->late_ms, PIPELINE_LONG_WAIT_MS);
    }
    wait->reason = (struct shuffle_wire_reason){SHUFFLE_WAIT_SINK_NOT_READING, peer->node};
    (void)snprintf(wait->text, sizeof(wait->text), "waiting for the peer on node %" PRIu64 " to %s",
            peer->node, action);
}

/* Corrects the stage's wait with the peers' progress reports. The wait may be for a peer that is
 * merely slow or is itself waiting, so blame a stuck peer instead, or clear the wait. */
static void correct_wait(struct pipeline_stage *stage, bool has_back_pressure)
{
    const struct pipeline_peer *stuck = pipeline_find_stuck_peer(stage);
    const struct pipeline_peer *awaited = pipeline_find_peer(stage, stage->wait.reason.node);

    if (stage->wait.node != 0 && stage->wait.reason.code != SHUFFLE_WAIT_SINK_NOT_READING) {
        return;
    }
    if (stuck != NULL && (stage->wait.node != 0 || stuck->late_ms > 0)) {
        blame(&stage->wait, stuck);
    } else if (awaited != NULL && awaited->progress.is_known &&
               (has_back_pressure || awaited->progress.taken_per_minute > 0)) {
        stage->wait = (struct pipeline_wait){.node = 0};
    }
}

static void complete_stage(
        const struct pipeline_view *view, const struct node *n, struct pipeline_stage *stage)
{
    bool has_back_pressure = stage->congestion[0] != '\0';
    /* A barrier that is missing may have been sent long ago. */
    bool waits_for_network = has_back_pressure || pipeline_is_broken_link(stage->wait.reason);

    for (size_t i = 0; i < stage->peers_count; i++) {
        if (!waits_for_network) {
            note_late_peer(stage, &stage->peers[i]);
        }
        has_back_pressure |= is_catching_up(&stage->peers[i]);
    }
    for (size_t i = 0; i < stage->peers_count; i++) {
        stage->peers[i].state = state_of(view, n, &stage->peers[i], has_back_pressure);
    }
    correct_wait(stage, has_back_pressure);
}

void pipeline_peers_complete(struct pipeline_view *view, const struct node *n)
{
    pipeline_add_incidents(view, n);
    for (size_t i = 0; i < view->stages_count; i++) {
        if (view->stages[i]->peers_count > 0) {
            complete_stage(view, n, view->stages[i]);
        }
    }
}
