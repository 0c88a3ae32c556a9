/* This node's part in an attempt: the cut, the ack or refusal, and the outcome. */
#include "node/checkpoint/internal.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

enum {
    /* A Prepare can give a member at most this multiple of the member's own `align_timeout`. */
    TIMEOUT_FACTOR_MAX = 8,
};

bool checkpoint_is_running(const struct checkpoint *c)
{
    return c->participant.state != PARTICIPANT_IDLE && c->participant.state != PARTICIPANT_ENDED;
}

static bool is_led_here(const struct checkpoint *c)
{
    return c->participant.attempt.leader == c->options.id;
}

/* Returns the entry of the running attempt. It always exists, because the history never drops a
 * running entry. */
static struct checkpoint_entry *entry_of(struct checkpoint *c)
{
    struct checkpoint_entry *entry = checkpoint_entry_of(c, &c->participant.attempt);

    assert(entry != NULL);
    return entry;
}

static size_t copy_ids(uint64_t to[static CHECKPOINT_NAMED_MAX], const uint64_t *from, size_t count)
{
    size_t named = count < CHECKPOINT_NAMED_MAX ? count : CHECKPOINT_NAMED_MAX;

    if (named > 0) {
        memcpy(to, from, named * sizeof(*to));
    }
    return named;
}

/* --- beginning --- */

static void add_entry(struct checkpoint *c, uint64_t now_us)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    struct checkpoint_entry *entry = checkpoint_history_add(&c->history, true);

    entry->prepared_us = now_us;
    entry->leader = attempt->leader;
    entry->generation = attempt->generation;
    entry->epoch = attempt->epoch;
    entry->attempt = attempt->attempt;
    entry->is_laminar = !attempt->is_weft;
    entry->checkpoint_id = attempt->checkpoint_id;
    entry->members_count = attempt->members_count;
    (void)copy_ids(entry->members, attempt->members, attempt->members_count);
    entry->excluded_count = copy_ids(entry->excluded, attempt->left_out, attempt->left_out_count);
}

static void start_cut(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare)
{
    struct checkpoint_participant *p = &c->participant;
    uint64_t left_max_ms = TIMEOUT_FACTOR_MAX * c->options.align_timeout_ms;
    uint64_t outcome_ms;

    assert(!checkpoint_is_running(c));
    checkpoint_attempt_copy(&p->attempt, prepare);
    p->cut_id = p->attempt.is_weft
                        ? p->attempt.checkpoint_id
                        : checkpoint_attempt_cut_id(p->attempt.leader, p->attempt.generation,
                                  p->attempt.epoch, p->attempt.attempt);
    if (p->attempt.left_ms > left_max_ms) {
        p->attempt.left_ms = left_max_ms;
    }
    outcome_ms = p->attempt.left_ms;
    if (!p->attempt.is_weft && outcome_ms < CHECKPOINT_LAMINAR_MS) {
        outcome_ms = CHECKPOINT_LAMINAR_MS;
    }
    p->deadline_us = now_us + checkpoint_us(p->attempt.left_ms);
    p->end_us = is_led_here(c) ? UINT64_MAX
                               : now_us + checkpoint_us(outcome_ms + CHECKPOINT_OUTCOME_MS);
    p->needs_blockers = false;
    free(p->ack_text);
    p->ack_text = NULL;
    add_entry(c, now_us);
}

static bool is_listed(const struct checkpoint *c, uint64_t peer)
{
    const struct control_announcement *attempt = &c->participant.attempt;

    return checkpoint_attempt_find(attempt, peer) < attempt->members_count;
}

static void update_unlisted(struct checkpoint *c)
{
    const struct checkpoint_peer *peer = checkpoint_find_peer(c, c->unlisted.peer);

    if (is_listed(c, c->unlisted.peer) ||
            (peer != NULL && peer->facts.declared_dead && !peer->facts.live)) {
        c->unlisted.since_us = 0;
    }
}

/* Returns whether the cut requires every peer with a stream to be listed or excluded. The
 * requirement is dropped when a peer stays unlisted for too long, so that it cannot make all
 * attempts fail. */
static bool is_exact(const struct checkpoint *c, uint64_t now_us)
{
    return c->participant.attempt.is_weft &&
           (c->unlisted.since_us == 0 ||
                   now_us - c->unlisted.since_us < checkpoint_us(CHECKPOINT_UNLISTED_MS));
}

