#include "base/actions.h"
#include "tests/cmocka.h"

struct item {
    unsigned number;
    const unsigned *kept;
};

static struct actions begin(void)
{
    struct actions q;

    actions_init(&q, sizeof(struct item));
    return q;
}

static void push(struct actions *q, unsigned number)
{
    const unsigned *kept = actions_copy(q, &number, sizeof(number));

    *(struct item *)actions_push(q) = (struct item){.number = number, .kept = kept};
}

static void assert_pops(struct actions *q, unsigned number)
{
    const struct item *item = actions_pop(q);

    assert_non_null(item);
    assert_int_equal(item->number, number);
    assert_int_equal(*item->kept, number);
}

TEST(actions_keep_their_order_while_the_queue_grows)
{
    for (unsigned popped = 0; popped < 40; popped++) {
        struct actions q = begin();
        unsigned next = 0;
        unsigned due = 0;

        while (next < 32) {
            push(&q, next++);
        }
        while (due < popped && due < next) {
            assert_pops(&q, due++);
        }
        while (next < 2000) {
            push(&q, next++);
        }
        while (due < next) {
            assert_pops(&q, due++);
        }
        assert_null(actions_pop(&q));
        actions_close(&q);
    }
}

TEST(what_they_point_at_is_aligned_and_stays_until_more_is_kept)
{
    struct actions q = begin();
    uint64_t number = 42;
    const uint64_t *kept;

    (void)actions_copy(&q, "abc", 3);
    kept = actions_copy(&q, &number, sizeof(number));
    assert_int_equal((uintptr_t)kept % 8, 0);
    (void)actions_push(&q);
    (void)actions_pop(&q);
    assert_int_equal(*kept, number);
    actions_close(&q);
}

TEST(an_action_may_refer_to_several_buffers_of_any_size)
{
    static const char large[100000] = "large";
    struct actions q = begin();
    const char *first;
    const char *second;

    push(&q, 0);
    assert_pops(&q, 0);
    first = actions_copy(&q, "a", 1);
    second = actions_copy(&q, large, sizeof(large));
    (void)actions_copy(&q, NULL, 0);
    assert_int_equal(*first, 'a');
    assert_memory_equal(second, large, sizeof(large));
    actions_close(&q);
}

TEST(a_steady_flow_reuses_memory)
{
    struct actions q = begin();
    const void *kept;

    push(&q, 0);
    kept = q.kept;
    assert_pops(&q, 0);
    for (unsigned i = 0; i < 100000; i++) {
        push(&q, i);
        assert_pops(&q, i);
    }
    assert_ptr_equal(q.kept, kept);
    actions_close(&q);
}
