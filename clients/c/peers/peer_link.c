#include "clients/c/peers/peer_link.h"

#include <assert.h>

#include "base/macros.h"
#include "shuffle/wire/reason.h"
#include "shuffle/wire/record.h"

static bool is_absent(const struct peer_link *link)
{
    return link->reason_code == SHUFFLE_WAIT_NO_SINK ||
           link->reason_code == SHUFFLE_WAIT_TARGET_NODE ||
           link->reason_code == SHUFFLE_REFUSED_NO_SUCH_NODE;
}

static void set_reason(struct peer_link *link, struct bytes text)
{
    (void)error_set(&link->reason, 0, "%.*s", (int)text.size, (const char *)text.data);
}

static void begin_outage(struct peer_link *link, uint64_t now_ms)
{
    if (link->absent_until_ms == 0) {
        link->absent_until_ms = now_ms + PEER_LINK_ABSENT_MS;
    }
}

/* --- sends --- */

uint64_t peer_link_deadline_ms(const struct peer_link *link)
{
    if (link->state == PEER_LINK_DELIVERED) {
        return link->absent_until_ms;
    }
    if (link->state != PEER_LINK_ATTACHING) {
        return UINT64_MAX;
    }
    return is_absent(link) ? link->absent_until_ms : link->connect_until_ms;
}

enum peer_link_verdict peer_link_decide(struct peer_link *link, uint64_t now_ms)
{
    switch (link->state) {
    case PEER_LINK_CLOSED:
        return PEER_LINK_MUST_OPEN;
    case PEER_LINK_REFUSED:
        link->state = PEER_LINK_CLOSED;
        return PEER_LINK_MUST_FAIL;
    case PEER_LINK_RUNNING:
        return PEER_LINK_MAY_SEND;
    case PEER_LINK_DELIVERED:
        begin_outage(link, now_ms);
        break;
    case PEER_LINK_ATTACHING:
    case PEER_LINK_FINISHING:
        break;
    }
    return now_ms < peer_link_deadline_ms(link) ? PEER_LINK_MUST_WAIT : PEER_LINK_MUST_FAIL;
}

static void lift_limits(struct peer_link_pace *pace)
{
    pace->byte_limit = UINT64_MAX;
    pace->start_limit = UINT64_MAX;
    pace->record_limit = UINT64_MAX;
}

bool peer_link_awaits_pace(struct peer_link *link, uint64_t now_ms)
{
    if (!peer_link_is_ahead(link)) {
        return false;
    }
    if (link->pace.held_ms == 0) {
        link->pace.held_ms = now_ms;
    }
    if (now_ms < link->pace.held_ms + link->pace.patience_ms) {
        return true;
    }
    /* Impatience is not prolonged, or regular snapshots would make it permanent. */
    if (now_ms >= link->impatient_until_ms) {
        link->impatient_until_ms = now_ms + PEER_LINK_IMPATIENT_MS;
    }
    lift_limits(&link->pace);
    return false;
}

void peer_link_hurry(struct peer_link *link)
{
    link->pace.patience_ms = PEER_LINK_PACE_MS;
    link->pace.byte_limit = MAX(link->pace.byte_limit, link->pace.first_byte_limit);
    if (link->pace.byte_limit <= link->pace.sent_bytes + SHUFFLE_PACE_START_BYTES) {
        link->pace.start_limit = UINT64_MAX;
        link->pace.record_limit = UINT64_MAX;
    }
}

void peer_link_open(struct peer_link *link, uint64_t now_ms)
{
    assert(link->state == PEER_LINK_CLOSED);
    link->state = PEER_LINK_ATTACHING;
    link->reason_code = SHUFFLE_REASON_UNKNOWN;
    link->record_max = SHUFFLE_RECORD_COMMON_MAX;
    link->pace = (struct peer_link_pace){.sent_bytes = 0};
    lift_limits(&link->pace);
    link->connect_until_ms = now_ms + PEER_LINK_CONNECT_MS;
    set_reason(link, bytes_text("the connection has not been made yet"));
}

void peer_link_announce_loss(struct peer_link *link)
{
    assert(link->state == PEER_LINK_RUNNING);
    link->owes_lost = false;
}

void peer_link_finish(struct peer_link *link)
{
    assert(link->state == PEER_LINK_RUNNING);
    link->state = PEER_LINK_FINISHING;
}

void peer_link_give_up(struct peer_link *link)
{
    assert(link->state == PEER_LINK_ATTACHING);
    link->state = PEER_LINK_CLOSED;
}

static void end_outage(struct peer_link *link)
{
    link->absent_until_ms = 0;
    link->is_renewed = false;
}

void peer_link_on_sign_of_life(struct peer_link *link, uint64_t now_ms)
{
    if (link->state == PEER_LINK_CLOSED) {
        /* An outage normally ends when a stream starts, but no stream is being opened. */
        end_outage(link);
    }
    if (link->absent_until_ms != 0 && now_ms >= link->absent_until_ms && !link->is_renewed) {
        link->absent_until_ms = now_ms + PEER_LINK_ABSENT_MS;
        link->is_renewed = true;
    }
}

/* --- from the node --- */

/* Handles a stream that was refused or has broken. If it carried any message, the next stream must
 * begin with LOST, unless the receiver stopped cleanly. This applies even if all messages were
 * acknowledged, because the receiving program may not have read them. */
