#include "base/frames/outbox.h"

#include "base/error.h"
#include "base/frames/frame.h"
#include "tests/cmocka.h"

struct fixture {
    struct budget budget;
    struct block_pool pool;
    struct outbox q;
    uint8_t wire[1 << 20]; /* bytes that were written */
    size_t wire_size;
};

static struct fixture fixture;

static struct fixture *begin(size_t budget_bytes, size_t max_bytes)
{
    fixture.budget = (struct budget){.max_bytes = budget_bytes};
    block_pool_init(&fixture.pool, &fixture.budget, 1 << 20);
    outbox_init(&fixture.q, &fixture.pool, &fixture.pool, max_bytes);
    fixture.wire_size = 0;
    return &fixture;
}

static void end(struct fixture *f)
{
    outbox_close(&f->q);
    block_pool_close(&f->pool);
    assert_int_equal(f->budget.used_bytes, 0);
}

static int push_to(
        struct outbox *q, enum outbox_kind kind, uint8_t tag, struct bytes head, struct bytes body)
{
    return outbox_push(q, &(struct outbox_frame){kind, tag, head, body, NULL});
}

static int push(struct fixture *f, enum outbox_kind kind, const char *text)
{
    return push_to(&f->q, kind, 0x20, bytes_text(""), bytes_text(text));
}

/* Writes at most `max` bytes of what is gathered, as a socket would. */
static size_t write_some(struct fixture *f, size_t max)
{
    struct bytes pieces[16];
    size_t count = outbox_gather(&f->q, pieces, 16, 1 << 20);
    size_t written = 0;

    for (size_t i = 0; i < count && written < max; i++) {
        size_t n = pieces[i].size < max - written ? pieces[i].size : max - written;

        memcpy(f->wire + f->wire_size, pieces[i].data, n);
        f->wire_size += n;
        written += n;
    }
    outbox_advance(&f->q, written);
    return written;
}

/* The payloads on the wire, first bytes only, as one word. */
static const char *wire_order(const struct fixture *f)
{
    static char order[64];
    struct bytes rest = bytes_of(f->wire, f->wire_size);
    size_t n = 0;
    struct frame frame;
    size_t size;

    while (frame_peek(rest, &frame, &size) == FRAME_WHOLE) {
        order[n++] = (char)frame.payload.data[0];
        rest = bytes_skip(rest, size);
    }
    assert_int_equal(rest.size, 0);
    order[n] = '\0';
    return order;
}

TEST(small_frames_share_one_piece)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    struct bytes pieces[4];

    for (int i = 0; i < 100; i++) {
        assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    }
    assert_int_equal(f->q.queued_frames, 100);
    assert_int_equal(outbox_gather(&f->q, pieces, 4, 1 << 20), 1);
    assert_int_equal(pieces[0].size, 100 * 8);
    outbox_advance(&f->q, 800);
    assert_true(outbox_is_empty(&f->q));
    assert_int_equal(f->q.queued_frames, 0);
    end(f);
}

TEST(a_frame_is_length_tag_head_body)
{
    struct fixture *f = begin(1 << 20, 1 << 20);

    assert_int_equal(
            push_to(&f->q, OUTBOX_BULK, 0x05, bytes_of("\x2a\0\0\0", 4), bytes_text("xy")), 0);
    write_some(f, SIZE_MAX);
    assert_int_equal(f->wire_size, 11);
    assert_memory_equal(f->wire, "\0\0\0\x07\x05\x2a\0\0\0xy", 11);
    end(f);
}

static bool append(struct fixture *f, size_t body_bytes)
{
    static uint8_t body[OUTBOX_COPY_MAX_BYTES];

    memset(body, 'b', sizeof(body));
    return outbox_append(&f->q, 5, bytes_text("head"), bytes_of(body, body_bytes));
}

