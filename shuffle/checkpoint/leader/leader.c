#include "shuffle/checkpoint/leader/leader.h"

#include <stdarg.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/writer.h"
#include "base/xmalloc.h"
#include "shuffle/checkpoint/leader/suspension.h"
#include "shuffle/checkpoint/participant/participant.h"
#include "shuffle/checkpoint/participant/requests.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"

enum {
    /* The time that an automatic attempt allows after `left_ms` for refusals to arrive. */
    ANSWER_MS = 500,
};

/* --- Prepare --- */

/* The lists of a Prepare. */
struct draft {
    /* Three lists in one allocation: members, their generations, and suspended members. */
    uint64_t *ids;
    struct control_asked *asked;
    struct checkpoint_stages rotate;
};

static void list_stages(const struct checkpoint *c, struct checkpoint_stages *rotate)
{
    rotate->count = 0;
    if (checkpoint_drain_is_wanted(c)) {
        checkpoint_stages_add(rotate, c->drain.stages.list, c->drain.stages.count);
    }
    checkpoint_stages_add(rotate, c->leaving.list, c->leaving.count);
    checkpoint_stages_add(rotate, c->rotate.list, c->rotate.count);
}

static struct control_announcement draft_prepare(
        const struct checkpoint *c, struct draft *d, bool is_automatic)
{
    size_t max = c->peers_count + 1;
    uint64_t *ids = xcalloc(3 * max, sizeof(*ids));
    uint64_t *excluded = ids + 2 * max;
    uint64_t align_ms = c->options.align_timeout_ms;
    struct control_announcement prepare = {
            .epoch = c->epoch + 1,
            .checkpoint_id =
                    checkpoint_attempt_id(c->options.id, c->options.generation, c->epoch + 1),
            .phase = CHECKPOINT_PREPARE,
            .is_weft = true,
            .leader = c->options.id,
            .generation = c->options.generation,
            .attempt = c->attempts + 1,
            .left_ms = align_ms - (align_ms < 4000 ? align_ms / 8 : 500),
            .members = ids,
            .generations = ids + max,
            .left_out = excluded,
    };

    if (is_automatic) {
        prepare.left_ms = checkpoint_rotation_left_ms(c, prepare.left_ms);
    }
    prepare.members_count = checkpoint_peers_list(c, checkpoint_peers_is_eligible, ids, ids + max);
    d->ids = ids;
    d->asked = xcalloc(max, sizeof(*d->asked));
    for (size_t i = 0; i < c->peers_count; i++) {
        const struct checkpoint_peer *peer = &c->peers[i];

        if (peer->is_suspended) {
            excluded[prepare.left_out_count++] = peer->facts.id;
        }
        if (peer->has_requested) {
            d->asked[prepare.asked_count++] =
                    (struct control_asked){.node = peer->facts.id, .token = peer->token};
        }
    }
    list_stages(c, &d->rotate);
    prepare.asked = d->asked;
    prepare.rotate = d->rotate.list;
    prepare.rotate_count = d->rotate.count;
    return prepare;
}

/* Encodes the Prepare into `c->text`. Returns false, with a reason, if no attempt can begin. */
static bool write_prepare(struct checkpoint *c, const struct control_announcement *prepare,
        char reason[static CHECKPOINT_REASON_BYTES])
{
    if (c->epoch == UINT64_MAX) {
        checkpoint_reason_add(reason,
                "epoch numbers are exhausted: %" PRIu64 " is the highest, and node %" PRIu64
                " has used it",
                c->epoch, c->epoch_from == 0 ? c->options.id : c->epoch_from);
    } else if (!checkpoint_peers_is_minority(c, reason) &&
               control_write_announcement(prepare, c->text, CHECKPOINT_TEXT_BYTES) != 0) {
        checkpoint_reason_add(reason,
                "%zu members and %zu stages exceed the %d KiB limit of a checkpoint announcement",
                prepare->members_count, prepare->rotate_count, CHECKPOINT_TEXT_BYTES / 1024);
    }
    return reason[0] == '\0';
}

