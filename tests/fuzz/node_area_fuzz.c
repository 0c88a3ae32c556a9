/* A peer's source and sink that use shared memory in any way, and scribble on it. The node must
 * stay within the area and its budget, copy nothing without credit, and free all memory. Blocks
 * with aliases live on for a while, as they do in a stream.
 *
 * The input is a list of steps: a client and an event. */
#include "base/xmalloc.h"
#include "node/local/area_transfer.h"
#include "shuffle/wire/record.h"
#include "tests/fuzz/fuzz.h"

enum {
    BUDGET_BYTES = 64 << 20,
    FRAME_BYTES = 60000,
};

struct fuzz {
    struct budget budget;
    struct block_pool blocks;
    struct headroom headroom;
    struct local local;
    uint64_t now_ms;
    size_t credit; /* So many further frames are admitted. */
    struct block_list aliased[2]; /* The blocks that refer, or did, to each client's area. */
};

static uint8_t *map(void *owner, uint32_t client, size_t bytes)
{
    (void)client;
    return ((struct fuzz *)owner)->now_ms % 16 == 1 ? NULL : xmalloc(bytes);
}

static void scribble(uint8_t *memory, size_t bytes)
{
    memset(memory, 0xa5, MIN(bytes, 4 * FRAME_BYTES));
}

static void unmap(uint8_t *memory, size_t bytes)
{
    (void)bytes;
    free(memory);
}

static struct block_pool *admit(void *owner, uint32_t client, size_t bytes)
{
    struct fuzz *f = owner;

    (void)client;
    (void)bytes;
    if (f->credit == 0) {
        return NULL;
    }
    f->credit--;
    return &f->blocks;
}

static void take_frames(struct fuzz *f, uint32_t client)
{
    size_t credit = f->credit;
    struct frame frame;
    struct block *block;

    while (area_transfer_next_frame(&f->local, f->now_ms, client, &frame, &block) == LOCAL_FRAME) {
        assert(frame.tag == SHUFFLE_TAG_ATTACH || frame.tag == SHUFFLE_TAG_DATA);
        if (block != NULL) {
            assert(credit > 0 && FRAME_HEADER_BYTES + frame.payload.size == block->size);
            credit--;
            block_list_push(&f->aliased[client], block);
            if (block->alias == NULL) {
                block_list_free(&f->aliased[client]);
            }
        }
    }
}

/* Writes several copies of a frame at once, unless the node does not read. */
static void put(struct fuzz *f, uint32_t client, uint8_t tag, const void *frame, size_t copies)
{
    struct writer w = writer_of(xmalloc(FRAME_BYTES + 100), FRAME_BYTES + 100);

    for (size_t i = 0; i < copies; i++) {
        size_t start = w.size;

        w.size += FRAME_HEADER_BYTES;
        shuffle_wire_encode(&w, tag, frame);
        frame_put_header(w.data + start, tag, w.size - start - FRAME_HEADER_BYTES);
    }
    if (!area_is_waiting(f->local.clients[client].area)) {
        local_feed(&f->local, client, writer_bytes(&w));
        take_frames(f, client);
    }
    free(w.data);
}

static void move_data(struct fuzz *f, uint32_t client, size_t count)
{
    static const uint8_t zeros[FRAME_BYTES];
    const struct shuffle_wire_data data = {.records = bytes_of(zeros, sizeof(zeros))};

    for (size_t i = 0; i < count; i++) {
        struct block *block;

        if (client == 0) {
            put(f, client, SHUFFLE_TAG_DATA, &data, 1);
            continue;
        }
        block = block_new(&f->blocks, sizeof(zeros));
        block_append(block, data.records);
        block_frame(block, SHUFFLE_TAG_DATA);
        area_transfer_push_block(&f->local, f->now_ms, client, block);
    }
}

/* Client 0 is the source, and client 1 the sink. Both begin with an offer. */
static void attach(struct fuzz *f)
{
    uint32_t client = (uint32_t)local_accept(&f->local, f->now_ms);
    struct shuffle_wire_attach frame = {.role = SHUFFLE_ROLE_SINK,
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("mesh"),
            .name = bytes_text("peer")};

    if (client == 0) {
        frame.role = SHUFFLE_ROLE_SOURCE;
        frame.name = bytes_of("\0002:peer", 7);
    }
    put(f, client, SHUFFLE_TAG_ATTACH, &frame, 1);
    put(f, client, SHUFFLE_TAG_AREA,
            &(struct shuffle_wire_area){SHUFFLE_AREA_WANT, SHUFFLE_AREA_MAY_KEEP}, 1);
    move_data(f, client, 80);
    assert(f->local.clients[client].area->state == AREA_OFFERED || f->now_ms % 16 == 1);
}

/* Writes the head of a frame that consists of one record. */
static void put_head(uint8_t head[static BLOCK_OWN_BYTES])
{
    struct writer w = writer_of(head + FRAME_HEADER_BYTES, BLOCK_OWN_BYTES - FRAME_HEADER_BYTES);

    frame_put_header(head, SHUFFLE_TAG_DATA, FRAME_BYTES - FRAME_HEADER_BYTES);
    shuffle_wire_encode_data_head(&w, 0, 0);
    writer_u32le(&w, (uint32_t)(FRAME_BYTES - FRAME_HEADER_BYTES - w.size - sizeof(uint32_t)));
}

