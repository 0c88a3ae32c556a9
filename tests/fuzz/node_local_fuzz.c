/* Arbitrary input of programs at the local socket, split into arbitrary reads: the
 * first frame sets the role, only allowed frames are accepted, output stays in
 * order, and all memory is freed.
 *
 * The input is a list of steps: an event and a program. */
#include <string.h>

#include "base/writer.h"
#include "base/xmalloc.h"
#include "node/local/local.h"
#include "tests/fuzz/expand.h"

enum {
    CLIENTS = 4,
    BUDGET_BYTES = 8 << 20,
    MAX_FRAME = 1 << 20,
};

/* All bytes that have been queued for a client, in order, and how many of them were written. */
struct expected {
    uint8_t *data;
    size_t size;
    size_t written;
};

struct fuzz {
    struct budget budget;
    struct block_pool blocks;
    struct headroom headroom;
    struct local local;
    uint64_t now_ms;
    bool is_there[LOCAL_CLIENTS_MAX];
    struct expected output[CLIENTS];
};

static bool may_say(enum local_role role, uint8_t tag)
{
    if (tag >= SHUFFLE_TAG_AREA && tag <= SHUFFLE_TAG_FREE) {
        return role == LOCAL_SOURCE || role == LOCAL_SINK;
    }
    switch (role) {
    case LOCAL_CALLER:
        return tag == SHUFFLE_TAG_CALL;
    case LOCAL_SOURCE:
        return tag == SHUFFLE_TAG_ATTACH || tag == SHUFFLE_TAG_DATA || tag == SHUFFLE_TAG_MARK ||
               tag == SHUFFLE_TAG_FAIL || tag == SHUFFLE_TAG_HEADER ||
               tag == SHUFFLE_TAG_POSITION || tag == SHUFFLE_TAG_GRANT;
    case LOCAL_SINK:
        return tag == SHUFFLE_TAG_ATTACH || tag == SHUFFLE_TAG_GRANT || tag == SHUFFLE_TAG_MARK ||
               tag == SHUFFLE_TAG_DONE || tag == SHUFFLE_TAG_FAIL || tag == SHUFFLE_TAG_CREDIT ||
               tag == SHUFFLE_TAG_PROGRESS;
    case LOCAL_MEMBER:
        return tag == SHUFFLE_TAG_ATTACH || tag == SHUFFLE_TAG_RECORDS || tag == SHUFFLE_TAG_MEET;
    case LOCAL_FREE:
    case LOCAL_NEW:
        break;
    }
    return false;
}

static void take_frames(struct fuzz *f, uint32_t client, bool stashes)
{
    struct frame frame;
    enum local_input input;

    while ((input = local_next_frame(&f->local, client, &frame)) == LOCAL_FRAME) {
        assert(may_say(f->local.clients[client].role, frame.tag));
        assert(frame.tag == SHUFFLE_TAG_DATA ||
                frame.payload.size <= shuffle_wire_payload_max(frame.tag, MAX_FRAME));
        fuzz_touch(frame.payload);
        if (stashes) {
            local_stash(&f->local, client, &frame);
        }
    }
    if (input == LOCAL_TOO_LONG) {
        assert(f->local.clients[client].role == LOCAL_SOURCE);
        local_disconnect(&f->local, client); /* behind a frame of the node */
    }
}

static void receive(struct fuzz *f, uint32_t client, struct bytes bytes)
{
    uint8_t *copy;

    if (f->local.clients[client].waits_for_memory) {
        return; /* The node does not read from a client whose frame is waiting for memory. */
    }
    copy = fuzz_copy(bytes);
    local_feed(&f->local, client, bytes_of(copy, bytes.size));
    take_frames(f, client, bytes.size % 2 == 1);
    free(copy);
}

static void receive_any(struct fuzz *f, uint32_t client, struct reader *r)
{
    struct bytes all = fuzz_expand(fuzz_bytes(r, 200), FUZZ_EXPANDED_MAX);
    struct bytes rest = all;

    do {
        size_t size = MIN(rest.size, SHUFFLE_CLIENT_READ_MAX);

        receive(f, client, bytes_of(rest.data, size));
        rest = bytes_skip(rest, size);
    } while (rest.size > 0);
    fuzz_free(all);
}

/* The start of a frame that is longer than what comes of it. */
static void begin_long(struct fuzz *f, uint32_t client, struct reader *r)
{
    static const uint8_t tags[] = {SHUFFLE_TAG_CALL, SHUFFLE_TAG_DATA};
    uint8_t head[5 + 64] = {0};
    struct writer w = writer_of(head, sizeof(head));

    writer_u32be(&w, 1 + (uint32_t)(fuzz_below(r, 65536) * 32));
    writer_u8(&w, tags[fuzz_below(r, 2)]);
    receive(f, client, bytes_of(head, sizeof(head)));
}

/* Notes a frame that has just been pushed. A client that is closing receives no more frames. */
static void expect_frame(
        struct fuzz *f, uint32_t client, uint8_t tag, struct bytes head, struct bytes body)
{
    struct expected *e = &f->output[client];
    size_t size = sizeof(uint32_t) + 1 + head.size + body.size;
    struct writer w;

