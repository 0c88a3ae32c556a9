#include "clients/c/peers/peer_flow.h"

#include "base/macros.h"
#include "clients/c/peers/peer_inbox.h"

enum {
    SHORT_MS = 10,
    LONG_MS = 1000,
    STUCK_MS = 10000,
};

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
    struct peer_plan plan = {UINT64_MAX, UINT64_MAX, overdraft_ms(wait), UINT64_MAX, ""};

    if (wait->queued_bytes < PEER_INBOX_BYTES) {
        plan_loans(wait, &plan);
    } else {
        plan.give_up_ms = wait->moved_ms + STUCK_MS;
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
