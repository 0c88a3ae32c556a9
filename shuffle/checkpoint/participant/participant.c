#include "shuffle/checkpoint/participant/participant.h"

#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "shuffle/checkpoint/participant/requests.h"
#include "shuffle/checkpoint/state/outgoing.h"
#include "shuffle/checkpoint/state/peers.h"

enum {
    /* A Prepare can give a member at most this multiple of the member's own `align_timeout`. */
    TIMEOUT_FACTOR_MAX = 8,
    /* The number of older unknown outcomes that are requested in each round. */
    OLDER_OUTCOMES_PER_ROUND = 3,
};

static bool is_led_here(const struct checkpoint *c)
{
    return c->participant.attempt.leader == c->options.id;
}

struct checkpoint_entry *checkpoint_participant_entry(struct checkpoint *c)
{
    struct checkpoint_entry *entry = checkpoint_entry_of(c, &c->participant.attempt);

    assert(entry != NULL);
    return entry;
}

static size_t copy_ids(uint64_t to[static CHECKPOINT_NAMED_MAX], const uint64_t *from, size_t count)
{
    size_t named = MIN(count, CHECKPOINT_NAMED_MAX);

    if (named > 0) {
        memcpy(to, from, named * sizeof(*to));
    }
    return named;
}

/* --- beginning --- */

/* Returns the number by which the streams identify the cut of the attempt. For a LaminarDB leader,
 * the announced id cannot serve, because such leaders reuse it. */
static uint64_t cut_id_of(const struct checkpoint_entry *e)
{
    if (e->is_laminar) {
        const uint64_t words[] = {e->leader, e->generation, e->epoch, e->attempt};

        return hash_words(words, COUNT_OF(words));
    }
    return e->checkpoint_id;
}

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
    c->participant.cut_id = cut_id_of(entry);
}

static void start_cut(
        struct checkpoint *c, uint64_t now_us, const struct control_announcement *prepare)
{
    struct checkpoint_participant *p = &c->participant;
    uint64_t left_max_ms = TIMEOUT_FACTOR_MAX * c->options.align_timeout_ms;
    uint64_t outcome_ms;

