/* Life cycle of the checkpoint core, the events that the node reports, and its timers.
 *
 * An entry point, here or in receive.c, changes the state and ends with checkpoint_tick, which
 * performs all work that is due. The layers below never call checkpoint_tick. */
#include "shuffle/checkpoint/checkpoint.h"

#include <stdlib.h>
#include <string.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "shuffle/checkpoint/leader/leader.h"
#include "shuffle/checkpoint/leader/suspension.h"
#include "shuffle/checkpoint/participant/participant.h"
#include "shuffle/checkpoint/participant/requests.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"
#include "shuffle/checkpoint/vote/pause.h"
#include "shuffle/checkpoint/vote/reservation.h"
#include "shuffle/checkpoint/vote/vote.h"

void checkpoint_init(
        struct checkpoint *c, const struct checkpoint_options *options, uint64_t now_us)
{
    _Static_assert(sizeof(*c) == offsetof(struct checkpoint, history) + sizeof(c->history) +
                                         sizeof(c->text),
            "a field after `history` would not be cleared");

    assert(options->id != 0 && options->align_timeout_ms > 0);
    memset(c, 0, offsetof(struct checkpoint, history));
    checkpoint_history_init(&c->history);
    c->options = *options;
    c->pause.running_since_us = now_us;
    c->begun_us = now_us;
    c->leaderless_us = now_us;
    c->epoch = options->epoch_floor;
    c->highest_acked.epoch = options->epoch_floor;
    c->reservation.stored = options->has_disk ? options->epoch_floor : UINT64_MAX;
    actions_init(&c->actions, sizeof(struct checkpoint_action));
}

void checkpoint_close(struct checkpoint *c)
{
    checkpoint_attempt_close(&c->lead.attempt);
    checkpoint_attempt_close(&c->participant.attempt);
    free(c->lead.replies);
    free(c->lead.sinks);
    free(c->lead.prepare_text);
    free(c->lead.outcome.text);
    free(c->participant.ack_text);
    free(c->placement.text);
    free(c->peers);
    actions_close(&c->actions);
    memset(c, 0, sizeof(*c));
}

/* --- this node --- */

void checkpoint_set_generation(struct checkpoint *c, uint64_t now_us, uint64_t generation)
{
    assert(generation > c->options.generation);
    if (c->lead.state == LEADER_WAITING) {
        checkpoint_leader_abort(c, now_us, &c->options.id, 1,
                "node %" PRIu64 " has rejoined the cluster", c->options.id);
    }
    /* If a decision is being stored, its outcome stays unknown until the write completes. */
    c->lead.state = LEADER_IDLE;
    checkpoint_participant_give_up(
            c, now_us, 0, "node %" PRIu64 " has rejoined the cluster", c->options.id);
    c->options.generation = generation;
    c->attempts = 0;
    c->is_fenced = false;
    c->pause.is_declared_dead = false;
    checkpoint_tick(c, now_us);
}

void checkpoint_restore(struct checkpoint *c, const struct checkpoint_decision *decision)
{
    const struct control_announcement outcome = {.epoch = decision->epoch,
            .phase = decision->is_committed ? CHECKPOINT_COMMIT : CHECKPOINT_ABORT,
            .leader = decision->leader,
            .generation = decision->generation};

    c->epoch = MAX(c->epoch, decision->epoch);
    if (decision->epoch > c->highest_acked.epoch) {
        /* The decision may have been stored without a reservation that covers it. */
        c->highest_acked.epoch = decision->epoch;
    }
    checkpoint_participant_apply_outcome(c, 0, decision->leader, &outcome);
}

void checkpoint_set_node_state(struct checkpoint *c, uint64_t now_us, bool active, bool draining)
{
    assert(!(active && draining));
    c->active = active;
    c->draining = draining;
    checkpoint_tick(c, now_us);
}

void checkpoint_set_stages_to_rotate(
        struct checkpoint *c, uint64_t now_us, const struct bytes *stages, size_t count)
{
    c->rotate.count = 0;
    checkpoint_stages_add(&c->rotate, stages, count);
    checkpoint_tick(c, now_us);
}

void checkpoint_set_sinks(
        struct checkpoint *c, const struct shuffle_member_sink *sinks, size_t count)
{
    c->sinks.count = 0;
    for (size_t i = 0; i < count && i < CHECKPOINT_SINKS_MAX; i++) {
        assert(sinks[i].stage.size <= SHUFFLE_STAGE_MAX);
        assert(sinks[i].number > 0);
        memcpy(c->sinks.names[i], sinks[i].stage.data, sinks[i].stage.size);
        c->sinks.items[i] = sinks[i];
        c->sinks.items[i].stage.data = c->sinks.names[i];
        c->sinks.count++;
    }
}

