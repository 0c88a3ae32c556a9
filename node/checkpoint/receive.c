/* Handles the announcements of other leaders: Prepare, Commit and Abort.
 *
 * For a Prepare, this file decides whether the node joins the attempt, refuses it or ignores it;
 * participant.c then runs the attempt. A Commit or Abort is checked and recorded in the history. A
 * node that has missed an outcome requests it from all other nodes, and any node that knows the
 * outcome answers. */
#include "node/checkpoint/internal.h"

enum {
    /* The number of older unknown outcomes that are requested in each round. */
    OLDER_OUTCOMES_PER_ROUND = 3,
};

static enum shuffle_outcome_code outcome_code(const struct control_announcement *outcome)
{
    return outcome->phase == CHECKPOINT_COMMIT ? SHUFFLE_OUTCOME_COMMITTED
                                               : SHUFFLE_OUTCOME_ABORTED;
}

/* --- outcomes from other nodes --- */

/* Records the outcome of an attempt in which this node took no part. */
static void add_outcome(struct checkpoint *c, const struct control_announcement *outcome)
{
    struct checkpoint_entry *entry = checkpoint_history_add(&c->history, false);

    entry->leader = outcome->leader;
    entry->generation = outcome->generation;
    entry->epoch = outcome->epoch;
    entry->is_running = false;
    entry->outcome = outcome_code(outcome);
    checkpoint_reason_copy(entry->reason, outcome->reason);
}

void checkpoint_outcome_apply(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_announcement *outcome)
{
    enum shuffle_outcome_code code = outcome_code(outcome);
    struct checkpoint_entry *entry = checkpoint_history_find(
            &c->history, outcome->leader, outcome->generation, outcome->epoch, 0);

    if (entry == NULL) {
        add_outcome(c, outcome);
    } else if (entry->is_running) {
        checkpoint_participant_end(c, now_us, code, outcome);
    } else if (entry->outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        checkpoint_participant_end_late(c, now_us, entry, entry->checkpoint_id, code, outcome);
    } else if (entry->outcome != code) {
        c->contradictions++;
        checkpoint_log(c, true,
                "ignored a message from node %" PRIu64 ": it reports that epoch %" PRIu64
                " of leader %" PRIu64 " was %s, but it was %s",
                from, outcome->epoch, outcome->leader, shuffle_outcome_name(code),
                shuffle_outcome_name(entry->outcome));
    } else if (from == outcome->leader && outcome->reason.size > 0) {
        /* The leader's reason replaces the one that this node has recorded itself. */
        checkpoint_entry_set_reason(entry, outcome);
    }
}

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
        checkpoint_outcome_apply(c, now_us, from, outcome);
    }
}

/* --- requests for outcomes --- */

/* Returns whether this node should request the attempt's outcome. Attempts of LaminarDB leaders are
 * never requested, because those leaders reuse epochs and an answer could be about another
 * attempt. */
static bool is_unknown(const struct checkpoint_entry *entry)
{
    return !entry->is_running && !entry->is_laminar && entry->outcome == SHUFFLE_OUTCOME_UNKNOWN;
}

bool checkpoint_has_unknown_outcome(const struct checkpoint *c)
{
    for (size_t i = 0; i < c->history.used; i++) {
        if (is_unknown(&c->history.entries[i])) {
            return true;
        }
    }
    return false;
}

/* Each call requests the latest unknown outcome and a few older outcomes. The older outcomes are
 * selected in round-robin order, so that all of them are eventually requested. */
void checkpoint_request_unknown_outcomes(struct checkpoint *c, uint64_t now_us)
{
    size_t unknown_count = 0;

    for (size_t age = 0; age < c->history.count; age++) {
        const struct checkpoint_entry *entry = checkpoint_history_at(&c->history, age);

        if (!is_unknown(entry)) {
            continue;
        }
        if (unknown_count == 0 ||
                (unknown_count > c->inquiry.offset &&
                        unknown_count <= c->inquiry.offset + OLDER_OUTCOMES_PER_ROUND)) {
            checkpoint_send_all(c, &(struct control_request){.why = CONTROL_WHY_OUTCOME,
                                           .leader = entry->leader,
                                           .generation = entry->generation,
                                           .epoch = entry->epoch});
        }
        unknown_count++;
    }
    c->inquiry.offset += OLDER_OUTCOMES_PER_ROUND;
    if (c->inquiry.offset + 1 >= unknown_count) {
        c->inquiry.offset = 0;
    }
    c->inquiry.due_us = now_us + checkpoint_us(CHECKPOINT_PROBE_MS);
}