static void start_attempt(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare)
{
    struct checkpoint_lead *lead = &c->lead;
    size_t members = prepare->members_count;

    assert(lead->state == LEADER_IDLE);
    checkpoint_attempt_copy(&lead->attempt, prepare);
    free(lead->replies);
    free(lead->sinks);
    lead->replies = xcalloc(members, 1);
    lead->sinks = xcalloc(members * prepare->rotate_count, sizeof(uint64_t));
    lead->state = LEADER_WAITING;
    lead->acks = 0;
    lead->replied = 0;
    lead->collect_refusals_us = now_us + checkpoint_us(prepare->left_ms);
    lead->deadline_us = now_us + checkpoint_us(c->options.align_timeout_ms);
    if (lead->is_automatic) {
        lead->deadline_us =
                MIN(lead->deadline_us, lead->collect_refusals_us + checkpoint_us(ANSWER_MS));
    }
    lead->watermark = (struct control_watermark){.is_set = false};
    lead->reason[0] = '\0';
    lead->failed_count = 0;
    lead->is_drain = checkpoint_drain_is_wanted(c);
}

/* The latest outcome may be an Abort, which does not contain the placements of an earlier Commit.
 * That Commit is therefore resent first. */
static void resend_outcomes(struct checkpoint *c, uint64_t peer)
{
    const struct checkpoint_record *outcome = &c->lead.outcome;

    if (c->placement.text != NULL && c->placement.leader == c->options.id &&
            c->placement.epoch != outcome->epoch) {
        checkpoint_send(c, peer, SHUFFLE_CONTROL_ANNOUNCEMENT, c->placement.text);
    }
    if (outcome->text != NULL) {
        checkpoint_send(c, peer, SHUFFLE_CONTROL_ANNOUNCEMENT, outcome->text);
    }
}

/* Marks all requests as served by the new attempt. A disconnected member gets the Prepare over its
 * next connection, so the previous outcome is queued before it. */
static void update_peers(struct checkpoint *c)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        struct checkpoint_peer *peer = &c->peers[i];

        if (peer->has_requested) {
            peer->has_requested = false;
            peer->served_epoch = c->lead.attempt.epoch;
        }
        if (peer->checkpoints_to_skip > 0) {
            peer->checkpoints_to_skip--;
        }
        if (peer->is_disconnected && checkpoint_peers_is_eligible(peer) &&
                peer->facts.speaks_weft) {
            resend_outcomes(c, peer->facts.id);
        }
    }
    c->leaving.count = 0;
}

void checkpoint_leader_begin(struct checkpoint *c, uint64_t now_us)
{
    bool is_automatic = !checkpoint_is_wanted(c, now_us);
    char reason[CHECKPOINT_REASON_BYTES] = "";
    struct control_announcement prepare;
    struct draft draft;

    checkpoint_suspension_probe(c, now_us);
    prepare = draft_prepare(c, &draft, is_automatic);
    if (write_prepare(c, &prepare, reason)) {
        c->attempts++;
        c->requests.has_logged_refusal = false;
        c->epoch = prepare.epoch;
        c->epoch_from = 0;
        c->lead.is_automatic = is_automatic;
        c->lead.previous_begun_us = c->begun_us;
        c->rotation.begun_us = now_us;
        start_attempt(c, now_us, &prepare);
        checkpoint_copy_text(&c->lead.prepare_text, c->text);
        update_peers(c);
        checkpoint_announce(c);
        checkpoint_participant_begin(c, now_us, &prepare);
        checkpoint_requests_bind(c, now_us, c->requests.token, true);
    } else if (is_automatic) {
        checkpoint_rotation_ended(c, now_us, false);
    } else {
        c->begun_us = now_us;
        checkpoint_requests_refuse(c, reason);
    }
    free(draft.ids);
    free(draft.asked);
}