void checkpoint_report_cut(struct checkpoint *c, uint64_t now_us, uint64_t cut_id,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes)
{
    checkpoint_vote_on_cut(c, now_us, cut_id, event, peer, text, parked_bytes);
    checkpoint_tick(c, now_us);
}

void checkpoint_report_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers)
{
    checkpoint_vote_on_blockers(c, now_us, blockers);
    checkpoint_tick(c, now_us);
}

void checkpoint_decision_stored(struct checkpoint *c, uint64_t now_us, const char *error)
{
    checkpoint_leader_on_stored(c, now_us, error);
    checkpoint_tick(c, now_us);
}

void checkpoint_epochs_reserved(struct checkpoint *c, uint64_t now_us, const char *error)
{
    checkpoint_reservation_on_stored(c, now_us, error);
    checkpoint_vote_cast(c, now_us);
    checkpoint_tick(c, now_us);
}

void checkpoint_request(struct checkpoint *c, uint64_t now_us, uint32_t client)
{
    checkpoint_requests_add(c, now_us, client);
    checkpoint_tick(c, now_us);
}

void checkpoint_cancel_request(struct checkpoint *c, uint32_t client)
{
    checkpoint_requests_cancel(c, client);
}

void checkpoint_drain(struct checkpoint *c, uint64_t now_us)
{
    checkpoint_drain_begin(c, now_us);
    checkpoint_tick(c, now_us);
}

void checkpoint_rotate_soon(struct checkpoint *c, uint64_t now_us, uint64_t due)
{
    checkpoint_rotation_schedule(c, now_us, due);
    checkpoint_tick(c, now_us);
}

void checkpoint_paused(struct checkpoint *c, uint64_t now_us, uint64_t paused_ms)
{
    checkpoint_pause_fence(c, now_us, paused_ms);
    checkpoint_tick(c, now_us);
}

/* --- other members --- */

/* Clears the state of a member that has restarted, because that state described its previous
 * generation. */
static void reset_peer(struct checkpoint *c, struct checkpoint_peer *peer)
{
    checkpoint_suspension_set(c, peer, false);
    *peer = (struct checkpoint_peer){.facts.id = peer->facts.id};
}

void checkpoint_member_changed(
        struct checkpoint *c, uint64_t now_us, const struct checkpoint_member *member)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, member->id);

    assert(member->id != c->options.id);
    if (member->id == 0) {
        return;
    }
    if (peer == NULL) {
        peer = checkpoint_peers_add(c, member->id);
    } else if (peer->facts.generation != member->generation) {
        reset_peer(c, peer);
    }
    if (member->live && !peer->facts.live) {
        /* A member that has returned may know an outcome that this node lacks. */
        c->inquiry.due_us = now_us;
    }
    peer->facts = *member;
    checkpoint_leader_member_changed(c, now_us, member->id);
    checkpoint_participant_member_changed(c, now_us, member->id);
    checkpoint_tick(c, now_us);
}

void checkpoint_member_gone(struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

    if (peer == NULL) {
        return;
    }
    reset_peer(c, peer);
    checkpoint_leader_member_changed(c, now_us, id);
    checkpoint_participant_member_changed(c, now_us, id);
    checkpoint_peers_remove(c, peer);
    checkpoint_tick(c, now_us);
}

void checkpoint_report_epoch_floor(
        struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t epoch)
{
    (void)checkpoint_note_epoch(c, epoch, from, false);
    checkpoint_tick(c, now_us);
}

void checkpoint_on_disconnected(struct checkpoint *c, uint64_t peer)
{
    struct checkpoint_peer *known = checkpoint_peers_find(c, peer);

    if (known != NULL) {
        known->is_disconnected = true;
    }
}

void checkpoint_on_connected(struct checkpoint *c, uint64_t now_us, uint64_t peer)
{
    struct checkpoint_peer *known = checkpoint_peers_find(c, peer);

    if (peer == c->unreached.leader) {
        c->unreached.leader = 0;
    }
    if (known != NULL && known->facts.speaks_weft) {
        known->is_disconnected = false;
        checkpoint_leader_resend(c, known);
        checkpoint_participant_resend(c, peer);
    }
    checkpoint_tick(c, now_us);
}

void checkpoint_on_unreachable(
        struct checkpoint *c, uint64_t now_us, uint64_t peer, const char *text)
{
    size_t at = checkpoint_attempt_find(&c->lead.attempt, peer);

