#include "base/keyring.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/reader.h"

enum {
    GOSSIP_KEY = 1, /* The subkey ids for crypto_kdf. */
    SHUFFLE_KEY = 2,
    FINGERPRINT = 3,
    ID_BYTES = 8,
    /* How much of the stack to wipe. This is more than any libsodium function uses. */
    STACK_BYTES = 8 * 1024,
};

static const char context[] = "weft-key"; /* The context for crypto_kdf, which must have 8 bytes. */

static_assert(KEYRING_KEY_BYTES == crypto_kdf_KEYBYTES, "as libsodium has it");

int keyring_init(struct keyring *ring, struct bytes cluster, struct error *err)
{
    *ring = (struct keyring){.cluster = cluster};
    if (sodium_init() >= 0) {
        ring->keys = sodium_allocarray(KEYRING_MAX, sizeof(ring->keys[0]));
    }
    if (ring->keys == NULL) {
        return error_set(err, ERR_FULL, "not enough memory for the cluster keys");
    }
    /* libsodium has already tried to lock the memory, but does not report a failure. Lock it again
     * to learn the result. */
    ring->is_locked = sodium_mlock(ring->keys, KEYRING_MAX * sizeof(ring->keys[0])) == 0;
    return 0;
}

void keyring_close(struct keyring *ring)
{
    sodium_free(ring->keys); /* This also wipes the keys. */
    *ring = (struct keyring){.keys = NULL};
}

/* --- derived keys --- */

static uint64_t derive_id(const uint8_t *secret)
{
    uint8_t hash[crypto_kdf_BYTES_MIN] = {0};
    struct reader r = reader_of(bytes_of(hash, sizeof(hash)));

    (void)crypto_kdf_derive_from_key(hash, sizeof(hash), FINGERPRINT, context, secret);
    return reader_u64be(&r);
}

static void derive(struct keyring_key *key, struct bytes cluster)
{
    uint8_t tag[crypto_generichash_BYTES_MIN];

    key->id = derive_id(key->secret);
    (void)crypto_kdf_derive_from_key(
            key->gossip, sizeof(key->gossip), GOSSIP_KEY, context, key->secret);
    (void)crypto_kdf_derive_from_key(
            key->shuffle, sizeof(key->shuffle), SHUFFLE_KEY, context, key->secret);
    (void)crypto_generichash(
            tag, sizeof(tag), cluster.data, cluster.size, key->gossip, sizeof(key->gossip));
    memcpy(key->cluster_tag, tag, sizeof(key->cluster_tag));
}

static int add_secret(struct keyring *ring, const uint8_t *secret, struct error *err)
{
    struct keyring_key *key = &ring->keys[ring->count];

    if (keyring_find(ring, derive_id(secret)) != NULL) {
        return 0;
    }
    if (ring->count == KEYRING_MAX) {
        return error_set(err, ERR_FULL, "a node holds at most %d cluster keys; remove one first",
                KEYRING_MAX);
    }
    memcpy(key->secret, secret, sizeof(key->secret));
    derive(key, ring->cluster);
    ring->count++;
    return 0;
}

int keyring_add(
        struct keyring *ring, const uint8_t secret[static KEYRING_KEY_BYTES], struct error *err)
{
    int code = add_secret(ring, secret, err);

    sodium_stackzero(STACK_BYTES); /* The hash functions leave key material on the stack. */
    return code;
}

/* --- the ring --- */

const struct keyring_key *keyring_find(const struct keyring *ring, uint64_t id)
{
    return array_find_id(ring->keys, ring->count, sizeof(*ring->keys), id);
}

void keyring_remove(struct keyring *ring, uint64_t id)
{
    const struct keyring_key *key = keyring_find(ring, id);
    size_t index;

    assert(key != NULL);
    index = (size_t)(key - ring->keys);
    array_remove(ring->keys, &ring->count, index, 1, sizeof(*ring->keys));
    sodium_memzero(&ring->keys[ring->count], sizeof(ring->keys[0]));
}

