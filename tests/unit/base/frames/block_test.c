#include "base/frames/block.h"

#include "base/frames/frame.h"
#include "tests/cmocka.h"

struct fixture {
    struct budget budget;
    struct block_pool pool;
};

static int set_up(void **state)
{
    static struct fixture fixture;

    fixture.budget = (struct budget){.max_bytes = 64 * 1024};
    block_pool_init(&fixture.pool, &fixture.budget, 8 * 1024);
    *state = &fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;

    block_pool_close(&f->pool);
    assert_int_equal(f->budget.used_bytes, 0);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

FIXTURE_TEST(prepended_and_appended_bytes_are_in_order)
{
    struct fixture *f = *state;
    struct block *b = block_new(&f->pool, 100);

    assert_true(block_room(b) >= 100);
    block_append(b, bytes_text("warp"));
    block_prepend(b, bytes_text("-"));
    block_prepend(b, bytes_text("weft"));
    block_append(b, bytes_text(""));
    assert_true(bytes_equal_text(block_bytes(b), "weft-warp"));
    block_skip(b, 5);
    assert_true(bytes_equal_text(block_bytes(b), "warp"));
    block_free(b);
}

FIXTURE_TEST(a_frame_contains_head_and_body)
{
    struct fixture *f = *state;
    struct block *b = block_new(&f->pool, 100);
    struct frame frame;
    size_t size;

    block_append(b, bytes_text("body"));
    block_frame(b, 0x05);
    assert_int_equal(frame_peek(block_bytes(b), &frame, &size), FRAME_WHOLE);
    assert_int_equal(size, block_bytes(b).size);
    assert_int_equal(frame.tag, 0x05);
    assert_true(bytes_equal_text(frame.payload, "body"));
    assert_int_equal(b->frames, 1);
    block_free(b);
}

FIXTURE_TEST(alias_replaces_the_body_but_never_the_head)
{
    static uint8_t frame[BLOCK_ALIAS_MIN_BYTES];
    struct fixture *f = *state;
    struct block_alias alias = {.frame = frame, .size = sizeof(frame)};
    struct block *b = block_new(&f->pool, sizeof(frame));

    memset(frame, 'a', sizeof(frame));
    block_append(b, bytes_of(frame, BLOCK_OWN_BYTES));
    block_begin_alias(b, &alias);
    block_grow(b, sizeof(frame) - BLOCK_OWN_BYTES);
    assert_int_equal(block_room(b), 0);
    memset(frame, 'b', sizeof(frame));
    block_skip(b, 4);
    assert_int_equal(block_piece(b, 0).size, BLOCK_OWN_BYTES - 4);
    assert_ptr_equal(block_piece(b, BLOCK_OWN_BYTES - 4).data, frame + BLOCK_OWN_BYTES);

    block_materialize(b);
    assert_null(alias.block);
    memset(frame, 'c', sizeof(frame));
    assert_memory_equal(block_bytes(b).data + BLOCK_OWN_BYTES - 6, "aabb", 4);
    assert_int_equal(block_bytes(b).data[b->size - 1], 'b');
    block_free(b);
}

FIXTURE_TEST(blocks_in_use_count_against_the_budget)
{
    struct fixture *f = *state;
    struct block *large = block_new(&f->pool, 60 * 1024);
    struct block *small;

    assert_non_null(large);
    assert_null(block_new(&f->pool, 8 * 1024));
    block_free(large);
    small = block_new(&f->pool, 8 * 1024);
    assert_non_null(small);
    block_free(small);
    assert_ptr_equal(block_new(&f->pool, 8 * 1024), small); /* kept for reuse */
    block_free(small);
    block_free(NULL);
}

/* Leaves one free block of that size in a pool with ample limits. */
static void cache_oversize_block(struct fixture *f, size_t bytes)
{
    f->budget.max_bytes = 4 * bytes;
    f->pool.kept_max_bytes = 4 * bytes;
    block_free(block_new(&f->pool, bytes));
    assert_int_equal(f->pool.kept_bytes, bytes);
}

FIXTURE_TEST(oversize_block_is_reused_for_a_similar_size_and_charged_in_full)
{
    struct fixture *f = *state;
    struct block *b;

    cache_oversize_block(f, 2000000);
    b = block_new(&f->pool, 1750000);
    assert_int_equal(b->capacity, 2000000);
    assert_int_equal(f->budget.used_bytes, 2000000);
    block_free(b);
}

FIXTURE_TEST(oversize_block_is_evicted_if_another_size_is_needed)
{
    struct fixture *f = *state;

    cache_oversize_block(f, 2000000);
    block_free(block_new(&f->pool, 2000001));
    assert_int_equal(f->pool.kept_bytes, 2000001);
    block_free(block_new(&f->pool, 1700000));
    assert_int_equal(f->pool.kept_bytes, 1700000);
    block_free(block_new(&f->pool, 100));
    assert_int_equal(f->pool.kept_bytes, BLOCK_CLASS_MIN_BYTES);
}

FIXTURE_TEST(oversize_block_is_not_reused_beyond_the_budget)
{
    struct fixture *f = *state;
    struct block *b;

    cache_oversize_block(f, 2000000);
    f->budget.max_bytes = 1900000;
    b = block_new(&f->pool, 1900000);
    assert_int_equal(b->capacity, 1900000);
    block_free(b);
}

FIXTURE_TEST(block_counts_against_the_budget_that_it_is_charged_to)
{
    struct fixture *f = *state;
    struct budget other = {.max_bytes = 8 * 1024};
    struct block *b = block_new(&f->pool, 8 * 1024);

    block_charge(b, &other);
    assert_int_equal(f->budget.used_bytes, 0);
    assert_int_equal(other.used_bytes, 8 * 1024);
    block_free(b);
    assert_int_equal(other.used_bytes, 0);
    assert_ptr_equal(block_new(&f->pool, 8 * 1024), b); /* from its pool */
    assert_int_equal(f->budget.used_bytes, 8 * 1024);
    block_free(b);
}

FIXTURE_TEST(a_block_list_is_first_in_first_out)
{
    struct fixture *f = *state;
    struct block *a = block_new(&f->pool, 1);
    struct block *b = block_new(&f->pool, 1);
    struct block *c = block_new(&f->pool, 1);
    struct block_list list = {.head = NULL};
    struct block_list more = {.head = NULL};

    block_list_move(&list, &more);
    assert_null(block_list_pop(&list));
    block_list_push(&list, a);
    block_list_push(&more, b);
    block_list_push(&more, c);
    block_list_move(&list, &more);
    assert_null(block_list_pop(&more));
    assert_ptr_equal(block_list_pop(&list), a);
    assert_ptr_equal(block_list_pop(&list), b);
    assert_ptr_equal(block_list_pop(&list), c);
    assert_null(block_list_pop(&list));
    block_free(a);
    block_free(b);
    block_free(c);
}

FIXTURE_TEST(a_short_block_is_wiped_when_its_last_owner_frees_it)
{
    struct fixture *f = *state;
    struct block *b = block_new(&f->pool, 100);
    struct block *again;

    block_append(b, bytes_text("a frame with a key"));
    block_frame(b, 0x05);
    block_skip(b, 12); /* written */
    b->owners = 2;
    block_free(b);
    assert_true(bytes_equal_text(block_bytes(b), " with a key"));
    block_free(b);
    again = block_new(&f->pool, 100);
    assert_ptr_equal(again, b);
    for (size_t i = 0; i < BLOCK_HEAD_BYTES + 18; i++) {
        assert_int_equal(again->memory[i], 0);
    }
    block_free(again);
}
