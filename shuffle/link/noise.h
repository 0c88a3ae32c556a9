/* Noise_NNpsk0_25519_ChaChaPoly_SHA256, as in the Noise Protocol Framework,
 * revision 34.
 *
 *   initiator                                   responder
 *     begin, write          -- psk, e -->       begin, read
 *     read                 <-- e, ee --         write
 *     split                                     split
 *
 * Both ends prove that they know the pre-shared key. Each connection has its own keys, which are
 * destroyed when it ends (forward secrecy). The responder cannot detect a replay of the first
 * message, so that message must not carry a meaningful payload. An attacker who replays the message
 * still cannot complete the handshake.
 *
 * Each direction has its own cipher, which changes its key (REKEY in the specification) every
 * SHUFFLE_NOISE_REKEY_MESSAGES messages. One key therefore encrypts at most 4 GiB.
 *
 * After the handshake, each direction can switch to AEGIS-128L, which is not part of Noise. The
 * Noise key of that direction then serves as a chain key. At the switch and at every rekey,
 * crypto_kdf derives the next chain key and the AEGIS key from the current chain key. The nonce is
 * not reset. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_NOISE_KEY_BYTES = 32,
    SHUFFLE_NOISE_HASH_BYTES = 32,
    SHUFFLE_NOISE_TAG_BYTES = 16,
    SHUFFLE_AEGIS_KEY_BYTES = 16,
    SHUFFLE_AEGIS_TAG_BYTES = 32,
    SHUFFLE_NOISE_HANDSHAKE_BYTES = 48, /* size of a handshake message without payload */
    SHUFFLE_NOISE_MESSAGE_BYTES = 65535, /* size of the longest message */
    SHUFFLE_NOISE_REKEY_MESSAGES = 65536,
};

struct shuffle_noise_cipher {
    uint8_t key[SHUFFLE_NOISE_KEY_BYTES];
    uint64_t nonce; /* the nonce for the next message */
    bool is_aegis;
    uint8_t aegis_key[SHUFFLE_AEGIS_KEY_BYTES];
};

struct shuffle_noise {
    struct shuffle_noise_cipher cipher;
    uint8_t chaining_key[SHUFFLE_NOISE_HASH_BYTES];
    uint8_t hash[SHUFFLE_NOISE_HASH_BYTES];
    uint8_t ephemeral[SHUFFLE_NOISE_KEY_BYTES]; /* this side's secret key */
    uint8_t remote[SHUFFLE_NOISE_KEY_BYTES]; /* the other side's public key */
    bool is_second; /* the next message is the second one */
};

/* Starts a handshake. `ephemeral` must be random, and used for this handshake only. */
void shuffle_noise_begin(struct shuffle_noise *n, const uint8_t psk[static SHUFFLE_NOISE_KEY_BYTES],
        struct bytes prologue, const uint8_t ephemeral[static SHUFFLE_NOISE_KEY_BYTES]);

/* Writes a handshake message of SHUFFLE_NOISE_HANDSHAKE_BYTES plus the payload's size. The first
 * message cannot fail. The second fails if the initiator's public key is invalid. */
bool shuffle_noise_write(struct shuffle_noise *n, struct bytes payload, uint8_t *message);

/* Reads a handshake message, which consists of SHUFFLE_NOISE_HANDSHAKE_BYTES and a payload, and
 * extracts the payload. Returns false if the other side uses a different key or prologue. */
bool shuffle_noise_read(struct shuffle_noise *n, struct bytes message, uint8_t *payload);

/* Derives the two transport ciphers from a completed handshake, and wipes `n`. */
void shuffle_noise_split(struct shuffle_noise *n, struct shuffle_noise_cipher *of_initiator,
        struct shuffle_noise_cipher *of_responder);

/* True if libsodium has AEGIS, and the processor has AES instructions. Without AES instructions,
 * the cipher would be slow, and its timing could reveal the key. */
bool shuffle_noise_has_aegis(void);

/* Uses AEGIS from the next message on. shuffle_noise_has_aegis must be true. */
void shuffle_noise_switch_to_aegis(struct shuffle_noise_cipher *c);

static inline size_t shuffle_noise_tag_bytes(const struct shuffle_noise_cipher *c)
{
    return c->is_aegis ? SHUFFLE_AEGIS_TAG_BYTES : SHUFFLE_NOISE_TAG_BYTES;
}

/* Encrypts `plain` into `message` and appends the authentication tag. The two buffers must not
 * overlap. */
void shuffle_noise_encrypt(struct shuffle_noise_cipher *c, struct bytes plain, uint8_t *message);

/* Verifies and decrypts the message into `plain`. Returns false if it is forged, damaged or out of
 * order. */
bool shuffle_noise_decrypt(struct shuffle_noise_cipher *c, struct bytes message, uint8_t *plain);
