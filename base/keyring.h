/* Keyring: the cluster keys with which a node encrypts and decrypts its traffic.
 *
 * A cluster key is 32 random bytes, written as 64 hexadecimal digits. It is never used directly.
 * libsodium's crypto_kdf derives from it one key for gossip, one key for shuffle connections, and
 * the fingerprint that identifies the key in messages, logs and commands. The first key in the ring
 * is the primary key, with which this node encrypts. Every key in the ring can decrypt.
 *
 * The keys are stored in locked memory that is excluded from core dumps, and are wiped when they
 * are removed. The functions below leave no copy on the stack. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

enum {
    KEYRING_MAX = 8, /* The maximum number of keys in a ring. */
    KEYRING_KEY_BYTES = 32,
    KEYRING_FILE_MAX_BYTES = 16 * 1024,
    KEYRING_ID_TEXT_BYTES = 17, /* The size of a fingerprint as text, including its NUL. */
    KEYRING_KEY_TEXT_BYTES = 2 * KEYRING_KEY_BYTES + 1,
    KEYRING_CLUSTER_TAG_BYTES = 4,
};

struct keyring_key {
    uint64_t id; /* The key's fingerprint, which is never 0. */
    uint8_t secret[KEYRING_KEY_BYTES];
    uint8_t gossip[KEYRING_KEY_BYTES];
    uint8_t shuffle[KEYRING_KEY_BYTES];
    /* A keyed hash of the cluster's name, which is sent unencrypted. It distinguishes a message of
     * another cluster from a forged message. */
    uint8_t cluster_tag[KEYRING_CLUSTER_TAG_BYTES];
};

struct keyring {
    struct keyring_key *keys; /* Room for KEYRING_MAX keys, in locked memory. */
    size_t count; /* 0 if the node has no key and does not encrypt. */
    bool is_locked; /* True if mlock succeeded, so that the keys cannot be swapped out. */
    struct bytes cluster; /* The name of the cluster. Borrowed. */
};

/* Initializes an empty ring. Returns ERR_FULL if its memory cannot be allocated. */
int keyring_init(struct keyring *ring, struct bytes cluster, struct error *err);

/* Wipes and frees the keys. It is safe to call this twice, or after keyring_init has failed. */
void keyring_close(struct keyring *ring);

/* Adds the keys in the text of a key file, which has one key per line and comments that start with
 * `#`. If any line is invalid, no key is added. Keys that are already in the ring are skipped. */
int keyring_parse(struct keyring *ring, struct bytes text, struct error *err);

/* Formats the ring as a key file and returns its size. `text` must have room for KEYRING_MAX *
 * KEYRING_KEY_TEXT_BYTES bytes, and the caller must wipe it after use. */
size_t keyring_format(const struct keyring *ring, char *text);

/* Appends a key. Returns ERR_FULL if the ring already holds KEYRING_MAX keys. */
int keyring_add(
        struct keyring *ring, const uint8_t secret[static KEYRING_KEY_BYTES], struct error *err);

/* Makes the key with this fingerprint the primary key. The key must be in the ring. */
void keyring_use(struct keyring *ring, uint64_t id);

/* Removes and wipes the key with this fingerprint. The key must be in the ring. */
void keyring_remove(struct keyring *ring, uint64_t id);

/* Returns the key with this fingerprint, or NULL. */
const struct keyring_key *keyring_find(const struct keyring *ring, uint64_t id);

/* Writes a key as text. */
void keyring_key_text(
        const uint8_t secret[static KEYRING_KEY_BYTES], char text[static KEYRING_KEY_TEXT_BYTES]);

/* Writes a new random key as text, and returns its fingerprint. */
uint64_t keyring_generate(char text[static KEYRING_KEY_TEXT_BYTES]);

/* Writes a fingerprint as 16 digits and returns `text`. */
const char *keyring_id_text(uint64_t id, char text[static KEYRING_ID_TEXT_BYTES]);

/* Parses a fingerprint of 16 hexadecimal digits. */
bool keyring_id_parse(struct bytes text, uint64_t *id);

/* Fills `data` with cryptographically secure random bytes. */
void keyring_random(void *data, size_t size);

/* Overwrites memory that held a secret. */
void keyring_wipe(void *data, size_t size);
