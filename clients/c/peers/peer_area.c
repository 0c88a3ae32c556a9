#include "clients/c/peers/peer_area.h"

#include "base/reader.h"

static void queue_code(const struct peer_area *a, enum shuffle_area_code code)
{
    struct shuffle_wire_area frame = {.code = (uint8_t)code};

    if (code == SHUFFLE_AREA_WANT) {
        frame.bytes = SHUFFLE_AREA_MAY_KEEP;
    }
    peer_socket_queue(a->socket, SHUFFLE_TAG_AREA, &frame);
}

void peer_area_close(struct peer_area *a)
{
    const struct peer_io *io = &a->socket->all->io;

    if (a->memory != NULL) {
        io->unmap(io->owner, a->memory, a->bytes);
    }
    *a = (struct peer_area){.socket = a->socket};
}

void peer_area_request(struct peer_area *a, size_t frame_bytes)
{
    if (!a->is_requested && frame_bytes >= SHUFFLE_SHARED_MIN_BYTES) {
        a->is_requested = true;
        queue_code(a, SHUFFLE_AREA_WANT);
    }
}

static void return_if_recalled(struct peer_area *a)
{
    if (a->is_recalled && a->held_frames == 0) {
        peer_area_close(a);
        peer_area_request(a, SIZE_MAX);
    }
}

static void on_area(struct peer_area *a, const struct shuffle_wire_area *frame)
{
    const struct peer_io *io = &a->socket->all->io;

    if (frame->code == SHUFFLE_AREA_RECALL) {
        a->is_recalled = true;
        return_if_recalled(a);
    } else if (frame->code == SHUFFLE_AREA_KEPT && a->memory != NULL) {
        a->is_kept = true;
        a->kept_bytes = frame->bytes;
    } else if (frame->code == SHUFFLE_AREA_OFFER && a->memory == NULL) {
        a->memory = io->map(io->owner, &a->socket->connection, frame->bytes);
        if (a->memory == NULL) {
            queue_code(a, SHUFFLE_AREA_DECLINED);
            return;
        }
        a->bytes = frame->bytes;
        queue_code(a, SHUFFLE_AREA_MAPPED);
    }
}

void peer_area_on_frame(struct peer_area *a, const struct frame *frame)
{
    struct reader offsets = reader_of(frame->payload);
    struct shuffle_wire_area area;

    if (frame->tag == SHUFFLE_TAG_AREA && shuffle_wire_decode(frame->tag, frame->payload, &area)) {
        on_area(a, &area);
    } else if (frame->tag == SHUFFLE_TAG_FREE) {
        /* Ignore unknown offsets, which occur if the node has recalled the area in the meantime. */
        while (offsets.rest.size >= sizeof(uint32_t)) {
            (void)extents_remove(&a->sent, reader_u32le(&offsets));
        }
    }
}

/* --- sending --- */

uint8_t *peer_area_reserve(struct peer_area *a, size_t size)
{
    uint32_t offset;

    if (!extents_find(&a->sent, a->bytes, size, &offset)) {
        return peer_socket_reserve(a->socket, size);
    }
    a->open_frame = a->memory + offset;
    return a->open_frame;
}

void peer_area_commit(struct peer_area *a, size_t size)
{
    const uint8_t *frame = a->open_frame;

    a->open_frame = NULL;
    if (frame == NULL) {
        peer_socket_commit(a->socket, size);
    } else if (size >= SHUFFLE_SHARED_MIN_BYTES) {
        const struct shuffle_wire_shared shared = {(uint32_t)(frame - a->memory), (uint32_t)size};

        extents_add(&a->sent, (struct extent){shared.offset, shared.bytes});
        peer_socket_queue(a->socket, SHUFFLE_TAG_SHARED, &shared);
    } else {
        uint8_t *room = peer_socket_reserve(a->socket, size);

        if (room != NULL) {
            memcpy(room, frame, size);
            peer_socket_commit(a->socket, size);
        }
    }
}

/* --- receiving --- */

uint8_t *peer_area_hold(struct peer_area *a, struct bytes reference, size_t *size)
{
    struct shuffle_wire_shared shared;

    if (!shuffle_wire_decode(SHUFFLE_TAG_SHARED, reference, &shared) ||
            !shuffle_shared_is_valid(shared, a->bytes)) {
        return NULL;
    }
    a->held_frames++;
    *size = shared.bytes - FRAME_HEADER_BYTES;
    return a->memory + shared.offset + FRAME_HEADER_BYTES;
}

void peer_area_pin(const struct peer_area *a, const uint8_t *payload, size_t size)
{
    const struct peer_io *io = &a->socket->all->io;

    io->pin(io->owner, (size_t)(payload - a->memory), size);
}

void peer_area_release(struct peer_area *a, const uint8_t *payload)
{
    struct writer w = writer_of(a->freed + a->freed_count++ * sizeof(uint32_t), sizeof(uint32_t));

    peer_area_pin(a, payload, 0);
    writer_u32le(&w, (uint32_t)(payload - FRAME_HEADER_BYTES - a->memory));
    if (a->freed_count == SHUFFLE_FREE_MAX) {
        peer_area_queue_free(a);
    }
    a->held_frames--;
    return_if_recalled(a);
}

void peer_area_queue_free(struct peer_area *a)
{
    if (a->freed_count > 0) {
        peer_socket_queue(a->socket, SHUFFLE_TAG_FREE,
                &(struct shuffle_wire_free){bytes_of(a->freed, a->freed_count * sizeof(uint32_t))});
        a->freed_count = 0;
    }
}
