/* Handles the records of other members: announcements, acks and requests.
 *
 * For a Prepare, this file decides whether the node joins the attempt, refuses it or ignores it;
 * participant.c then runs the attempt. A Commit or Abort is checked and recorded in the history.
 *
 * LaminarDB servers announce and ack only through KV entries, which identify an attempt by nothing
 * but its epoch. The version of an entry distinguishes attempts with the same epoch. */
#include "shuffle/checkpoint/checkpoint.h"

#include <stdlib.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/checkpoint/leader/leader.h"
#include "shuffle/checkpoint/leader/suspension.h"
#include "shuffle/checkpoint/participant/participant.h"
#include "shuffle/checkpoint/participant/requests.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"
#include "shuffle/checkpoint/vote/pause.h"

/* --- outcomes from other nodes --- */

/* Returns whether the outcome is for an attempt that this node has led and may still decide.
 * Another node cannot know the outcome of such an attempt, so its report must be ignored. */
static bool is_ours_to_decide(const struct checkpoint *c, const struct checkpoint_entry *entry,
        const struct control_announcement *outcome)
{
    return outcome->leader == c->options.id &&
           (outcome->generation == c->options.generation || c->store.is_running) &&
           !checkpoint_entry_is_decided(entry);
}

/* Returns whether another node has forwarded a Commit without the placements that this node
 * expects. The sender may know only that the attempt was committed. This node then keeps waiting
 * for the leader's own record, for as long as the leader is live. */
static bool is_forwarded_without_placements(
        const struct checkpoint *c, uint64_t from, const struct control_announcement *outcome)
{
    return outcome->phase == CHECKPOINT_COMMIT && outcome->placements_count == 0 &&
           from != outcome->leader && c->participant.attempt.rotate_count > 0 &&
           c->participant.state == PARTICIPANT_ACKED;
}

/* Returns whether the outcome cannot be true. An attempt cannot have committed if this node is a
 * member and has not acked it. A placement also cannot have a later epoch than the Commit that
 * contains it; such a placement would override the placements of later checkpoints. */
static bool is_invalid_outcome(
        const struct checkpoint *c, bool is_running, const struct control_announcement *outcome)
{
    enum checkpoint_participant_state state = c->participant.state;

    for (size_t i = 0; i < outcome->placements_count; i++) {
        if (outcome->placements[i].sinks.epoch > outcome->epoch) {
            return true;
        }
    }
    return is_running && outcome->phase == CHECKPOINT_COMMIT &&
           (state == PARTICIPANT_CUTTING || state == PARTICIPANT_READY ||
                   state == PARTICIPANT_REFUSED);
}

/* Handles a Commit or Abort of a Weft leader, which any node may have forwarded. */
static void receive_outcome(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_announcement *outcome)
{
    const struct checkpoint_entry *entry = checkpoint_history_find(
            &c->history, outcome->leader, outcome->generation, outcome->epoch, 0);
    bool is_running = entry != NULL && entry->is_running;

    if (is_ours_to_decide(c, entry, outcome) ||
            (is_running && is_forwarded_without_placements(c, from, outcome))) {
        return;
    }
    if (is_invalid_outcome(c, is_running, outcome)) {
        c->contradictions++;
    } else {
        checkpoint_participant_apply_outcome(c, now_us, from, outcome);
    }
}

/* --- refusing a Prepare --- */

/* Returns whether this node has acked an attempt of another leader that changes placements, and is
 * still waiting for its outcome. If that attempt was committed, joining a different attempt before
 * learning the new placements would make the local sources fail. */
static bool awaits_placement(const struct checkpoint *c, const struct control_announcement *prepare)
{
    const struct checkpoint_participant *p = &c->participant;

    return p->state == PARTICIPANT_ACKED && p->attempt.rotate_count > 0 &&
           p->attempt.leader != prepare->leader;
}

/* If the Prepare conflicts with a running or acked attempt, returns the epoch that the leader has
 * to exceed, and writes the reason. Otherwise returns 0. */
static uint64_t find_conflict(const struct checkpoint *c,
        const struct control_announcement *prepare, char reason[static CHECKPOINT_REASON_BYTES])
{
    const struct control_announcement *highest_acked = &c->highest_acked;
    const struct control_announcement *running = &c->participant.attempt;

    if (checkpoint_is_running(c) && running->is_weft &&
            (running->epoch >= prepare->epoch || awaits_placement(c, prepare))) {
        checkpoint_reason_add(reason,
                "node %" PRIu64 " is already working on epoch %" PRIu64 " of leader %" PRIu64,
                c->options.id, running->epoch, running->leader);
        return running->epoch;
    }
    if (checkpoint_attempt_is_above(prepare, highest_acked)) {
        return 0;
    }
    if (highest_acked->leader == 0) {
        checkpoint_reason_add(reason,
                "node %" PRIu64 " has already reserved epoch %" PRIu64 " on its disk",
                c->options.id, highest_acked->epoch);
    } else {
        checkpoint_reason_add(reason,
                "node %" PRIu64 " has already acknowledged epoch %" PRIu64 " of leader %" PRIu64,
                c->options.id, highest_acked->epoch, highest_acked->leader);
    }
    return highest_acked->epoch;
}

