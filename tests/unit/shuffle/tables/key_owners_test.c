/* Placement: docs/internals/streams.md, "Placement". */
#include "shuffle/tables/key_owners.h"

#include "base/hash.h"
#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

enum {
    VNODES = 256,
    SINKS_MAX = 16,
};

/* A placement of the given nodes, in generation 1000 + id, sink number 1. */
struct fixture {
    uint8_t packed[SINKS_MAX * SHUFFLE_SINK_BYTES];
    struct shuffle_wire_sinks sinks;
    struct shuffle_owner_tables tables;
    struct shuffle_placement place;
};

static void set_sinks(struct fixture *f, const uint64_t *nodes, size_t count)
{
    struct writer w = writer_of(f->packed, sizeof(f->packed));

    for (size_t i = 0; i < count; i++) {
        struct shuffle_sink_id sink = {nodes[i], 1000 + nodes[i], 1};

        shuffle_wire_put_sink(&w, &sink);
    }
    assert_false(w.failed);
    f->sinks = (struct shuffle_wire_sinks){.epoch = 0, .packed = writer_bytes(&w)};
    f->tables = (struct shuffle_owner_tables){.vnodes = VNODES};
}

static void close_fixture(struct fixture *f)
{
    shuffle_placement_close(&f->place);
    shuffle_owner_tables_close(&f->tables);
}

static void place(struct fixture *f, const uint64_t *nodes, size_t count)
{
    set_sinks(f, nodes, count);
    shuffle_placement_init(&f->place, &f->tables, &f->sinks);
}

static uint64_t owner_of(const struct shuffle_placement *p, uint32_t vnode)
{
    return shuffle_wire_sink_at(&p->sinks, p->owners[vnode]).node;
}

static size_t from_hex(const char *hex, uint8_t *out)
{
    size_t size = 0;

    for (; hex[0] != '\0'; hex += 2) {
        char digits[3] = {hex[0], hex[1], '\0'};

        out[size++] = (uint8_t)strtoul(digits, NULL, 16);
    }
    return size;
}

TEST(keys_hash_as_laminardb_hashes_them)
{
    static const struct {
        const char *key; /* hexadecimal */
        uint64_t hash;
        uint32_t of_4, of_16, of_256;
    } rows[] = {
            {"", UINT64_C(0x2d06800538d394c2), 2, 2, 194},
            {"68656c6c6f", UINT64_C(0x9555e8555c62dcfd), 1, 13, 253},
            {"6b65792d78", UINT64_C(0xb1888f05ab928c38), 0, 8, 56},
            {"757365722d3432", UINT64_C(0x50fe4b21cf7b09cd), 1, 13, 205},
            {"018000000000000000", UINT64_C(0x5ed9351268211059), 1, 9, 89},
            {"018000000000000001", UINT64_C(0x82452dc3791a853e), 2, 14, 62},
            {"018000000000000002", UINT64_C(0xd30ba4d4d91d77ab), 3, 11, 171},
            {"018000000000000003", UINT64_C(0x6931b8dd7f46c2cd), 1, 13, 205},
            {"018000000000000004", UINT64_C(0x8eb3331c47842019), 1, 9, 25},
            {"018000000000000005", UINT64_C(0x668463788c788c1f), 3, 15, 31},
            {"018000000000000006", UINT64_C(0xada8b0c82c78bf1a), 2, 10, 26},
            {"018000000000000007", UINT64_C(0x71a4ba7277b9b643), 3, 3, 67},
            {"017fffffffffffffff", UINT64_C(0xa3c359fd3e03bbfc), 0, 12, 252},
            {"000000000000000000", UINT64_C(0x34499569f0391857), 3, 7, 87},
            {"01", UINT64_C(0xe12ef9d2eb86ceeb), 3, 11, 235},
            {"02610000000000000001", UINT64_C(0x5ded834e1a728bf1), 1, 1, 241},
            {"02757365722d34320007", UINT64_C(0x28bc4105978b517a), 2, 10, 122},
            {"02313233343536373808", UINT64_C(0x5aa9d6478f4fd94e), 2, 14, 78},
            {"023132333435363738ff390000000000000001", UINT64_C(0x778b7084b0b45056), 2, 6, 86},
            {"01800000000000000702757365722d34320007", UINT64_C(0x46f7d76948223543), 3, 3, 67},
    };
    struct fixture f;
    const uint64_t node = 1;

    place(&f, &node, 1);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        uint8_t key[64];
        size_t size = from_hex(rows[i].key, key);
        uint64_t hash = hash_xxh3(bytes_of(key, size));

        print_message("  %s\n", rows[i].key);
        assert_true(hash == rows[i].hash);
        assert_int_equal(hash % 4, rows[i].of_4);
        assert_int_equal(hash % 16, rows[i].of_16);
        assert_int_equal(shuffle_placement_vnode(&f.place, hash), rows[i].of_256);
    }
    close_fixture(&f);
}

