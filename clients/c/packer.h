/* Packs records into DATA frames of the local socket, in the caller's memory.
 *
 *   header 5 · stream u32 = 0 · first u64 · record, record, …
 *
 * A frame accepts records up to SHUFFLE_DATA_FRAME_MAX. A larger record gets a frame of
 * its own. packer_close writes the frame's head:
 *
 *     packer_begin(&p, room, capacity);
 *     while (packer_add_whole(&p, line)) …      false: close the frame, begin another
 *     size = packer_close(&p);                  0 if it is empty */
#pragma once

#include <string.h>

#include "base/bytes.h"
#include "base/frames/frame.h"
#include "shuffle/wire/record.h"
#include "shuffle/wire/wire.h"

enum {
    PACKER_HEAD_BYTES = FRAME_HEADER_BYTES + SHUFFLE_DATA_HEAD_BYTES,
    /* The size limit of a frame with several records. */
    PACKER_ROOM_BYTES = SHUFFLE_DATA_FRAME_MAX,
};

/* A packer that is initialized with zeros has packed no records and has no open frame. */
struct packer {
    uint8_t *frame;
    size_t size; /* The size of the open frame so far, including its head. */
    size_t capacity;
    uint64_t first; /* The sequence number of the open frame's first record. */
    uint64_t records; /* The number of records in all frames so far. */
};

/* Opens a frame in `memory`. `capacity` must be at least PACKER_ROOM_BYTES (asserted). For a larger
 * record, it must be at least the record's size plus PACKER_HEAD_BYTES. */
void packer_begin(struct packer *p, uint8_t *memory, size_t capacity);

/* Writes the head and returns the size of the frame. */
size_t packer_close(struct packer *p);

/* Counts a frame of one record that the caller builds elsewhere, and writes its PACKER_HEAD_BYTES.
 * The open frame must be empty. */
void packer_add_alone(struct packer *p, uint8_t *head, size_t frame_bytes);

static inline uint8_t *packer_u32(uint8_t *at, uint32_t value)
{
    at[0] = (uint8_t)value;
    at[1] = (uint8_t)(value >> 8);
    at[2] = (uint8_t)(value >> 16);
    at[3] = (uint8_t)(value >> 24);
    return at + 4;
}

/* Reserves room for the next record, or returns NULL if it does not fit. Only a frame's first
 * record may exceed PACKER_ROOM_BYTES. */
static inline uint8_t *packer_reserve(struct packer *p, size_t head_bytes, size_t body_bytes)
{
    size_t offset = p->size;
    size_t size = head_bytes + body_bytes;
    size_t limit = p->records == p->first ? p->capacity : (size_t)PACKER_ROOM_BYTES;

    if (p->size + size > limit) {
        return NULL;
    }
    p->size += size;
    p->records++;
    return p->frame + offset;
}

/* Adds a record in format 1, whose key is the whole record. Like the other functions that add a
 * record, it returns false if the record does not fit. */
static inline bool packer_add_whole(struct packer *p, struct bytes body)
{
    uint8_t *at = packer_reserve(p, SHUFFLE_WHOLE_HEAD_BYTES, body.size);

    if (at == NULL) {
        return false;
    }
    at = packer_u32(at, (uint32_t)body.size);
    memcpy(at, body.data, body.size);
    return true;
}

/* Adds a record in format 2. `key` must point into `body`. */
static inline bool packer_add_keyed(struct packer *p, struct bytes body, struct bytes key)
{
    uint8_t *at = packer_reserve(p, SHUFFLE_KEYED_HEAD_BYTES, body.size);

    if (at == NULL) {
        return false;
    }
    at = packer_u32(at, (uint32_t)body.size);
    at = packer_u32(at, (uint32_t)(key.data - body.data));
    at = packer_u32(at, (uint32_t)key.size);
    memcpy(at, body.data, body.size);
    return true;
}

/* Returns the XXH3-64 of a key, as hash_xxh3 does, but without linking to libxxhash. */
uint64_t packer_hash(struct bytes key);

/* Adds a record in format 4. `hash` is the XXH3-64 of its key. */
bool packer_add_hashed(struct packer *p, uint64_t hash, struct bytes body);

/* Adds a record in format 3, which LaminarDB uses. */
bool packer_add_laminar(struct packer *p, uint64_t peer, uint32_t vnode, struct bytes body);
