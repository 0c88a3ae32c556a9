/* A record that consists of several parts, as weft_peers_send_parts receives it. */
#pragma once

#include <assert.h>

#include "base/macros.h"
#include "clients/c/weft.h"
#include "shuffle/wire/peer_frames.h"

/* The caller sets the first four fields, and zeroes the others. */
struct peer_parts {
    const struct weft_record *items;
    size_t count;
    weft_release_function *release; /* NULL if the parts must be copied. */
    void *context;
    bool is_lent; /* The send has taken over the duty to call `release`. */
    uint8_t start[SHUFFLE_ENVELOPE_HEAD_BYTES];
};

/* True if the record is not contiguous. `parts` may be NULL. */
static inline bool peer_parts_are_scattered(const struct peer_parts *parts)
{
    return parts != NULL && parts->count != 1;
}

/* Returns the record's *outline*, which has its total size. If the record is scattered, the outline
 * has only enough data for shuffle_is_envelope. The data is NULL if the array or a part is. */
static inline struct bytes peer_parts_outline(struct peer_parts *parts)
{
    size_t size = 0;

    if (parts->items == NULL && parts->count > 0) {
        return bytes_of(NULL, 0);
    }
    for (size_t i = 0; i < parts->count; i++) {
        const struct weft_record *item = &parts->items[i];

        if (item->size == 0) {
            continue;
        }
        if (item->data == NULL) {
            return bytes_of(NULL, 0);
        }
        if (parts->count == 1) {
            return bytes_of(item->data, item->size);
        }
        if (size < sizeof(parts->start)) {
            memcpy(parts->start + size, item->data, MIN(item->size, sizeof(parts->start) - size));
        }
        size += MIN(item->size, SIZE_MAX - size);
    }
    return bytes_of(parts->start, size);
}

/* Copies the record with this outline. `parts` is NULL for an ordinary record. */
static inline void peer_parts_copy(
        const struct peer_parts *parts, struct bytes outline, uint8_t *to)
{
    assert(outline.data != NULL);
    if (parts == NULL || !peer_parts_are_scattered(parts)) {
        memcpy(to, outline.data, outline.size);
        return;
    }
    for (size_t i = 0; i < parts->count; i++) {
        if (parts->items[i].size > 0) {
            memcpy(to, parts->items[i].data, parts->items[i].size);
            to += parts->items[i].size;
        }
    }
}
