/* Messages that are split into parts, and joined in any order. */
#include "base/hash.h"
#include "base/macros.h"
#include "base/prng.h"
#include "gossip/wire/parts.h"
#include "tests/cmocka.h"
#include "tests/unit/gossip/bytes.h"

enum {
    HASH_AT = 4,
    INDEX_AT = 12,
    COUNT_AT = 13,
};

struct parts {
    uint8_t *bytes[GOSSIP_PARTS_MAX];
    size_t size[GOSSIP_PARTS_MAX];
    size_t count;
};

static struct bytes make_message(size_t size, uint8_t seed)
{
    uint8_t *memory = malloc(size);

    assert_non_null(memory);
    for (size_t i = 0; i < size; i++) {
        memory[i] = (uint8_t)(i * 31 + i / 251 + seed);
    }
    return bytes_of(memory, size);
}

static struct parts cut(struct bytes message)
{
    static struct gossip_split split;
    struct parts p = {.count = 0};
    struct bytes datagram;

    gossip_split_begin(&split, message);
    while (gossip_split_next(&split, &datagram)) {
        assert_true(datagram.size <= GOSSIP_SMALL_BYTES);
        assert_true(gossip_is_part(datagram));
        p.bytes[p.count] = exact_copy(datagram);
        p.size[p.count++] = datagram.size;
    }
    return p;
}

static void free_parts(struct parts *p)
{
    for (size_t i = 0; i < p->count; i++) {
        free(p->bytes[i]);
    }
}

static bool take(
        struct gossip_reassembler *j, const struct parts *p, size_t i, struct bytes *message)
{
    assert_true(gossip_reassembler_add(j, bytes_of(p->bytes[i], p->size[i]), message));
    return message->size > 0;
}

TEST(parts_join_in_any_order)
{
    const size_t sizes[] = {
            GOSSIP_PART_BYTES + 1, 2 * GOSSIP_PART_BYTES, 10000, GOSSIP_DATAGRAM_BYTES};
    struct gossip_reassembler reassembler = {.parts_added = 0};
    struct prng prng;

    prng_init(&prng, 1);
    for (size_t s = 0; s < COUNT_OF(sizes); s++) {
        struct bytes message = make_message(sizes[s], (uint8_t)s);
        struct parts p = cut(message);
        struct bytes joined = {.size = 0};

        for (size_t left = p.count; left > 0; left--) {
            size_t i = prng_below(&prng, left);
            uint8_t *bytes = p.bytes[i];
            size_t size = p.size[i];

            assert_int_equal(take(&reassembler, &p, i, &joined), left == 1);
            p.bytes[i] = p.bytes[left - 1];
            p.size[i] = p.size[left - 1];
            p.bytes[left - 1] = bytes;
            p.size[left - 1] = size;
        }
        assert_true(bytes_equal(joined, message));
        free_parts(&p);
        free((void *)message.data);
    }
    gossip_reassembler_close(&reassembler);
}

TEST(resent_message_fills_the_gaps)
{
    struct bytes message = make_message(10000, 3);
    struct parts p = cut(message);
    struct gossip_reassembler reassembler = {.parts_added = 0};
    struct bytes joined;

    for (size_t i = 0; i < p.count; i++) {
        assert_true(i == 2 || i == 5 || !take(&reassembler, &p, i, &joined));
    }
    assert_false(take(&reassembler, &p, 0, &joined));
    assert_false(take(&reassembler, &p, 5, &joined));
    assert_true(take(&reassembler, &p, 2, &joined));
    assert_true(bytes_equal(joined, message));
    free_parts(&p);
    free((void *)message.data);
    gossip_reassembler_close(&reassembler);
}

TEST(oldest_incomplete_message_is_replaced)
{
    struct bytes messages[GOSSIP_REASSEMBLIES_MAX + 1];
    struct parts p[GOSSIP_REASSEMBLIES_MAX + 1];
    struct gossip_reassembler reassembler = {.parts_added = 0};
    struct bytes joined;

    for (size_t m = 0; m <= GOSSIP_REASSEMBLIES_MAX; m++) {
        messages[m] = make_message(2000, (uint8_t)m);
        p[m] = cut(messages[m]);
        assert_false(take(&reassembler, &p[m], 0, &joined));
    }
    assert_true(take(&reassembler, &p[GOSSIP_REASSEMBLIES_MAX], 1, &joined));
    assert_true(take(&reassembler, &p[1], 1, &joined));
    /* its first part was dropped */
    assert_false(take(&reassembler, &p[0], 1, &joined));
    for (size_t m = 0; m <= GOSSIP_REASSEMBLIES_MAX; m++) {
        free_parts(&p[m]);
        free((void *)messages[m].data);
    }
    gossip_reassembler_close(&reassembler);
}

static void assert_dropped(const struct parts *p, size_t i, size_t size)
{
    struct gossip_reassembler reassembler = {.parts_added = 0};
    struct bytes message;
    uint8_t *copy = exact_copy(bytes_of(p->bytes[i], size));

    assert_false(gossip_reassembler_add(&reassembler, bytes_of(copy, size), &message));
    free(copy);
    gossip_reassembler_close(&reassembler);
}

TEST(contradictory_part_is_dropped)
{
    struct bytes message = make_message(3000, 9);
    struct parts p = cut(message);

    for (size_t size = GOSSIP_HEADER_BYTES; size < p.size[0]; size++) {
        assert_dropped(&p, 0, size); /* only the last part may be shorter */
    }
    assert_dropped(&p, p.count - 1, GOSSIP_PART_HEADER_BYTES);
    p.bytes[0][INDEX_AT] = (uint8_t)p.count;
    assert_dropped(&p, 0, p.size[0]);
    p.bytes[0][INDEX_AT] = 0;
    p.bytes[0][COUNT_AT] = 1;
    assert_dropped(&p, 0, p.size[0]);
    p.bytes[0][COUNT_AT] = GOSSIP_PARTS_MAX + 1;
    assert_dropped(&p, 0, p.size[0]);
    free_parts(&p);
    free((void *)message.data);
}

TEST(message_with_a_wrong_hash_is_dropped)
{
    struct bytes message = make_message(2000, 9);
    struct parts p = cut(message);
    struct gossip_reassembler reassembler = {.parts_added = 0};
    struct bytes joined;

    p.bytes[0][HASH_AT] ^= 1;
    p.bytes[1][HASH_AT] ^= 1;
    assert_false(take(&reassembler, &p, 0, &joined));
    assert_false(gossip_reassembler_add(&reassembler, bytes_of(p.bytes[1], p.size[1]), &joined));
    free_parts(&p);
    free((void *)message.data);
    gossip_reassembler_close(&reassembler);
}
