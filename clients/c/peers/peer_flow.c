#include "clients/c/peers/peer_flow.h"

#include "base/macros.h"
#include "clients/c/peers/peer_inbox.h"

enum {
    SHORT_MS = 10,
    LONG_MS = 1000,
    STUCK_MS = 10000,
    RELAY_STUCK_MS = 75000,
};

/* A relay that is in the middle of its input keeps the pace, and so passes it on. That is not
 * possible in a cycle, where at least one member has added as much as now waits for it. */
static bool must_ignore_pace(const struct peer_wait *w)
{
    if (!w->is_send || !w->may_sleep || !w->holds_sender) {
        return false;
    }
    return !w->is_working || w->awaits_sender || w->surplus_bytes >= (int64_t)w->backlog_bytes;
}

/* A relay without options fills its inbox as soon as its receiver stalls. It must not give up
 * sooner than a relay that takes more than a minute to fill its inbox. */
static uint64_t patience_ms(const struct peer_wait *w)
{
    bool only_forwards = w->is_send && !w->is_mutual &&
                         w->burst_bytes < SHUFFLE_SENDER_WINDOW_BYTES &&
                         w->surplus_bytes < PEER_INBOX_BYTES;

    return only_forwards && !w->has_options ? RELAY_STUCK_MS : STUCK_MS;
}

static void plan_loans(const struct peer_wait *w, struct peer_plan *plan)
{
    uint64_t start_ms = w->blocked_ms;

    if (w->has_receiver) {
        start_ms += LONG_MS;
    }
    /* Whatever the pattern of the programs is, this loan ends their deadlock eventually. */
    plan->loan_ms = w->lent_ms + LONG_MS;
    /* A relay sends only what it has taken, and so passes the back-pressure on. */
    if (w->burst_bytes >= SHUFFLE_SENDER_WINDOW_BYTES || (w->may_sleep && !w->is_send)) {
        plan->loan_ms = MIN(plan->loan_ms, start_ms + SHORT_MS);
    }
    /* The messages in a cycle were put there by its members, so they fit if each member queues as
     * much as it has added. */
    if (w->may_sleep && w->surplus_bytes > (int64_t)w->queued_bytes) {
        plan->loan_ms = MIN(plan->loan_ms, start_ms);
    }
    /* Programs of release 0.9 have no options, and may rely on the inboxes of their relays. */
    if (!w->has_options) {
        plan->loan_ms = MIN(plan->loan_ms, w->stalled_ms + LONG_MS);
    }
    plan->mutual_loan_ms = MIN(plan->loan_ms, start_ms + SHORT_MS);
}

/* Without an open barrier, the receiver is probably just slow. Busy peers would then fill each
 * other's queues, and overdraw without end. */
static uint64_t overdraft_ms(const struct peer_wait *w)
{
    if (!w->may_sleep || !w->awaits_sender) {
        return UINT64_MAX;
    }
    if (w->has_open_barrier && !w->has_receiver && (w->has_event || w->has_full_queue)) {
        return 0;
    }
    return w->has_event ? w->moved_ms + LONG_MS : UINT64_MAX;
}

/* A send may wait for a barrier of any peer that is not paused, or for another thread's resume. */
static bool may_be_paused_forever(const struct peer_wait *w)
{
    return w->holds_paused &&
           (w->is_flush || (w->awaits_sender && w->are_all_paused && !w->has_receiver));
}

struct peer_plan peer_flow_plan(const struct peer_wait *wait)
{
    struct peer_plan plan = {.loan_ms = UINT64_MAX,
            .mutual_loan_ms = UINT64_MAX,
            .overdraft_ms = overdraft_ms(wait),
            .give_up_ms = UINT64_MAX,
            .ignores_pace = must_ignore_pace(wait),
            .advice = ""};

    if (wait->queued_bytes < PEER_INBOX_BYTES) {
        plan_loans(wait, &plan);
    } else {
        plan.give_up_ms = wait->moved_ms + patience_ms(wait);
        plan.advice = "64 MiB of messages are waiting for this program, so receive them first; ";
    }
    if (may_be_paused_forever(wait)) {
        plan.give_up_ms = wait->moved_ms + STUCK_MS;
        plan.advice = "paused senders are waiting for this program, so resume them first; ";
    }
    if (plan.overdraft_ms != UINT64_MAX && wait->unsent_bytes >= PEER_INBOX_BYTES) {
        plan.give_up_ms = wait->moved_ms + (plan.overdraft_ms == 0 ? LONG_MS : STUCK_MS);
        plan.overdraft_ms = UINT64_MAX;
        plan.advice = "64 MiB are unsent, and other peers may be waiting, so receive first; ";
    }
    return plan;
}

/* A send that forwards the handle's records is usually under ordinary back-pressure. */
uint64_t peer_flow_visit_loan_ms(uint64_t blocked_ms, uint64_t lent_ms, bool is_forwarding)
{
    if (is_forwarding) {
        return MAX(lent_ms + LONG_MS, blocked_ms + STUCK_MS);
    }
    return lent_ms + LONG_MS;
}
