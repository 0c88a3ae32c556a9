/* Encrypted datagrams between the nodes of a cluster that has a key.
 *
 *   in the clear   magic 57 46, version 1, fingerprint of the key (8 bytes),
 *                  cluster tag (4), nonce (24)
 *   encrypted      token of the receiver (8), token of the sender (8),
 *                  counter (8), message
 *   in the clear   authentication tag (16)
 *
 * The cipher is XChaCha20-Poly1305 with a random nonce. The associated data consists of the bytes
 * that precede the nonce, and the cluster's name. Numbers are little-endian, except for the
 * fingerprint, which is big-endian. The tokens and the counter protect against replays
 * (gossip/sealing.h). */
#pragma once

#include "base/keyring.h"
#include "gossip/wire/message.h"

enum {
    GOSSIP_ENVELOPE_BYTES = 3 + 8 + KEYRING_CLUSTER_TAG_BYTES + 24 + 3 * 8 + 16,
};

struct gossip_envelope {
    uint64_t to_token; /* 0 if the sender does not know the receiver's token yet. */
    uint64_t from_token;
    uint64_t counter;
    struct bytes message; /* The gossip message, which may be empty. */
    uint64_t key; /* The fingerprint of the key. gossip_envelope_open sets it. */
};

/* Why a datagram was dropped. TOKEN and the reasons after it are detected in gossip/sealing.c. */
enum gossip_envelope_drop {
    GOSSIP_ENVELOPE_PLAIN, /* The datagram is not encrypted. */
    GOSSIP_ENVELOPE_SHORT, /* The datagram is truncated. */
    GOSSIP_ENVELOPE_UNKNOWN_KEY,
    GOSSIP_ENVELOPE_OTHER_CLUSTER,
    GOSSIP_ENVELOPE_FORGED, /* Authentication failed: the datagram is forged or corrupt. */
    GOSSIP_ENVELOPE_TOKEN, /* The datagram does not carry this node's current token. */
    GOSSIP_ENVELOPE_REPLAYED,
    GOSSIP_ENVELOPE_REFLECTED, /* This node sent the datagram itself. */
    GOSSIP_ENVELOPE_TOO_LARGE, /* An outgoing message is too large to encrypt. */
    GOSSIP_ENVELOPE_DROPS, /* The number of reasons. */
    GOSSIP_ENVELOPE_OPENED = GOSSIP_ENVELOPE_DROPS, /* The datagram was accepted. */
};

/* Encrypts the envelope into `datagram`, a buffer of GOSSIP_DATAGRAM_BYTES. Returns an empty result
 * if the message does not fit. */
struct bytes gossip_envelope_seal(const struct keyring *ring, const struct keyring_key *key,
        const struct gossip_envelope *envelope, uint8_t *datagram);

/* Returns the fingerprint of the key that encrypted a datagram, or 0 if it is not encrypted. */
uint64_t gossip_envelope_key(struct bytes datagram);

/* Decrypts a datagram into `plain`, a buffer of GOSSIP_DATAGRAM_BYTES, and points
 * `envelope->message` into that buffer. Sets `*key` to the key that encrypted the datagram, or to
 * NULL if `ring` does not contain that key. */
enum gossip_envelope_drop gossip_envelope_open(const struct keyring *ring, struct bytes datagram,
        uint8_t *plain, struct gossip_envelope *envelope, const struct keyring_key **key);