TEST(appending_equals_pushing)
{
    struct fixture *f = begin(1 << 20, 1 << 20);

    assert_false(append(f, 1)); /* there is nothing to append it to */
    assert_true(outbox_is_empty(&f->q));
    push_to(&f->q, OUTBOX_BULK, 5, bytes_text("head"), bytes_text("bb"));
    assert_true(append(f, 2));
    assert_true(append(f, 0));
    assert_int_equal(f->q.queued_frames, 3);
    assert_int_equal(f->q.queued_bytes, 11 + 11 + 9);
    assert_int_equal(f->q.copied_bytes, f->q.queued_bytes);
    write_some(f, SIZE_MAX);
    assert_memory_equal(f->wire,
            "\0\0\0\x07\x05headbb"
            "\0\0\0\x07\x05headbb"
            "\0\0\0\x05\x05head",
            f->wire_size);
    assert_int_equal(f->wire_size, 11 + 11 + 9);
    assert_false(append(f, 1)); /* what is written is not added to */
    end(f);
}

TEST(appending_respects_the_bounds)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    const size_t most = OUTBOX_COPY_MAX_BYTES - FRAME_HEADER_BYTES - 4;
    size_t frames = 1;

    push(f, OUTBOX_BULK, "first");
    assert_false(append(f, most + 1));
    while (append(f, most)) {
        frames++;
    }
    assert_int_equal(f->q.queued_frames, frames);
    assert_int_equal(frames, OUTBOX_CHUNK_BYTES / OUTBOX_COPY_MAX_BYTES);
    f->q.max_bytes = f->q.copied_bytes + 9;
    assert_false(append(f, 1));
    assert_true(append(f, 0));
    assert_false(append(f, 0));
    end(f);
}

TEST(a_large_frame_is_gathered_whole)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    static uint8_t body[64 * 1024];

    memset(body, 'L', sizeof(body));
    push(f, OUTBOX_BULK, "a");
    assert_int_equal(
            push_to(&f->q, OUTBOX_BULK, 0x05, bytes_text("head"), bytes_of(body, sizeof(body))), 0);
    assert_int_equal(f->budget.used_bytes, 128 * 1024);
    push(f, OUTBOX_BULK, "b");
    write_some(f, SIZE_MAX);
    assert_string_equal(wire_order(f), "ahb");
    end(f);
}

TEST(urgent_frames_overtake_waiting_ones)
{
    struct fixture *f = begin(1 << 20, 1 << 20);

    push(f, OUTBOX_BULK, "1");
    push(f, OUTBOX_BULK, "2");
    push(f, OUTBOX_URGENT, "a");
    push(f, OUTBOX_URGENT, "b");
    write_some(f, SIZE_MAX);
    assert_string_equal(wire_order(f), "ab12");
    end(f);
}

TEST(a_partly_written_frame_is_finished_first)
{
    for (size_t cut = 1; cut < 11; cut++) {
        struct fixture *f = begin(1 << 20, 1 << 20);

        push(f, OUTBOX_BULK, "1");
        push(f, OUTBOX_BULK, "2");
        assert_int_equal(write_some(f, cut), cut);
        push(f, OUTBOX_BULK, "3");
        push(f, OUTBOX_URGENT, "a");
        write_some(f, SIZE_MAX);
        assert_string_equal(wire_order(f), "12a3");
        end(f);
    }
}

TEST(gathering_again_repeats_unwritten_bytes)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    struct bytes first[4];
    struct bytes again[4];

    push(f, OUTBOX_BULK, "1");
    assert_int_equal(outbox_gather(&f->q, first, 4, 1 << 20), 1);
    push(f, OUTBOX_URGENT, "a");
    assert_int_equal(outbox_gather(&f->q, again, 4, 1 << 20), 2);
    assert_ptr_equal(again[0].data, first[0].data);
    assert_int_equal(again[0].size, first[0].size);
    end(f);
}

TEST(a_gather_respects_its_byte_limit)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    struct bytes pieces[4];
    static uint8_t body[4000];

    for (int i = 0; i < 3; i++) {
        push_to(&f->q, OUTBOX_BULK, 5, bytes_text(""), bytes_of(body, sizeof(body)));
    }
    assert_int_equal(outbox_gather(&f->q, pieces, 4, 5000), 2);
    assert_int_equal(pieces[0].size + pieces[1].size, 5000);
    assert_int_equal(outbox_gather(&f->q, pieces, 1, 5000), 1);
    end(f);
}

