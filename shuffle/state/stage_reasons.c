#include "shuffle/state/stage_reasons.h"

#include <assert.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/xmalloc.h"
#include "shuffle/state/member_table.h"

enum {
    FIRST_SLOTS = 16,
};

/* Returns the stage's slot in the hash table, or the free slot in which it would be stored. */
static uint32_t *slot_of(const struct stage_reasons *waits, struct bytes stage)
{
    size_t at = (size_t)hash_xxh3(stage) % waits->slots_count;

    while (waits->slots[at] != 0 && !bytes_equal(waits->items[waits->slots[at] - 1].stage, stage)) {
        at = (at + 1) % waits->slots_count;
    }
    return &waits->slots[at];
}

const struct stage_reason *stage_reasons_find(const struct stage_reasons *waits, struct bytes stage)
{
    uint32_t position;

    if (waits->count == 0) {
        return NULL;
    }
    assert(waits->items != NULL);
    position = *slot_of(waits, stage);
    return position == 0 ? NULL : &waits->items[position - 1];
}

/* Makes room for one more entry, and keeps the hash table at most half full. */
static void grow(struct stage_reasons *waits)
{
    if (2 * (waits->count + 1) > waits->slots_count) {
        free(waits->slots);
        waits->slots_count = waits->slots_count == 0 ? FIRST_SLOTS : 2 * waits->slots_count;
        waits->slots = xcalloc(waits->slots_count, sizeof(*waits->slots));
        waits->items = xrealloc(waits->items, waits->slots_count / 2 * sizeof(*waits->items));
        for (size_t i = 0; i < waits->count; i++) {
            *slot_of(waits, waits->items[i].stage) = (uint32_t)i + 1;
        }
    }
    assert(waits->items != NULL && waits->slots != NULL);
}

/* Adds the stage unless it is already listed. Its name and the text share one allocation. */
static void add_wait(struct stage_reasons *waits, struct bytes stage, struct bytes text)
{
    uint8_t *copy;

    if (stage_reasons_find(waits, stage) != NULL) {
        return;
    }
    grow(waits);
    copy = xmalloc(stage.size + text.size + 1);
    memcpy(copy, stage.data, stage.size);
    if (text.size > 0) {
        memcpy(copy + stage.size, text.data, text.size);
    }
    waits->items[waits->count++] = (struct stage_reason){
            .stage = bytes_of(copy, stage.size), .text = bytes_of(copy + stage.size, text.size)};
    *slot_of(waits, stage) = (uint32_t)waits->count;
}

void stage_reasons_add(struct stage_reasons *waits, struct bytes stage, const char *format, ...)
{
    char text[STAGE_REASON_BYTES];
    va_list args;

    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    add_wait(waits, stage, bytes_text(text));
}

void stage_reasons_clear(struct stage_reasons *waits)
{
    for (size_t i = 0; i < waits->count; i++) {
        free((void *)(uintptr_t)waits->items[i].stage.data);
    }
    free(waits->items);
    free(waits->slots);
    *waits = (struct stage_reasons){.items = NULL};
}

void stage_reasons_set(struct stage_reasons *waits, const struct stage_reason *items, size_t count)
{
    stage_reasons_clear(waits);
    for (size_t i = 0; i < count; i++) {
        add_wait(waits, items[i].stage, items[i].text);
    }
}

void stage_reasons_set_stages(struct stage_reasons *waits, const struct bytes *stages, size_t count)
{
    stage_reasons_clear(waits);
    for (size_t i = 0; i < count; i++) {
        add_wait(waits, stages[i], bytes_of(NULL, 0));
    }
}

void stage_reasons_extend(const struct stage_reasons *waits, struct stage_reasons *latest,
        uint64_t now_ms, uint64_t lasted_min_ms, uint64_t grace_ms)
{
    for (size_t i = 0; i < waits->count; i++) {
        const struct stage_reason *wait = &waits->items[i];

        if (stage_reasons_find(latest, wait->stage) == NULL &&
                wait->found_ms >= wait->since_ms + lasted_min_ms &&
                now_ms < wait->found_ms + grace_ms) {
            add_wait(latest, wait->stage, wait->text);
            latest->items[latest->count - 1].found_ms = wait->found_ms;
        }
    }
}

void stage_reasons_update(
        struct stage_reasons *waits, struct stage_reasons *latest, uint64_t now_ms)
{
    for (size_t i = 0; i < latest->count; i++) {
        const struct stage_reason *before = stage_reasons_find(waits, latest->items[i].stage);

        latest->items[i].since_ms = before == NULL ? now_ms : before->since_ms;
        if (latest->items[i].found_ms == 0) {
            latest->items[i].found_ms = now_ms;
        }
    }
    stage_reasons_clear(waits);
    *waits = *latest;
    *latest = (struct stage_reasons){.items = NULL};
}

bool stage_reasons_equal(const struct stage_reasons *a, const struct stage_reasons *b)
{
    bool is_equal = a->count == b->count;

    for (size_t i = 0; is_equal && i < a->count; i++) {
        const struct stage_reason *other = stage_reasons_find(b, a->items[i].stage);

        is_equal = other != NULL && bytes_equal(a->items[i].text, other->text);
    }
    return is_equal;
}