static void send_ack(struct checkpoint *c, uint64_t to, const struct control_ack *ack)
{
    checkpoint_encode_ack(c, ack);
    checkpoint_send(c, to, SHUFFLE_CONTROL_ACK, c->text);
}

/* Refuses an attempt without taking part in it, and leaves the published ack unchanged. A
 * conflicting epoch is sent first, so that the leader's next attempt uses a higher one. */
static void reject_prepare(struct checkpoint *c, const struct control_announcement *prepare,
        const char *reason, uint64_t conflicting_epoch)
{
    struct control_ack ack = {
            .epoch = conflicting_epoch,
            .has_error = true,
            .error = bytes_text(reason),
    };

    if (conflicting_epoch != 0) {
        send_ack(c, prepare->leader, &ack);
    }
    ack.epoch = prepare->epoch;
    ack.is_weft = true;
    ack.checkpoint_id = prepare->checkpoint_id;
    ack.leader = prepare->leader;
    ack.attempt = prepare->attempt;
    send_ack(c, prepare->leader, &ack);
}

/* Sends a refusal and returns true if this node cannot join the attempt. If this node is leading an
 * attempt itself, it yields only to a leader with a lower id, and only before it has begun to store
 * its decision. */
static bool refuse_if_needed(struct checkpoint *c, const struct checkpoint_peer *leader,
        const struct control_announcement *prepare)
{
    char reason[CHECKPOINT_REASON_BYTES] = "";
    uint64_t conflicting_epoch = 0;

    if (!checkpoint_takes_part(c)) {
        checkpoint_reason_add(reason, "node %" PRIu64 " is not active", c->options.id);
    } else if (!leader->facts.live && leader->facts.generation == prepare->generation) {
        checkpoint_reason_add(reason, "node %" PRIu64 " has declared node %" PRIu64 " dead",
                c->options.id, prepare->leader);
    } else if (c->lead.state == LEADER_STORING ||
               (c->lead.state == LEADER_WAITING && prepare->leader > c->options.id)) {
        checkpoint_reason_add(reason, "node %" PRIu64 " is leading epoch %" PRIu64 " itself",
                c->options.id, c->lead.attempt.epoch);
        conflicting_epoch = c->lead.attempt.epoch;
    } else {
        conflicting_epoch = find_conflict(c, prepare, reason);
    }
    if (reason[0] != '\0') {
        reject_prepare(c, prepare, reason, conflicting_epoch);
    }
    return reason[0] != '\0';
}

/* --- Prepare --- */

/* Ends the attempt that is running on this node, if there is one, because a later Prepare has
 * arrived. */
static void supersede_running_attempt(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare)
{
    if (c->lead.state == LEADER_WAITING) {
        checkpoint_leader_abort(
                c, now_us, NULL, 0, "node %" PRIu64 " has become the leader", prepare->leader);
    } else {
        checkpoint_participant_give_up(c, now_us, 0,
                "node %" PRIu64 " has moved on to epoch %" PRIu64 " of leader %" PRIu64,
                c->options.id, prepare->epoch, prepare->leader);
    }
}

/* Each request for a checkpoint has a serial number, called its token. Returns the token of this
 * node's latest request that the attempt serves, or 0 if it serves none. */
static uint64_t served_token(const struct checkpoint *c, const struct control_announcement *prepare)
{
    const struct control_asked *asked =
            array_find_id(prepare->asked, prepare->asked_count, sizeof(*asked), c->options.id);

    return asked != NULL ? asked->token : 0;
}

/* Joins the attempt if possible, and returns whether it did. A node that the Prepare lists takes
 * part in the cut. A node that is not listed joins only if a local program has requested the
 * checkpoint, and then merely waits for the outcome. Even a Prepare that does not list this node
 * shows that the same leader's previous attempt has ended. */