TEST(blocks_do_not_count_against_the_bound)
{
    struct fixture *f = begin(1 << 20, 16);
    struct block *b = block_new(&f->pool, 200);

    block_append(b, bytes_text("B"));
    block_grow(b, 199);
    block_frame(b, 0x32);
    assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    outbox_push_block(&f->q, b);
    assert_int_equal(push(f, OUTBOX_BULK, "def"), 0);
    assert_int_equal(push(f, OUTBOX_BULK, "ghi"), ERR_FULL);
    write_some(f, SIZE_MAX);
    assert_string_equal(wire_order(f), "aBd");
    end(f);
}

TEST(an_empty_queue_accepts_any_frame)
{
    struct fixture *f = begin(1 << 20, 4);

    assert_int_equal(push(f, OUTBOX_BULK, "long enough"), 0);
    assert_int_equal(push(f, OUTBOX_BULK, "m"), ERR_FULL);
    write_some(f, SIZE_MAX);
    assert_int_equal(push(f, OUTBOX_BULK, "next"), 0);
    end(f);
}

TEST(a_frame_above_the_bound_is_rejected)
{
    struct fixture *f = begin(1 << 20, 16);

    assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    assert_int_equal(push(f, OUTBOX_BULK, "abc"), ERR_FULL);
    assert_int_equal(push(f, OUTBOX_URGENT, "z"), 0);
    write_some(f, SIZE_MAX);
    assert_string_equal(wire_order(f), "zaa");
    assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    end(f);
}

TEST(without_memory_a_frame_is_rejected)
{
    struct fixture *f = begin(64 * 1024, 1 << 20);
    static uint8_t body[4096];

    assert_int_equal(push(f, OUTBOX_BULK, "abc"), 0);
    assert_int_equal(
            push_to(&f->q, OUTBOX_BULK, 5, bytes_text(""), bytes_of(body, sizeof(body))), ERR_FULL);
    assert_int_equal(f->q.queued_frames, 1);
    end(f);
}

static int push_own(struct fixture *f, const char *head, struct block *own)
{
    struct outbox_frame frame = {.kind = OUTBOX_BULK,
            .tag = 0x20,
            .head = bytes_text(head),
            .body = block_bytes(own),
            .own = own};

    return outbox_push(&f->q, &frame);
}

TEST(an_owned_block_is_sent_as_one_frame)
{
    struct fixture *f = begin(4096, 100); /* no room for a copy */
    struct block *own = block_new(&f->pool, 4096);

    block_append(own, bytes_text("xbody"));
    block_skip(own, 1);
    assert_int_equal(push_own(f, "head", own), 0);
    assert_int_equal(f->q.copied_bytes, 13);
    assert_int_equal(f->q.queued_frames, 1);
    write_some(f, 100);
    assert_int_equal(f->wire_size, 13);
    assert_memory_equal(f->wire, "\0\0\0\x09\x20headbody", 13);
    end(f);
}

TEST(a_rejected_block_is_unchanged)
{
    struct fixture *f = begin(1 << 20, 20);
    struct block *own = block_new(&f->pool, 4096);

    block_append(own, bytes_text("body"));
    assert_int_equal(push(f, OUTBOX_BULK, "before"), 0);
    assert_int_equal(push_own(f, "head", own), ERR_FULL);
    assert_true(bytes_equal_text(block_bytes(own), "body"));
    assert_int_equal(f->q.queued_frames, 1);
    write_some(f, 100);
    assert_int_equal(push_own(f, "head", own), 0);
    assert_int_equal(push(f, OUTBOX_BULK, "behind"), ERR_FULL);
    end(f);
}

TEST(frames_taken_from_another_outbox_are_appended)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    struct outbox other;

    outbox_init(&other, &f->pool, &f->pool, 1 << 20);
    push(f, OUTBOX_BULK, "1");
    push_to(&other, OUTBOX_BULK, 5, bytes_text(""), bytes_text("2"));
    push_to(&other, OUTBOX_URGENT, 5, bytes_text(""), bytes_text("a"));
    outbox_take(&f->q, &other);
    assert_true(outbox_is_empty(&other));
    push(f, OUTBOX_BULK, "3");
    write_some(f, SIZE_MAX);
    assert_string_equal(wire_order(f), "a123");
    outbox_close(&other);
    end(f);
}

