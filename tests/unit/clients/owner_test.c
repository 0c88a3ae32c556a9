/* The owner of a key among peers. */
#include <xxhash.h>

#include "clients/c/weft.h"
#include "tests/cmocka.h"

enum {
    KEYS = 3000,
};

static uint64_t owner_of(const uint64_t *nodes, size_t count, uint32_t key)
{
    return weft_peers_owner(nodes, count, &key, sizeof(key));
}

TEST(hash_of_a_key_is_xxh3)
{
    assert_int_equal(weft_hash("ada", 3), XXH3_64bits("ada", 3));
}

TEST(key_has_no_owner_without_nodes)
{
    assert_int_equal(owner_of(NULL, 0, 1), 0);
}

TEST(order_of_the_nodes_does_not_matter)
{
    for (uint32_t key = 0; key < KEYS; key++) {
        assert_int_equal(owner_of((const uint64_t[]){1, 2, UINT64_MAX}, 3, key),
                owner_of((const uint64_t[]){UINT64_MAX, 1, 2}, 3, key));
    }
}

TEST(added_node_takes_its_share_and_no_other_key_moves)
{
    const uint64_t nodes[] = {1, 2, 3};
    size_t moved = 0;

    for (uint32_t key = 0; key < KEYS; key++) {
        if (owner_of(nodes, 3, key) == 3) {
            moved++;
        } else {
            assert_int_equal(owner_of(nodes, 3, key), owner_of(nodes, 2, key));
        }
    }
    assert_in_range(moved, KEYS / 3 - KEYS / 20, KEYS / 3 + KEYS / 20);
}