static bool join_attempt(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_peer *leader, const struct control_announcement *prepare)
{
    if (checkpoint_attempt_lists(prepare, c->options.id, c->options.generation)) {
        if (refuse_if_needed(c, leader, prepare)) {
            return false;
        }
        supersede_running_attempt(c, now_us, prepare);
        checkpoint_participant_begin(c, now_us, prepare);
        return true;
    }
    if (checkpoint_is_running(c) && c->participant.attempt.leader == prepare->leader) {
        supersede_running_attempt(c, now_us, prepare);
    }
    if (checkpoint_is_running(c) || served_token(c, prepare) == 0) {
        return false;
    }
    checkpoint_participant_begin(c, now_us, prepare);
    return true;
}

/* A Prepare normally arrives twice: in a CONTROL frame, for which `version` is 0, and through
 * gossip in the leader's KV entry. The two copies can arrive in either order. */
static void receive_prepare(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_announcement *prepare)
{
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, from);
    const struct control_announcement *last = &c->participant.attempt;
    bool is_same_leader = last->is_weft && last->leader == prepare->leader &&
                          last->generation == prepare->generation;

    if (prepare->leader != from || peer == NULL || prepare->generation < peer->facts.generation) {
        /* Only the current generation of a leader may announce its attempts. */
        return;
    }
    if (is_same_leader && last->epoch == prepare->epoch && last->attempt == prepare->attempt) {
        /* This node has seen the Prepare before. The leader may have missed the ack, so it is sent
         * again. */
        checkpoint_participant_resend(c, prepare->leader);
    } else if ((is_same_leader && last->epoch >= prepare->epoch) ||
               checkpoint_entry_is_decided(checkpoint_history_find(
                       &c->history, prepare->leader, prepare->generation, prepare->epoch, 0))) {
        /* The attempt is over, so any local requests that it served must be sent again. */
        checkpoint_requests_bind(c, now_us, served_token(c, prepare), false);
    } else if (version != 0 && is_same_leader && checkpoint_is_running(c)) {
        /* Gossip has delivered this Prepare before the outcome of the previous attempt. This copy
         * is ignored, because a member also receives both records in order in CONTROL frames. */
        return;
    } else {
        bool is_joined = join_attempt(c, now_us, peer, prepare);

        checkpoint_requests_bind(c, now_us, served_token(c, prepare), is_joined);
    }
}

/* --- a LaminarDB server as the leader --- */

static bool is_active(const struct checkpoint_peer *peer)
{
    return peer->facts.live && peer->facts.active;
}

/* A LaminarDB Prepare lists no members, so this node assumes that every live, active node is a
 * member. */
static void begin_laminar_attempt(struct checkpoint *c, uint64_t now_us,
        const struct checkpoint_peer *leader, uint64_t version,
        const struct control_announcement *announcement)
{
    size_t max = c->peers_count + 1;
    uint64_t *ids = xcalloc(2 * max, sizeof(*ids));
    struct control_announcement prepare = *announcement;

    prepare.members = ids;
    prepare.generations = ids + max;
    prepare.members_count = checkpoint_peers_list(c, is_active, ids, ids + max);
    prepare.leader = leader->facts.id;
    prepare.generation = leader->facts.generation;
    prepare.attempt = version;
    prepare.left_ms = c->options.align_timeout_ms;
    checkpoint_participant_begin(c, now_us, &prepare);
    free(ids);
}

static void end_laminar_attempt(struct checkpoint *c, uint64_t now_us, enum checkpoint_phase phase)
{
    struct control_announcement outcome = c->participant.attempt;
    const struct checkpoint_entry *entry = checkpoint_entry_of(c, &outcome);

    if (entry != NULL && !checkpoint_entry_is_decided(entry)) {
        outcome.phase = phase;
        outcome.reason = bytes_text(phase == CHECKPOINT_COMMIT ? "" : "its leader aborted it");
        checkpoint_participant_apply_outcome(c, now_us, outcome.leader, &outcome);
    }
}

/* Handles the KV entry `control:barrier` of a LaminarDB server. Only the current leader's KV entry
 * is considered, and its version orders the records. */
static void receive_laminar(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_announcement *announcement)
{
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, from);
    const struct control_announcement *last = &c->participant.attempt;
    bool is_same_leader;

    if (peer == NULL || peer->facts.speaks_weft || version == 0 || from != c->leader) {
        return;
    }
    is_same_leader =
            !last->is_weft && last->leader == from && last->generation == peer->facts.generation;
    if (announcement->phase == CHECKPOINT_COMMIT) {
        checkpoint_raise_watermark(c, &announcement->min_watermark);
    }
    if (announcement->phase != CHECKPOINT_PREPARE) {
        if (is_same_leader && last->epoch == announcement->epoch && version > last->attempt) {
            end_laminar_attempt(c, now_us, announcement->phase);
        }
    } else if (checkpoint_takes_part(c) && c->lead.state == LEADER_IDLE &&
               !(is_same_leader && version <= last->attempt)) {
        checkpoint_participant_give_up(
                c, now_us, 0, "node %" PRIu64 " has started another checkpoint", from);
        begin_laminar_attempt(c, now_us, peer, version, announcement);
    }
}

