/* The source of a node's id, and the growth of its generation. */
#include "base/hash.h"
#include "base/macros.h"
#include "node/core/identity.h"
#include "tests/cmocka.h"

TEST(the_id_comes_from_the_first_source_available)
{
    const uint64_t of_name = hash_xxh3(bytes_text("loom")) & UINT32_MAX;
    const struct {
        const char *name;
        struct identity_inputs facts;
        uint64_t id;
    } ROWS[] = {
            {"configured", {.configured_id = 7, .stored_id = 8, .has_data_dir = true}, 7},
            {"kept", {.stored_id = 8, .has_data_dir = true, .random = 99}, 8},
            {"drawn, lowest", {.has_data_dir = true, .random = 0}, 1},
            {"drawn, highest", {.has_data_dir = true, .random = UINT32_MAX - 1}, UINT32_MAX},
            {"drawn, wraps", {.has_data_dir = true, .random = UINT32_MAX}, 1},
            {"by name", {.random = 99, .name = bytes_text("loom")}, of_name},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        printf("%s\n", ROWS[i].name);
        assert_int_equal(identity_id(&ROWS[i].facts), ROWS[i].id);
    }
    assert_int_not_equal(of_name, 0);
}

TEST(the_generation_rises_regardless_of_the_clock)
{
    static const struct {
        uint64_t clock;
        uint64_t kept;
        uint64_t generation;
    } ROWS[] = {{1000, 0, 1000}, {1000, 999, 1000}, {1000, 1000, 1001}, {1000, 5000, 5001},
            {0, 0, 1}, {1000, UINT64_MAX, UINT64_MAX}};

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        assert_int_equal(identity_generation(ROWS[i].clock, ROWS[i].kept), ROWS[i].generation);
    }
}