/* Applies the "presumed abort" rule of two-phase commit. A *generation* is one run of a node.
 * Earlier generations of this node stored each Commit before they announced it, so an attempt of
 * theirs that is not on the disk was aborted. The rule holds only if that generation used this
 * disk, and if the attempt is too recent to have been dropped from a full history. */
static bool is_presumed_aborted(const struct checkpoint *c, const struct control_request *request)
{
    if (!c->options.has_disk || c->store.is_running || request->leader != c->options.id ||
            request->generation < c->options.first_generation ||
            request->generation >= c->options.generation) {
        return false;
    }
    for (size_t i = 0; i < c->history.used; i++) {
        const struct checkpoint_entry *entry = &c->history.entries[i];

        if (entry->leader == c->options.id && !entry->is_running && entry->epoch < request->epoch) {
            return true;
        }
    }
    return c->history.used < CHECKPOINT_HISTORY_MAX;
}

static bool record_answers_request(
        const struct checkpoint_record *record, const struct control_request *request)
{
    return record->text != NULL && record->leader == request->leader &&
           record->generation == request->generation && record->epoch == request->epoch;
}

/* The original record is sent if this node still has it, because only the original contains the
 * placements. Otherwise the answer is rebuilt from the history, or is a presumed abort. */
void checkpoint_answer_outcome_request(
        struct checkpoint *c, uint64_t from, const struct control_request *request)
{
    const struct checkpoint_entry *entry = checkpoint_history_find(
            &c->history, request->leader, request->generation, request->epoch, 0);
    const struct checkpoint_record *const kept[] = {&c->lead.outcome, &c->placement};
    bool is_decided = checkpoint_entry_is_decided(entry);
    struct control_announcement outcome = {
            .epoch = request->epoch,
            .checkpoint_id =
                    checkpoint_attempt_id(request->leader, request->generation, request->epoch),
            .phase = CHECKPOINT_ABORT,
            .reason = bytes_text("its leader restarted before committing it"),
            .is_weft = true,
            .leader = request->leader,
            .generation = request->generation,
            .attempt = 1,
    };

    if (!is_decided && !is_presumed_aborted(c, request)) {
        return;
    }
    for (size_t i = 0; i < 2; i++) {
        if (record_answers_request(kept[i], request)) {
            checkpoint_send(c, from, SHUFFLE_CONTROL_ANNOUNCEMENT, kept[i]->text);
            return;
        }
    }
    if (is_decided) {
        outcome.phase =
                entry->outcome == SHUFFLE_OUTCOME_COMMITTED ? CHECKPOINT_COMMIT : CHECKPOINT_ABORT;
        outcome.reason = bytes_text(entry->reason);
    }
    checkpoint_encode_announcement(c, &outcome);
    checkpoint_send(c, from, SHUFFLE_CONTROL_ANNOUNCEMENT, c->text);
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
    if (prepare->epoch > highest_acked->epoch ||
            (prepare->epoch == highest_acked->epoch && prepare->attempt > highest_acked->attempt &&
                    prepare->leader == highest_acked->leader &&
                    prepare->generation == highest_acked->generation)) {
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
    for (size_t i = 0; i < prepare->asked_count; i++) {
        if (prepare->asked[i].node == c->options.id) {
            return prepare->asked[i].token;
        }
    }
    return 0;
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
    const struct checkpoint_peer *peer = checkpoint_find_peer(c, from);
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

void checkpoint_receive(struct checkpoint *c, uint64_t now_us, uint64_t from, uint64_t version,
        const struct control_announcement *announcement)
{
    if (!announcement->is_weft) {
        checkpoint_laminar_announced(c, now_us, from, version, announcement);
    } else if (announcement->phase == CHECKPOINT_PREPARE) {
        receive_prepare(c, now_us, from, version, announcement);
    } else {
        if (announcement->phase == CHECKPOINT_COMMIT && from == announcement->leader) {
            checkpoint_raise_watermark(c, &announcement->min_watermark);
        }
        receive_outcome(c, now_us, from, announcement);
    }
}
