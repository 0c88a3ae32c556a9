/* Encrypted datagrams: first contact, replays, and what is dropped for which reason. */
#include "gossip/sealing.h"
#include "tests/cmocka.h"

#define KEY_A "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
#define KEY_B "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"

enum {
    BYTES_MAX = 2048,
};

struct side {
    struct keyring ring;
    struct gossip_sealing s;
    struct addr addr;
};

static void begin(struct side *side, uint8_t host, const char *cluster, const char *keys)
{
    struct error err;

    assert_int_equal(keyring_init(&side->ring, bytes_text(cluster), &err), 0);
    assert_int_equal(keyring_parse(&side->ring, bytes_text(keys), &err), 0);
    gossip_sealing_init(&side->s, &side->ring);
    side->addr = addr_ipv4(10, 0, 0, host, 7741);
}

static void end(struct side *side)
{
    gossip_sealing_close(&side->s);
    keyring_close(&side->ring);
}

/* Each test begins with two nodes that have the same key, and have not met yet. */
static struct side a;
static struct side b;

static int set_up(void **state)
{
    begin(&a, 1, "weft", KEY_A);
    begin(&b, 2, "weft", KEY_A);
    return 0;
}

static int tear_down(void **state)
{
    end(&a);
    end(&b);
    return 0;
}

#define PAIR_TEST(name) TEST_WITH(name, set_up, tear_down)

struct datagram {
    uint8_t data[BYTES_MAX];
    size_t size;
};

static struct datagram copy_of(struct bytes bytes)
{
    struct datagram d = {.size = bytes.size};

    assert_in_range(bytes.size, 1, BYTES_MAX);
    memcpy(d.data, bytes.data, bytes.size);
    return d;
}

static struct datagram seal(struct side *from, const struct side *to, const char *text)
{
    return copy_of(gossip_seal(&from->s, &from->ring.keys[0], &to->addr, bytes_text(text)));
}

static struct gossip_opened deliver(
        struct side *to, const struct side *from, const struct datagram *d)
{
    return gossip_open(&to->s, 5000, &from->addr, bytes_of(d->data, d->size), false);
}

/* Both know each other's token afterwards. */
static void meet(void)
{
    struct datagram first = seal(&a, &b, "syn");
    struct datagram answer = copy_of(deliver(&b, &a, &first).answer);

    assert_true(answer.size <= first.size);
    assert_true(deliver(&a, &b, &answer).must_repeat);
    first = seal(&a, &b, "syn");
    assert_true(bytes_equal_text(deliver(&b, &a, &first).message, "syn"));
    first = seal(&b, &a, "reply");
    assert_true(bytes_equal_text(deliver(&a, &b, &first).message, "reply"));
}

PAIR_TEST(a_first_contact_takes_one_repetition)
{
    meet();
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_TOKEN], 1);
}

PAIR_TEST(later_token_reply_causes_another_repetition)
{
    const struct datagram syns[] = {seal(&a, &b, "first"), seal(&a, &b, "second")};
    struct datagram first = copy_of(deliver(&b, &a, &syns[0]).answer);
    struct datagram late = copy_of(deliver(&b, &a, &syns[1]).answer);
    struct bytes bytes = bytes_of(late.data, late.size);

    assert_true(deliver(&a, &b, &first).must_repeat);
    assert_true(gossip_open(&a.s, 6000, &b.addr, bytes, false).must_repeat);
}

PAIR_TEST(several_rejected_spans_cause_only_one_repetition)
{
    const struct datagram spans[] = {seal(&a, &b, "first"), seal(&a, &b, "second")};
    struct datagram first = copy_of(deliver(&b, &a, &spans[0]).answer);
    struct datagram second = copy_of(deliver(&b, &a, &spans[1]).answer);

    assert_true(deliver(&a, &b, &first).must_repeat);
    assert_false(deliver(&a, &b, &second).must_repeat);
}

/* --- a peer that answers from another address --- */

static struct addr second_address(void)
{
    return addr_ipv4(10, 0, 0, 102, 7741);
}

static struct datagram seal_for_second_address(void)
{
    const struct addr to = second_address();

    return copy_of(gossip_seal(&a.s, &a.ring.keys[0], &to, bytes_text("syn")));
}

/* Sends a Syn to the second address of b, which rejects it from its first address. */
static void expect_repetition_at_second_address(void)
{
    const struct addr second = second_address();
    struct datagram syn = seal_for_second_address();
    struct datagram rejection = copy_of(deliver(&b, &a, &syn).answer);
    struct gossip_opened opened = deliver(&a, &b, &rejection);

    assert_true(opened.must_repeat);
    assert_true(addr_equal(&opened.repeat_to, &second));
}

