#include "shuffle/link/noise.h"

#include <assert.h>
#include <sodium.h>
#include <string.h>

static const char protocol[] = "Noise_NNpsk0_25519_ChaChaPoly_SHA256";

/* AEGIS needs libsodium 1.0.19. These weak references are NULL if the loaded library is older. */
extern __typeof__(crypto_aead_aes256gcm_encrypt) crypto_aead_aegis128l_encrypt
        __attribute__((weak));
extern __typeof__(crypto_aead_aes256gcm_decrypt) crypto_aead_aegis128l_decrypt
        __attribute__((weak));
extern __typeof__(sodium_runtime_has_neon) sodium_runtime_has_armcrypto __attribute__((weak));

enum {
    NONCE_BYTES = 16, /* AEGIS needs this many. ChaCha20 reads only the first twelve. */
};

/* --- ciphers --- */

/* The nonce is the number as a little-endian u64, with four zeros on either side. */
static void put_nonce(uint64_t number, uint8_t nonce[static NONCE_BYTES])
{
    memset(nonce, 0, NONCE_BYTES);
    for (size_t i = 0; i < 8; i++) {
        nonce[4 + i] = (uint8_t)(number >> (8 * i));
    }
}

static void seal(const struct shuffle_noise_cipher *c, uint64_t number, struct bytes associated,
        struct bytes plain, uint8_t *message)
{
    uint8_t nonce[NONCE_BYTES];

    put_nonce(number, nonce);
    if (c->is_aegis) {
        (void)crypto_aead_aegis128l_encrypt(message, NULL, plain.data, plain.size, associated.data,
                associated.size, NULL, nonce, c->aegis_key);
        return;
    }
    (void)crypto_aead_chacha20poly1305_ietf_encrypt(message, NULL, plain.data, plain.size,
            associated.data, associated.size, NULL, nonce, c->key);
}

static bool open_sealed(const struct shuffle_noise_cipher *c, uint64_t number,
        struct bytes associated, struct bytes message, uint8_t *plain)
{
    uint8_t nonce[NONCE_BYTES];

    put_nonce(number, nonce);
    if (c->is_aegis) {
        return crypto_aead_aegis128l_decrypt(plain, NULL, NULL, message.data, message.size,
                       associated.data, associated.size, nonce, c->aegis_key) == 0;
    }
    return crypto_aead_chacha20poly1305_ietf_decrypt(plain, NULL, NULL, message.data, message.size,
                   associated.data, associated.size, nonce, c->key) == 0;
}

/* Implements REKEY from the specification. */
static void change_key(struct shuffle_noise_cipher *c)
{
    static const uint8_t zeros[SHUFFLE_NOISE_KEY_BYTES];
    uint8_t next[SHUFFLE_NOISE_KEY_BYTES + SHUFFLE_NOISE_TAG_BYTES];

    seal(c, UINT64_MAX, bytes_of(NULL, 0), bytes_of(zeros, sizeof(zeros)), next);
    memcpy(c->key, next, sizeof(c->key));
    sodium_memzero(next, sizeof(next));
}

static void change_aegis_key(struct shuffle_noise_cipher *c)
{
    uint8_t next[sizeof(c->key) + sizeof(c->aegis_key)];

    (void)crypto_kdf_derive_from_key(next, sizeof(next), c->nonce, "weftaegs", c->key);
    memcpy(c->key, next, sizeof(c->key));
    memcpy(c->aegis_key, next + sizeof(c->key), sizeof(c->aegis_key));
    sodium_memzero(next, sizeof(next));
}

/* True if libsodium's AEGIS uses the arm64 AES instructions. Testing for AES-GCM is not enough,
 * because gcc builds of libsodium 1.0.19 to 1.0.21 omit AES-GCM on arm64. 32-bit and big-endian ARM
 * are excluded, because libsodium detects the instructions there but does not use them. */
static bool has_arm64_aes(void)
{
#if defined(__LP64__) && __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
    return sodium_runtime_has_armcrypto != NULL && sodium_runtime_has_armcrypto() != 0;
#else
    return false;
#endif
}