static void begin_cut(struct checkpoint *c, uint64_t now_us)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    struct shuffle_cut_member *members = xcalloc(attempt->members_count, sizeof(*members));
    size_t count = 0;

    for (size_t i = 0; i < attempt->members_count; i++) {
        uint64_t id = attempt->members[i];
        const struct checkpoint_peer *peer = checkpoint_find_peer(c, id);

        if (id != c->options.id) {
            members[count++] = (struct shuffle_cut_member){
                    .id = id, .speaks_weft = peer == NULL || peer->facts.speaks_weft};
        }
    }
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_CUT,
                               .order = {.cut_id = c->participant.cut_id,
                                       .announced = attempt->checkpoint_id,
                                       .epoch = attempt->epoch,
                                       .members = members,
                                       .members_count = count,
                                       .excluded = attempt->left_out,
                                       .excluded_count = attempt->left_out_count,
                                       .is_exact = is_exact(c, now_us),
                                       .rotate = attempt->rotate,
                                       .rotate_count = attempt->rotate_count}});
    free(members);
}

void checkpoint_participant_begin(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare)
{
    start_cut(c, now_us, prepare);
    if (!checkpoint_attempt_lists(prepare, c->options.id, c->options.generation)) {
        c->participant.state = PARTICIPANT_WATCHING;
        return;
    }
    c->participant.state = PARTICIPANT_CUTTING;
    c->begun_us = now_us;
    update_unlisted(c);
    begin_cut(c, now_us);
}

/* --- acks and refusals --- */

/* Records the attempt as the highest that this node has acked. Attempts of Weft leaders must be
 * acked in ascending order. LaminarDB leaders are exempt, because they reuse epochs. */
static void note_highest_acked(struct checkpoint *c)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    struct control_announcement *highest_acked = &c->highest_acked;
    bool is_above =
            attempt->epoch > highest_acked->epoch ||
            (attempt->epoch == highest_acked->epoch && attempt->leader == highest_acked->leader &&
                    attempt->generation == highest_acked->generation &&
                    attempt->attempt > highest_acked->attempt);

    assert(is_above || !attempt->is_weft);
    if (is_above) {
        *highest_acked = (struct control_announcement){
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
        for (size_t j = 0; j < attempt->rotate_count; j++) {
            if (bytes_equal(c->sinks.items[i].stage, attempt->rotate[j])) {
                sinks[count++] = c->sinks.items[i];
                break;
            }
        }
    }
    return count;
}

/* Encodes the ack into `c->text` and publishes it. While a LaminarDB server leads, acks to other
 * leaders are not published, because it would mistake them for its own. */
static void publish_ack(struct checkpoint *c, const struct control_ack *ack)
{
    const struct checkpoint_peer *leader = checkpoint_find_peer(c, c->leader);

    checkpoint_encode_ack(c, ack);
    if (!ack->is_weft || leader == NULL || leader->facts.speaks_weft) {
        checkpoint_emit(
                c, (struct checkpoint_action){.type = CHECKPOINT_PUBLISH_ACK, .text = c->text});
    }
}

/* If this node leads, the reply may end the attempt at once, so callers must do nothing
 * afterwards. */
static void send_reply(struct checkpoint *c, uint64_t now_us, struct control_ack ack)
{
    struct checkpoint_participant *p = &c->participant;

    ack.epoch = p->attempt.epoch;
    ack.is_weft = p->attempt.is_weft;
    ack.checkpoint_id = p->attempt.checkpoint_id;
    ack.leader = p->attempt.leader;
    ack.attempt = p->attempt.attempt;
    if (is_led_here(c)) {
        checkpoint_leader_on_reply(c, now_us, c->options.id, &ack);
        return;
    }
    publish_ack(c, &ack);
    checkpoint_copy_text(&p->ack_text, c->text);
    if (p->attempt.is_weft) {
        checkpoint_send(c, p->attempt.leader, SHUFFLE_CONTROL_ACK, p->ack_text);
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

static void refuse_unreserved(struct checkpoint *c, uint64_t now_us)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    checkpoint_reservation_explain(c, c->participant.attempt.epoch, error);
    reject_attempt(c, now_us, error, NULL, 0);
}

void checkpoint_participant_reply(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_participant *p = &c->participant;
    struct shuffle_member_sink sinks[CHECKPOINT_STAGES_MAX];

    if (p->state != PARTICIPANT_READY || c->is_fenced) {
        return;
    }
    if (!p->attempt.is_weft || checkpoint_reservation_covers(c, p->attempt.epoch)) {
        p->state = PARTICIPANT_ACKED;
        note_highest_acked(c);
        checkpoint_entry_record_step(entry_of(c), CHECKPOINT_ACKED, now_us);
        send_reply(c, now_us,
                (struct control_ack){
                        .ok = true, .sinks = sinks, .sinks_count = list_sinks(c, sinks)});
    } else if (c->reservation.error[0] != '\0') {
        refuse_unreserved(c, now_us);
    }
}

void checkpoint_participant_resend(struct checkpoint *c, uint64_t leader)
{
    const struct checkpoint_participant *p = &c->participant;

    if (checkpoint_is_running(c) && p->ack_text != NULL && p->attempt.is_weft &&
            p->attempt.leader == leader) {
        checkpoint_send(c, leader, SHUFFLE_CONTROL_ACK, p->ack_text);
    }
}

/* --- the cut --- */

static void cut_failed(struct checkpoint *c, uint64_t now_us, uint64_t peer, const char *text)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    checkpoint_reason_add(error, "node %" PRIu64 " could not complete the checkpoint: %s",
            c->options.id, text == NULL ? "its records could not be aligned" : text);
    if (peer != 0 && !is_listed(c, peer) && c->unlisted.since_us == 0) {
        c->unlisted.since_us = now_us;
        c->unlisted.peer = peer;
    }
    reject_attempt(c, now_us, error, &peer, peer == 0 ? 0 : 1);
}