static bool is_accepted_at_second_address(void)
{
    struct datagram syn = seal_for_second_address();

    return deliver(&b, &a, &syn).message.size > 0;
}

PAIR_TEST(token_is_stored_for_the_address_to_which_the_request_went)
{
    expect_repetition_at_second_address();
    assert_true(is_accepted_at_second_address());
}

PAIR_TEST(restart_behind_a_second_address_takes_a_new_challenge)
{
    expect_repetition_at_second_address();
    gossip_sealing_close(&b.s);
    gossip_sealing_init(&b.s, &b.ring);
    b.addr = addr_ipv4(10, 0, 0, 3, 40000);
    expect_repetition_at_second_address();
    assert_false(is_accepted_at_second_address());
    expect_repetition_at_second_address();
    assert_true(is_accepted_at_second_address());
}

/* The peer knows the token of a, and tries every tag, but has not received the challenge. */
PAIR_TEST(reply_without_the_challenge_stores_no_token_for_another_address)
{
    static uint8_t buffer[GOSSIP_DATAGRAM_BYTES];

    meet();
    (void)seal_for_second_address();
    for (uint64_t tag = 0; tag < 1 << GOSSIP_SEALING_TAG_BITS; tag++) {
        const struct gossip_envelope envelope = {
                .to_token = a.s.token << GOSSIP_SEALING_TAG_BITS | tag,
                .from_token = b.s.token << GOSSIP_SEALING_TAG_BITS,
                .counter = ++b.s.counter};
        struct bytes reply = gossip_envelope_seal(&b.ring, &b.ring.keys[0], &envelope, buffer);

        assert_int_equal(
                gossip_open(&a.s, 5000, &b.addr, reply, false).why, GOSSIP_ENVELOPE_OPENED);
    }
    assert_false(is_accepted_at_second_address());
}

/* Release 0.16 sends such datagrams to an address from which it gets no answer. */
PAIR_TEST(tokenless_message_is_shown_once_and_only_from_a_known_sender)
{
    static uint8_t buffer[GOSSIP_DATAGRAM_BYTES];
    const struct gossip_envelope envelope = {.from_token = a.s.token << GOSSIP_SEALING_TAG_BITS,
            .counter = 10,
            .message = bytes_text("syn")};
    struct datagram d = copy_of(gossip_envelope_seal(&a.ring, &a.ring.keys[0], &envelope, buffer));
    struct gossip_opened opened;

    assert_int_equal(deliver(&b, &a, &d).tokenless.size, 0);
    meet();
    opened = deliver(&b, &a, &d);
    assert_int_equal(opened.message.size, 0);
    assert_true(bytes_equal_text(opened.tokenless, "syn"));
    assert_int_equal(deliver(&b, &a, &d).tokenless.size, 0);
}

/* --- replays --- */

PAIR_TEST(a_datagram_counts_once_and_in_any_order)
{
    struct datagram sent[70];

    meet();
    for (size_t i = 0; i < 70; i++) {
        sent[i] = seal(&a, &b, "x");
    }
    for (size_t i = 70; i > 0; i--) { /* the last first */
        size_t size = deliver(&b, &a, &sent[i - 1]).message.size;

        assert_int_equal(size, i > 70 - GOSSIP_SEALING_WINDOW ? 1 : 0);
    }
    for (size_t i = 0; i < 70; i++) {
        assert_int_equal(deliver(&b, &a, &sent[i]).message.size, 0);
    }
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_REPLAYED], 6 + 70);
}

PAIR_TEST(a_restart_and_a_full_table_make_old_datagrams_worthless)
{
    struct datagram old;
    uint64_t token;

    meet();
    old = seal(&a, &b, "old");
    token = b.s.token;
    while (b.s.token == token) { /* other members, each with a window */
        struct datagram d;

        a.s.token++;
        d = seal(&a, &b, "x");
        (void)deliver(&b, &a, &d);
        assert_true(b.s.windows.count < GOSSIP_SEALING_SLOTS);
    }
    assert_int_equal(deliver(&b, &a, &old).message.size, 0);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_TOKEN], 2);
    gossip_sealing_close(&b.s);
    gossip_sealing_init(&b.s, &b.ring);
    assert_int_equal(deliver(&b, &a, &old).message.size, 0);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_TOKEN], 1);
}