/* Receives frames from the network straight into the sink's area. */
static void place(struct fuzz *f, size_t count)
{
    uint8_t head[BLOCK_OWN_BYTES] = {0};

    put_head(head);
    for (size_t i = 0; i < count; i++) {
        struct block *block =
                area_transfer_place(&f->local, 1, bytes_of(head, sizeof(head)), FRAME_BYTES);

        if (block != NULL) {
            memset(block_end(block), 1, block_room(block));
            block_grow(block, block_room(block));
            block_list_push(&f->aliased[1], block);
        }
    }
}

/* Delivers the sink's oldest blocks, or sends the source's. The others are dropped. */
static void finish_blocks(struct fuzz *f, uint32_t client, struct reader *r)
{
    for (size_t i = fuzz_below(r, 50); i > 0 && f->aliased[client].head != NULL; i--) {
        struct block *block = block_list_pop(&f->aliased[client]);
        struct bytes body = block_piece(block, BLOCK_OWN_BYTES);
        volatile uint8_t last = body.data[body.size - 1];

        (void)last;
        if (client == 1 && i % 4 != 0) {
            area_transfer_push_block(&f->local, f->now_ms, client, block);
        } else {
            block_free(block);
        }
    }
}

static void refer(struct fuzz *f, uint32_t client, struct reader *r)
{
    const struct area *a = f->local.clients[client].area;
    struct shuffle_wire_shared shared = {(uint32_t)a->bytes - FRAME_BYTES, FRAME_BYTES};

    if (client == 0 && a->memory != NULL && fuzz_below(r, 4) > 0) {
        put_head(a->memory + shared.offset);
    }
    if (fuzz_below(r, 8) == 0) {
        shared.offset += (uint32_t)fuzz_number(r);
        shared.bytes += (uint32_t)fuzz_number(r);
    } else if (a->lent.count > 0) {
        shared.offset = a->lent.items[fuzz_below(r, a->lent.count)].offset;
    }
    if ((client == 0) == (fuzz_below(r, 16) > 0)) {
        put(f, client, SHUFFLE_TAG_SHARED, &shared, 1 + fuzz_below(r, 40));
    } else {
        put(f, client, SHUFFLE_TAG_FREE, &(struct shuffle_wire_free){bytes_of(&shared.offset, 4)},
                1);
    }
}

static void step(struct fuzz *f, uint32_t client, struct reader *r)
{
    const struct area *a = f->local.clients[client].area;
    struct shuffle_wire_area answer = {SHUFFLE_AREA_MAPPED, 0};

    if (a->memory != NULL) {
        scribble(a->memory, a->bytes);
    }
    switch (fuzz_below(r, 8)) {
    case 0:
        if (a->state != AREA_OFFERED) {
            answer.code = (uint8_t)fuzz_below(r, 8);
            answer.bytes = (uint32_t)fuzz_below(r, 2);
        }
        put(f, client, SHUFFLE_TAG_AREA, &answer, 1);
        break;
    case 1:
        move_data(f, client, fuzz_below(r, 100));
        break;
    case 2:
        f->credit = fuzz_below(r, 50);
        take_frames(f, client);
        break;
    case 3:
        f->now_ms += fuzz_below(r, 3000);
        area_transfer_tick(&f->local, f->now_ms);
        break;
    case 6:
        place(f, fuzz_below(r, 60));
        break;
    case 7:
        finish_blocks(f, client, r);
        break;
    default:
        refer(f, client, r);
    }
}

/* Reads the client's output, and replaces the client if the node has disconnected it. */
static void settle(struct fuzz *f, uint32_t client)
{
    struct bytes piece;

    if (f->local.clients[client].is_closing) {
        local_remove(&f->local, client);
        attach(f);
    }
    while (local_output(&f->local, client, &piece, 1) > 0) {
        local_written(&f->local, client, piece.size);
    }
    assert(area_mapped_bytes(&f->local.areas) <= BUDGET_BYTES / 3);
    assert(f->local.areas.annex_bytes <= BUDGET_BYTES / 8);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, MIN(size, 300)));
    struct fuzz f = {.budget.max_bytes = BUDGET_BYTES};

    block_pool_init(&f.blocks, &f.budget, 8 << 20);
    f.headroom = (struct headroom){.budget = &f.budget, .bytes = 1 << 20};
    local_init(&f.local, &f.blocks, &f.headroom, 1 << 20);
    f.local.owner = &f;
    f.local.admit_record = admit;
    f.local.areas.provider = (struct area_provider){&f, map, scribble, unmap};
    attach(&f);
    attach(&f);
    while (fuzz_continues(&r)) {
        uint32_t client = fuzz_is(&r);

        step(&f, client, &r);
        settle(&f, client);
    }
    local_close(&f.local);
    block_list_free(&f.aliased[0]);
    block_list_free(&f.aliased[1]);
    block_pool_close(&f.blocks);
    assert(f.budget.used_bytes == 0 && area_mapped_bytes(&f.local.areas) == 0);
    assert(f.headroom.area_bytes == 0 && f.headroom.lent_bytes == 0);
    return 0;
}