static void take_event(struct checkpoint *c, uint64_t now_us, enum shuffle_cut_event event,
        uint64_t peer, const char *text)
{
    struct checkpoint_participant *p = &c->participant;

    switch (event) {
    case SHUFFLE_CUT_MARKED:
        c->unlisted.since_us = 0;
        checkpoint_entry_record_step(entry_of(c), CHECKPOINT_MARKED, now_us);
        break;
    case SHUFFLE_CUT_ALIGNED:
        checkpoint_entry_record_step(entry_of(c), CHECKPOINT_ALIGNED, now_us);
        break;
    case SHUFFLE_CUT_WRITTEN:
        checkpoint_entry_record_step(entry_of(c), CHECKPOINT_WRITTEN, now_us);
        if (p->state == PARTICIPANT_CUTTING) {
            p->state = PARTICIPANT_READY;
            p->needs_blockers = false;
            checkpoint_participant_reply(c, now_us);
        }
        break;
    case SHUFFLE_CUT_FAILED:
        if (p->state == PARTICIPANT_CUTTING) {
            cut_failed(c, now_us, peer, text);
        }
        break;
    }
}

void checkpoint_report_cut(struct checkpoint *c, uint64_t now_us, uint64_t cut_id,
        enum shuffle_cut_event event, uint64_t peer, const char *text, uint64_t parked_bytes)
{
    if (checkpoint_is_running(c) && c->participant.state != PARTICIPANT_WATCHING &&
            c->participant.cut_id == cut_id) {
        struct checkpoint_entry *entry = entry_of(c);

        if (parked_bytes > entry->parked_bytes) {
            entry->parked_bytes = parked_bytes;
        }
        take_event(c, now_us, event, peer, text);
    }
    checkpoint_tick(c, now_us);
}

bool checkpoint_needs_blockers(const struct checkpoint *c)
{
    return c->participant.needs_blockers;
}

void checkpoint_report_blockers(
        struct checkpoint *c, uint64_t now_us, const struct shuffle_cut_blockers *blockers)
{
    char error[CHECKPOINT_REASON_BYTES] = "";

    if (c->participant.needs_blockers) {
        checkpoint_reason_add(error, "node %" PRIu64 " did not finish in time%s%s", c->options.id,
                blockers->text[0] == '\0' ? "" : ": ", blockers->text);
        reject_attempt(c, now_us, error, blockers->nodes, blockers->nodes_count);
    }
    checkpoint_tick(c, now_us);
}

/* --- the end --- */

void checkpoint_entry_set_reason(
        struct checkpoint_entry *entry, const struct control_announcement *announcement)
{
    checkpoint_reason_copy(entry->reason, announcement->reason);
    entry->missing_count =
            copy_ids(entry->missing, announcement->missing, announcement->missing_count);
}

static void end_entry(struct checkpoint_entry *entry, uint64_t now_us,
        enum shuffle_outcome_code code, const struct control_announcement *announcement)
{
    entry->is_running = false;
    entry->outcome = code;
    if (code != SHUFFLE_OUTCOME_UNKNOWN) {
        checkpoint_entry_record_step(entry, CHECKPOINT_KNOWN, now_us);
    }
    checkpoint_entry_set_reason(entry, announcement);
}

