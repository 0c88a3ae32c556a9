#include "shuffle/state/waits.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xmalloc.h"
#include "shuffle/state/members.h"

enum {
    FIRST_SLOTS = 16,
};

/* The slot of the stage, or the free one where it belongs. */
static uint32_t *slot_of(const struct shuffle_waits *r, struct bytes stage)
{
    size_t at = (size_t)hash_xxh3(stage) % r->slots_count;

    while (r->slots[at] != 0 && !bytes_equal(r->items[r->slots[at] - 1].stage, stage)) {
        at = (at + 1) % r->slots_count;
    }
    return &r->slots[at];
}

const struct shuffle_wait *shuffle_waits_find(const struct shuffle_waits *r, struct bytes stage)
{
    uint32_t position;

    if (r->count == 0) {
        return NULL;
    }
    assert(r->items != NULL);
    position = *slot_of(r, stage);
    return position == 0 ? NULL : &r->items[position - 1];
}

/* Makes room for one more. */
static void grow(struct shuffle_waits *r)
{
    if (2 * (r->count + 1) > r->slots_count) {
        free(r->slots);
        r->slots_count = r->slots_count == 0 ? FIRST_SLOTS : 2 * r->slots_count;
        r->slots = xcalloc(r->slots_count, sizeof(*r->slots));
        r->items = xrealloc(r->items, r->slots_count / 2 * sizeof(*r->items));
        for (size_t i = 0; i < r->count; i++) {
            *slot_of(r, r->items[i].stage) = (uint32_t)i + 1;
        }
    }
    assert(r->items != NULL && r->slots != NULL);
}

/* One allocation holds the bytes of both. */
static void add_wait(struct shuffle_waits *r, struct bytes stage, struct bytes text)
{
    uint8_t *copy;

    if (shuffle_waits_find(r, stage) != NULL) {
        return;
    }
    grow(r);
    copy = xmalloc(stage.size + text.size + 1);
    memcpy(copy, stage.data, stage.size);
    if (text.size > 0) {
        memcpy(copy + stage.size, text.data, text.size);
    }
    r->items[r->count++] = (struct shuffle_wait){
            .stage = bytes_of(copy, stage.size), .text = bytes_of(copy + stage.size, text.size)};
    *slot_of(r, stage) = (uint32_t)r->count;
}

void shuffle_waits_add(struct shuffle_waits *r, struct bytes stage, const char *format, ...)
{
    char text[SHUFFLE_WAIT_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    add_wait(r, stage, bytes_text(text));
}

void shuffle_waits_clear(struct shuffle_waits *r)
{
    for (size_t i = 0; i < r->count; i++) {
        free((void *)(uintptr_t)r->items[i].stage.data);
    }
    free(r->items);
    free(r->slots);
    *r = (struct shuffle_waits){.items = NULL};
}

void shuffle_waits_set(struct shuffle_waits *r, const struct shuffle_wait *items, size_t count)
{
    shuffle_waits_clear(r);
    for (size_t i = 0; i < count; i++) {
        add_wait(r, items[i].stage, items[i].text);
    }
}

void shuffle_waits_set_names(struct shuffle_waits *r, const struct bytes *names, size_t count)
{
    shuffle_waits_clear(r);
    for (size_t i = 0; i < count; i++) {
        add_wait(r, names[i], bytes_of(NULL, 0));
    }
}

void shuffle_waits_extend(const struct shuffle_waits *r, struct shuffle_waits *by, uint64_t now_ms,
        uint64_t long_ms, uint64_t end_ms)
{
    for (size_t i = 0; i < r->count; i++) {
        const struct shuffle_wait *wait = &r->items[i];

        if (shuffle_waits_find(by, wait->stage) == NULL &&
                wait->found_ms >= wait->since_ms + long_ms && now_ms < wait->found_ms + end_ms) {
            add_wait(by, wait->stage, wait->text);
            by->items[by->count - 1].found_ms = wait->found_ms;
        }
    }
}

void shuffle_waits_update(struct shuffle_waits *r, struct shuffle_waits *by, uint64_t now_ms)
{
    for (size_t i = 0; i < by->count; i++) {
        const struct shuffle_wait *before = shuffle_waits_find(r, by->items[i].stage);

        by->items[i].since_ms = before == NULL ? now_ms : before->since_ms;
        if (by->items[i].found_ms == 0) {
            by->items[i].found_ms = now_ms;
        }
    }
    shuffle_waits_clear(r);
    *r = *by;
    *by = (struct shuffle_waits){.items = NULL};
}

bool shuffle_waits_equal(const struct shuffle_waits *a, const struct shuffle_waits *b)
{
    bool is_equal = a->count == b->count;

    for (size_t i = 0; is_equal && i < a->count; i++) {
        const struct shuffle_wait *other = shuffle_waits_find(b, a->items[i].stage);

        is_equal = other != NULL && bytes_equal(a->items[i].text, other->text);
    }
    return is_equal;
}
