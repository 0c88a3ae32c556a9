/* Replay protection for encrypted gossip.
 *
 * No clock is needed. Each run of a node draws a random token. A datagram carries
 * the token of the receiver, that of the sender, and a counter of the sender:
 *
 *   A                                          B
 *   Syn, to token 0          ──►               not accepted: answers with its token
 *                            ◄──               empty, to A's token
 *   Syn, to B's token        ──►               accepted
 *
 * A datagram counts only if it has the receiver's current token and a counter that
 * was not seen before. For each sender a window of 64 counters is kept, as in
 * RFC 4303. When no room is left for a new window, all are dropped, and the token
 * changes with them, so nothing seen before counts again.
 *
 * A datagram that comes back to its sender is dropped without an answer.
 *
 * A datagram with another token changes nothing. It is answered with the current
 * one, at most GOSSIP_SEALING_ANSWERS_MAX times a second, and never with more bytes
 * than it has, so the answers cannot be used against others (as the cookies of
 * RFC 6347). A Syn with an unknown key, of another cluster or in plain text is answered
 * in the same way, with the primary key, so that its sender learns why it is refused. */
#pragma once

#include "base/addr.h"
#include "gossip/wire/envelope.h"

enum {
    /* of windows, and of receivers; a power of 2 */
    GOSSIP_SEALING_SLOTS = 8192,
    GOSSIP_SEALING_ANSWERS_MAX = 100, /* each second */
    GOSSIP_SEALING_WINDOW = 64, /* counters */
};

/* A hash table with open addressing. When three quarters are in use, it is emptied. */
struct gossip_sealing_slot {
    uint64_t key; /* 0: a free slot */
    uint64_t value; /* 0 in a free slot */
    uint64_t seen; /* of a window: a bit for each counter up to the highest */
};

struct gossip_sealing_table {
    struct gossip_sealing_slot *slots;
    size_t count; /* in use */
};

struct gossip_sealing {
    const struct keyring *ring;
    uint64_t token; /* of this node; never 0 */
    uint64_t counter; /* of the latest datagram sent */
    struct gossip_sealing_table windows; /* the highest counter of each token */
    struct gossip_sealing_table receivers; /* the token at each address */
    uint64_t second_ms; /* when the current second of answers began */
    uint32_t answers; /* in this second */
    uint64_t drops[GOSSIP_ENVELOPE_DROPS];
    uint64_t unknown_key; /* fingerprint of the latest unknown key; 0 = none */
    uint8_t *datagram; /* GOSSIP_DATAGRAM_BYTES each */
    uint8_t *plain;
};

/* `ring` outlives it. ERR_FULL without memory. */
int gossip_sealing_init(struct gossip_sealing *s, const struct keyring *ring, struct error *err);
void gossip_sealing_close(struct gossip_sealing *s);

/* The encrypted datagram, borrowed until the next call; empty if the message is
 * longer than any that Weft sends to a node with a key. */
struct bytes gossip_seal(struct gossip_sealing *s, const struct keyring_key *key,
        const struct addr *to, struct bytes message);

struct gossip_opened {
    struct bytes message; /* borrowed until the next call; empty: dropped */
    struct bytes answer; /* a datagram to send back, or empty */
    const struct keyring_key *key; /* NULL if it is unknown or not encrypted */
    /* the fingerprint in the datagram, also of an unknown key */
    uint64_t key_id;
    enum gossip_envelope_drop why; /* GOSSIP_ENVELOPE_OPENED: not dropped */
    bool must_repeat; /* the sender did not accept a message of this node, but will
            accept the next one */
};

/* With `takes_plain`, a datagram that is not encrypted is the message itself. */
struct gossip_opened gossip_open(struct gossip_sealing *s, uint64_t now_ms, const struct addr *from,
        struct bytes datagram, bool takes_plain);

/* The name of a reason in `weft info`; static. */
const char *gossip_sealing_drop_name(enum gossip_envelope_drop drop);