static enum peer_link_event on_failure(
        struct peer_link *link, struct bytes reason, uint64_t acked, uint64_t sent)
{
    set_reason(link, reason);
    if (link->state == PEER_LINK_ATTACHING) {
        /* Treat an unknown node id as an outage rather than a refusal, because the node may have
         * joined by the time of the next send. */
        bool is_unknown = link->reason_code == SHUFFLE_REFUSED_NO_SUCH_NODE;

        link->state = is_unknown ? PEER_LINK_CLOSED : PEER_LINK_REFUSED;
        return PEER_LINK_ENDED;
    }
    link->state = PEER_LINK_CLOSED;
    if (sent == 0) {
        return PEER_LINK_ENDED;
    }
    if (link->reason_code == SHUFFLE_REFUSED_PEER_CLOSED && acked == sent) {
        return PEER_LINK_PEER_CLOSED;
    }
    link->owes_lost = true;
    return acked < sent ? PEER_LINK_BROKE_WITH_LOSS : PEER_LINK_BROKE;
}

enum peer_link_event peer_link_on_disconnect(
        struct peer_link *link, const char *reason, uint64_t sent)
{
    return on_failure(
            link, bytes_text(reason), link->state == PEER_LINK_DELIVERED ? sent : 0, sent);
}

static enum peer_link_event on_reason(struct peer_link *link, uint64_t now_ms, uint8_t code)
{
    if (link->state == PEER_LINK_RUNNING && code == SHUFFLE_REFUSED_SHUTTING_DOWN) {
        return PEER_LINK_MUST_FINISH;
    }
    if (link->state == PEER_LINK_FINISHING && code == SHUFFLE_REFUSED_PEER_LEAVING) {
        link->state = PEER_LINK_DELIVERED;
        set_reason(link, bytes_text("that peer is leaving"));
    }
    if (link->state != PEER_LINK_ATTACHING) {
        link->reason_code = code;
        return PEER_LINK_NO_EVENT;
    }
    if (is_absent(link)) {
        link->connect_until_ms = now_ms + PEER_LINK_CONNECT_MS;
    }
    link->reason_code = code;
    if (is_absent(link)) {
        begin_outage(link, now_ms);
    }
    return PEER_LINK_NO_EVENT;
}

static enum peer_link_event on_state(
        struct peer_link *link, const struct shuffle_wire_state *state, uint64_t sent)
{
    switch ((enum shuffle_state_code)state->code) {
    case SHUFFLE_STATE_REFUSED:
        return on_failure(link, state->text, 0, sent);
    case SHUFFLE_STATE_WAITING:
        set_reason(link, state->text);
        break;
    case SHUFFLE_STATE_ATTACHED:
        if (link->state == PEER_LINK_ATTACHING) {
            link->state = PEER_LINK_RUNNING;
            end_outage(link);
        }
        set_reason(link, bytes_text("its program has not received the earlier messages yet"));
        break;
    }
    return PEER_LINK_NO_EVENT;
}

static enum peer_link_event on_done(struct peer_link *link, uint64_t acked, uint64_t sent)
{
    if (acked != sent) {
        return on_failure(link, bytes_text("not all messages were acknowledged"), acked, sent);
    }
    link->state = PEER_LINK_CLOSED;
    return PEER_LINK_ENDED;
}

static void on_credit(struct peer_link *link, uint64_t now_ms, struct shuffle_wire_credit credit)
{
    bool is_patient = credit.held_record != 0 && now_ms >= link->impatient_until_ms;

    link->pace.byte_limit = credit.bytes;
    link->pace.start_limit = credit.window == 0 ? UINT64_MAX : credit.window;
    link->pace.record_limit = credit.held_record == 0 ? UINT64_MAX : credit.held_record - 1;
    link->pace.patience_ms = is_patient ? PEER_LINK_PATIENT_PACE_MS : PEER_LINK_PACE_MS;
    link->pace.held_ms = 0;
    if (credit.window != 0) {
        link->pace.first_byte_limit = credit.bytes;
    }
}

enum peer_link_event peer_link_on_frame(
        struct peer_link *link, uint64_t now_ms, const struct frame *frame, uint64_t sent)
{
    struct shuffle_wire_reason reason;
    struct shuffle_wire_state state;
    struct shuffle_wire_credit credit;
    union shuffle_wire_frame other;
    uint8_t tag = frame->tag;

    if (link->state == PEER_LINK_DELIVERED && tag == SHUFFLE_TAG_STATE) {
        return PEER_LINK_NO_EVENT;
    }
    if (tag == SHUFFLE_TAG_REASON && shuffle_wire_decode(tag, frame->payload, &reason)) {
        return on_reason(link, now_ms, reason.code);
    }
    if (tag == SHUFFLE_TAG_STATE && shuffle_wire_decode(tag, frame->payload, &state)) {
        return on_state(link, &state, sent);
    }
    if (tag == SHUFFLE_TAG_DONE && shuffle_wire_decode(tag, frame->payload, &other.done)) {
        return on_done(link, other.done.taken, sent);
    }
    if (tag == SHUFFLE_TAG_FAIL && shuffle_wire_decode(tag, frame->payload, &other.fail)) {
        return on_failure(link, other.fail.text, other.fail.taken, sent);
    }
    if (tag == SHUFFLE_TAG_CREDIT && shuffle_wire_decode(tag, frame->payload, &credit)) {
        on_credit(link, now_ms, credit);
    }
    if (tag == SHUFFLE_TAG_GRANT && shuffle_wire_decode(tag, frame->payload, &other.grant)) {
        link->record_max = MAX(other.grant.record_max, SHUFFLE_RECORD_COMMON_MAX);
    }
    return PEER_LINK_NO_EVENT;
}