bool shuffle_noise_has_aegis(void)
{
    return crypto_aead_aegis128l_encrypt != NULL && crypto_aead_aegis128l_decrypt != NULL &&
           (crypto_aead_aes256gcm_is_available() != 0 || has_arm64_aes());
}

void shuffle_noise_switch_to_aegis(struct shuffle_noise_cipher *c)
{
    assert(shuffle_noise_has_aegis() && !c->is_aegis);
    c->is_aegis = true;
    change_aegis_key(c);
}

static uint64_t next_nonce(struct shuffle_noise_cipher *c)
{
    if (c->nonce > 0 && c->nonce % SHUFFLE_NOISE_REKEY_MESSAGES == 0) {
        if (c->is_aegis) {
            change_aegis_key(c);
        } else {
            change_key(c);
        }
    }
    return c->nonce++;
}

void shuffle_noise_encrypt(struct shuffle_noise_cipher *c, struct bytes plain, uint8_t *message)
{
    seal(c, next_nonce(c), bytes_of(NULL, 0), plain, message);
}

bool shuffle_noise_decrypt(struct shuffle_noise_cipher *c, struct bytes message, uint8_t *plain)
{
    return open_sealed(c, next_nonce(c), bytes_of(NULL, 0), message, plain);
}

/* --- the symmetric state --- */

static void mix_hash(struct shuffle_noise *n, struct bytes data)
{
    crypto_hash_sha256_state state;

    (void)crypto_hash_sha256_init(&state);
    (void)crypto_hash_sha256_update(&state, n->hash, sizeof(n->hash));
    (void)crypto_hash_sha256_update(&state, data.data, data.size);
    (void)crypto_hash_sha256_final(&state, n->hash);
}

/* Computes the HMAC of `data`, with the byte `last` appended to `data` unless `last` is 0. */
static void hmac(
        const uint8_t *key, struct bytes data, uint8_t last, uint8_t out[SHUFFLE_NOISE_HASH_BYTES])
{
    crypto_auth_hmacsha256_state state;

    (void)crypto_auth_hmacsha256_init(&state, key, SHUFFLE_NOISE_HASH_BYTES);
    (void)crypto_auth_hmacsha256_update(&state, data.data, data.size);
    if (last != 0) {
        (void)crypto_auth_hmacsha256_update(&state, &last, 1);
    }
    (void)crypto_auth_hmacsha256_final(&state, out);
    sodium_memzero(&state, sizeof(state));
}

/* Implements HKDF from the specification. The first output replaces the chaining key, and the other
 * outputs are returned. */
static void derive(struct shuffle_noise *n, struct bytes material,
        uint8_t outputs[][SHUFFLE_NOISE_HASH_BYTES], uint8_t count)
{
    uint8_t extracted[SHUFFLE_NOISE_HASH_BYTES];
    struct bytes before;

    hmac(n->chaining_key, material, 0, extracted);
    hmac(extracted, bytes_of(NULL, 0), 1, n->chaining_key);
    before = bytes_of(n->chaining_key, sizeof(n->chaining_key));
    for (uint8_t i = 0; i < count; i++) {
        hmac(extracted, before, (uint8_t)(i + 2), outputs[i]);
        before = bytes_of(outputs[i], SHUFFLE_NOISE_HASH_BYTES);
    }
    sodium_memzero(extracted, sizeof(extracted));
}

static void set_key(struct shuffle_noise_cipher *c, const uint8_t *key)
{
    *c = (struct shuffle_noise_cipher){.nonce = 0};
    memcpy(c->key, key, sizeof(c->key));
}

static void mix_key(struct shuffle_noise *n, struct bytes material)
{
    uint8_t outputs[1][SHUFFLE_NOISE_HASH_BYTES];

    derive(n, material, outputs, 1);
    set_key(&n->cipher, outputs[0]);
    sodium_memzero(outputs, sizeof(outputs));
}

