/* The node's state of the shared memory of one connection. area_transfer.h moves frames through it.
 *
 *   WANTED ──► OFFERED ──► ACTIVE ──► RECALLED ──► WANTED
 *                 └──► DECLINED
 *
 * An area is charged to the node's budget from its offer until the program returns it. All areas
 * together get at most a quarter of the budget, and leave room for a frame of the largest size. */
#pragma once

#include "base/frames/block.h"
#include "base/frames/extents.h"
#include "shuffle/wire/area_frames.h"

/* The provider of the memory. Without one, all of its fields are NULL, and no area is offered. */
struct area_provider {
    void *owner;
    /* Creates an area, and passes it to the client with the next write. Returns NULL on failure. */
    uint8_t *(*map)(void *owner, uint32_t client, size_t bytes);
    /* Reports that the node is unlikely to touch the memory again. Its content must not change. */
    void (*release_pages)(uint8_t *memory, size_t bytes);
    void (*unmap)(uint8_t *memory, size_t bytes);
};

/* What the areas of a node have in common. */
struct areas {
    struct area_provider provider;
    struct budget *budget;
    size_t spare_bytes; /* The part of the budget that must stay free. */
    size_t mapped_bytes;
};

enum area_state {
    AREA_WANTED,
    AREA_OFFERED,
    AREA_ACTIVE,
    AREA_RECALLED,
    AREA_DECLINED,
};

struct area {
    enum area_state state;
    uint8_t *memory; /* The program can change this memory at any time. */
    size_t bytes;
    uint64_t used_ms; /* When the connection last carried a large frame. */
    size_t missed_bytes; /* The recent traffic for which the area was absent or too small. */

    struct extents lent; /* The frames that a sink has not freed yet. */

    /* A source's frame that waits for credit or memory. Its size is 0 if there is none. */
    struct shuffle_wire_shared waiting;
    struct block *held_input; /* What was read after that frame, or NULL. */
    uint8_t freed[SHUFFLE_FREE_MAX * sizeof(uint32_t)]; /* The payload of the next FREE. */
    size_t freed_count;
    size_t freed_bytes;
};

/* Gives a wanted area its memory, and makes it OFFERED. Returns false if there is no room. */
bool area_map(struct areas *all, struct area *a, uint32_t client, size_t bytes);

/* Returns the area's memory, if it has any, and makes it WANTED. */
void area_unmap(struct areas *all, struct area *a);

/* Frees an area from malloc, which may be NULL. */
void area_free(struct areas *all, struct area *a);

static inline bool area_is_waiting(const struct area *a)
{
    return a != NULL && a->waiting.bytes > 0;
}
