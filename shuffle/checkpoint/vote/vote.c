#include "shuffle/checkpoint/vote/vote.h"

#include "base/array.h"
#include "base/macros.h"
#include "shuffle/checkpoint/leader/leader.h"
#include "shuffle/checkpoint/participant/participant.h"
#include "shuffle/checkpoint/vote/reservation.h"

/* Records the attempt as the highest that this node has acked. Attempts of Weft leaders must be
 * acked in ascending order. LaminarDB leaders are exempt, because they reuse epochs. */
static void note_highest_acked(struct checkpoint *c)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    bool is_above = checkpoint_attempt_is_above(attempt, &c->highest_acked);

    assert(is_above || !attempt->is_weft);
    if (is_above) {
        c->highest_acked = (struct control_announcement){
                .leader = attempt->leader,
                .generation = attempt->generation,
                .epoch = attempt->epoch,
                .attempt = attempt->attempt,
        };
    }
}

/* Lists this node's sinks of the stages to rotate. A draining node lists none, so that its stages
 * move away. */
static size_t list_sinks(
        const struct checkpoint *c, struct shuffle_member_sink sinks[static CHECKPOINT_STAGES_MAX])
{
    const struct control_announcement *attempt = &c->participant.attempt;
    size_t count = 0;

    if (c->draining || c->drain.state != CHECKPOINT_DRAIN_NONE) {
        return 0;
    }
    for (size_t i = 0; i < c->sinks.count; i++) {
        if (array_has_bytes(attempt->rotate, attempt->rotate_count, c->sinks.items[i].stage)) {
            sinks[count++] = c->sinks.items[i];
        }
    }
    return count;
}

/* If this node leads, the reply may end the attempt at once, so callers must do nothing
 * afterwards. */
static void send_reply(struct checkpoint *c, uint64_t now_us, struct control_ack ack)
{
    if (c->participant.attempt.leader == c->options.id) {
        ack.is_weft = true;
        checkpoint_leader_on_reply(c, now_us, c->options.id, &ack);
    } else {
        checkpoint_participant_send_ack(c, ack);
    }
}

static void reject_attempt(struct checkpoint *c, uint64_t now_us, const char *error,
        const uint64_t *missing, size_t missing_count)
{
    struct checkpoint_participant *p = &c->participant;

    assert(p->state == PARTICIPANT_CUTTING || p->state == PARTICIPANT_READY);
    p->state = PARTICIPANT_REFUSED;
    p->needs_blockers = false;
    send_reply(c, now_us,
            (struct control_ack){.has_error = true,
                    .error = bytes_text(error),
                    .missing = missing,
                    .missing_count = missing_count});
}

/* Rejects the attempt so that no member is suspended for it. The leader blames the sender of an
 * empty list of missing nodes, but ignores an id that the attempt does not list. */
static void reject_without_blame(struct checkpoint *c, uint64_t now_us, const char *error)
{
    uint64_t unlisted = UINT64_MAX;

    while (checkpoint_attempt_has(&c->participant.attempt, unlisted)) {
        unlisted--;
    }
    reject_attempt(c, now_us, error, &unlisted, 1);
}

static void refuse_unreserved(struct checkpoint *c, uint64_t now_us)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    checkpoint_reservation_explain(c, c->participant.attempt.epoch, error);
    reject_attempt(c, now_us, error, NULL, 0);
}

void checkpoint_vote_cast(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_participant *p = &c->participant;
    struct shuffle_member_sink sinks[CHECKPOINT_STAGES_MAX];

    if (p->state != PARTICIPANT_READY || c->is_fenced) {
        return;
    }
    if (!p->attempt.is_weft || checkpoint_reservation_covers(c, p->attempt.epoch)) {
        p->state = PARTICIPANT_ACKED;
        note_highest_acked(c);
        checkpoint_entry_record_step(checkpoint_participant_entry(c), CHECKPOINT_ACKED, now_us);
        send_reply(c, now_us,
                (struct control_ack){
                        .ok = true, .sinks = sinks, .sinks_count = list_sinks(c, sinks)});
    } else if (c->reservation.error[0] != '\0') {
        refuse_unreserved(c, now_us);
    }
}

