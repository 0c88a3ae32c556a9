#include "tests/sim/peers/loans.h"

#include "base/macros.h"

enum {
    PARTS_MAX = 9,
    TINY_PART_BYTES = 6, /* Such parts split the prefix of an envelope, and the head of a frame. */
};

struct loan {
    struct loan *previous;
    struct loans *all;
    uint64_t number; /* The number of records that were lent before this one. */
    bool is_released;
    size_t count;
    struct weft_record parts[PARTS_MAX];
};

static void reclaim(struct loan *loan)
{
    for (size_t i = 0; i < loan->count; i++) {
        volatile char *memory = (volatile char *)(uintptr_t)loan->parts[i].data;

        for (size_t at = 0; at < loan->parts[i].size; at += 512) {
            memory[at] = (char)~memory[at];
        }
        free((void *)(uintptr_t)memory);
    }
    loan->is_released = true;
}

static void release(void *context)
{
    struct loan *loan = context;

    if (loan->is_released) {
        world_fail(loan->all->w, loan->all->node, "a record is released that is not lent");
    }
    reclaim(loan);
    loan->all->released++;
}

static size_t choose_part_size(struct world *w, size_t rest, bool is_last)
{
    if (is_last) {
        return rest;
    }
    return (size_t)world_random(w, world_random(w, 1) == 0 ? rest : MIN(rest, TINY_PART_BYTES));
}

void loans_offer(struct loans *all, struct peer_send *send)
{
    struct loan *loan = xmalloc(sizeof(*loan));
    struct bytes rest = send->content;

    *loan = (struct loan){.previous = all->latest,
            .all = all,
            .number = all->lent,
            .count = 1 + (size_t)world_random(all->w, PARTS_MAX - 1)};
    for (size_t i = 0; i < loan->count; i++) {
        size_t size = choose_part_size(all->w, rest.size, i + 1 == loan->count);

        if (size > 0) {
            loan->parts[i] = (struct weft_record){memcpy(xmalloc(size), rest.data, size), size};
        }
        rest = bytes_skip(rest, size);
    }
    all->latest = loan;
    all->parts = (struct peer_parts){
            .items = loan->parts, .count = loan->count, .release = release, .context = loan};
    send->parts = &all->parts;
    send->content = peer_parts_outline(&all->parts);
}

void loans_conclude(struct loans *all, struct peer_send *send)
{
    send->parts = NULL;
    if (!all->parts.is_lent) {
        reclaim(all->latest);
        return;
    }
    if (send->result != WEFT_OK) {
        world_fail(all->w, all->node, "a record is lent although it was not sent");
    }
    all->lent++;
}

void loans_check_released(const struct loans *all, uint64_t count)
{
    for (const struct loan *loan = all->latest; loan != NULL; loan = loan->previous) {
        if (!loan->is_released && loan->number < count) {
            world_fail(all->w, all->node, "record %" PRIu64 " is still lent", loan->number);
        }
    }
}

void loans_close(struct loans *all)
{
    loans_check_released(all, all->lent);
    while (all->latest != NULL) {
        struct loan *loan = all->latest;

        all->latest = loan->previous;
        free(loan);
    }
}