    /* The frames that were queued for the peer are lost too. */
    checkpoint_on_disconnected(c, peer);
    if (peer == c->leader) {
        c->unreached.leader = peer;
        checkpoint_reason_copy(c->unreached.reason, bytes_text(text));
    }
    if (c->lead.state == LEADER_WAITING && at < c->lead.attempt.members_count &&
            c->lead.replies[at] == REPLY_NONE) {
        checkpoint_leader_abort(
                c, now_us, &peer, 1, "node %" PRIu64 " cannot be reached: %s", peer, text);
    }
    checkpoint_tick(c, now_us);
}

/* --- changes of the leader --- */

static void stop_leading(struct checkpoint *c, uint64_t now_us)
{
    if (c->lead.state == LEADER_WAITING && c->leader != 0) {
        checkpoint_leader_abort(
                c, now_us, NULL, 0, "node %" PRIu64 " has become the leader", c->leader);
    } else if (c->lead.state == LEADER_WAITING) {
        checkpoint_leader_abort(
                c, now_us, NULL, 0, "node %" PRIu64 " is no longer the leader", c->options.id);
    }
    /* This node no longer leads, and the next leader decides on suspensions itself. */
    for (size_t i = 0; i < c->peers_count; i++) {
        checkpoint_suspension_set(c, &c->peers[i], false);
        checkpoint_suspension_reset_failures(c, c->peers[i].facts.id);
    }
}

static void elect_leader(struct checkpoint *c, uint64_t now_us)
{
    uint64_t previous = c->leader;
    const struct checkpoint_peer *peer;

    c->leader = checkpoint_peers_find_leader(c, c->active);
    if (c->leader == previous) {
        return;
    }
    if (previous == c->options.id) {
        stop_leading(c, now_us);
    }
    c->requests.due_us = now_us;
    if (c->leader == c->options.id) {
        return;
    }
    for (size_t i = 0; i < c->peers_count; i++) {
        /* The members will repeat their requests to the new leader. */
        c->peers[i].has_requested = false;
    }
    c->leaving.count = 0;
    peer = checkpoint_peers_find(c, c->leader);
    if (c->leader == 0) {
        c->leaderless_us = now_us;
    } else if (!peer->facts.speaks_weft) {
        /* A LaminarDB leader would mistake our ack to the previous leader for an ack of its own
         * epoch. */
        checkpoint_participant_withdraw_ack(c);
    }
}

/* --- time --- */

static bool may_begin(const struct checkpoint *c)
{
    return checkpoint_leads(c) && c->lead.state == LEADER_IDLE &&
           c->drain.state != CHECKPOINT_DRAIN_DONE && !checkpoint_is_running(c) &&
           !c->store.is_running && checkpoint_reservation_covers(c, c->epoch + 1);
}

/* Returns when requests are refused because a decision is still being stored. */
static uint64_t storing_refuse_us(const struct checkpoint *c)
{
    return c->store.is_running ? c->store.begun_us + checkpoint_us(c->options.align_timeout_ms)
                               : UINT64_MAX;
}

/* Returns when requests are refused because a decision or a reservation is still being stored. */
static uint64_t disk_refuse_us(const struct checkpoint *c)
{
    if (!checkpoint_leads(c) || c->lead.state != LEADER_IDLE) {
        return UINT64_MAX;
    }
    return deadline_earlier(checkpoint_reservation_refuse_us(c), storing_refuse_us(c));
}

/* Refuses the requests that have waited too long for the disk. It loops because a draining node
 * immediately requests a second attempt when its first request is refused. */
static void refuse_for_disk(struct checkpoint *c, uint64_t now_us)
{
    while (now_us >= disk_refuse_us(c) && checkpoint_is_wanted(c, now_us)) {
        char reason[CHECKPOINT_REASON_BYTES] = "";

        c->begun_us = now_us;
        if (now_us >= storing_refuse_us(c)) {
            checkpoint_reason_add(reason,
                    "node %" PRIu64 " has not stored the outcome of epoch %" PRIu64
                    " on its disk yet",
                    c->options.id, c->lead.attempt.epoch);
        } else {
            checkpoint_reservation_explain(c, c->epoch + 1, reason);
        }
        checkpoint_requests_refuse(c, reason);
        checkpoint_drain_tick(c, now_us);
    }
}

void checkpoint_tick(struct checkpoint *c, uint64_t now_us)
{
    elect_leader(c, now_us);
    checkpoint_pause_tick(c, now_us);
    checkpoint_reservation_tick(c, now_us);
    checkpoint_vote_tick(c, now_us);
    checkpoint_leader_tick(c, now_us);
    checkpoint_drain_tick(c, now_us);
    checkpoint_requests_tick(c, now_us);
    if (checkpoint_suspension_exists(c) && now_us >= c->probe_due_us) {
        checkpoint_suspension_probe(c, now_us);
    }
    if (checkpoint_inquiry_is_needed(c) && now_us >= c->inquiry.due_us) {
        checkpoint_inquiry_send(c, now_us);
    }
    if (may_begin(c) && (checkpoint_is_wanted(c, now_us) || now_us >= checkpoint_rotation_due(c))) {
        checkpoint_leader_begin(c, now_us);
        checkpoint_reservation_tick(c, now_us);
        checkpoint_drain_tick(c, now_us);
    }
    refuse_for_disk(c, now_us);
}