void checkpoint_leader_resend(struct checkpoint *c, const struct checkpoint_peer *peer)
{
    const struct checkpoint_lead *lead = &c->lead;
    uint64_t id = peer->facts.id;

    resend_outcomes(c, id);
    if (lead->state != LEADER_IDLE &&
            checkpoint_attempt_lists(&lead->attempt, id, peer->facts.generation)) {
        checkpoint_send(c, id, SHUFFLE_CONTROL_ANNOUNCEMENT, lead->prepare_text);
    }
}

/* --- new placements of stages, from the sinks in the acks --- */

/* Notes which sinks the member at index `at` has of the stages that get a new placement. */
static void note_sinks(struct checkpoint_lead *lead, size_t at, const struct control_ack *ack)
{
    size_t stages = lead->attempt.rotate_count;

    for (size_t i = 0; i < ack->sinks_count; i++) {
        for (size_t stage = 0; stage < stages; stage++) {
            if (bytes_equal(lead->attempt.rotate[stage], ack->sinks[i].stage)) {
                lead->sinks[at * stages + stage] = ack->sinks[i].number;
            }
        }
    }
}

/* Appends the stage's sinks, in the order of the members. */
static struct bytes put_sinks(struct writer *w, const struct checkpoint_lead *lead, size_t stage)
{
    const struct control_announcement *attempt = &lead->attempt;
    size_t before = w->size;

    for (size_t i = 0; i < attempt->members_count; i++) {
        uint64_t number = lead->sinks[i * attempt->rotate_count + stage];

        if (number != 0 && w->size - before < SHUFFLE_SINKS_MAX * SHUFFLE_SINK_BYTES) {
            shuffle_wire_put_sink(w, &(struct shuffle_sink_id){.node = attempt->members[i],
                                             .generation = attempt->generations[i],
                                             .number = number});
        }
    }
    return bytes_of(w->data + before, w->size - before);
}

/* --- outcome --- */

static void announce_outcome(struct checkpoint *c, const struct control_announcement *record)
{
    checkpoint_encode_announcement(c, record);
    checkpoint_keep_record(&c->lead.outcome, c->text, record);
    checkpoint_announce(c);
}

/* Builds the Commit of the attempt, whose placements the caller frees with free_placements. Stages
 * without a sink, and the last stages if not all fit into the record, keep their placements. */
static struct control_announcement commit_record(struct checkpoint *c)
{
    struct control_announcement record = c->lead.attempt;
    size_t list = record.rotate_count * sizeof(struct shuffle_cut_placement);
    size_t packed = record.rotate_count * record.members_count * SHUFFLE_SINK_BYTES;
    uint8_t *memory = xcalloc(list + packed, 1);
    struct shuffle_cut_placement *placements = (void *)memory;
    struct writer w = writer_of(memory + list, packed);

    record.phase = CHECKPOINT_COMMIT;
    record.min_watermark = c->lead.watermark;
    record.placements = placements;
    for (size_t stage = 0; stage < record.rotate_count; stage++) {
        struct bytes sinks = put_sinks(&w, &c->lead, stage);

        if (sinks.size > 0) {
            placements[record.placements_count++] =
                    (struct shuffle_cut_placement){.stage = record.rotate[stage],
                            .sinks = {.epoch = record.epoch, .packed = sinks}};
        }
    }
    assert(!w.failed);
    while (control_write_announcement(&record, c->text, CHECKPOINT_TEXT_BYTES) != 0) {
        assert(record.placements_count > 0);
        record.placements_count--;
    }
    return record;
}

static void free_placements(const struct control_announcement *record)
{
    free((void *)(uintptr_t)record->placements);
}

static void commit(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_lead *lead = &c->lead;
    struct control_announcement record = commit_record(c);

    lead->state = LEADER_IDLE;
    announce_outcome(c, &record);
    checkpoint_raise_watermark(c, &lead->watermark);
    for (size_t i = 0; i < lead->attempt.members_count; i++) {
        checkpoint_suspension_reset_failures(c, lead->attempt.members[i]);
    }
    checkpoint_participant_end(c, now_us, SHUFFLE_OUTCOME_COMMITTED, &record);
    checkpoint_rotation_ended(c, now_us, true);
    if (c->lead.aborts_in_a_row > 1) {
        checkpoint_log(c, false, "checkpoints are succeeding again after %u were aborted",
                c->lead.aborts_in_a_row);
    }
    c->lead.aborts_in_a_row = 0;
    if (lead->is_drain && !checkpoint_drain_next_batch(c, &record)) {
        checkpoint_drain_ended(c, true);
    }
    free_placements(&record);
}

