#include "gossip/sealing.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/reader.h"
#include "base/xmalloc.h"

enum {
    SECOND_MS = 1000,
    SLOT_BYTES = sizeof(struct gossip_sealing_slot),
    FULL = GOSSIP_SEALING_SLOTS / 4 * 3, /* This load factor keeps probe sequences short. */
    TAG_MASK = (1 << GOSSIP_SEALING_TAG_BITS) - 1,
};

_Static_assert((int)GOSSIP_SEALING_SLOTS <= (int)TAG_MASK, "each slot needs a tag");

static uint64_t with_tag(uint64_t token, uint64_t tag)
{
    return token << GOSSIP_SEALING_TAG_BITS | tag;
}

static uint64_t without_tag(uint64_t token)
{
    return token >> GOSSIP_SEALING_TAG_BITS;
}

static uint64_t generate_token(void)
{
    uint64_t token = 0;

    while (without_tag(token) == 0) {
        keyring_random(&token, sizeof(token));
    }
    return without_tag(token);
}

void gossip_sealing_init(struct gossip_sealing *s, const struct keyring *ring)
{
    *s = (struct gossip_sealing){
            .ring = ring,
            .token = generate_token(),
            .windows.slots = xcalloc(GOSSIP_SEALING_SLOTS, SLOT_BYTES),
            .receivers.slots = xcalloc(GOSSIP_SEALING_SLOTS, SLOT_BYTES),
            .datagram = xmalloc(GOSSIP_DATAGRAM_BYTES),
            .plain = xmalloc(GOSSIP_DATAGRAM_BYTES),
    };
}

void gossip_sealing_close(struct gossip_sealing *s)
{
    free(s->windows.slots);
    free(s->receivers.slots);
    free(s->datagram);
    free(s->plain);
    *s = (struct gossip_sealing){.ring = NULL};
}

/* --- tokens and replay windows --- */

/* Returns the slot that holds `key`, or the free slot in which it belongs. */
static struct gossip_sealing_slot *find_slot(const struct gossip_sealing_table *t, uint64_t key)
{
    size_t at = key % GOSSIP_SEALING_SLOTS;

    while (t->slots[at].key != 0 && t->slots[at].key != key) {
        at = (at + 1) % GOSSIP_SEALING_SLOTS;
    }
    return &t->slots[at];
}

/* Finds or adds the slot for `key`. If the table is full, clears the table and returns NULL. */
static struct gossip_sealing_slot *find_or_add(struct gossip_sealing_table *t, uint64_t key)
{
    struct gossip_sealing_slot *slot = find_slot(t, key);

    if (slot->key == 0 && t->count == FULL) {
        memset(t->slots, 0, GOSSIP_SEALING_SLOTS * SLOT_BYTES);
        t->count = 0;
        return NULL;
    }
    t->count += slot->key == 0 ? 1 : 0;
    slot->key = key;
    return slot;
}

static uint64_t key_of(const struct addr *addr)
{
    return hash_xxh3(addr_bytes(addr)) | 1;
}

/* Marks a counter as seen. Returns false if it was already seen, or is too old for the window. */
static bool mark_seen(struct gossip_sealing_window *window, uint64_t counter)
{
    uint64_t age = window->highest - counter;

    if (counter > window->highest) {
        uint64_t ahead = counter - window->highest;

        window->seen = ahead < GOSSIP_SEALING_WINDOW ? window->seen << ahead : 0;
        window->seen |= 1;
        window->highest = counter;
        return true;
    }
    if (age >= GOSSIP_SEALING_WINDOW || (window->seen >> age & 1) != 0) {
        return false;
    }
    window->seen |= UINT64_C(1) << age;
    return true;
}

static bool is_new(struct gossip_sealing *s, const struct gossip_envelope *envelope)
{
    struct gossip_sealing_slot *slot;

    if (without_tag(envelope->from_token) == 0) {
        return false;
    }
    slot = find_or_add(&s->windows, without_tag(envelope->from_token));
    if (slot == NULL) {
        s->token = generate_token();
        return false;
    }
    return mark_seen(&slot->window, envelope->counter);
}

/* Like is_new, but only for a sender from which a datagram has been accepted. */
static bool is_new_from_known_sender(
        struct gossip_sealing *s, const struct gossip_envelope *envelope)
{
    struct gossip_sealing_slot *slot = find_slot(&s->windows, without_tag(envelope->from_token));

    return slot->key != 0 && mark_seen(&slot->window, envelope->counter);
}

/* --- receivers and challenges --- */

static struct gossip_sealing_slot *add_receiver(struct gossip_sealing *s, const struct addr *addr)
{
    struct gossip_sealing_slot *slot = find_or_add(&s->receivers, key_of(addr));