TEST(vnodes_need_not_be_a_power_of_two)
{
    static const uint32_t vnodes[] = {1, 2, 3, 4, 7, 100, 255, 1000};
    struct fixture f;
    const uint64_t node = 1;

    set_sinks(&f, &node, 1);
    for (size_t i = 0; i < COUNT_OF(vnodes); i++) {
        f.tables.vnodes = vnodes[i];
        shuffle_placement_init(&f.place, &f.tables, &f.sinks);
        for (uint64_t k = 0; k < 1000; k++) {
            uint64_t hash = hash_xxh3(bytes_of(&k, sizeof(k)));

            assert_int_equal(shuffle_placement_vnode(&f.place, hash), hash % vnodes[i]);
        }
        close_fixture(&f);
    }
}

/* The same computation from the document alone, without the core's helpers. */
static uint64_t rendezvous_again(uint64_t vnode, const uint64_t *nodes, size_t count)
{
    uint64_t best_score = 0;
    uint64_t best_node = 0;

    for (size_t i = 0; i < count; i++) {
        uint8_t text[16];
        uint64_t score;

        for (unsigned b = 0; b < 8; b++) {
            text[b] = (uint8_t)(vnode >> (8 * b));
            text[8 + b] = (uint8_t)(nodes[i] >> (8 * b));
        }
        score = hash_xxh3(bytes_of(text, sizeof(text)));
        if (score > best_score || (score == best_score && nodes[i] > best_node)) {
            best_score = score;
            best_node = nodes[i];
        }
    }
    return best_node;
}

TEST(each_vnode_belongs_to_the_largest_score)
{
    static const uint64_t nodes[] = {3, 9, 77, UINT64_C(0xbe6903b5f625ab5a), UINT64_MAX};
    struct fixture f;

    place(&f, nodes, 5);
    for (uint32_t v = 0; v < VNODES; v++) {
        assert_true(owner_of(&f.place, v) == rendezvous_again(v, nodes, 5));
    }
    close_fixture(&f);
}

TEST(every_node_owns_some_vnodes)
{
    static const uint64_t nodes[] = {1, 2, 3};
    size_t owned[3] = {0};
    struct fixture f;

    place(&f, nodes, 3);
    for (uint32_t v = 0; v < VNODES; v++) {
        owned[f.place.owners[v]]++;
    }
    for (size_t i = 0; i < 3; i++) {
        assert_in_range(owned[i], VNODES / 6, VNODES / 2);
    }
    close_fixture(&f);
}

TEST(a_new_node_takes_over_only_its_own_vnodes)
{
    static const uint64_t before[] = {1, 2, 4};
    static const uint64_t after[] = {1, 2, 3, 4};
    struct fixture a;
    struct fixture b;

    place(&a, before, 3);
    place(&b, after, 4);
    for (uint32_t v = 0; v < VNODES; v++) {
        uint64_t now = owner_of(&b.place, v);

        assert_true(now == 3 || now == owner_of(&a.place, v));
    }
    close_fixture(&a);
    close_fixture(&b);
}

TEST(the_id_is_a_hash_of_epoch_vnodes_and_sinks)
{
    static const uint64_t nodes[] = {7, 9};
    uint8_t text[34 + 2 * SHUFFLE_SINK_BYTES];
    struct fixture f;

    set_sinks(&f, nodes, 2);
    f.sinks.epoch = 5;
    shuffle_placement_init(&f.place, &f.tables, &f.sinks);
    memcpy(text, "weft-place-1", 12);
    memcpy(text + 12, "\1\0\0\1\0\0", 6);
    memcpy(text + 18, "\5\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0", 16);
    memcpy(text + 34, f.sinks.packed.data, f.sinks.packed.size);
    assert_true(f.place.id == hash_xxh3(bytes_of(text, sizeof(text))));
    close_fixture(&f);
}