PAIR_TEST(a_reflected_datagram_is_dropped_without_an_answer)
{
    struct datagram sent[3];

    sent[0] = seal(&a, &b, "first contact");
    meet();
    sent[1] = seal(&a, &b, "syn");
    sent[2] = seal(&a, &a, ""); /* an answer to a datagram of its own */
    for (size_t i = 0; i < 3; i++) {
        struct gossip_opened opened = deliver(&a, &b, &sent[i]);

        assert_int_equal(opened.message.size, 0);
        assert_int_equal(opened.answer.size, 0);
        assert_false(opened.must_repeat);
    }
    assert_int_equal(a.s.drops[GOSSIP_ENVELOPE_REFLECTED], 3);
    sent[0] = seal(&a, &b, "syn"); /* still with the token of b */
    assert_int_equal(deliver(&b, &a, &sent[0]).message.size, 3);
}

PAIR_TEST(copies_of_a_node_take_different_tokens)
{
    struct datagram d;

    meet();
    b.s.token = a.s.token;
    (void)seal(&a, &b, "x");
    d = seal(&a, &b, "syn");
    d = copy_of(deliver(&b, &a, &d).answer);
    assert_true(b.s.token != a.s.token);
    assert_true(deliver(&a, &b, &d).must_repeat);
}

PAIR_TEST(copies_of_a_node_take_different_tokens_at_first_contact)
{
    struct datagram d;

    b.s.token = a.s.token;
    (void)seal(&a, &b, "x");
    d = seal(&a, &b, "syn");
    d = copy_of(deliver(&b, &a, &d).answer);
    (void)deliver(&a, &b, &d);
    assert_true(b.s.token != a.s.token);
    meet();
}

PAIR_TEST(answers_are_limited_per_second)
{
    struct datagram d;
    int answers = 0;

    d = seal(&a, &b, "syn");
    for (uint64_t i = 0; i < 3000; i++) { /* in three seconds */
        answers +=
                gossip_open(&b.s, 5000 + i, &a.addr, bytes_of(d.data, d.size), false).answer.size >
                0;
    }
    assert_in_range(answers, 3 * GOSSIP_SEALING_REPLIES_MAX, 4 * GOSSIP_SEALING_REPLIES_MAX);
}

PAIR_TEST(each_reason_has_its_counter)
{
    struct side other_key;
    struct side other_cluster;
    struct datagram d;

    begin(&other_key, 3, "weft", KEY_B);
    begin(&other_cluster, 4, "loom", KEY_A);
    meet();
    d = seal(&other_key, &b, "x");
    d = copy_of(deliver(&b, &other_key, &d).answer);
    assert_true(b.s.unknown_key == other_key.ring.keys[0].id);
    assert_int_equal(deliver(&other_key, &b, &d).answer.size, 0);
    assert_true(other_key.s.unknown_key == b.ring.keys[0].id);
    d = seal(&other_cluster, &b, "x");
    d = copy_of(deliver(&b, &other_cluster, &d).answer);
    assert_int_equal(deliver(&other_cluster, &b, &d).answer.size, 0);
    assert_int_equal(other_cluster.s.drops[GOSSIP_ENVELOPE_OTHER_CLUSTER], 1);
    d = copy_of(bytes_of("\x53\xb0\x00\x00plain", 9));
    assert_int_equal(deliver(&b, &a, &d).message.size, 0);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_UNKNOWN_KEY], 1);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_OTHER_CLUSTER], 1);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_PLAIN], 1);
    end(&other_key);
    end(&other_cluster);
}

PAIR_TEST(every_change_and_every_cut_is_noticed)
{
    struct datagram whole;

    meet();
    whole = seal(&a, &b, "message");
    assert_int_equal(whole.size, GOSSIP_ENVELOPE_BYTES + 7);
    for (size_t bit = 0; bit < 8 * whole.size; bit++) {
        struct datagram d = whole;

        d.data[bit / 8] ^= (uint8_t)(1 << bit % 8);
        assert_int_equal(deliver(&b, &a, &d).message.size, 0);
    }
    for (size_t size = 0; size < whole.size; size++) {
        struct datagram d = {.size = size};

        memcpy(d.data, whole.data, size);
        assert_int_equal(deliver(&b, &a, &d).message.size, 0);
    }
    assert_true(b.s.drops[GOSSIP_ENVELOPE_FORGED] > 0);
    assert_true(b.s.drops[GOSSIP_ENVELOPE_SHORT] > 0);
    assert_int_equal(b.s.drops[GOSSIP_ENVELOPE_REPLAYED], 0);
    assert_int_equal(deliver(&b, &a, &whole).message.size, 7);
}