    if (f->local.clients[client].is_closing) {
        return;
    }
    e->data = xrealloc(e->data, e->size + size);
    w = writer_of(e->data + e->size, size);
    writer_u32be(&w, (uint32_t)(1 + head.size + body.size));
    writer_u8(&w, tag);
    writer_put(&w, head);
    writer_put(&w, body);
    e->size += size;
}

static void push(struct fuzz *f, uint32_t client, struct reader *r)
{
    struct bytes body = fuzz_bytes(r, 64);

    switch (fuzz_below(r, 3)) {
    case 0:
        local_push(&f->local, client, SHUFFLE_TAG_STATE, body, body);
        expect_frame(f, client, SHUFFLE_TAG_STATE, body, body);
        break;
    case 1:
        local_push_long(&f->local, client, SHUFFLE_TAG_RESULT, body, body);
        expect_frame(f, client, SHUFFLE_TAG_RESULT, body, body);
        break;
    case 2: {
        struct block *block = block_new(&f->blocks, 128);

        if (block != NULL) {
            block_append(block, body);
            block_frame(block, SHUFFLE_TAG_DATA);
            local_push_block(&f->local, client, block);
            expect_frame(f, client, SHUFFLE_TAG_DATA, bytes_of(NULL, 0), body);
        }
        break;
    }
    }
}

/* Checks that the output continues with exactly the bytes that were pushed next, and writes up to
 * `most` of them. Returns how many it wrote. */
static size_t write_out(struct fuzz *f, uint32_t client, size_t most)
{
    struct expected *e = &f->output[client];
    struct bytes pieces[4];
    size_t count = local_output(&f->local, client, pieces, 4);
    size_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        assert(pieces[i].size <= e->size - e->written - bytes);
        assert(bytes_equal(pieces[i], bytes_of(e->data + e->written + bytes, pieces[i].size)));
        bytes += pieces[i].size;
    }
    assert(bytes > 0 || e->written == e->size);
    bytes = bytes < most ? bytes : most;
    local_written(&f->local, client, bytes);
    e->written += bytes;
    return bytes;
}

static void drain(struct fuzz *f)
{
    struct local_action action;

    while (local_next_action(&f->local, &action)) {
        assert(f->is_there[action.client]);
        f->is_there[action.client] = action.type != LOCAL_CLOSE;
    }
    assert(f->budget.used_bytes <= BUDGET_BYTES);
    assert(f->local.reserve.used_bytes <= LOCAL_RESERVE_BYTES);
    assert(f->local.answers.used_bytes <= LOCAL_ANSWERS_BYTES);
}

static void accept_one(struct fuzz *f)
{
    int client = local_accept(&f->local, f->now_ms);

    if (client >= 0) {
        assert(!f->is_there[client]);
        f->is_there[client] = true;
    }
    if (client >= 0 && client < CLIENTS) {
        f->output[client].size = f->output[client].written = 0;
    }
}

static void wait(struct fuzz *f, size_t ms)
{
    f->now_ms += ms;
    local_tick(&f->local, f->now_ms);
    drain(f);
    assert(local_deadline_ms(&f->local) > f->now_ms);
}

static void retry_all(struct fuzz *f)
{
    for (uint32_t i = 0; i < LOCAL_CLIENTS_MAX; i++) {
        if (local_retry_reservation(&f->local, i)) {
            take_frames(f, i, false);
        }
    }
}

static void step_of(struct fuzz *f, uint32_t client, struct reader *r)
{
    switch (fuzz_below(r, 8)) {
    case 0:
    case 1:
        receive_any(f, client, r);
        break;
    case 2:
        begin_long(f, client, r);
        break;
    case 3:
        push(f, client, r);
        break;
    case 4:
        (void)write_out(f, client, fuzz_below(r, 300));
        break;
    case 5:
        local_pause(&f->local, client, fuzz_is(r));
        break;
    case 6:
        block_free(local_unstash(&f->local, client));
        break;
    case 7:
        if (fuzz_is(r)) {
            local_disconnect(&f->local, client);
        } else {
            local_remove(&f->local, client);
            f->is_there[client] = false;
        }
        break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    f->budget.max_bytes = BUDGET_BYTES;
    block_pool_init(&f->blocks, &f->budget, 1 << 20);
    f->headroom = (struct headroom){.budget = &f->budget, .bytes = MAX_FRAME};
    local_init(&f->local, &f->blocks, &f->headroom, MAX_FRAME);
    accept_one(f);
    while (fuzz_continues(&r)) {
        uint32_t client = (uint32_t)fuzz_below(&r, CLIENTS + 3);

        if (client == CLIENTS) {
            accept_one(f);
        } else if (client == CLIENTS + 1) {
            wait(f, fuzz_below(&r, 6000));
        } else if (client == CLIENTS + 2) {
            retry_all(f);
        } else if (f->is_there[client]) {
            step_of(f, client, &r);
        }
        drain(f);
    }
    for (uint32_t client = 0; client < CLIENTS; client++) {
        while (f->is_there[client] && write_out(f, client, SIZE_MAX) > 0) {
        }
        free(f->output[client].data);
    }
    local_close(&f->local);
    block_pool_close(&f->blocks);
    assert(f->budget.used_bytes == 0);
    free(f);
    return 0;
}
