#include "base/actions.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xmalloc.h"

enum {
    KEPT_MIN_BYTES = 4096,
    ALIGN_BYTES = 8,
};

/* The header of a block of copied bytes. The bytes follow the header in the same allocation. */
struct actions_block {
    struct actions_block *older;
    size_t used;
    size_t capacity; /* Always a multiple of ALIGN_BYTES. */
};

void actions_init(struct actions *q, size_t item_bytes)
{
    *q = (struct actions){.item_bytes = item_bytes};
}

static void free_blocks(struct actions_block *block)
{
    while (block != NULL) {
        struct actions_block *older = block->older;

        free(block);
        block = older;
    }
}

void actions_close(struct actions *q)
{
    free(q->items);
    free_blocks(q->kept);
    actions_init(q, q->item_bytes);
}

/* Starts a new block that is larger than the current one and has room for `size` bytes. */
static void add_block(struct actions *q, size_t size)
{
    size_t capacity = q->kept == NULL ? KEPT_MIN_BYTES : 2 * q->kept->capacity;
    struct actions_block *block;

    while (capacity < size) {
        capacity *= 2;
    }
    block = xmalloc(sizeof(*block) + capacity);
    *block = (struct actions_block){.older = q->kept, .capacity = capacity};
    q->kept = block;
}

void *actions_copy(struct actions *q, const void *data, size_t size)
{
    void *copy;

    if (q->has_run_empty && q->kept != NULL) {
        free_blocks(q->kept->older);
        q->kept->older = NULL;
        q->kept->used = 0;
    }
    q->has_run_empty = false;
    if (q->kept == NULL || size > q->kept->capacity - q->kept->used) {
        add_block(q, size);
    }
    copy = (uint8_t *)(q->kept + 1) + q->kept->used;
    q->kept->used += (size + ALIGN_BYTES - 1) / ALIGN_BYTES * ALIGN_BYTES;
    return size == 0 ? copy : memcpy(copy, data, size);
}

void *actions_push(struct actions *q)
{
    size_t at = q->head + q->count++;

    q->items = array_reserve(q->items, &q->capacity, at + 1, q->item_bytes);
    return q->items + at * q->item_bytes;
}

void *actions_pop(struct actions *q)
{
    void *item;

    if (q->count == 0) {
        return NULL;
    }
    item = q->items + q->head * q->item_bytes;
    q->head++;
    q->count--;
    q->has_run_empty = q->count == 0;
    if (q->has_run_empty) {
        q->head = 0;
    }
    return item;
}
