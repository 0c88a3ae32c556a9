/* Keys: the file, the derived keys and the order. */
#include "base/keyring.h"
#include "base/macros.h"
#include "tests/cmocka.h"

#define KEY_A "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
#define KEY_B "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"

static struct keyring make_ring(const char *cluster, const char *text)
{
    struct keyring ring;
    struct error err = {.text = ""};

    assert_int_equal(keyring_init(&ring, bytes_text(cluster), &err), 0);
    assert_int_equal(keyring_parse(&ring, bytes_text(text), &err), 0);
    return ring;
}

TEST(a_file_is_read_as_people_save_it)
{
    static const char *const files[] = {
            KEY_A "\n" KEY_B "\n",
            KEY_A "\r\n" KEY_B "\r\n",
            "\xef\xbb\xbf" KEY_A "\n" KEY_B,
            "# the cluster's keys\n\n  " KEY_A " # first\n\t" KEY_B " \n\n",
            "00112233445566778899AABBCCDDEEFF00112233445566778899AABBCCDDEEFF"
            "\n" KEY_B "\n" KEY_A,
    };

    for (size_t i = 0; i < COUNT_OF(files); i++) {
        struct keyring ring = make_ring("weft", files[i]);

        assert_int_equal(ring.count, 2);
        assert_int_equal(ring.keys[0].secret[1], 0x11);
        assert_int_equal(ring.keys[1].secret[1], 0xff);
        keyring_close(&ring);
    }
}

TEST(a_mistake_is_named_without_the_key)
{
    static const char *const lines[] = {
            "00112233445566778899aabbccddeeff", /* half a key */
            KEY_A "0",
            KEY_A "00",
            "key = " KEY_A,
            "0x" KEY_A,
            "g0112233445566778899aabbccddeeff00112233445566778899aabbccddeeff",
    };

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        struct keyring ring = make_ring("weft", "");
        struct error err;
        char text[256];

        (void)snprintf(text, sizeof(text), "%s\n%s\n", KEY_B, lines[i]);
        assert_int_equal(keyring_parse(&ring, bytes_text(text), &err), ERR_INVALID);
        assert_contains(err.text, "line 2 is not a cluster key");
        assert_null(strstr(err.text, "0011223344"));
        assert_int_equal(ring.count, 0);
        keyring_close(&ring);
    }
}

TEST(a_ring_holds_eight_keys)
{
    struct keyring ring = make_ring("weft", "");
    uint8_t secret[KEYRING_KEY_BYTES] = {0};
    struct error err;

    for (uint8_t i = 0; i < KEYRING_MAX; i++) {
        secret[0] = i;
        assert_int_equal(keyring_add(&ring, secret, &err), 0);
    }
    assert_int_equal(keyring_add(&ring, secret, &err), 0); /* it is there */
    secret[0] = KEYRING_MAX;
    assert_int_equal(keyring_add(&ring, secret, &err), ERR_FULL);
    assert_int_equal(ring.count, KEYRING_MAX);
    keyring_close(&ring);
}

TEST(each_purpose_and_cluster_has_its_own_values)
{
    struct keyring ring = make_ring("weft", KEY_A "\n" KEY_B);
    struct keyring other = make_ring("loom", KEY_A);
    const struct keyring_key *key = &ring.keys[0];

    assert_memory_not_equal(key->gossip, key->shuffle, KEYRING_KEY_BYTES);
    assert_memory_not_equal(key->gossip, key->secret, KEYRING_KEY_BYTES);
    assert_memory_not_equal(key->gossip, ring.keys[1].gossip, KEYRING_KEY_BYTES);
    assert_true(key->id != ring.keys[1].id);
    assert_true(key->id == other.keys[0].id);
    assert_memory_not_equal(key->cluster_tag, other.keys[0].cluster_tag, KEYRING_CLUSTER_TAG_BYTES);
    keyring_close(&ring);
    keyring_close(&other);
}

TEST(a_key_becomes_the_primary_one_or_goes)
{
    struct keyring ring = make_ring("weft", KEY_A "\n" KEY_B);
    uint64_t a = ring.keys[0].id;
    uint64_t b = ring.keys[1].id;

    keyring_use(&ring, b);
    assert_true(ring.count == 2 && ring.keys[0].id == b);
    keyring_use(&ring, b);
    assert_true(ring.keys[0].id == b && ring.keys[1].id == a);
    keyring_remove(&ring, b);
    assert_true(ring.count == 1 && ring.keys[0].id == a);
    assert_null(keyring_find(&ring, b));
    assert_int_equal(ring.keys[1].secret[0], 0);
    keyring_close(&ring);
}

TEST(a_ring_and_a_fingerprint_survive_as_text)
{
    struct keyring ring = make_ring("weft", KEY_B "\n" KEY_A);
    char text[KEYRING_MAX * KEYRING_KEY_TEXT_BYTES];
    char id_text[KEYRING_ID_TEXT_BYTES];
    struct keyring copy;
    uint64_t id;

    text[keyring_format(&ring, text)] = '\0';
    copy = make_ring("weft", text);
    assert_int_equal(copy.count, 2);
    assert_true(copy.keys[0].id == ring.keys[0].id);
    assert_true(keyring_id_parse(bytes_text(keyring_id_text(ring.keys[1].id, id_text)), &id));
    assert_true(id == ring.keys[1].id);
    assert_false(keyring_id_parse(bytes_text("3fa9"), &id));
    assert_false(keyring_id_parse(bytes_text("3fa9c0de3fa9c0dx"), &id));
    keyring_close(&ring);
    keyring_close(&copy);
}

TEST(generated_keys_differ)
{
    char a[KEYRING_KEY_TEXT_BYTES];
    char b[KEYRING_KEY_TEXT_BYTES];
    struct keyring ring;

    (void)keyring_generate(a);
    (void)keyring_generate(b);
    assert_string_not_equal(a, b);
    ring = make_ring("weft", a);
    assert_int_equal(ring.count, 1);
    keyring_close(&ring);
}