TEST(any_difference_changes_the_id)
{
    static const uint64_t nodes[] = {7, 9};
    struct fixture f;
    uint64_t id;

    set_sinks(&f, nodes, 2);
    id = shuffle_placement_id(VNODES, &f.sinks);
    assert_true(id != shuffle_placement_id(VNODES + 1, &f.sinks));
    f.sinks.epoch = 1;
    assert_true(id != shuffle_placement_id(VNODES, &f.sinks));
    f.sinks.epoch = 0;
    for (size_t i = 0; i < 2 * SHUFFLE_SINK_BYTES; i++) {
        f.packed[i] ^= 0x40;
        assert_true(id != shuffle_placement_id(VNODES, &f.sinks));
        f.packed[i] ^= 0x40;
    }
    assert_true(id == shuffle_placement_id(VNODES, &f.sinks));
}

TEST(fixed_partitions_are_the_vnodes_and_part_of_the_id)
{
    static const uint64_t nodes[] = {7, 9};
    static const uint8_t owners[] = {1, 0, 1};
    uint8_t text[128];
    size_t size = from_hex("776566742d706c6163652d31" /* weft-place-1 */
                           "0100" /* XXH3 */
                           "03000000" /* three partitions */
                           "0000000000000000" /* the epoch */
                           "0100000000000000" /* the flag for partitions */
                           "0700000000000000ef030000000000000100000000000000"
                           "0900000000000000f1030000000000000100000000000000"
                           "010001",
            text);
    struct fixture f;

    set_sinks(&f, nodes, 2);
    f.sinks.owners = bytes_of(owners, sizeof(owners));
    shuffle_placement_init(&f.place, &f.tables, &f.sinks);
    assert_true(f.place.id == hash_xxh3(bytes_of(text, size)));
    for (uint64_t hash = UINT64_MAX - 9; hash != 10; hash++) {
        assert_int_equal(shuffle_placement_owner(&f.place, hash), owners[hash % 3]);
    }
    close_fixture(&f);
}

TEST(a_sink_is_found_by_its_node)
{
    static const uint64_t nodes[] = {2, 3, 5, 8, 13};
    struct fixture f;

    place(&f, nodes, 5);
    for (size_t i = 0; i < 5; i++) {
        assert_int_equal(shuffle_wire_find_node(&f.place.sinks, nodes[i]), i);
    }
    assert_int_equal(shuffle_wire_find_node(&f.place.sinks, 1), 5);
    assert_int_equal(shuffle_wire_find_node(&f.place.sinks, 7), 5);
    assert_int_equal(shuffle_wire_find_node(&f.place.sinks, 14), 5);
    close_fixture(&f);
}

TEST(placements_with_the_same_nodes_share_a_table_that_outlives_them)
{
    static const uint64_t nodes[] = {7, 9};
    struct shuffle_placement later;
    struct shuffle_owner_table *table;
    struct fixture f;

    place(&f, nodes, 2);
    table = f.place.table;
    f.sinks.epoch++;
    f.packed[SHUFFLE_SINK_BYTES - 1]++; /* Node 7 has another sink now. */
    shuffle_placement_init(&later, &f.tables, &f.sinks);
    assert_ptr_equal(later.owners, f.place.owners);
    assert_true(later.id != f.place.id);
    shuffle_placement_close(&later);
    shuffle_placement_close(&f.place);
    assert_ptr_equal(f.tables.newest, table);
    close_fixture(&f);
}

TEST(a_table_in_use_survives_many_placements_with_other_nodes)
{
    static const uint64_t nodes[] = {7, 9};
    struct fixture f;

    place(&f, nodes, 2);
    for (uint64_t i = 0; i < 3 * SHUFFLE_UNUSED_TABLES_MAX; i++) {
        const uint64_t other_nodes[] = {7, 10 + i};
        struct fixture other;

        set_sinks(&other, other_nodes, 2);
        shuffle_placement_init(&other.place, &f.tables, &other.sinks);
        for (uint32_t v = 0; v < VNODES; v++) {
            assert_true(owner_of(&other.place, v) == rendezvous_again(v, other_nodes, 2));
            assert_true(owner_of(&f.place, v) == rendezvous_again(v, nodes, 2));
        }
        shuffle_placement_close(&other.place);
    }
    close_fixture(&f);
}

TEST(the_fullest_share_is_rounded_up)
{
    static const uint64_t nodes[] = {7, 9};
    static const uint8_t owners[] = {1, 0, 1};
    struct fixture f;

    set_sinks(&f, nodes, 2);
    f.sinks.owners = bytes_of(owners, sizeof(owners));
    shuffle_placement_init(&f.place, &f.tables, &f.sinks);
    assert_int_equal(shuffle_placement_fullest_percent(&f.place), 134);
    close_fixture(&f);
}