void keyring_use(struct keyring *ring, uint64_t id)
{
    while (ring->keys[0].id != id) {
        uint8_t secret[KEYRING_KEY_BYTES];

        assert(keyring_find(ring, id) != NULL);
        memcpy(secret, ring->keys[0].secret, sizeof(secret));
        keyring_remove(ring, ring->keys[0].id);
        (void)keyring_add(ring, secret, NULL); /* Cannot fail, because a key was just removed. */
        sodium_memzero(secret, sizeof(secret));
    }
}

/* --- text --- */

/* Adds the key on this line, if it has one. The error message does not quote the line, because the
 * line may be a real key with a single typo. */
static int add_line(struct keyring *ring, struct bytes line, unsigned number, struct error *err)
{
    const uint8_t *comment = memchr(line.data, '#', line.size);
    size_t end = comment == NULL ? line.size : (size_t)(comment - line.data);
    uint8_t secret[KEYRING_KEY_BYTES];
    size_t size = 0;
    int code = sodium_hex2bin(
            secret, sizeof(secret), (const char *)line.data, end, " \t\r", &size, NULL);

    if (code != 0 || (size > 0 && size < sizeof(secret))) {
        code = error_set(err, ERR_INVALID,
                "line %u is not a cluster key of 64 hexadecimal digits; make one with \"weft keys "
                "gen\"",
                number);
    } else if (size > 0) {
        code = keyring_add(ring, secret, err);
    }
    sodium_memzero(secret, sizeof(secret));
    return code;
}

static int add_lines(struct keyring *ring, struct bytes text, struct error *err)
{
    unsigned number = 1;
    int code = 0;

    for (; text.size > 0 && code == 0; number++) {
        const uint8_t *end = memchr(text.data, '\n', text.size);
        size_t size = end == NULL ? text.size : (size_t)(end - text.data);

        code = add_line(ring, bytes_of(text.data, size), number, err);
        text = bytes_skip(text, end == NULL ? size : size + 1);
    }
    return code;
}

int keyring_parse(struct keyring *ring, struct bytes text, struct error *err)
{
    size_t before = ring->count;
    int code = add_lines(ring, bytes_skip(text, bytes_has_bom(text) ? BYTES_BOM_SIZE : 0), err);

    while (code != 0 && ring->count > before) {
        keyring_remove(ring, ring->keys[ring->count - 1].id);
    }
    return code;
}

size_t keyring_format(const struct keyring *ring, char *text)
{
    size_t size = 0;

    for (size_t i = 0; i < ring->count; i++) {
        keyring_key_text(ring->keys[i].secret, text + size);
        size += KEYRING_KEY_TEXT_BYTES;
        text[size - 1] = '\n';
    }
    return size;
}

void keyring_key_text(
        const uint8_t secret[static KEYRING_KEY_BYTES], char text[static KEYRING_KEY_TEXT_BYTES])
{
    (void)sodium_bin2hex(text, KEYRING_KEY_TEXT_BYTES, secret, KEYRING_KEY_BYTES);
}

uint64_t keyring_generate(char text[static KEYRING_KEY_TEXT_BYTES])
{
    uint8_t secret[KEYRING_KEY_BYTES];
    uint64_t id;

    if (sodium_init() < 0) {
        assert(false); /* The system cannot provide random numbers. */
    }
    crypto_kdf_keygen(secret);
    keyring_key_text(secret, text);
    id = derive_id(secret);
    sodium_memzero(secret, sizeof(secret));
    sodium_stackzero(STACK_BYTES);
    return id;
}

const char *keyring_id_text(uint64_t id, char text[static KEYRING_ID_TEXT_BYTES])
{
    (void)snprintf(text, KEYRING_ID_TEXT_BYTES, "%016" PRIx64, id);
    return text;
}

bool keyring_id_parse(struct bytes text, uint64_t *id)
{
    uint8_t binary[ID_BYTES] = {0};
    struct reader r = reader_of(bytes_of(binary, sizeof(binary)));
    size_t size = 0;

    if (text.size != 2 * sizeof(binary) ||
            sodium_hex2bin(binary, sizeof(binary), (const char *)text.data, text.size, NULL, &size,
                    NULL) != 0 ||
            size != sizeof(binary)) {
        return false;
    }
    *id = reader_u64be(&r);
    return true;
}

void keyring_random(void *data, size_t size)
{
    randombytes_buf(data, size);
}

void keyring_wipe(void *data, size_t size)
{
    sodium_memzero(data, size);
}
