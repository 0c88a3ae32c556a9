/* Headroom: the part of the memory budget that stays free for one frame of `shuffle.max_frame`.
 *
 * Only LaminarDB's protocol sends such frames without credit, and most nodes never see one.
 * Optional memory, which is the growth of windows and the shared memory of peers, may therefore
 * borrow from the headroom until the node first meets that protocol. From then on nothing is lent,
 * and optional memory must shrink until the whole headroom is free again.
 *
 *   UNUSED ◄─── optional memory fits without a loan ───  LENT
 *     │    ──────────────────── a loan ───────────────►   │
 *     │ headroom_claim                                    │ headroom_claim
 *     ▼                                                   ▼
 *    KEPT ◄────────── the whole headroom is free ───── RECALLED
 *
 * The headroom is not charged to the budget, so memory that is not optional may always use it. */
#pragma once

#include "base/budget.h"

enum {
    HEADROOM_MARGIN_BYTES = 16 << 20, /* The memory budget must exceed max_frame by this much. */
};

enum headroom_state {
    HEADROOM_UNUSED,
    HEADROOM_LENT,
    HEADROOM_RECALLED,
    HEADROOM_KEPT,
};

struct headroom {
    const struct budget *budget;
    size_t bytes;
    enum headroom_state state;
    /* The total size of the shared memory, and the bytes by which windows exceed the default size.
     * area.c and window.c update these counts, which determine how much a window may borrow. */
    size_t area_bytes;
    size_t large_window_bytes;
};

/* Returns how much a window may borrow to grow up to the default size. The loan replaces the memory
 * that is held by the budget's reserve, by shared memory and by larger windows. */
size_t headroom_small_window_loan(const struct headroom *h);

/* Returns how much a window may borrow to grow beyond the default size. That is the budget's
 * reserve and a third of the shared memory, so that peers with large records do not slow a distant
 * stream much. The limit of a quarter of the headroom leaves the rest to smaller windows. */
size_t headroom_large_window_loan(const struct headroom *h);

/* Returns true if the caller may take `bytes` of optional memory from the budget. Until the
 * headroom is claimed, up to `loan_max_bytes` of it may then be in use, but never its last
 * quarter. */
bool headroom_admit(struct headroom *h, size_t bytes, size_t loan_max_bytes);

/* Reports that a frame without credit may arrive at any time from now on. */
void headroom_claim(struct headroom *h);

/* Returns how many bytes the holders of optional memory should release, and ends a recall once the
 * whole headroom is free. The result is 0 unless a loan is being recalled. */
size_t headroom_review_debt(struct headroom *h);