/* --- entry points --- */

static void receive_announcement(struct checkpoint *c, uint64_t now_us, uint64_t from,
        uint64_t version, const struct control_announcement *announcement)
{
    if (!announcement->is_weft) {
        receive_laminar(c, now_us, from, version, announcement);
    } else if (announcement->phase == CHECKPOINT_PREPARE) {
        receive_prepare(c, now_us, from, version, announcement);
    } else {
        if (announcement->phase == CHECKPOINT_COMMIT && from == announcement->leader) {
            checkpoint_raise_watermark(c, &announcement->min_watermark);
        }
        receive_outcome(c, now_us, from, announcement);
    }
}

void checkpoint_on_announcement(struct checkpoint *c, uint64_t now_us, uint64_t from,
        uint64_t version, const struct control_announcement *announcement)
{
    bool may_raise_partly = announcement->phase == CHECKPOINT_PREPARE && from == c->leader;

    if (checkpoint_note_epoch(c, announcement->epoch, from, may_raise_partly) &&
            from != c->options.id) {
        receive_announcement(c, now_us, from, version, announcement);
    }
    checkpoint_tick(c, now_us);
}

/* Returns whether a LaminarDB ack, which names no leader, is for our attempt. The version shows
 * that the ack was written after our attempt began. */
static bool is_laminar_ack_for_us(const struct checkpoint *c, const struct checkpoint_peer *peer,
        uint64_t version, const struct control_ack *ack)
{
    assert(!ack->is_weft && c->lead.state == LEADER_WAITING);
    return ack->epoch == c->lead.attempt.epoch && !peer->facts.speaks_weft &&
           version > peer->ack_version;
}

static bool is_about_our_attempt(const struct checkpoint *c, const struct checkpoint_peer *peer,
        uint64_t version, const struct control_ack *ack)
{
    const struct control_announcement *ours = &c->lead.attempt;

    if (c->lead.state != LEADER_WAITING || !checkpoint_attempt_has(ours, peer->facts.id)) {
        return false;
    }
    if (!ack->is_weft) {
        return is_laminar_ack_for_us(c, peer, version, ack);
    }
    return ack->leader == c->options.id && ack->epoch == ours->epoch &&
           ack->attempt == ours->attempt && ack->checkpoint_id == ours->checkpoint_id;
}

void checkpoint_on_ack(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_ack *ack)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, from);
    const struct control_announcement *ours = &c->lead.attempt;
    bool is_member = checkpoint_attempt_has(ours, from);

    if (checkpoint_note_epoch(c, ack->epoch, from, is_member) && peer != NULL) {
        if (is_about_our_attempt(c, peer, version, ack)) {
            checkpoint_leader_on_reply(c, now_us, from, ack);
        } else if (!ack->is_weft && ack->ok && ack->epoch == ours->epoch) {
            /* A suspended LaminarDB member that acks our epoch has recovered. */
            checkpoint_suspension_readmit(c, peer);
        }
        peer->ack_version = MAX(peer->ack_version, version);
    }
    checkpoint_tick(c, now_us);
}

void checkpoint_on_request(
        struct checkpoint *c, uint64_t now_us, uint64_t from, const struct control_request *request)
{
    const struct control_request well = {.why = CONTROL_WHY_WELL};
    struct checkpoint_peer *peer = checkpoint_peers_find(c, from);

    if (peer == NULL) {
        checkpoint_tick(c, now_us);
        return;
    }
    switch (request->why) {
    case CONTROL_WHY_BARRIER:
    case CONTROL_WHY_DRAIN:
        checkpoint_requests_on_member(c, peer, request);
        break;
    case CONTROL_WHY_OUTCOME:
        checkpoint_inquiry_answer(c, from, request);
        break;
    case CONTROL_WHY_PROBE:
        if (checkpoint_takes_part(c) && !c->is_fenced) {
            checkpoint_send_request(c, from, &well);
        }
        break;
    case CONTROL_WHY_WELL:
        checkpoint_suspension_readmit(c, peer);
        break;
    case CONTROL_WHY_AWAKE:
        checkpoint_pause_on_question(c, now_us, peer, request);
        break;
    case CONTROL_WHY_ALIVE:
    case CONTROL_WHY_DECLARED_DEAD:
        checkpoint_pause_on_answer(c, now_us, request);
        break;
    }
    checkpoint_tick(c, now_us);
}