uint64_t checkpoint_deadline_us(const struct checkpoint *c)
{
    bool has_interval = may_begin(c) && c->options.interval_ms > 0;
    const uint64_t due_us[] = {
            checkpoint_vote_due(c),
            checkpoint_leader_due(c),
            checkpoint_requests_due(c),
            checkpoint_reservation_due(c),
            c->drain.state == CHECKPOINT_DRAIN_MOVING ? c->drain.deadline_us : UINT64_MAX,
            checkpoint_is_requested(c) ? disk_refuse_us(c) : UINT64_MAX,
            has_interval ? c->begun_us + checkpoint_us(c->options.interval_ms) : UINT64_MAX,
            may_begin(c) ? checkpoint_rotation_due(c) : UINT64_MAX,
            checkpoint_suspension_exists(c) ? c->probe_due_us : UINT64_MAX,
            checkpoint_inquiry_is_needed(c) ? c->inquiry.due_us : UINT64_MAX,
            c->is_fenced ? c->pause.ask_due_us : UINT64_MAX,
    };
    uint64_t first_us = UINT64_MAX;

    for (size_t i = 0; i < COUNT_OF(due_us); i++) {
        first_us = MIN(due_us[i], first_us);
    }
    return first_us;
}

bool checkpoint_next(struct checkpoint *c, struct checkpoint_action *action)
{
    const struct checkpoint_action *oldest = actions_pop(&c->actions);

    if (oldest != NULL) {
        *action = *oldest;
    }
    return oldest != NULL;
}

/* --- state --- */

const struct checkpoint_peer *checkpoint_health(const struct checkpoint *c, uint64_t id)
{
    static const struct checkpoint_peer unknown;
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

    if (peer == NULL) {
        return &unknown;
    }
    return peer;
}

static void check_leader(const struct checkpoint *c)
{
    const struct checkpoint_lead *lead = &c->lead;
    size_t acks = 0;
    size_t replied = 0;

    if (lead->state == LEADER_IDLE) {
        return;
    }
    for (size_t i = 0; i < lead->attempt.members_count; i++) {
        acks += lead->replies[i] == REPLY_ACK ? 1 : 0;
        replied += lead->replies[i] != REPLY_NONE ? 1 : 0;
    }
    assert(acks == lead->acks && replied == lead->replied);
    assert(lead->attempt.leader == c->options.id);
    assert(lead->attempt.generation == c->options.generation);
    assert(lead->attempt.epoch <= c->epoch);
    assert(checkpoint_is_running(c));
    assert(lead->attempt.epoch == c->participant.attempt.epoch);
    if (lead->state == LEADER_WAITING) {
        assert(replied < lead->attempt.members_count);
        assert(checkpoint_leads(c));
    } else {
        assert(acks == lead->attempt.members_count && c->store.is_running);
    }
}

static void check_participant(const struct checkpoint *c)
{
    const struct checkpoint_participant *p = &c->participant;

    assert(!p->needs_blockers || p->state == PARTICIPANT_CUTTING);
    if (p->state == PARTICIPANT_ACKED && p->attempt.is_weft) {
        assert(checkpoint_reservation_covers(c, p->attempt.epoch));
        assert(c->highest_acked.epoch > p->attempt.epoch ||
                (c->highest_acked.epoch == p->attempt.epoch &&
                        c->highest_acked.leader == p->attempt.leader &&
                        c->highest_acked.generation == p->attempt.generation));
    }
}

void checkpoint_check(const struct checkpoint *c)
{
    size_t running = 0;

    for (size_t i = 0; i < c->peers_count; i++) {
        assert(i == 0 || c->peers[i - 1].facts.id < c->peers[i].facts.id);
        assert(c->peers[i].facts.id != c->options.id);
    }
    for (size_t i = 0; i < c->history.used; i++) {
        running += c->history.entries[i].is_running ? 1 : 0;
    }
    assert(running == (checkpoint_is_running(c) ? 1 : 0));
    for (size_t i = 0; i < c->requests.clients_count; i++) {
        assert(!c->requests.clients[i].is_bound || checkpoint_is_running(c));
    }
    check_leader(c);
    check_participant(c);
}
