/* Headroom: the part of the memory budget that optional memory may only borrow.
 *
 * Optional memory is held only for speed. It consists of the growth of windows and the shared
 * memory of peers. It is charged to the budget only while that leaves room for one frame of
 * `shuffle.max_frame`. Groups, commits and LaminarDB's frames rely on this room, but most nodes
 * never need it, so optional memory may borrow up to three quarters of it.
 *
 * Rule: a loan is not charged to the budget, so whatever is not optional counts the lent memory as
 * free. When it takes that memory, the loans are recalled. Only a borrower has to repay, and a
 * stalled one cannot. Until the loans have returned, the node exceeds its budget by at most their
 * total, which is at most three quarters of the headroom.
 *
 * Each holder of optional memory keeps the size of its own loan, and passes it as `loan_bytes`. */
#pragma once

#include "base/budget.h"

struct headroom {
    struct budget *budget;
    size_t bytes;
    size_t lent_bytes; /* The total of all loans. */
    /* The total size of the shared memory, and the bytes by which windows exceed the default size.
     * area.c and window.c update these counts, which determine how much a window may borrow. */
    size_t area_bytes;
    size_t large_window_bytes;
};

/* Returns the limit for the total of all loans. */
size_t headroom_lent_max(const struct headroom *h);

/* Returns how much a window may borrow to grow up to the default size. The loan replaces the memory
 * that is held by the budget's reserve, by shared memory and by larger windows. */
size_t headroom_small_window_loan(const struct headroom *h);

/* Returns how much a window may borrow to grow beyond the default size. That is the budget's
 * reserve and a third of the shared memory, so that peers with large records do not slow a distant
 * stream much. The limit of a quarter of the headroom leaves the rest to smaller windows. */
size_t headroom_large_window_loan(const struct headroom *h);

/* True if the caller may take `bytes` of optional memory, after which at most `loan_max_bytes` of
 * the headroom would be in use. The caller then charges the budget, and calls headroom_lend. */
bool headroom_admits(const struct headroom *h, size_t bytes, size_t loan_max_bytes);

/* Reports that `bytes` of admitted memory have just been charged to the budget. The part that lies
 * in the headroom is released from the budget again, and is added to the holder's loan. */
void headroom_lend(struct headroom *h, size_t *loan_bytes, size_t bytes);

/* Reports that a holder frees `bytes`, which first repay its loan. Returns the rest, which the
 * caller must release from the budget. */
size_t headroom_repay(struct headroom *h, size_t *loan_bytes, size_t bytes);

/* Returns how much of the lent memory is recalled, because something else has taken it. */
size_t headroom_recalled_bytes(const struct headroom *h);