/* The rule of two-phase commit: an attempt commits only if all its members have acked, and the
 * decision is stored before any other node hears of it. */
static void decide_commit(struct checkpoint *c, uint64_t now_us)
{
    const struct control_announcement *attempt = &c->lead.attempt;

    assert(c->lead.state == LEADER_WAITING);
    checkpoint_entry_record_step(checkpoint_entry_of(c, attempt), CHECKPOINT_DECIDED, now_us);
    if (!c->options.has_disk) {
        commit(c, now_us);
        return;
    }
    c->lead.state = LEADER_STORING;
    c->store.is_running = true;
    c->store.begun_us = now_us;
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_STORE_DECISION,
                               .decision = {.leader = attempt->leader,
                                       .generation = attempt->generation,
                                       .epoch = attempt->epoch,
                                       .is_committed = true}});
}

/* --- abort --- */

/* Returns whether the abort counts as a failure of the member. A refusal soon after its previous
 * failure does not, because the cause may be temporary. */
static bool is_failure(const struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    const struct control_announcement *attempt = &c->lead.attempt;
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, id);
    size_t at = checkpoint_attempt_find(attempt, id);

    if (peer == NULL || !peer->facts.live ||
            !checkpoint_attempt_lists(attempt, id, peer->facts.generation)) {
        return false;
    }
    return c->lead.replies[at] != REPLY_REFUSAL || peer->failures == 0 ||
           now_us - peer->failed_us >= checkpoint_us(c->options.align_timeout_ms) / 2;
}

/* Returns whether the member missed the deadline or could not be reached, so that an answer to a
 * probe would prove its recovery. If other members merely reported its barrier as missing, it may
 * not have had time to reply. */
static bool has_timed_out(const struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    const struct checkpoint_lead *lead = &c->lead;
    size_t at = checkpoint_attempt_find(&lead->attempt, id);

    return checkpoint_peers_find(c, id)->facts.speaks_weft && lead->replies[at] == REPLY_NONE &&
           (now_us >= lead->deadline_us ||
                   !array_has_u64(lead->failed_members, lead->failed_count, id));
}

/* Resets the failure count of the members that acked, and increments it for live members that
 * caused the abort. Resulting suspensions are added to the reason, because streams to those members
 * keep running until the next attempt. */
static void count_failures(struct checkpoint *c, uint64_t now_us, const uint64_t *failed,
        size_t failed_count, char reason[static CHECKPOINT_REASON_BYTES])
{
    const struct control_announcement *attempt = &c->lead.attempt;

    for (size_t i = 0; i < attempt->members_count; i++) {
        if (c->lead.replies[i] == REPLY_ACK &&
                !array_has_u64(failed, failed_count, attempt->members[i])) {
            checkpoint_suspension_reset_failures(c, attempt->members[i]);
        }
    }
    for (size_t i = 0; i < failed_count; i++) {
        uint64_t id = failed[i];

        if (is_failure(c, now_us, id) && checkpoint_suspension_count_failure(c, now_us, id,
                                                 attempt->epoch, has_timed_out(c, now_us, id))) {
            checkpoint_reason_add(reason,
                    "%sthe next checkpoint excludes node %" PRIu64
                    ", and sources with unconfirmed records for it will fail",
                    has_timed_out(c, now_us, id) ? "unless it responds first, " : "", id);
        }
    }
}

