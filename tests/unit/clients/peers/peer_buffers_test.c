#include "clients/c/peers/peer_buffers.h"

#include "tests/cmocka.h"

enum {
    MIB = 1 << 20,
};

static struct peer_buffers cache;

static int open_cache(void **state)
{
    cache = (struct peer_buffers){.count = 0};
    peer_buffers_open(&cache);
    return 0;
}

static int close_cache(void **state)
{
    peer_buffers_close(&cache);
    return 0;
}

#define CACHE_TEST(name) TEST_WITH(name, open_cache, close_cache)

static void put(size_t bytes)
{
    peer_buffers_free(&cache, peer_buffers_allocate(NULL, bytes));
}

CACHE_TEST(latest_buffer_that_fits_is_reused)
{
    struct shuffle_buffer buffer = peer_buffers_allocate(&cache, MIB);
    struct shuffle_buffer again;

    put(MIB);
    peer_buffers_free(&cache, buffer);
    put(MIB / 2);
    put(2 * (size_t)MIB);
    again = peer_buffers_allocate(&cache, MIB + 100);
    assert_ptr_equal(again.memory, buffer.memory);
    assert_int_equal(again.bytes, buffer.bytes);
    peer_buffers_free(&cache, again);
}

CACHE_TEST(full_cache_frees_its_oldest_buffers)
{
    for (size_t i = 0; i < 2 * (size_t)PEER_BUFFERS_MAX; i++) {
        put(PEER_BUFFERS_MIN_BYTES);
    }
    assert_int_equal(cache.count, PEER_BUFFERS_MAX);
    for (size_t i = 0; i < 5; i++) {
        put(PEER_BUFFERS_TOTAL_BYTES / 4);
    }
    assert_int_equal(cache.count, 3);
    assert_true(cache.total_bytes <= PEER_BUFFERS_TOTAL_BYTES);
}

CACHE_TEST(cache_is_emptied_only_after_a_whole_idle_period)
{
    peer_buffers_free(&cache, peer_buffers_allocate(&cache, MIB));
    assert_int_equal(peer_buffers_trim(&cache, 1), 1 + PEER_BUFFERS_IDLE_MS);
    assert_int_equal(peer_buffers_trim(&cache, PEER_BUFFERS_IDLE_MS), 1 + PEER_BUFFERS_IDLE_MS);
    assert_int_equal(cache.count, 1);
    assert_int_equal(peer_buffers_trim(&cache, 1 + PEER_BUFFERS_IDLE_MS), UINT64_MAX);
    assert_int_equal(cache.count, 0);
}

CACHE_TEST(locked_or_closed_cache_is_bypassed)
{
    cache.is_locked = true;
    peer_buffers_free(&cache, peer_buffers_allocate(&cache, MIB));
    cache.is_locked = false;
    peer_buffers_close(&cache);
    put(MIB);
    assert_int_equal(cache.count, 0);
}