    if (slot == NULL) {
        slot = find_or_add(&s->receivers, key_of(addr)); /* The table is empty now. */
    }
    slot->receiver.addr = *addr;
    return slot;
}

/* Returns the receiver that the tag of one of this node's tokens or challenges names, or NULL. */
static struct gossip_sealing_receiver *find_tagged(const struct gossip_sealing *s, uint64_t token)
{
    size_t tag = token & TAG_MASK;

    if (tag == 0 || tag > GOSSIP_SEALING_SLOTS || s->receivers.slots[tag - 1].key == 0) {
        return NULL;
    }
    return &s->receivers.slots[tag - 1].receiver;
}

/* A challenge depends on this node's token, so that it expires together with the windows. */
static uint64_t challenge_of(
        const struct gossip_sealing *s, const struct gossip_sealing_receiver *receiver)
{
    return s->token ^ receiver->nonce;
}

static bool is_challenge(const struct gossip_sealing *s, uint64_t token)
{
    const struct gossip_sealing_receiver *receiver = find_tagged(s, token);

    return receiver != NULL && receiver->nonce != 0 &&
           without_tag(token) == challenge_of(s, receiver);
}

static bool answers_challenge(
        const struct gossip_sealing *s, const struct gossip_envelope *envelope)
{
    return envelope->message.size == 0 && is_challenge(s, envelope->to_token);
}

/* True if this node itself sent the datagram. A datagram may carry this node's token with a
 * counter that this node has not used yet, or answer this node's challenge. It must then come from
 * a clone, such as a copied virtual machine, so this node chooses a new token to distinguish
 * itself. */
static bool is_reflected(struct gossip_sealing *s, const struct gossip_envelope *envelope)
{
    if (without_tag(envelope->from_token) != s->token) {
        return is_challenge(s, envelope->from_token);
    }
    if (envelope->counter > s->counter || answers_challenge(s, envelope)) {
        s->token = generate_token();
        return false;
    }
    return true;
}

/* Stores a peer's token. Returns false if the same token was already stored less than a second
 * ago. */
static bool learn_token(struct gossip_sealing_receiver *receiver, uint64_t now_ms, uint64_t token)
{
    if (without_tag(receiver->token) == without_tag(token)) {
        return now_ms >= receiver->stored_ms + SECOND_MS;
    }
    receiver->token = token;
    receiver->stored_ms = now_ms;
    return true;
}

/* Handles a token reply, with which a peer has rejected a datagram of this node. The caller must
 * then repeat the exchange. The peer sends one reply per rejected datagram, so replies with the
 * same token are ignored for a second. Ignoring them forever would be wrong: if this node lacks the
 * peer's primary key, the peer has no other way to trigger an exchange. */
static void handle_rejection(struct gossip_sealing *s, uint64_t now_ms, const struct addr *from,
        const struct gossip_envelope *envelope, struct gossip_opened *opened)
{
    struct gossip_sealing_receiver *receiver = find_tagged(s, envelope->to_token);

    if (receiver == NULL) {
        receiver = &add_receiver(s, from)->receiver;
    }
    opened->repeat_to = receiver->addr;
    if (addr_equal(&receiver->addr, from) || answers_challenge(s, envelope)) {
        opened->must_repeat = learn_token(receiver, now_ms, envelope->from_token);
    } else if (receiver->token != 0 &&
               without_tag(receiver->token) != without_tag(envelope->from_token)) {
        *receiver = (struct gossip_sealing_receiver){.addr = opened->repeat_to};
        opened->must_repeat = true;
    }
}

/* --- datagrams --- */

static struct bytes seal(struct gossip_sealing *s, const struct keyring_key *key, uint64_t to_token,
        uint64_t from_token, struct bytes message)
{
    const struct gossip_envelope envelope = {
            .to_token = to_token,
            .from_token = from_token,
            .counter = ++s->counter,
            .message = message,
    };

    return gossip_envelope_seal(s->ring, key, &envelope, s->datagram);
}

struct bytes gossip_seal(struct gossip_sealing *s, const struct keyring_key *key,
        const struct addr *to, struct bytes message)
{
    struct gossip_sealing_slot *slot = add_receiver(s, to);
    struct gossip_sealing_receiver *receiver = &slot->receiver;
    uint64_t tag = (uint64_t)(slot - s->receivers.slots) + 1;
    uint64_t own = s->token;
    struct bytes datagram;

    if (receiver->token == 0) {
        if (receiver->nonce == 0) {
            receiver->nonce = generate_token();
        }
        own = challenge_of(s, receiver);
    }
    datagram = seal(s, key, receiver->token, with_tag(own, tag), message);
    s->drops[GOSSIP_ENVELOPE_TOO_LARGE] += datagram.size == 0 ? 1 : 0;
    return datagram;
}

