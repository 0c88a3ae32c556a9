#include "node/local/area_transfer.h"

#include <assert.h>

#include "base/macros.h"
#include "base/reader.h"
#include "base/xmalloc.h"

enum {
    BASE_BYTES = 1 << 20, /* The space for one sender, in addition to two of its frames. */
    SINK_SENDERS = 4, /* The number of busy senders for which a sink's area has room. */
    BUSY_FILLS = 4, /* A connection is busy after this many times the space for one sender. */
    IDLE_MS = 2000,
};

/* --- offering and recalling --- */

static void recall(struct local *l, uint32_t client)
{
    struct area *a = l->clients[client].area;

    a->state = AREA_RECALLED;
    l->areas.provider.release_pages(a->memory, a->bytes);
    local_push_encoded(
            l, client, SHUFFLE_TAG_AREA, &(struct shuffle_wire_area){SHUFFLE_AREA_RECALL, 0});
}

/* Counts a DATA frame. Once the connection is busy, this offers it an area. If its current area is
 * too small, that area is recalled first. */
static void note_frame(struct local *l, uint64_t now_ms, uint32_t client, size_t frame_bytes)
{
    struct area *a = l->clients[client].area;
    size_t need = BASE_BYTES + 2 * frame_bytes;
    size_t senders = l->clients[client].role == LOCAL_SINK ? SINK_SENDERS : 1;
    size_t bytes = MIN(senders * need, SHUFFLE_AREA_MAX_BYTES);

    if (a == NULL || frame_bytes < SHUFFLE_SHARED_MIN_BYTES || frame_bytes > bytes) {
        return;
    }
    a->used_ms = now_ms;
    if (bytes <= a->bytes + a->bytes / 2) {
        return;
    }
    a->missed_bytes += frame_bytes;
    if (a->missed_bytes < BUSY_FILLS * need) {
        return;
    }
    a->missed_bytes = 0;
    if (a->state == AREA_ACTIVE) {
        recall(l, client);
    } else if (a->state == AREA_WANTED && area_map(&l->areas, a, client, bytes)) {
        local_push_encoded(l, client, SHUFFLE_TAG_AREA,
                &(struct shuffle_wire_area){SHUFFLE_AREA_OFFER, (uint32_t)bytes});
    }
}

void area_transfer_tick(struct local *l, uint64_t now_ms)
{
    for (uint32_t i = 0; i < l->clients_count; i++) {
        struct area *a = l->clients[i].area;

        if (a == NULL || now_ms < a->used_ms + IDLE_MS || area_is_waiting(a)) {
            continue;
        }
        a->missed_bytes = 0;
        if (a->state == AREA_ACTIVE) {
            recall(l, i);
        }
    }
}

/* This function and the other handlers of frames return false for a violation of the protocol. */
static bool on_area(struct local *l, struct local_client *c, struct bytes payload)
{
    struct shuffle_wire_area frame;

    if (!shuffle_wire_decode(SHUFFLE_TAG_AREA, payload, &frame)) {
        return false;
    }
    if (c->area == NULL) {
        c->area = xcalloc(1, sizeof(*c->area));
    }
    if (frame.code == SHUFFLE_AREA_WANT) {
        area_unmap(&l->areas, c->area);
        return true;
    }
    if (frame.code == SHUFFLE_AREA_DECLINED) {
        area_unmap(&l->areas, c->area);
        c->area->state = AREA_DECLINED;
        return true;
    }
    if (frame.code != SHUFFLE_AREA_MAPPED || c->area->state != AREA_OFFERED) {
        return false;
    }
    c->area->state = AREA_ACTIVE;
    return true;
}

/* --- to a sink --- */

static bool on_free(const struct local_client *c, struct bytes payload)
{
    struct reader r = reader_of(payload);

    while (r.rest.size > 0) {
        uint32_t offset = reader_u32le(&r);

        if (r.failed || c->area == NULL || !extents_remove(&c->area->lent, offset)) {
            return false;
        }
    }
    return true;
}

/* The block holds a DATA frame, which SENDER may precede. */
static void share_frames(struct local *l, uint32_t client, struct bytes rest, uint32_t offset)
{
    struct area *a = l->clients[client].area;
    struct frame frame;
    size_t size = 0;

    while (frame_peek(rest, &frame, &size) == FRAME_WHOLE && frame.tag != SHUFFLE_TAG_DATA) {
        local_push(l, client, frame.tag, frame.payload, bytes_of(NULL, 0));
        rest = bytes_skip(rest, size);
    }
    assert(size == rest.size);
    memcpy(a->memory + offset, rest.data, size);
    extents_add(&a->lent, (struct extent){offset, (uint32_t)size});
    local_push_encoded(
            l, client, SHUFFLE_TAG_SHARED, &(struct shuffle_wire_shared){offset, (uint32_t)size});
}

void area_transfer_push_block(
        struct local *l, uint64_t now_ms, uint32_t client, struct block *block)
{
    const struct area *a = l->clients[client].area;
    uint32_t offset;