/* --- the cut --- */

static void cut_failed(struct checkpoint *c, uint64_t now_us, uint64_t peer, const char *text)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    checkpoint_reason_add(error, "node %" PRIu64 " could not complete the checkpoint: %s",
            c->options.id, text == NULL ? "its records could not be aligned" : text);
    if (peer != 0 && !checkpoint_attempt_has(&c->participant.attempt, peer) &&
            c->unlisted.since_us == 0) {
        c->unlisted.since_us = now_us;
        c->unlisted.peer = peer;
    }
    reject_attempt(c, now_us, error, &peer, peer == 0 ? 0 : 1);
}

void checkpoint_vote_on_cut(struct checkpoint *c, uint64_t now_us, uint64_t cut_id,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes)
{
    struct checkpoint_participant *p = &c->participant;
    struct checkpoint_entry *entry;

    if (!checkpoint_is_running(c) || p->state == PARTICIPANT_WATCHING || p->cut_id != cut_id) {
        return;
    }
    entry = checkpoint_participant_entry(c);
    entry->parked_bytes = MAX(entry->parked_bytes, parked_bytes);
    switch (event) {
    case SHUFFLE_CUT_MARKED:
        c->unlisted.since_us = 0;
        checkpoint_entry_record_step(entry, CHECKPOINT_MARKED, now_us);
        break;
    case SHUFFLE_CUT_ALIGNED:
        checkpoint_entry_record_step(entry, CHECKPOINT_ALIGNED, now_us);
        break;
    case SHUFFLE_CUT_WRITTEN:
        checkpoint_entry_record_step(entry, CHECKPOINT_WRITTEN, now_us);
        if (p->state == PARTICIPANT_CUTTING) {
            p->state = PARTICIPANT_READY;
            p->needs_blockers = false;
            checkpoint_vote_cast(c, now_us);
        }
        break;
    case SHUFFLE_CUT_FAILED:
        if (p->state == PARTICIPANT_CUTTING) {
            cut_failed(c, now_us, peer, text);
        }
        break;
    }
}

void checkpoint_vote_on_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    if (!c->participant.needs_blockers) {
        return;
    }
    checkpoint_reason_add(error, "node %" PRIu64 " did not finish in time%s%s", c->options.id,
            blockers->text[0] == '\0' ? "" : ": ", blockers->text);
    if (blockers->is_network_slow) {
        reject_without_blame(c, now_us, error);
    } else {
        reject_attempt(c, now_us, error, blockers->nodes, blockers->nodes_count);
    }
}

/* --- deadlines --- */

/* Returns whether the deadline of the cut applies. It does only while this node is waiting for the
 * cut or for its disk. */
static bool has_deadline(const struct checkpoint *c)
{
    const struct checkpoint_participant *p = &c->participant;

    return !c->is_fenced && !p->needs_blockers &&
           (p->state == PARTICIPANT_CUTTING || p->state == PARTICIPANT_READY);
}

void checkpoint_vote_tick(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_participant *p = &c->participant;

    if (now_us < checkpoint_vote_due(c)) {
        return;
    }
    if (now_us >= p->end_us) {
        checkpoint_participant_give_up(c, now_us, p->attempt.leader,
                "the leader, node %" PRIu64 ", has not announced the outcome", p->attempt.leader);
    } else if (p->state == PARTICIPANT_READY) {
        refuse_unreserved(c, now_us);
    } else {
        p->needs_blockers = true;
    }
}

uint64_t checkpoint_vote_due(const struct checkpoint *c)
{
    const struct checkpoint_participant *p = &c->participant;

    if (!checkpoint_is_running(c)) {
        return UINT64_MAX;
    }
    return has_deadline(c) && p->deadline_us < p->end_us ? p->deadline_us : p->end_us;
}
