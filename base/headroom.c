#include "base/headroom.h"

#include "base/macros.h"

static bool is_claimed(const struct headroom *h)
{
    return h->state == HEADROOM_RECALLED || h->state == HEADROOM_KEPT;
}

size_t headroom_small_window_loan(const struct headroom *h)
{
    return budget_reserve_bytes(h->budget) + h->area_bytes + h->large_window_bytes;
}

size_t headroom_large_window_loan(const struct headroom *h)
{
    return MIN(budget_reserve_bytes(h->budget) + h->area_bytes / 3, h->bytes / 4);
}

bool headroom_admit(struct headroom *h, size_t bytes, size_t loan_max_bytes)
{
    size_t loan_bytes = MIN(loan_max_bytes, h->bytes / 4 * 3);

    if (budget_can_spare(h->budget, bytes + h->bytes)) {
        h->state = is_claimed(h) ? HEADROOM_KEPT : HEADROOM_UNUSED;
        return true;
    }
    if (is_claimed(h) || !budget_can_spare(h->budget, bytes + h->bytes - loan_bytes)) {
        return false;
    }
    h->state = HEADROOM_LENT;
    return true;
}

void headroom_claim(struct headroom *h)
{
    if (h->state == HEADROOM_UNUSED) {
        h->state = HEADROOM_KEPT;
    } else if (h->state == HEADROOM_LENT) {
        h->state = HEADROOM_RECALLED;
    }
}

size_t headroom_review_debt(struct headroom *h)
{
    size_t spare_bytes;

    if (h->state != HEADROOM_RECALLED) {
        return 0;
    }
    spare_bytes = budget_spare_bytes(h->budget);
    if (spare_bytes < h->bytes) {
        return h->bytes - spare_bytes;
    }
    h->state = HEADROOM_KEPT;
    return 0;
}