    note_frame(l, now_ms, client, block->size);
    if (a == NULL || a->state != AREA_ACTIVE ||
            block->size < SHUFFLE_SHARED_MIN_BYTES + BLOCK_HEAD_BYTES ||
            !extents_find(&a->lent, a->bytes, block->size, &offset)) {
        local_push_block(l, client, block);
        return;
    }
    share_frames(l, client, block_bytes(block), offset);
    block_free(block);
}

/* --- from a source --- */

static bool on_shared(const struct local_client *c, struct bytes payload)
{
    struct shuffle_wire_shared shared;

    if (c->role != LOCAL_SOURCE || c->area == NULL ||
            !shuffle_wire_decode(SHUFFLE_TAG_SHARED, payload, &shared) ||
            !shuffle_shared_is_valid(shared, c->area->bytes)) {
        return false;
    }
    c->area->waiting = shared;
    return true;
}

static void free_waiting(struct local *l, uint32_t client)
{
    struct area *a = l->clients[client].area;
    struct writer w = writer_of(a->freed, sizeof(a->freed));

    w.size = a->freed_count++ * sizeof(uint32_t);
    writer_u32le(&w, a->waiting.offset);
    assert(!w.failed);
    a->freed_bytes += a->waiting.bytes;
    a->waiting.bytes = 0;
    if (a->freed_bytes >= SHUFFLE_FREE_BYTES) {
        local_push(l, client, SHUFFLE_TAG_FREE, writer_bytes(&w), bytes_of(NULL, 0));
        a->freed_count = 0;
        a->freed_bytes = 0;
    }
}

/* Returns a copy of the waiting frame, or NULL if it must keep waiting. */
static struct block *copy_waiting(struct local *l, uint32_t client)
{
    const struct area *a = l->clients[client].area;
    struct block_pool *fallback = l->admit_record(
            l->owner, client, a->waiting.bytes - FRAME_HEADER_BYTES - SHUFFLE_DATA_HEAD_BYTES);
    struct block *block;

    if (fallback == NULL) {
        return NULL;
    }
    block = block_new(l->blocks, a->waiting.bytes);
    if (block == NULL) {
        block = block_new(fallback, a->waiting.bytes);
    }
    if (block != NULL) {
        block_append(block, bytes_of(a->memory + a->waiting.offset, a->waiting.bytes));
        free_waiting(l, client);
    }
    return block;
}

/* Moves the unhandled input out of the caller's read buffer. Returns false without memory. */
static bool hold_input(struct local *l, struct local_client *c)
{
    if (c->area->held_input != NULL || c->in.rest.size == 0) {
        return true;
    }
    c->area->held_input = block_new(&l->input_blocks, c->in.rest.size);
    if (c->area->held_input == NULL) {
        return false;
    }
    block_append(c->area->held_input, c->in.rest);
    c->in.rest = block_bytes(c->area->held_input);
    return true;
}

/* Handles the frames of this layer, until another frame arrives or a shared one is due. */
static enum local_input read_socket_frames(struct local *l, uint32_t client, struct frame *frame)
{
    struct local_client *c = &l->clients[client];
    bool is_valid = true;

    while (is_valid && !area_is_waiting(c->area)) {
        enum local_input input = local_next_frame(l, client, frame);

        if (input != LOCAL_FRAME) {
            return input;
        }
        if (frame->tag == SHUFFLE_TAG_AREA) {
            is_valid = on_area(l, c, frame->payload);
        } else if (frame->tag == SHUFFLE_TAG_FREE) {
            is_valid = on_free(c, frame->payload);
        } else if (frame->tag == SHUFFLE_TAG_SHARED) {
            is_valid = on_shared(c, frame->payload);
        } else {
            return LOCAL_FRAME;
        }
    }
    return is_valid ? LOCAL_NEED_MORE : LOCAL_PROTOCOL_ERROR;
}

static enum local_input read_shared_frame(
        struct local *l, uint32_t client, struct frame *frame, struct block **block)
{
    *block = copy_waiting(l, client);
    if (*block == NULL) {
        return hold_input(l, &l->clients[client]) ? LOCAL_NEED_MORE : LOCAL_PROTOCOL_ERROR;
    }
    *frame = (struct frame){SHUFFLE_TAG_DATA, bytes_skip(block_bytes(*block), FRAME_HEADER_BYTES)};
    return LOCAL_FRAME;
}

enum local_input area_transfer_next_frame(struct local *l, uint64_t now_ms, uint32_t client,
        struct frame *frame, struct block **block)
{
    const struct local_client *c = &l->clients[client];
    enum local_input input = read_socket_frames(l, client, frame);

    *block = NULL;
    if (input == LOCAL_FRAME) {
        *block = local_take_frame_block(l, client);
    } else if (area_is_waiting(c->area) && !c->is_closing) {
        input = read_shared_frame(l, client, frame, block);
    } else if (c->area != NULL) {
        block_free(c->area->held_input);
        c->area->held_input = NULL;
    }
    if (input == LOCAL_PROTOCOL_ERROR) {
        local_disconnect(l, client);
    } else if (input == LOCAL_FRAME && frame->tag == SHUFFLE_TAG_DATA) {
        note_frame(l, now_ms, client, FRAME_HEADER_BYTES + frame->payload.size);
    }
    return input;
}