TEST(bulk_does_not_starve_control)
{
    struct fixture *f = begin(64 * 1024, 1 << 20);
    struct budget aside = {.max_bytes = 128 * 1024};
    struct block_pool control;
    static uint8_t body[1000];

    block_pool_init(&control, &aside, 1 << 20);
    outbox_init(&f->q, &f->pool, &control, 1 << 20);
    while (push_to(&f->q, OUTBOX_BULK, 5, bytes_text(""), bytes_of(body, sizeof(body))) == 0) {
    }
    assert_int_equal(aside.used_bytes, 0);
    memset(body, 'c', sizeof(body));
    assert_int_equal(
            push_to(&f->q, OUTBOX_CONTROL, 5, bytes_text(""), bytes_of(body, sizeof(body))), 0);
    assert_int_equal(push(f, OUTBOX_URGENT, "u"), 0);
    write_some(f, SIZE_MAX);
    assert_int_equal(f->wire[5], 'u');
    assert_int_equal(f->wire[f->wire_size - 1], 'c');
    outbox_close(&f->q);
    block_pool_close(&control);
    outbox_init(&f->q, &f->pool, &f->pool, 1 << 20);
    end(f);
}

/* An OPEN with up to 96 KiB of sinks, after a full queue. */
TEST(control_has_room_behind_a_full_queue)
{
    struct fixture *f = begin(8 << 20, 512 << 10);
    static uint8_t body[96 * 1024];
    size_t before;
    int count = 0;

    while (push_to(&f->q, OUTBOX_BULK, 5, bytes_text(""), bytes_of(body, sizeof(body))) == 0) {
    }
    before = f->q.queued_frames;
    assert_int_equal(before, 5);
    while (push_to(&f->q, OUTBOX_CONTROL, 5, bytes_text(""), bytes_of(body, sizeof(body))) == 0) {
        count++;
    }
    assert_int_equal(count, 37);
    assert_true(f->q.copied_bytes <= 4 << 20);
    end(f);
}

/* A Prepare and a barrier are queued for all peers at once, most of which are still
 * connecting. */
TEST(control_frames_for_many_peers_take_little_memory)
{
    enum {
        PEERS = 500
    };
    struct fixture *f = begin(PEERS * OUTBOX_CONTROL_CHUNK_BYTES, 1 << 20);
    static struct outbox peers[PEERS];

    for (size_t i = 0; i < PEERS; i++) {
        outbox_init(&peers[i], &f->pool, &f->pool, 1 << 20);
        assert_int_equal(
                push_to(&peers[i], OUTBOX_URGENT, 0x20, bytes_text(""), bytes_text("barrier")), 0);
    }
    for (size_t i = 0; i < PEERS; i++) {
        outbox_close(&peers[i]);
    }
    end(f);
}

TEST(a_steady_flow_allocates_nothing)
{
    struct fixture *f = begin(1 << 20, 1 << 20);
    struct block *first;

    push(f, OUTBOX_BULK, "1");
    first = f->q.open[0];
    for (int i = 0; i < 50; i++) {
        write_some(f, SIZE_MAX);
        push(f, OUTBOX_BULK, "1");
        assert_ptr_equal(f->q.open[0], first);
    }
    end(f);
}

TEST(a_pool_keeps_at_most_its_limit)
{
    struct budget budget = {.max_bytes = 1 << 20};
    struct block_pool pool;
    struct block *blocks[4];

    block_pool_init(&pool, &budget, 128 * 1024);
    for (int i = 0; i < 4; i++) {
        blocks[i] = block_new(&pool, 64 * 1024);
        assert_non_null(blocks[i]);
    }
    for (int i = 0; i < 4; i++) {
        block_free(blocks[i]);
    }
    assert_int_equal(pool.kept_bytes, 128 * 1024);
    assert_int_equal(budget.used_bytes, 0);
    assert_null(block_new(&pool, (1 << 20) + 1));
    block_pool_close(&pool);
}
