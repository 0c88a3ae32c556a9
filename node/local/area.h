/* The node's state of the shared memory of one connection. area_transfer.h moves frames through it.
 *
 *   WANTED ──► OFFERED ──► ACTIVE ──► RECALLED ──► WANTED
 *                 └──► DECLINED
 *
 * An area is charged to the node's budget from its offer until the program returns it. All areas
 * together get at most a third of the budget. They may borrow from its headroom (base/headroom.h),
 * and a borrower is recalled when something else takes that memory.
 *
 * A source's area may get an *annex*, for the frames that stay in it until the receiver has
 * acknowledged them. Annexes are charged too. They get at most another eighth of the budget, and
 * only while memory is plentiful, so that they take no area from a later connection. */
#pragma once

#include "base/frames/block.h"
#include "base/frames/extents.h"
#include "base/headroom.h"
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
    struct headroom *headroom;
    size_t annex_bytes; /* The part of the headroom's `area_bytes` that is in annexes. */
};

/* Returns the size of all areas without their annexes. */
static inline size_t area_mapped_bytes(const struct areas *all)
{
    return all->headroom->area_bytes - all->annex_bytes;
}

enum {
    AREA_ALIASES_MAX = 128, /* Further frames are copied. */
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
    size_t annex_bytes; /* This is a part of `bytes`. */
    size_t loan_bytes; /* The part of `bytes` that is borrowed from the headroom. */
    bool may_keep; /* The program has sent SHUFFLE_AREA_MAY_KEEP. */
    bool lacks_room; /* The connection is busy, but the latest offer has found no memory. */
    uint64_t used_ms; /* When the connection last carried a large frame. */
    size_t missed_bytes; /* The recent traffic for which the area was absent or too small. */

    /* Each entry describes a frame in the area for which a block was created. A source's frame is
     * kept while it may have to be resent, and a sink's frame until it has been delivered. The size
     * of an unused entry is 0. */
    struct block_alias aliases[AREA_ALIASES_MAX];
    size_t alias_bytes;

    struct extents lent; /* The frames that have an alias, or that a sink has not freed yet. */

    /* A source's frame that waits for credit or memory. Its size is 0 if there is none. */
    struct shuffle_wire_shared waiting;
    struct block *held_input; /* What was read after that frame, or NULL. */
    uint8_t freed[SHUFFLE_FREE_MAX * sizeof(uint32_t)]; /* The payload of the next FREE. */
    size_t freed_count;
    size_t read_bytes; /* What the node has read from the source since it last sent FREE. */
};

/* Gives a wanted area `bytes` of memory, and makes it OFFERED. Returns false if there is no room.
 * The annex is added only if there is room for it too. */
bool area_map(struct areas *all, struct area *a, uint32_t client, size_t bytes, size_t annex_bytes);

/* Returns the area's memory, if it has any, and makes it WANTED. Blocks that refer to the memory
 * are materialized. */
void area_unmap(struct areas *all, struct area *a);

/* Frees an area from malloc, which may be NULL. */
void area_free(struct areas *all, struct area *a);

/* Gives the block an alias for that frame in the area, which stays allocated until its entry is
 * forgotten. Returns false if the table is full. */
bool area_begin_alias(struct area *a, struct block *block, struct extent frame);

/* Frees the entry of an alias that has ended, and returns the offset of its frame. */
uint32_t area_forget_alias(struct area *a, struct block_alias *alias);

static inline bool area_is_waiting(const struct area *a)
{
    return a != NULL && a->waiting.bytes > 0;
}
