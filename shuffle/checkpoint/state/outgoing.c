#include "shuffle/checkpoint/state/outgoing.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"
#include "shuffle/checkpoint/state/peers.h"

/* --- actions, which copy everything that they point to except an answer's entry --- */

static const char *keep_text(struct checkpoint *c, const char *text)
{
    return text == NULL ? NULL : actions_copy(&c->actions, text, strlen(text) + 1);
}

static void push(struct checkpoint *c, const struct checkpoint_action *action)
{
    *(struct checkpoint_action *)actions_push(&c->actions) = *action;
}

void checkpoint_emit(struct checkpoint *c, struct checkpoint_action action)
{
    struct actions *q = &c->actions;
    struct shuffle_cut_order *o = &action.order;

    action.text = keep_text(c, action.text);
    action.outcome.text = keep_text(c, action.outcome.text);
    o->rotate = control_copy_stages(q, o->rotate, o->rotate_count);
    o->members = actions_copy(q, o->members, o->members_count * sizeof(*o->members));
    o->excluded = actions_copy(q, o->excluded, o->excluded_count * sizeof(*o->excluded));
    action.outcome.placements =
            control_copy_placements(q, action.outcome.placements, action.outcome.placements_count);
    push(c, &action);
}

void checkpoint_log(struct checkpoint *c, bool is_warning, const char *format, ...)
{
    char text[CHECKPOINT_REASON_BYTES + 128];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    checkpoint_emit(c, (struct checkpoint_action){
                               .type = CHECKPOINT_LOG, .is_warning = is_warning, .text = text});
}

/* --- records --- */

/* Asserts the success of encoding a text whose lists have small, fixed limits. */
static void must_fit(int code)
{
    assert(code == 0);
}

/* The leader has checked the size of a Prepare or Commit when it built them, and an Abort lists at
 * most CHECKPOINT_NAMED_MAX members. */
void checkpoint_encode_announcement(
        struct checkpoint *c, const struct control_announcement *announcement)
{
    must_fit(control_write_announcement(announcement, c->text, CHECKPOINT_TEXT_BYTES));
}

/* The list of missing members only explains a failure, so it is omitted if it does not fit. */
void checkpoint_encode_ack(struct checkpoint *c, const struct control_ack *ack)
{
    struct control_ack shorter = *ack;

    if (control_write_ack(ack, c->text, CHECKPOINT_TEXT_BYTES) != 0) {
        shorter.missing_count = 0;
        must_fit(control_write_ack(&shorter, c->text, CHECKPOINT_TEXT_BYTES));
    }
}

void checkpoint_send(
        struct checkpoint *c, uint64_t peer, enum shuffle_control_kind kind, const char *text)
{
    checkpoint_emit(
            c, (struct checkpoint_action){
                       .type = CHECKPOINT_CONTROL, .peer = peer, .kind = kind, .text = text});
}

void checkpoint_send_request(
        struct checkpoint *c, uint64_t peer, const struct control_request *request)
{
    must_fit(control_write_request(request, c->text, CHECKPOINT_TEXT_BYTES));
    checkpoint_send(c, peer, SHUFFLE_CONTROL_REQUEST, c->text);
}

void checkpoint_send_all(struct checkpoint *c, const struct control_request *request)
{
    for (size_t i = 0; i < c->peers_count; i++) {
        if (c->peers[i].facts.live && c->peers[i].facts.speaks_weft) {
            checkpoint_send_request(c, c->peers[i].facts.id, request);
        }
    }
}

/* All recipients share one copy of the text. */
void checkpoint_announce(struct checkpoint *c)
{
    const struct control_announcement *attempt = &c->lead.attempt;
    struct checkpoint_action action = {.type = CHECKPOINT_PUBLISH, .text = keep_text(c, c->text)};

    push(c, &action);
    action.type = CHECKPOINT_CONTROL;
    action.kind = SHUFFLE_CONTROL_ANNOUNCEMENT;
    for (size_t i = 0; i < c->peers_count; i++) {
        const struct checkpoint_peer *peer = &c->peers[i];
        const struct checkpoint_member *facts = &peer->facts;

        if (facts->live && facts->speaks_weft &&
                (peer->served_epoch == attempt->epoch ||
                        checkpoint_attempt_lists(attempt, facts->id, facts->generation))) {
            action.peer = facts->id;
            push(c, &action);
        }
    }
}

void checkpoint_copy_text(char **copy, const char *text)
{
    free(*copy);
    *copy = xmemdup(text, strlen(text) + 1);
}

void checkpoint_keep_record(struct checkpoint_record *record, const char *text,
        const struct control_announcement *announcement)
{
    checkpoint_copy_text(&record->text, text);
    record->leader = announcement->leader;
    record->generation = announcement->generation;
    record->epoch = announcement->epoch;
}

/* --- what is known --- */

struct checkpoint_entry *checkpoint_entry_of(
        struct checkpoint *c, const struct control_announcement *attempt)
{
    return checkpoint_history_find(
            &c->history, attempt->leader, attempt->generation, attempt->epoch, attempt->attempt);
}

/* Returns the highest epoch that a record may contain. Every epoch below 2^62 is valid, because a
 * node that has just restarted may not know any epoch to compare with. */
static uint64_t highest_valid(const struct checkpoint *c)
{
    const uint64_t all_valid = UINT64_C(1) << 62;
    const uint64_t step = UINT64_C(1) << 32;
    uint64_t known = c->epoch > all_valid ? c->epoch : all_valid;

    return known < UINT64_MAX - step ? known + step : UINT64_MAX;
}

static void raise_epoch(struct checkpoint *c, uint64_t epoch, uint64_t from)
{
    if (epoch > c->epoch) {
        c->epoch = epoch;
        c->epoch_from = from;
    }
}

bool checkpoint_note_epoch(
        struct checkpoint *c, uint64_t epoch, uint64_t from, bool may_raise_partly)
{
    struct checkpoint_peer *peer = checkpoint_peers_find(c, from);
    uint64_t highest = highest_valid(c);

    if (may_raise_partly && epoch > highest) {
        /* Checkpoint ids contain only the low half of the epoch. If that half started again from
         * zero, this node would announce an id twice. */
        uint64_t lost_half = (uint32_t)(c->epoch - highest);

        raise_epoch(c, epoch - highest > lost_half ? highest + lost_half : epoch, from);
        highest = highest_valid(c);
    }
    if (epoch <= highest) {
        raise_epoch(c, epoch, from);
        return true;
    }
    c->contradictions++;
    if (peer != NULL && !peer->has_logged_invalid_epoch) {
        peer->has_logged_invalid_epoch = true;
        checkpoint_log(c, true,
                "ignored a message from node %" PRIu64 ": its epoch %" PRIu64
                " is too far above the highest known epoch",
                from, epoch);
    }
    return false;
}

void checkpoint_raise_watermark(struct checkpoint *c, const struct control_watermark *watermark)
{
    if (watermark->is_set && (!c->watermark.is_set || watermark->ms > c->watermark.ms)) {
        c->watermark = *watermark;
    }
}