static bool may_reply(struct gossip_sealing *s, uint64_t now_ms)
{
    if (now_ms - s->period_start_ms >= SECOND_MS) {
        s->period_start_ms = now_ms;
        s->reply_count = 0;
    }
    return s->reply_count++ < GOSSIP_SEALING_REPLIES_MAX;
}

/* Builds a reply that tells a peer this node's current token, unless the rate limit is reached. The
 * reply has an empty message, so it cannot be larger than the request. */
static struct bytes token_reply(
        struct gossip_sealing *s, uint64_t now_ms, const struct keyring_key *key, uint64_t to_token)
{
    if (!may_reply(s, now_ms)) {
        return bytes_of(NULL, 0);
    }
    return seal(s, key, to_token, with_tag(s->token, 0), bytes_of(NULL, 0));
}

/* True if a datagram that could not be decrypted should be answered with this node's token. Two
 * kinds get no answer, because the two sides could answer each other forever: empty messages, which
 * are themselves token replies, and unencrypted datagrams other than Syns. */
static bool deserves_reply(enum gossip_envelope_drop why, struct bytes datagram)
{
    struct reader r = reader_of(datagram);

    switch (why) {
    case GOSSIP_ENVELOPE_UNKNOWN_KEY:
    case GOSSIP_ENVELOPE_OTHER_CLUSTER:
        return datagram.size > GOSSIP_ENVELOPE_BYTES;
    case GOSSIP_ENVELOPE_PLAIN:
        return datagram.size >= GOSSIP_ENVELOPE_BYTES && reader_u16le(&r) == GOSSIP_MAGIC &&
               reader_u8(&r) <= GOSSIP_V1 && reader_u8(&r) == GOSSIP_SYN;
    default:
        return false;
    }
}

struct gossip_opened gossip_open(struct gossip_sealing *s, uint64_t now_ms, const struct addr *from,
        struct bytes datagram, bool accepts_unencrypted)
{
    struct gossip_opened opened = {.why = GOSSIP_ENVELOPE_OPENED};
    struct gossip_envelope envelope = {.message = {.size = 0}};
    enum gossip_envelope_drop why =
            gossip_envelope_open(s->ring, datagram, s->plain, &envelope, &opened.key);

    if (why == GOSSIP_ENVELOPE_PLAIN && accepts_unencrypted) {
        opened.message = datagram;
        return opened;
    }
    if (why == GOSSIP_ENVELOPE_OPENED && is_reflected(s, &envelope)) {
        why = GOSSIP_ENVELOPE_REFLECTED;
    } else if (why == GOSSIP_ENVELOPE_OPENED && without_tag(envelope.to_token) != s->token &&
               !answers_challenge(s, &envelope)) {
        why = GOSSIP_ENVELOPE_TOKEN;
        opened.answer = token_reply(s, now_ms, opened.key, envelope.from_token);
        if (envelope.to_token == 0 && is_new_from_known_sender(s, &envelope)) {
            opened.tokenless = envelope.message;
        }
    } else if (why == GOSSIP_ENVELOPE_OPENED && !is_new(s, &envelope)) {
        why = GOSSIP_ENVELOPE_REPLAYED;
    } else if (deserves_reply(why, datagram)) {
        opened.answer = token_reply(s, now_ms, &s->ring->keys[0], 0);
    }
    if (why == GOSSIP_ENVELOPE_UNKNOWN_KEY) {
        s->unknown_key = envelope.key;
    }
    opened.key_id = envelope.key;
    opened.why = why;
    if (why != GOSSIP_ENVELOPE_OPENED) {
        s->drops[why]++;
        return opened;
    }
    if (envelope.message.size == 0) {
        handle_rejection(s, now_ms, from, &envelope, &opened);
    } else {
        (void)learn_token(&add_receiver(s, from)->receiver, now_ms, envelope.from_token);
    }
    opened.message = envelope.message;
    return opened;
}

const char *gossip_sealing_drop_name(enum gossip_envelope_drop drop)
{
    static const char *const names[] = {
            [GOSSIP_ENVELOPE_PLAIN] = "unencrypted",
            [GOSSIP_ENVELOPE_SHORT] = "truncated",
            [GOSSIP_ENVELOPE_UNKNOWN_KEY] = "unknown_key",
            [GOSSIP_ENVELOPE_OTHER_CLUSTER] = "other_cluster",
            [GOSSIP_ENVELOPE_FORGED] = "forged",
            [GOSSIP_ENVELOPE_TOKEN] = "token",
            [GOSSIP_ENVELOPE_REPLAYED] = "replayed",
            [GOSSIP_ENVELOPE_REFLECTED] = "reflected",
            [GOSSIP_ENVELOPE_TOO_LARGE] = "too_large",
    };

    return names[drop];
}