void checkpoint_leader_abort(struct checkpoint *c, uint64_t now_us, const uint64_t *failed,
        size_t failed_count, const char *format, ...)
{
    struct checkpoint_lead *lead = &c->lead;
    struct control_announcement record = lead->attempt;
    char reason[CHECKPOINT_REASON_BYTES] = "";
    va_list args;

    assert(lead->state != LEADER_IDLE);
    failed_count = MIN(failed_count, CHECKPOINT_NAMED_MAX);
    va_start(args, format);
    checkpoint_reason_add_list(reason, format, args);
    va_end(args);
    if (!lead->is_automatic) {
        count_failures(c, now_us, failed, failed_count, reason);
    }
    record.phase = CHECKPOINT_ABORT;
    record.reason = bytes_text(reason);
    record.missing = failed;
    record.missing_count = failed_count;
    lead->state = LEADER_IDLE;
    checkpoint_entry_record_step(
            checkpoint_entry_of(c, &lead->attempt), CHECKPOINT_DECIDED, now_us);
    announce_outcome(c, &record);
    checkpoint_log(c, true, "checkpoint of epoch %" PRIu64 " aborted: %s", record.epoch, reason);
    c->lead.aborts_in_a_row++;
    checkpoint_participant_end(c, now_us, SHUFFLE_OUTCOME_ABORTED, &record);
    checkpoint_rotation_ended(c, now_us, false);
    if (lead->is_automatic) {
        c->begun_us = lead->previous_begun_us;
    }
    if (lead->is_drain) {
        checkpoint_drain_ended(c, false);
    }
}

/* --- replies --- */

static void add_failed(struct checkpoint_lead *lead, uint64_t id)
{
    if (!array_has_u64(lead->failed_members, lead->failed_count, id) &&
            lead->failed_count < CHECKPOINT_NAMED_MAX) {
        lead->failed_members[lead->failed_count++] = id;
    }
}

/* A refusal blames the members that its sender was waiting for, or the sender itself if it names
 * none. Unlisted nodes are not blamed, because the next attempt will list them. */
static void note_refusal(struct checkpoint_lead *lead, uint64_t id, const struct control_ack *ack)
{
    char error[CHECKPOINT_REASON_BYTES];

    checkpoint_reason_copy(error, ack->has_error ? ack->error : bytes_text(""));
    if (error[0] != '\0' && ack->is_weft) {
        /* A Weft node's reason already contains its id. */
        checkpoint_reason_add(lead->reason, "%s", error);
    } else {
        checkpoint_reason_add(lead->reason, "node %" PRIu64 " rejected the checkpoint%s%s", id,
                error[0] == '\0' ? "" : ": ", error);
    }
    for (size_t i = 0; i < ack->missing_count; i++) {
        if (checkpoint_attempt_has(&lead->attempt, ack->missing[i])) {
            add_failed(lead, ack->missing[i]);
        }
    }
    if (ack->missing_count == 0) {
        add_failed(lead, id);
    }
}

static void note_ack(struct checkpoint_lead *lead, size_t at, const struct control_ack *ack)
{
    const struct control_watermark *watermark = &ack->local_watermark;

    lead->acks++;
    if (watermark->is_set && (!lead->watermark.is_set || watermark->ms < lead->watermark.ms)) {
        lead->watermark = *watermark;
    }
    note_sinks(lead, at, ack);
}

void checkpoint_leader_on_reply(
        struct checkpoint *c, uint64_t now_us, uint64_t id, const struct control_ack *ack)
{
    struct checkpoint_lead *lead = &c->lead;
    size_t members = lead->attempt.members_count;
    size_t at = checkpoint_attempt_find(&lead->attempt, id);

    assert(lead->state == LEADER_WAITING && at < members);
    if (lead->replies[at] != REPLY_NONE) {
        return;
    }
    lead->replies[at] = ack->ok ? REPLY_ACK : REPLY_REFUSAL;
    lead->replied++;
    checkpoint_entry_of(c, &lead->attempt)->last = id;
    if (ack->ok) {
        note_ack(lead, at, ack);
    } else {
        note_refusal(lead, id, ack);
    }
    if (lead->acks == members) {
        decide_commit(c, now_us);
    } else if (lead->replied == members || (!ack->ok && now_us < lead->collect_refusals_us)) {
        checkpoint_leader_abort(
                c, now_us, lead->failed_members, lead->failed_count, "%s", lead->reason);
    }
}