static void mix_psk(struct shuffle_noise *n, const uint8_t *psk)
{
    uint8_t outputs[2][SHUFFLE_NOISE_HASH_BYTES];

    derive(n, bytes_of(psk, SHUFFLE_NOISE_KEY_BYTES), outputs, 2);
    mix_hash(n, bytes_of(outputs[0], sizeof(outputs[0])));
    set_key(&n->cipher, outputs[1]);
    sodium_memzero(outputs, sizeof(outputs));
}

/* --- messages --- */

void shuffle_noise_begin(struct shuffle_noise *n, const uint8_t psk[static SHUFFLE_NOISE_KEY_BYTES],
        struct bytes prologue, const uint8_t ephemeral[static SHUFFLE_NOISE_KEY_BYTES])
{
    (void)crypto_hash_sha256(n->hash, (const uint8_t *)protocol, sizeof(protocol) - 1);
    memcpy(n->chaining_key, n->hash, sizeof(n->chaining_key));
    memcpy(n->ephemeral, ephemeral, sizeof(n->ephemeral));
    n->is_second = false;
    mix_hash(n, prologue);
    mix_psk(n, psk); /* In the NNpsk0 pattern, the first message begins with "psk". */
}

static void mix_public(struct shuffle_noise *n, const uint8_t *key)
{
    struct bytes public = bytes_of(key, SHUFFLE_NOISE_KEY_BYTES);

    mix_hash(n, public);
    mix_key(n, public);
}

/* In the second message, mixes the Diffie-Hellman result into the key. Returns false if the remote
 * public key has low order, because the result would then be independent of our secret key. */
static bool mix_shared(struct shuffle_noise *n)
{
    uint8_t shared[crypto_scalarmult_BYTES];
    bool is_valid = true;

    if (n->is_second) {
        is_valid = crypto_scalarmult(shared, n->ephemeral, n->remote) == 0;
        mix_key(n, bytes_of(shared, sizeof(shared)));
        sodium_memzero(shared, sizeof(shared));
    }
    n->is_second = true;
    return is_valid;
}

bool shuffle_noise_write(struct shuffle_noise *n, struct bytes payload, uint8_t *message)
{
    uint8_t *sealed = message + SHUFFLE_NOISE_KEY_BYTES;

    (void)crypto_scalarmult_base(message, n->ephemeral);
    mix_public(n, message);
    if (!mix_shared(n)) {
        return false;
    }
    seal(&n->cipher, n->cipher.nonce++, bytes_of(n->hash, sizeof(n->hash)), payload, sealed);
    mix_hash(n, bytes_of(sealed, payload.size + SHUFFLE_NOISE_TAG_BYTES));
    return true;
}

bool shuffle_noise_read(struct shuffle_noise *n, struct bytes message, uint8_t *payload)
{
    struct bytes sealed;
    bool is_valid;

    if (message.size < SHUFFLE_NOISE_HANDSHAKE_BYTES) {
        return false;
    }
    memcpy(n->remote, message.data, sizeof(n->remote));
    mix_public(n, n->remote);
    if (!mix_shared(n)) {
        return false;
    }
    sealed = bytes_skip(message, SHUFFLE_NOISE_KEY_BYTES);
    is_valid = open_sealed(
            &n->cipher, n->cipher.nonce++, bytes_of(n->hash, sizeof(n->hash)), sealed, payload);
    mix_hash(n, sealed);
    return is_valid;
}

void shuffle_noise_split(struct shuffle_noise *n, struct shuffle_noise_cipher *of_initiator,
        struct shuffle_noise_cipher *of_responder)
{
    uint8_t outputs[1][SHUFFLE_NOISE_HASH_BYTES];

    derive(n, bytes_of(NULL, 0), outputs, 1);
    set_key(of_initiator, n->chaining_key);
    set_key(of_responder, outputs[0]);
    sodium_memzero(outputs, sizeof(outputs));
    sodium_memzero(n, sizeof(*n));
}
