/* The keys of an encrypted cluster.
 *
 * A key is 32 random bytes, written as 64 hexadecimal digits. It is never used
 * itself: libsodium's crypto_kdf derives one key for gossip, one for connections,
 * and the fingerprint that names the key in messages, logs and commands. The first
 * key of a ring is the primary one, with which this node encrypts; all of them
 * decrypt.
 *
 * The keys lie in locked memory, which core files do not contain, and are wiped
 * when they are removed. The functions below leave no copy on the stack. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    KEYRING_MAX = 8, /* keys in a ring */
    KEYRING_KEY_BYTES = 32,
    KEYRING_FILE_MAX_BYTES = 16 * 1024,
    KEYRING_ID_TEXT_BYTES = 17, /* a fingerprint with its NUL */
    KEYRING_KEY_TEXT_BYTES = 2 * KEYRING_KEY_BYTES + 1,
    KEYRING_CLUSTER_TAG_BYTES = 4,
};

struct keyring_key {
    uint64_t id; /* the fingerprint; never 0 */
    uint8_t secret[KEYRING_KEY_BYTES];
    uint8_t gossip[KEYRING_KEY_BYTES];
    uint8_t shuffle[KEYRING_KEY_BYTES];
    /* A keyed hash of the cluster's name, sent in the clear: it tells a message of
     * another cluster from a forged one. */
    uint8_t cluster_tag[KEYRING_CLUSTER_TAG_BYTES];
};

struct keyring {
    struct keyring_key *keys; /* KEYRING_MAX; locked memory */
    size_t count; /* 0: the node has no key, and does not encrypt */
    bool is_locked; /* the system does not write the keys to its swap space */
    struct bytes cluster; /* its name; borrowed */
};

/* Returns ERR_FULL without memory. */
int keyring_init(struct keyring *ring, struct bytes cluster, struct error *err);

/* May be called twice, and after a failed init. */
void keyring_close(struct keyring *ring);

/* Adds the keys of a key file: one on each line, which may end in a comment that
 * begins with `#`. Nothing is added if there is a mistake. A key that the ring has
 * already is skipped. */
int keyring_parse(struct keyring *ring, struct bytes text, struct error *err);

/* Writes the ring as a key file and returns its size. `text` has room for
 * KEYRING_MAX keys of KEYRING_KEY_TEXT_BYTES; the caller wipes it. */
size_t keyring_format(const struct keyring *ring, char *text);

/* Adds a key at the end. ERR_FULL at KEYRING_MAX. */
int keyring_add(
        struct keyring *ring, const uint8_t secret[static KEYRING_KEY_BYTES], struct error *err);

/* Makes this key the primary one. It is in the ring: asserted. */
void keyring_use(struct keyring *ring, uint64_t id);

/* Wipes this key. It is in the ring: asserted. */
void keyring_remove(struct keyring *ring, uint64_t id);

/* NULL if the ring has no such key. */
const struct keyring_key *keyring_find(const struct keyring *ring, uint64_t id);

/* Writes a key as text. */
void keyring_key_text(
        const uint8_t secret[static KEYRING_KEY_BYTES], char text[static KEYRING_KEY_TEXT_BYTES]);

/* Writes a new random key as text, and returns its fingerprint. */
uint64_t keyring_generate(char text[static KEYRING_KEY_TEXT_BYTES]);

/* Writes a fingerprint as 16 digits and returns `text`. */
const char *keyring_id_text(uint64_t id, char text[static KEYRING_ID_TEXT_BYTES]);

/* Reads 16 hexadecimal digits. */
bool keyring_id_parse(struct bytes text, uint64_t *id);

/* Bytes of the system's random generator, fit for keys. */
void keyring_random(void *data, size_t size);

/* Overwrites memory that held a secret. */
void keyring_wipe(void *data, size_t size);