    assert(!checkpoint_is_running(c));
    checkpoint_attempt_copy(&p->attempt, prepare);
    p->attempt.left_ms = MIN(p->attempt.left_ms, left_max_ms);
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

static void update_unlisted(struct checkpoint *c)
{
    const struct checkpoint_peer *peer = checkpoint_peers_find(c, c->unlisted.peer);

    if (checkpoint_attempt_has(&c->participant.attempt, c->unlisted.peer) ||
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
        const struct checkpoint_peer *peer = checkpoint_peers_find(c, id);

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

/* Encodes the ack into `c->text` and publishes it. While a LaminarDB server leads, acks to other
 * leaders are not published, because it would mistake them for its own. */
static void publish_ack(struct checkpoint *c, const struct control_ack *ack)
{
    const struct checkpoint_peer *leader = checkpoint_peers_find(c, c->leader);

    checkpoint_encode_ack(c, ack);
    if (!ack->is_weft || leader == NULL || leader->facts.speaks_weft) {
        checkpoint_emit(
                c, (struct checkpoint_action){.type = CHECKPOINT_PUBLISH_ACK, .text = c->text});
    }
}

void checkpoint_participant_send_ack(struct checkpoint *c, struct control_ack ack)
{
    struct checkpoint_participant *p = &c->participant;

    assert(!is_led_here(c));
    ack.epoch = p->attempt.epoch;
    ack.is_weft = p->attempt.is_weft;
    ack.checkpoint_id = p->attempt.checkpoint_id;
    ack.leader = p->attempt.leader;
    ack.attempt = p->attempt.attempt;
    publish_ack(c, &ack);
    checkpoint_copy_text(&p->ack_text, c->text);
    if (p->attempt.is_weft) {
        checkpoint_send(c, p->attempt.leader, SHUFFLE_CONTROL_ACK, p->ack_text);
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

/* A LaminarDB leader that reuses the epoch would mistake the old ack for an ack of its new
 * attempt. */
void checkpoint_participant_withdraw_ack(struct checkpoint *c)
{
    free(c->participant.ack_text);
    c->participant.ack_text = NULL;
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_PUBLISH_ACK, .text = ""});
}

/* --- the end --- */

/* Copies the reason for an outcome, and the members that caused it, into the entry. */
static void set_reason(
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
    set_reason(entry, announcement);
}

static void notify_streams(struct checkpoint *c, const struct checkpoint_entry *entry,
        const struct control_announcement *announcement)
{
    /* Other nodes may ask for the placements later. */
    if (announcement->placements_count > 0 &&
            control_write_announcement(announcement, c->text, CHECKPOINT_TEXT_BYTES) == 0) {
        checkpoint_keep_record(&c->placement, c->text, announcement);
    }
    checkpoint_emit(c, (struct checkpoint_action){.type = CHECKPOINT_OUTCOME,
                               .outcome = {.cut_id = cut_id_of(entry),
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
    struct checkpoint_entry *entry = checkpoint_participant_entry(c);
    bool was_cut = p->state != PARTICIPANT_WATCHING;

    assert(checkpoint_is_running(c));
    p->state = PARTICIPANT_ENDED;
    p->needs_blockers = false;
    end_entry(entry, now_us, code, announcement);
    if (was_cut) {
        notify_streams(c, entry, announcement);
    }
    if (!p->attempt.is_weft && p->ack_text != NULL) {
        checkpoint_participant_withdraw_ack(c);
    }
    checkpoint_requests_answer(c, now_us, entry, announcement);
}

static enum shuffle_outcome_code outcome_code(const struct control_announcement *outcome)
{
    return outcome->phase == CHECKPOINT_COMMIT ? SHUFFLE_OUTCOME_COMMITTED
                                               : SHUFFLE_OUTCOME_ABORTED;
}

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

void checkpoint_participant_apply_outcome(struct checkpoint *c, uint64_t now_us, uint64_t from,
        const struct control_announcement *outcome)
{
    enum shuffle_outcome_code code = outcome_code(outcome);
    struct checkpoint_entry *entry = checkpoint_history_find(&c->history, outcome->leader,
            outcome->generation, outcome->epoch, outcome->is_weft ? 0 : outcome->attempt);

    if (entry == NULL) {
        add_outcome(c, outcome);
    } else if (entry->is_running) {
        checkpoint_participant_end(c, now_us, code, outcome);
    } else if (entry->outcome == SHUFFLE_OUTCOME_UNKNOWN) {
        end_entry(entry, now_us, code, outcome);
        checkpoint_log(c, false,
                "checkpoint of epoch %" PRIu64 " led by node %" PRIu64
                ", whose outcome was unknown, was %s",
                entry->epoch, entry->leader, shuffle_outcome_name(code));
        notify_streams(c, entry, outcome);
    } else if (entry->outcome != code) {
        c->contradictions++;
        checkpoint_log(c, true,
                "ignored a message from node %" PRIu64 ": it reports that epoch %" PRIu64
                " of leader %" PRIu64 " was %s, but it was %s",
                from, outcome->epoch, outcome->leader, shuffle_outcome_name(code),
                shuffle_outcome_name(entry->outcome));
    } else if (from == outcome->leader && outcome->reason.size > 0) {
        /* The leader's reason replaces this node's own reason. */
        set_reason(entry, outcome);
    }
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
            checkpoint_participant_send_ack(
                    c, (struct control_ack){.has_error = true, .error = end.reason});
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
        checkpoint_inquiry_send(c, now_us);
    }
}

void checkpoint_participant_member_changed(struct checkpoint *c, uint64_t now_us, uint64_t id)
{
    const struct control_announcement *attempt = &c->participant.attempt;
    const char *change = checkpoint_peers_describe_loss(c, id, attempt->generation);

    if (checkpoint_is_running(c) && attempt->leader == id && change != NULL) {
        checkpoint_participant_give_up(c, now_us, id, "node %" PRIu64 " %s", id, change);
    }
}

/* --- inquiries --- */

/* Returns whether this node should request the attempt's outcome. Attempts of LaminarDB leaders are
 * never requested, because those leaders reuse epochs and an answer could be about another
 * attempt. */
static bool is_unknown(const struct checkpoint_entry *entry)
{
    return !entry->is_running && !entry->is_laminar && entry->outcome == SHUFFLE_OUTCOME_UNKNOWN;
}

bool checkpoint_inquiry_is_needed(const struct checkpoint *c)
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
void checkpoint_inquiry_send(struct checkpoint *c, uint64_t now_us)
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
void checkpoint_inquiry_answer(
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