static void notify_streams(struct checkpoint *c, uint64_t cut_id,
        const struct checkpoint_entry *entry, const struct control_announcement *announcement)
{
    /* Other nodes may ask for the placements later. */
    if (announcement->placements_count > 0 &&
            control_write_announcement(announcement, c->text, CHECKPOINT_TEXT_BYTES) == 0) {
        checkpoint_keep_record(&c->placement, c->text, announcement);
    }
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_OUTCOME,
                               .outcome = {.cut_id = cut_id,
                                       .epoch = announcement->epoch,
                                       .code = entry->outcome,
                                       .text = entry->reason,
                                       .placements = announcement->placements,
                                       .placements_count = announcement->placements_count}});
}

void checkpoint_participant_end(struct checkpoint *c, uint64_t now_us,
        enum shuffle_outcome_code code, const struct control_announcement *announcement)
{
    struct checkpoint_participant *p = &c->participant;
    struct checkpoint_entry *entry = entry_of(c);
    bool was_cut = p->state != PARTICIPANT_WATCHING;

    assert(checkpoint_is_running(c));
    p->state = PARTICIPANT_ENDED;
    p->needs_blockers = false;
    end_entry(entry, now_us, code, announcement);
    if (was_cut) {
        notify_streams(c, p->cut_id, entry, announcement);
    }
    if (!p->attempt.is_weft && p->ack_text != NULL) {
        checkpoint_laminar_withdraw(c);
    }
    checkpoint_requests_answer(c, now_us, entry, announcement);
}

void checkpoint_participant_end_late(struct checkpoint *c, uint64_t now_us,
        struct checkpoint_entry *entry, uint64_t cut_id, enum shuffle_outcome_code code,
        const struct control_announcement *announcement)
{
    assert(!entry->is_running && entry->outcome == SHUFFLE_OUTCOME_UNKNOWN);
    end_entry(entry, now_us, code, announcement);
    checkpoint_log(c, false,
            "checkpoint of epoch %" PRIu64 " led by node %" PRIu64
            ", whose outcome was unknown, was %s",
            entry->epoch, entry->leader, shuffle_outcome_name(code));
    notify_streams(c, cut_id, entry, announcement);
}

void checkpoint_participant_give_up(
        struct checkpoint *c, uint64_t now_us, uint64_t failed, const char *format, ...)
{
    struct checkpoint_participant *p = &c->participant;
    char reason[CHECKPOINT_REASON_BYTES] = "";
    struct control_announcement end = {
            .epoch = p->attempt.epoch, .missing = &failed, .missing_count = failed == 0 ? 0 : 1};
    bool was_acked = p->state == PARTICIPANT_ACKED;
    va_list args;

    if (!checkpoint_is_running(c)) {
        return;
    }
    va_start(args, format);
    checkpoint_reason_add_list(reason, format, args);
    va_end(args);
    end.reason = bytes_text(reason);
    if (!was_acked && p->state != PARTICIPANT_WATCHING) {
        if (p->state != PARTICIPANT_REFUSED) {
            reject_attempt(c, now_us, reason, NULL, 0);
        }
        /* The attempt cannot commit without this node's ack, which will now never be sent. */
        checkpoint_participant_end(c, now_us, SHUFFLE_OUTCOME_ABORTED, &end);
        return;
    }
    checkpoint_log(c, true,
            "the outcome of the checkpoint of epoch %" PRIu64 " led by node %" PRIu64
            " is unknown: %s",
            p->attempt.epoch, p->attempt.leader, reason);
    checkpoint_participant_end(c, now_us, SHUFFLE_OUTCOME_UNKNOWN, &end);
    if (was_acked) {
        checkpoint_request_unknown_outcomes(c, now_us);
    }
}

/* --- the leader, and time --- */

void checkpoint_participant_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    const char *change = checkpoint_describe_loss(c, id, attempt->generation);

    if (checkpoint_is_running(c) && attempt->leader == id && change != NULL) {
        checkpoint_participant_give_up(c, now_us, id, "node %" PRIu64 " %s", id, change);
    }
}

/* Returns whether the deadline of the cut applies. It does only while this node is waiting for the
 * cut or for its disk. */
static bool has_deadline(const struct checkpoint *c)
{
    const struct checkpoint_participant *p = &c->participant;

    return !c->is_fenced && !p->needs_blockers &&
           (p->state == PARTICIPANT_CUTTING || p->state == PARTICIPANT_READY);
}

void checkpoint_participant_tick(struct checkpoint *c, uint64_t now_us)
{
    struct checkpoint_participant *p = &c->participant;

    if (now_us < checkpoint_participant_due(c)) {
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

uint64_t checkpoint_participant_due(const struct checkpoint *c)
{
    const struct checkpoint_participant *p = &c->participant;

    if (!checkpoint_is_running(c)) {
        return UINT64_MAX;
    }
    return has_deadline(c) && p->deadline_us < p->end_us ? p->deadline_us : p->end_us;
}
