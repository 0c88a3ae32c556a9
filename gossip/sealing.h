/* Replay protection for encrypted gossip.
 *
 * The scheme needs no clock. Each node chooses a random token when it starts. Every datagram
 * carries the receiver's token, the sender's token and the sender's sequence counter:
 *
 *   A                                          B
 *   Syn without B's token    ──►               B rejects the Syn
 *                            ◄──               empty message that carries both tokens
 *   Syn with B's token       ──►               B accepts the Syn
 *
 * A datagram is accepted only if it carries the receiver's current token and a counter that has not
 * been seen before. The receiver keeps a sliding window of 64 counters per sender, as in RFC 4303.
 * When the table of windows is full, the receiver clears it and chooses a new token, so that no
 * earlier datagram can be replayed.
 *
 * Second addresses. A reply may come from another address than the one to which the request went,
 * if the peer has a floating address or runs behind a port forwarder. A rejection is therefore
 * matched to its request by the sender's token, which it echoes:
 *
 * - The low bits of the token in a datagram are a *tag*, which identifies the destination address.
 *   Comparisons of tokens ignore the tag.
 * - While the token at an address is unknown, datagrams to it carry a random *challenge* instead of
 *   this node's token. A rejection that echoes the challenge proves that its sender receives at
 *   that address, so its token is stored for the address.
 * - A tag proves nothing. A rejection that echoes only a tag, and comes from another address, makes
 *   this node forget the rejected token and send a new challenge.
 *
 * A datagram that is reflected back to its sender is dropped without a reply.
 *
 * A datagram with the wrong token is not applied. The receiver replies with its current token, like
 * the cookie exchange of RFC 6347. To prevent amplification attacks, it sends at most
 * GOSSIP_SEALING_REPLIES_MAX such replies per second, and a reply is never larger than the request.
 * The receiver also sends this reply to an unencrypted Syn, to a message with an unknown key, and
 * to a message from another cluster. In these cases the reply is encrypted with the primary key,
 * and lets the sender work out why it was rejected. */
#pragma once

#include "base/addr.h"
#include "gossip/wire/envelope.h"

enum {
    /* The size of each hash table. Must be a power of two. */
    GOSSIP_SEALING_SLOTS = 8192,
    GOSSIP_SEALING_REPLIES_MAX = 100, /* The limit on token replies per second. */
    GOSSIP_SEALING_WINDOW = 64, /* The size of the replay window, in counters. */
    /* A tag is the index of a slot in `receivers` plus 1, or 0 in a rejection. */
    GOSSIP_SEALING_TAG_BITS = 14,
};

struct gossip_sealing_window {
    uint64_t highest; /* The highest counter that has been received. */
    uint64_t seen; /* A bitmap of the counters received. Bit i stands for `highest` - i. */
};

struct gossip_sealing_receiver {
    struct addr addr;
    uint64_t token; /* The token of the peer at this address, or 0 if it is unknown. */
    uint64_t stored_ms; /* When the token was stored. */
    uint64_t nonce; /* The random part of the challenge, or 0 if none has been sent yet. */
};

/* A slot of an open-addressing hash table, which is cleared when three quarters full. */
struct gossip_sealing_slot {
    uint64_t key; /* 0 if the slot is free. */
    union {
        struct gossip_sealing_window window;
        struct gossip_sealing_receiver receiver;
    };
};

struct gossip_sealing_table {
    struct gossip_sealing_slot *slots;
    size_t count; /* The number of slots in use. */
};

struct gossip_sealing {
    const struct keyring *ring;
    uint64_t token; /* This node's current token, without the bits of a tag. Never 0. */
    uint64_t counter; /* The counter of the last datagram sent. */
    /* Maps each sender's token to the highest counter received from it. */
    struct gossip_sealing_table windows;
    struct gossip_sealing_table receivers; /* Maps each peer's address to that peer's token. */
    /* The start of the current one-second period of the rate limit on replies. */
    uint64_t period_start_ms;
    uint32_t reply_count; /* The replies to rejected datagrams since `period_start_ms`. */
    /* The number of dropped datagrams, by reason. */
    uint64_t drops[GOSSIP_ENVELOPE_DROPS];
    uint64_t unknown_key; /* The fingerprint of the latest unknown key that a peer used, or 0. */
    uint8_t *datagram; /* The buffer for an encrypted datagram, of GOSSIP_DATAGRAM_BYTES. */
    /* The buffer for a decrypted message, of GOSSIP_DATAGRAM_BYTES. */
    uint8_t *plain;
};

/* `ring` is borrowed until gossip_sealing_close. */
void gossip_sealing_init(struct gossip_sealing *s, const struct keyring *ring);
void gossip_sealing_close(struct gossip_sealing *s);

/* Encrypts a message, and returns a datagram that is valid until the next call. The result is empty
 * if the encrypted message would not fit into a datagram. */
struct bytes gossip_seal(struct gossip_sealing *s, const struct keyring_key *key,
        const struct addr *to, struct bytes message);

/* The result of gossip_open. */
struct gossip_opened {
    struct bytes message; /* Valid until the next call. Empty if the datagram was dropped. */
    /* A datagram that the caller must send back to the sender. May be empty. */
    struct bytes answer;
    /* The datagram's encryption key, or NULL if the key is unknown or no key was used. */
    const struct keyring_key *key;
    /* The key fingerprint in the datagram, even if the key is unknown. */
    uint64_t key_id;
    /* Why the datagram was dropped, or GOSSIP_ENVELOPE_OPENED if it was not. */
    enum gossip_envelope_drop why;
    /* This node's last message to `repeat_to` was rejected for lacking the peer's current token, so
     * the caller should begin the exchange again. */
    bool must_repeat;
    struct addr repeat_to;
    /* A message that was dropped because it had no token, although it is no replay and its sender
     * knows the token at another address of this node. It must not be applied, but shows that the
     * sender's datagrams arrive. Otherwise empty. Valid until the next call. */
    struct bytes tokenless;
};

/* Decrypts a datagram and checks that it is not a replay. If `accepts_unencrypted` is set, an
 * unencrypted datagram is accepted as it is. */
struct gossip_opened gossip_open(struct gossip_sealing *s, uint64_t now_ms, const struct addr *from,
        struct bytes datagram, bool accepts_unencrypted);

/* Returns the name that `weft info` shows for this reason, as a static string. */
const char *gossip_sealing_drop_name(enum gossip_envelope_drop drop);
