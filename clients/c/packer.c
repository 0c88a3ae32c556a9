#include "clients/c/packer.h"

#include <assert.h>

/* The hash is compiled in, because libweft.so may depend only on the C library. */
#define XXH_INLINE_ALL
#include <xxhash.h>

void packer_begin(struct packer *p, uint8_t *memory, size_t capacity)
{
    assert(capacity >= PACKER_ROOM_BYTES);
    p->frame = memory;
    p->size = PACKER_HEAD_BYTES;
    p->capacity = capacity;
    p->first = p->records;
}

static void write_head(struct packer *p, uint8_t *frame, size_t size)
{
    struct writer w = writer_of(frame + FRAME_HEADER_BYTES, SHUFFLE_DATA_HEAD_BYTES);

    frame_put_header(frame, SHUFFLE_TAG_DATA, size - FRAME_HEADER_BYTES);
    shuffle_wire_encode_data_head(&w, 0, p->first);
    p->first = p->records;
}

size_t packer_close(struct packer *p)
{
    size_t size = p->size;

    if (p->records == p->first) {
        return 0;
    }
    write_head(p, p->frame, size);
    p->size = PACKER_HEAD_BYTES;
    return size;
}

void packer_add_alone(struct packer *p, uint8_t *head, size_t frame_bytes)
{
    assert(p->records == p->first);
    p->records++;
    write_head(p, head, frame_bytes);
}

uint64_t packer_hash(struct bytes key)
{
    return XXH3_64bits(key.data, key.size);
}

bool packer_add_hashed(struct packer *p, uint64_t hash, struct bytes body)
{
    uint8_t *at = packer_reserve(p, SHUFFLE_HASHED_HEAD_BYTES, body.size);
    struct writer w;

    if (at == NULL) {
        return false;
    }
    w = writer_of(at, SHUFFLE_HASHED_HEAD_BYTES + body.size);
    shuffle_record_put_hashed(&w, hash, body);
    return true;
}

bool packer_add_laminar(struct packer *p, uint64_t peer, uint32_t vnode, struct bytes body)
{
    uint8_t *at = packer_reserve(p, SHUFFLE_LAMINAR_HEAD_BYTES, body.size);
    struct writer w;

    if (at == NULL) {
        return false;
    }
    w = writer_of(at, SHUFFLE_LAMINAR_HEAD_BYTES + body.size);
    shuffle_record_put_laminar_head(&w, peer, vnode, body.size);
    writer_put(&w, body);
    return true;
}