void checkpoint_leader_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    const struct control_announcement *attempt = &c->lead.attempt;
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, id);
    size_t at = checkpoint_attempt_find(attempt, id);
    const char *change;

    if (c->lead.state != LEADER_WAITING || at == attempt->members_count) {
        return;
    }
    change = checkpoint_peers_describe_loss(c, id, attempt->generations[at]);
    if (change == NULL && !peer->facts.active && !peer->facts.draining) {
        change = "has left";
    }
    if (change != NULL) {
        checkpoint_leader_abort(c, now_us, &id, 1, "node %" PRIu64 " %s", id, change);
    }
}

/* --- deadlines --- */

/* Aborts at the deadline. Only the members that did not reply are blamed, whatever the others
 * reported. A member whose reply may be crossing a full connection is not blamed either. */
static void abort_late(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_lead *lead = &c->lead;
    size_t members = lead->attempt.members_count;
    uint64_t *ids = xcalloc(members, sizeof(*ids));
    size_t count = 0;

    for (size_t i = 0; i < members; i++) {
        uint64_t id = lead->attempt.members[i];

        if (lead->replies[i] != REPLY_NONE) {
            continue;
        }
        if (shuffle_condition_of(&c->options.conditions, id).answers == SHUFFLE_PATH_FULL) {
            checkpoint_reason_add(lead->reason, SHUFFLE_NETWORK_FULL_FORMAT, c->options.id, id);
        } else {
            ids[count++] = id;
        }
    }
    if (count > 0) {
        checkpoint_reason_add_nodes(lead->reason, "no answer from", ids, count);
    }
    checkpoint_leader_abort(c, now_us, ids, count, "%s", lead->reason);
    free(ids);
}

uint64_t checkpoint_leader_due(const struct checkpoint *c)
{
    switch (c->lead.state) {
    case LEADER_IDLE:
        break;
    case LEADER_WAITING:
        return c->lead.deadline_us;
    case LEADER_STORING:
        return c->lead.deadline_us + checkpoint_us(CHECKPOINT_STORE_MS);
    }
    return UINT64_MAX;
}

void checkpoint_leader_tick(struct checkpoint *c, uint64_t now_us)
{
    if (now_us < checkpoint_leader_due(c)) {
        return;
    }
    if (c->lead.state == LEADER_WAITING) {
        abort_late(c, now_us);
        return;
    }
    c->lead.state = LEADER_IDLE;
    checkpoint_participant_give_up(c, now_us, 0,
            "the leader, node %" PRIu64 ", has not stored the decision on its disk yet",
            c->options.id);
    if (c->lead.is_drain) {
        checkpoint_drain_ended(c, false);
    }
}

/* --- the disk --- */

/* Announces the outcome when the write completes after the attempt has ended as unknown. This node
 * has begun no other attempt in the meantime. */
static void end_late(struct checkpoint *c, uint64_t now_us, const char *error)
{
    struct control_announcement record = commit_record(c);

    if (error != NULL) {
        record.phase = CHECKPOINT_ABORT;
        record.min_watermark.is_set = false;
        record.placements_count = 0;
        record.reason = bytes_text("the decision could not be stored on disk");
    }
    announce_outcome(c, &record);
    checkpoint_participant_apply_outcome(c, now_us, record.leader, &record);
    free_placements(&record);
}

void checkpoint_leader_on_stored(struct checkpoint *c, uint64_t now_us, const char *error)
{
    assert(c->store.is_running);
    c->store.is_running = false;
    if (c->lead.state != LEADER_STORING) {
        end_late(c, now_us, error);
    } else if (error == NULL) {
        commit(c, now_us);
    } else {
        /* No other node knows the decision yet, so it can still be changed. */
        checkpoint_leader_abort(c, now_us, &c->options.id, 1,
                "the decision could not be stored on disk: %s", error);
    }
}
