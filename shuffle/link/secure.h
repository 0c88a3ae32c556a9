/* Transport encryption for the connections between nodes that share a cluster key.
 *
 *   connecting node                            accepting node
 *     preamble, first message  ──►
 *                              ◄──             second message
 *     transport messages       ◄─►             transport messages (the encrypted frames)
 *
 * The preamble is "WEFT", version 1, the key's fingerprint (8 bytes) and the cluster tag (4 bytes).
 * A node without a key misreads "WEFT" as the length of an oversized frame, and closes the
 * connection at once. The preamble and the cluster name form the prologue of the Noise handshake
 * (shuffle/link/noise.h). Each message is preceded by its length as a big-endian u16.
 *
 * The cipher is negotiated with empty transport messages. The first empty message that a node sends
 * is an offer to use AEGIS. Once both nodes have made the offer, each sends a second empty message
 * and encrypts everything after it with AEGIS. Empty messages are authenticated and numbered like
 * all messages, so nobody can remove an offer.
 *
 * Message boundaries are independent of frame boundaries. Each message contains up to
 * SHUFFLE_SECURE_PLAIN_BYTES, which are encrypted directly from the outbox. Received messages are
 * decrypted into a buffer that all connections share, or directly into the block that is reserved
 * for a large frame. Encryption therefore needs no extra copy of a record. */
#pragma once

#include "base/frames/block.h"
#include "base/frames/inbox.h"
#include "base/frames/outbox.h"
#include "base/keyring.h"
#include "shuffle/link/noise.h"
#include "shuffle/wire/drop_counters.h"

enum {
    SHUFFLE_SECURE_PREAMBLE_BYTES = 4 + 1 + 8 + KEYRING_CLUSTER_TAG_BYTES,
    SHUFFLE_SECURE_LENGTH_BYTES = 2,
    SHUFFLE_SECURE_FIRST_BYTES = SHUFFLE_SECURE_PREAMBLE_BYTES + SHUFFLE_SECURE_LENGTH_BYTES +
                                 SHUFFLE_NOISE_HANDSHAKE_BYTES,
    SHUFFLE_SECURE_PLAIN_BYTES = 32 * 1024, /* the most plaintext in one message */
    SHUFFLE_SECURE_OUTPUT_BYTES = 256 * 1024, /* the most output encrypted at a time */
    SHUFFLE_SECURE_INPUT_BYTES = 256 * 1024, /* The maximum input accepted in one call. */
    /* Room for the plaintext of one read, plus one message left over from the previous read. */
    SHUFFLE_SECURE_BUFFER_BYTES = SHUFFLE_SECURE_INPUT_BYTES + SHUFFLE_NOISE_MESSAGE_BYTES,
};

enum shuffle_secure_status {
    SHUFFLE_SECURE_MORE, /* more input is needed */
    SHUFFLE_SECURE_READY, /* the handshake is complete */
    SHUFFLE_SECURE_FED, /* decrypted bytes were passed to the inbox */
    SHUFFLE_SECURE_NO_MEMORY,
    SHUFFLE_SECURE_FAILED, /* the connection must end; `drop` says why */
};

struct shuffle_secure {
    const struct keyring *ring;
    uint64_t key; /* fingerprint of the cluster key; 0 before the preamble */
    bool is_initiator;
    bool is_ready; /* the handshake is complete */
    bool is_starved; /* the latest output could not be encrypted for lack of memory */
    /* Allows this node to offer AEGIS. Set it before the first transport message is sent. */
    bool permits_aegis;
    bool has_sent_offer;
    bool has_received_offer;
    enum shuffle_drop drop;
    struct shuffle_noise noise; /* Used only during the handshake. */
    struct shuffle_noise_cipher in;
    struct shuffle_noise_cipher out;
    /* Collects the remote's handshake message until it is complete. */
    uint8_t greeting[SHUFFLE_SECURE_FIRST_BYTES];
    size_t greeting_bytes;
    struct bytes rest; /* received, and not decrypted yet */
    struct block *partial; /* A partly received message, including its length prefix. */
    struct block *unsent_ciphertext; /* encrypted, and not sent yet */
};

/* True if a connection that begins with this byte is encrypted. */
bool shuffle_secure_is_preamble(uint8_t first);

/* Starts a handshake as the connecting node. `key` is in `ring`. Returns NULL if out of memory. */
struct shuffle_secure *shuffle_secure_connect(
        const struct keyring *ring, const struct keyring_key *key, struct block_pool *blocks);

struct shuffle_secure *shuffle_secure_accept(const struct keyring *ring);

/* Wipes the keys and frees `s`. `s` may be NULL. */
void shuffle_secure_close(struct shuffle_secure *s);

/* Passes in at most SHUFFLE_SECURE_INPUT_BYTES of received data. The data is borrowed until
 * `shuffle_secure_next` returns SHUFFLE_SECURE_MORE. */
void shuffle_secure_receive(struct shuffle_secure *s, struct bytes bytes);

/* Continues the handshake, or decrypts received messages into the inbox `in`, which must be empty.
 * The inbox may afterwards point into `buffer`, which must have SHUFFLE_SECURE_BUFFER_BYTES. */
enum shuffle_secure_status shuffle_secure_next(
        struct shuffle_secure *s, struct inbox *in, uint8_t *buffer, struct block_pool *blocks);

/* Returns the next bytes to write. If none are left, encrypts about `bytes_max` more from the
 * outbox. The result is empty if there is no output or no memory, and is valid until
 * `shuffle_secure_advance` is called. */
struct bytes shuffle_secure_output(struct shuffle_secure *s, struct outbox *out, size_t bytes_max,
        struct block_pool *blocks, struct block_pool *reserved);

/* Discards the first `bytes` of the output after they have been written. */
void shuffle_secure_advance(struct shuffle_secure *s, size_t bytes);

/* True if `shuffle_secure_output` would return something. */
bool shuffle_secure_has_output(const struct shuffle_secure *s, const struct outbox *out);

/* Returns how many bytes of an incomplete message are being held. */
size_t shuffle_secure_held_bytes(const struct shuffle_secure *s);

/* Returns the name of the cipher negotiated so far, or "none" if `s` is NULL. */
const char *shuffle_secure_cipher_name(const struct shuffle_secure *s);
