#include "base/headroom.h"

#include <assert.h>

#include "base/macros.h"

size_t headroom_lent_max(const struct headroom *h)
{
    return h->bytes / 4 * 3;
}

size_t headroom_small_window_loan(const struct headroom *h)
{
    return budget_reserve_bytes(h->budget) + h->area_bytes + h->large_window_bytes;
}

size_t headroom_large_window_loan(const struct headroom *h)
{
    return MIN(budget_reserve_bytes(h->budget) + h->area_bytes / 3, h->bytes / 4);
}

bool headroom_admits(const struct headroom *h, size_t bytes, size_t loan_max_bytes)
{
    size_t kept_bytes = h->bytes - MIN(loan_max_bytes, headroom_lent_max(h));

    return budget_can_spare(h->budget, bytes + h->lent_bytes + kept_bytes);
}

void headroom_lend(struct headroom *h, size_t *loan_bytes, size_t bytes)
{
    size_t used_bytes = h->bytes - MIN(h->bytes, budget_spare_bytes(h->budget));
    size_t lent_bytes = MIN(bytes, used_bytes);

    budget_release(h->budget, lent_bytes);
    *loan_bytes += lent_bytes;
    h->lent_bytes += lent_bytes;
    assert(h->lent_bytes <= headroom_lent_max(h));
}

size_t headroom_repay(struct headroom *h, size_t *loan_bytes, size_t bytes)
{
    size_t repaid_bytes = MIN(bytes, *loan_bytes);

    assert(*loan_bytes <= h->lent_bytes);
    *loan_bytes -= repaid_bytes;
    h->lent_bytes -= repaid_bytes;
    return bytes - repaid_bytes;
}

size_t headroom_recalled_bytes(const struct headroom *h)
{
    return h->lent_bytes - MIN(h->lent_bytes, budget_spare_bytes(h->budget));
}
