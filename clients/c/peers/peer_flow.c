#include "clients/c/peers/peer_flow.h"

#include "base/macros.h"
#include "clients/c/peers/peer_inbox.h"

enum {
    SHORT_MS = 10,
    LONG_MS = 1000,
    STUCK_MS = 10000,
    RELAY_STUCK_MS = 75000,
};

/* True if a blocked send should ignore its pacing limit. A *relay* (a program that forwards what it
 * receives) normally obeys the limit, so that back-pressure reaches its own senders. If all relays
 * in a cycle did so, they would deadlock. A relay therefore ignores the limit if its surplus (bytes
 * sent minus bytes consumed) is at least its unread backlog. Every cycle has such a relay. */
static bool must_ignore_pace(const struct peer_wait *w)
{
    if (!w->is_send || !w->may_sleep || !w->holds_sender) {
        return false;
    }
    return !w->is_working || w->awaits_sender || w->surplus_bytes >= (int64_t)w->backlog_bytes;
}

/* Returns how long a stalled call waits before it gives up, once the inbox is full. Loans normally
 * take over a minute to fill a blocked relay's inbox. A handle without options grants loans much
 * faster, so such a relay gets a longer timeout to compensate. */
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
    /* As a fallback, lend (grant credit for unread messages) once every LONG_MS. This eventually
     * breaks a deadlock, in whatever order the programs send and receive. */
    plan->loan_ms = w->lent_ms + LONG_MS;
    /* Lend early if the program has sent a large burst, or is blocked in a call other than a send.
     * A blocked relay matches neither case, so back-pressure still reaches its senders. */
    if (w->burst_bytes >= SHUFFLE_SENDER_WINDOW_BYTES || (w->may_sleep && !w->is_send)) {
        plan->loan_ms = MIN(plan->loan_ms, start_ms + SHORT_MS);
    }
    /* Lend at once while the inbox holds less than the surplus (bytes sent minus bytes consumed).
     * The surpluses in a cycle add up to all bytes in transit, so this makes room for them all. */
    if (w->may_sleep && w->surplus_bytes > (int64_t)w->queued_bytes) {
        plan->loan_ms = MIN(plan->loan_ms, start_ms);
    }
    /* A blocked relay without options buffers messages until its inbox is full. */
    if (!w->has_options) {
        plan->loan_ms = MIN(plan->loan_ms, w->stalled_ms + LONG_MS);
    }
    plan->mutual_loan_ms = MIN(plan->loan_ms, start_ms + SHORT_MS);
}

/* Returns when a send may exceed its buffer limit. It may do so at once only after a barrier, which
 * may have made the destination pause this stream. Without a barrier, the destination is probably
 * just slow, and immediate overdrafts would let the buffer keep growing. */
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

/* True if the call may never finish unless the program resumes a paused sender. A send is not
 * considered stuck while an unpaused peer could still send a barrier, or another thread could
 * resume the senders. */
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
            .may_release = !wait->has_receiver,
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

uint64_t peer_flow_postponed_loans(uint64_t debt_bytes, uint64_t spare_ms)
{
    uint64_t wait_ms = MIN(MAX(spare_ms, LONG_MS), STUCK_MS);

    return MIN(debt_bytes / SHUFFLE_SENDER_WINDOW_BYTES, wait_ms / LONG_MS - 1);
}

/* `is_forwarding` means that the blocked call is sending while the program processes a record from
 * this handle. Such a wait is probably ordinary back-pressure, so the first loan is delayed. */
uint64_t peer_flow_visit_loan_ms(
        uint64_t blocked_ms, uint64_t lent_ms, bool is_forwarding, uint64_t postponed)
{
    if (is_forwarding) {
        return MAX(lent_ms + LONG_MS, blocked_ms + STUCK_MS);
    }
    return lent_ms + (1 + postponed) * LONG_MS;
}
