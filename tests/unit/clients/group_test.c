/* What a member of a group computes without a node. */
#include "clients/c/weft.h"

#include "base/hash.h"
#include "tests/cmocka.h"

static int ignore(void *context, uint32_t from, const struct weft_record *record)
{
    (void)context;
    (void)from;
    (void)record;
    return 0;
}

TEST(owner_is_the_hash_modulo_the_size)
{
    for (uint32_t size = 1; size <= WEFT_GROUP_SIZE_MAX; size++) {
        struct weft_group *group = weft_group_open("/nonexistent/s", "g", size, ignore, NULL);

        for (uint64_t key = 0; key < 2000; key++) {
            assert_int_equal(weft_group_owner(group, &key, sizeof(key)),
                    hash_xxh3(bytes_of(&key, sizeof(key))) % size);
        }
        weft_group_close(group);
    }
}
