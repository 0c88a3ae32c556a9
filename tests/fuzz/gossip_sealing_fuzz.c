/* Fuzz target of encrypted datagrams: two nodes, and a network that repeats, changes,
 * cuts and invents them, or sends them back, while nodes restart. A datagram is accepted at
 * most once, only unchanged, and not by its sender, and its answer is never longer. */
#include <string.h>

#include "gossip/sealing.h"
#include "tests/fuzz/expand.h"

enum {
    SENT_MAX = 64,
    MESSAGE_MAX = 300, /* The size before expansion. */
    EXPANDED_MAX = 2 * GOSSIP_DATAGRAM_BYTES,
};

struct sent {
    uint8_t *data;
    size_t size;
    int to;
    bool is_accepted;
};

struct fuzz {
    struct keyring ring;
    struct gossip_sealing sides[2];
    struct addr addrs[2];
    struct sent sent[SENT_MAX];
    size_t sent_count;
    uint64_t now_ms;
};

static void keep(struct fuzz *f, int to, struct bytes datagram)
{
    struct sent *s = &f->sent[f->sent_count];

    if (f->sent_count < SENT_MAX && datagram.size > 0) {
        assert(datagram.size <= GOSSIP_DATAGRAM_BYTES);
        s->data = fuzz_copy(datagram);
        s->size = datagram.size;
        s->to = to;
        f->sent_count++;
    }
}

static size_t deliver(struct fuzz *f, int to, struct bytes datagram)
{
    uint8_t *copy = fuzz_copy(datagram);
    struct gossip_opened opened = gossip_open(
            &f->sides[to], f->now_ms, &f->addrs[1 - to], bytes_of(copy, datagram.size), false);
    size_t accepted = opened.message.size;

    assert(opened.answer.size <= datagram.size);
    assert(accepted == 0 || opened.answer.size == 0);
    fuzz_touch(opened.message);
    keep(f, 1 - to, opened.answer);
    free(copy);
    return accepted;
}

static void deliver_one(struct fuzz *f, struct reader *r)
{
    struct sent *s;
    uint8_t changed[GOSSIP_DATAGRAM_BYTES];
    size_t at;

    if (f->sent_count == 0) {
        return;
    }
    s = &f->sent[fuzz_below(r, f->sent_count)];
    if (fuzz_is(r)) {
        if (deliver(f, s->to, bytes_of(s->data, s->size)) > 0) {
            assert(!s->is_accepted);
            s->is_accepted = true;
        }
        return;
    }
    assert(deliver(f, 1 - s->to, bytes_of(s->data, s->size)) == 0);
    memcpy(changed, s->data, s->size);
    at = fuzz_below(r, s->size);
    changed[at] ^= (uint8_t)(1 + fuzz_below(r, 255));
    assert(deliver(f, s->to, bytes_of(changed, s->size)) == 0);
    assert(deliver(f, s->to, bytes_of(s->data, at)) == 0);
}

static void act(struct fuzz *f, struct reader *r)
{
    int side = fuzz_is(r) ? 1 : 0;
    struct bytes any = bytes_of(NULL, 0);

    switch (fuzz_below(r, 8)) {
    case 0:
        gossip_sealing_close(&f->sides[side]);
        gossip_sealing_init(&f->sides[side], &f->ring);
        break;
    case 1:
        any = fuzz_expand(fuzz_bytes(r, MESSAGE_MAX), EXPANDED_MAX);
        assert(deliver(f, side, any) == 0);
        break;
    case 2:
    case 3:
        any = fuzz_expand(fuzz_bytes(r, MESSAGE_MAX), EXPANDED_MAX);
        keep(f, 1 - side, gossip_seal(&f->sides[side], &f->ring.keys[0], &f->addrs[1 - side], any));
        break;
    default:
        deliver_one(f, r);
        break;
    }
    fuzz_free(any);
    f->now_ms += fuzz_below(r, 100);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint8_t secret[KEYRING_KEY_BYTES] = {1};
    struct reader r = reader_of(bytes_of(data, size));
    struct fuzz *f = calloc(1, sizeof(*f));

    assert(f != NULL);
    assert(keyring_init(&f->ring, bytes_of("weft", 4), NULL) == 0);
    assert(keyring_add(&f->ring, secret, NULL) == 0);
    for (int i = 0; i < 2; i++) {
        gossip_sealing_init(&f->sides[i], &f->ring);
        f->addrs[i] = addr_ipv4(10, 0, 0, (uint8_t)(i + 1), 7741);
    }
    while (fuzz_continues(&r)) {
        act(f, &r);
    }
    for (size_t i = 0; i < f->sent_count; i++) {
        free(f->sent[i].data);
    }
    gossip_sealing_close(&f->sides[0]);
    gossip_sealing_close(&f->sides[1]);
    keyring_close(&f->ring);
    free(f);
    return 0;
}
