/* Encrypted connections between pools, and what they refuse. */
#include "base/macros.h"
#include "base/prng.h"
#include "tests/unit/shuffle/link/pool_harness.h"

#include <inttypes.h>

#define KEY_A "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff"
#define KEY_B "ffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff"

enum {
    NODES = 2,
};

static struct net fixture;
static struct keyring rings[NODES];

/* One node, with these keys. */
static void add(int index, const char *cluster, const char *keys, bool insecure)
{
    struct shuffle_pool_options options = net_options((uint64_t)index + 1);
    struct error err;

    assert_int_equal(keyring_init(&rings[index], bytes_text(cluster), &err), 0);
    assert_int_equal(keyring_parse(&rings[index], bytes_text(keys), &err), 0);
    options.keys = &rings[index];
    options.is_insecure = insecure;
    (void)net_add_with(&fixture, index, options, (size_t)128 << 20);
    fixture.kv[index + 1].key = rings[index].count > 0 ? rings[index].keys[0].id : 0;
}

static struct net *begin(const char *keys_1, const char *keys_2)
{
    net_init(&fixture);
    add(0, "weft", keys_1, false);
    add(1, "weft", keys_2, false);
    net_report_all(&fixture);
    return &fixture;
}

static void end(void)
{
    net_close(&fixture);
    keyring_close(&rings[0]);
    keyring_close(&rings[1]);
}

static uint64_t dropped(int index, enum shuffle_drop drop)
{
    return fixture.nodes[index].pool.drops[drop];
}

static bool contains(const struct pipe *pipe, struct bytes text)
{
    for (size_t i = 0; i + text.size <= pipe->size; i++) {
        if (memcmp(pipe->bytes + i, text.data, text.size) == 0) {
            return true;
        }
    }
    return false;
}

static enum shuffle_secure_status deliver(
        struct shuffle_secure *to, struct bytes input, struct block_pool *blocks)
{
    static uint8_t buffer[SHUFFLE_SECURE_BUFFER_BYTES];
    struct inbox in;

    inbox_init(&in, blocks, NULL, 1000);
    shuffle_secure_receive(to, input);
    return shuffle_secure_next(to, &in, buffer, blocks);
}

TEST(two_nodes_with_a_key_greet_and_exchange_frames)
{
    struct net *net = begin(KEY_A, KEY_A);

    shuffle_pool_want(&net->nodes[0].pool, net->now_ms, 2);
    net_expect_log(net, 0, "up:2>weft");
    net_expect_log(net, 1, "up:1<weft");
    assert_int_equal(shuffle_pool_control(&net->nodes[0].pool, net->now_ms, 2,
                             SHUFFLE_CONTROL_REQUEST, bytes_text("secret"), NULL),
            0);
    net_expect_log(net, 1, "20:1:7");
    assert_false(contains(&net->wires[0].pipe[0], bytes_text("secret")));
    assert_false(contains(&net->wires[0].pipe[0], bytes_text("weft")));
    end();
}

/* Frames of all sizes, in reads and writes of all sizes. */
TEST(frames_of_every_size_arrive_whole)
{
    static const size_t sizes[] = {
            9, 10, 64, 2000, 2049, 32768, 65000, 65535, 65536, 70000, 262144, 1000000, 30000000};
    struct net *net = begin(KEY_A, KEY_A);
    uint8_t *data = calloc(1, sizes[12]);
    struct prng chance;

    assert_non_null(data);
    memcpy(data, "\xff\xff\xff\xff\x01", 5); /* the start of an Arrow stream */
    prng_init(&chance, 13);
    for (int i = 0; i < 200; i++) {
        size_t size = sizes[prng_below(&chance, i % 50 == 0 ? 13 : 11)];
        uint64_t before = net->nodes[1].payload_bytes;

        net->pipe_max = 1 + prng_below(&chance, 300000);
        net->pipe_max = net->pipe_max < 50 ? 5000 : net->pipe_max;
        assert_int_equal(shuffle_pool_vnode_data(&net->nodes[0].pool, net->now_ms, 2, 7,
                                 bytes_of(data, size), NULL, NULL),
                0);
        net_run(net);
        assert_int_equal(net->nodes[1].payload_bytes - before, size + 4);
    }
    free(data);
    end();
}

/* The node reports each refused connection, with the fingerprint of its key. */
static void expect_refused(int index, const char *why, const struct keyring *ring)
{
    char expected[80];
    const char *log = net_take_log(&fixture, index);

    (void)snprintf(expected, sizeof(expected), "refused:%s:%" PRIx64, why,
            ring == NULL ? 0 : ring->keys[0].id);
    assert_memory_equal(log, expected, strlen(expected));
}

TEST(a_node_without_the_key_is_refused)
{
    struct net *net = begin(KEY_A, KEY_B);

    shuffle_pool_want(&net->nodes[0].pool, net->now_ms, 2);
    net_expect_log(net, 0, "unreachable:2:-3");
    assert_int_equal(net->wires_count, 0);
    net->kv[2].key = rings[0].keys[0].id; /* as if it had this key too */
    net_report_all(net);
    shuffle_pool_want(&net->nodes[0].pool, net->now_ms, 2);
    net_advance(net, 200);
    assert_true(dropped(1, SHUFFLE_DROP_UNKNOWN_KEY) > 0);
    expect_refused(1, "unknown_key", &rings[0]);
    end();
}

TEST(another_cluster_with_the_same_key_is_refused)
{
    net_init(&fixture);
    add(0, "weft", KEY_A, false);
    add(1, "loom", KEY_A, false);
    net_report_all(&fixture);
    shuffle_pool_want(&fixture.nodes[0].pool, fixture.now_ms, 2);
    net_advance(&fixture, 200);
    assert_true(dropped(1, SHUFFLE_DROP_OTHER_CLUSTER) > 0);
    expect_refused(1, "other_cluster", &rings[0]);
    end();
}

TEST(a_plain_connection_is_refused_unless_insecure)
{
    struct wire *wire;

    for (int insecure = 0; insecure < 2; insecure++) {
        net_init(&fixture);
        add(0, "weft", KEY_A, insecure != 0);
        add(1, "weft", "", false);
        net_report_all(&fixture);
        wire = peer_connects(&fixture, 0);
        peer_writes(&fixture, wire, "00000009 04 0300000000000000");
        assert_int_equal(peer_is_closed(wire), insecure == 0);
        assert_int_equal(dropped(0, SHUFFLE_DROP_UNENCRYPTED), insecure == 0);
        if (insecure == 0) {
            expect_refused(0, "unencrypted", NULL);
        }
        shuffle_pool_want(&fixture.nodes[0].pool, fixture.now_ms, 2);
        net_run(&fixture);
        assert_string_equal(
                net_take_log(&fixture, 0), insecure != 0 ? "up:2>weft" : "unreachable:2:-3");
        end();
    }
}

TEST(a_changed_byte_ends_the_connection)
{
    for (size_t at = 0; at < 400; at += 7) {
        struct net *net = begin(KEY_A, KEY_A);
        struct pipe *pipe;
        uint64_t failures = 0;

        shuffle_pool_want(&net->nodes[0].pool, net->now_ms, 2);
        net_run(net);
        assert_int_equal(shuffle_pool_vnode_data(&net->nodes[0].pool, net->now_ms, 2, 7,
                                 bytes_of("0123456789", 10), NULL, NULL),
                0);
        net_drain(net, 0);
        assert_true(net_write(net, &net->wires[0], 0));
        pipe = &net->wires[0].pipe[0];
        pipe->bytes[pipe->taken + at % (pipe->size - pipe->taken)] ^= 0x10;
        net_advance(net, 15000);
        failures = dropped(1, SHUFFLE_DROP_FORGED) + dropped(1, SHUFFLE_DROP_UNFINISHED);
        assert_int_equal(failures, 1);
        assert_int_equal(net->nodes[1].frames, 0);
        end();
    }
}

/* Sends a message of zeros with the given length, and more zeros after it, on an established
 * connection. The first read ends after `first_bytes`. */
static void expect_forged_length_to_fail(size_t length, size_t first_bytes)
{
    static uint8_t forged[2 * SHUFFLE_NOISE_MESSAGE_BYTES];
    const struct bytes reads[] = {bytes_of(forged, first_bytes),
            bytes_skip(bytes_of(forged, sizeof(forged)), first_bytes)};
    struct net *net = begin(KEY_A, KEY_A);
    struct block_pool *blocks = &net->nodes[0].pool.control;
    struct shuffle_secure *a = shuffle_secure_connect(&rings[0], &rings[0].keys[0], blocks);
    struct shuffle_secure *b = shuffle_secure_accept(&rings[1]);
    enum shuffle_secure_status status = SHUFFLE_SECURE_MORE;

    assert_int_equal(deliver(b, block_bytes(a->unsent_ciphertext), blocks), SHUFFLE_SECURE_READY);
    forged[0] = (uint8_t)(length >> 8);
    forged[1] = (uint8_t)length;
    for (size_t i = 0; i < COUNT_OF(reads) && status == SHUFFLE_SECURE_MORE; i++) {
        status = deliver(b, reads[i], blocks);
    }
    assert_int_equal(status, SHUFFLE_SECURE_FAILED);
    assert_int_equal(b->drop, SHUFFLE_DROP_FORGED);
    shuffle_secure_close(a);
    shuffle_secure_close(b);
    end();
}

TEST(a_forged_length_ends_the_connection_wherever_a_read_ends)
{
    static const size_t lengths[] = {0, 1, 15, 16, 17, 4094, 4095, 4096, 65534, 65535};
    static const size_t first_reads[] = {0, 1, 2, 3, 4096, 4097, 65536};

    for (size_t i = 0; i < COUNT_OF(lengths); i++) {
        for (size_t k = 0; k < COUNT_OF(first_reads); k++) {
            expect_forged_length_to_fail(lengths[i], first_reads[k]);
        }
    }
}

/* With AEGIS, the first message after the handshake is the offer. */
TEST(a_removed_or_repeated_first_message_ends_the_connection)
{
    for (int is_repeated = 0; is_repeated <= 1; is_repeated++) {
        struct net *net = begin(KEY_A, KEY_A);
        struct block_pool *blocks = &net->nodes[0].pool.control;
        struct shuffle_secure *a = shuffle_secure_connect(&rings[0], &rings[0].keys[0], blocks);
        struct shuffle_secure *b = shuffle_secure_accept(&rings[1]);
        struct outbox out;
        struct bytes sent;
        size_t first;

        outbox_init(&out, blocks, blocks, 1000);
        a->permits_aegis = b->permits_aegis = true;
        for (int i = 0; i < 2; i++) {
            sent = shuffle_secure_output(i == 0 ? a : b, &out, SIZE_MAX, blocks, blocks);
            assert_int_equal(deliver(i == 0 ? b : a, sent, blocks), SHUFFLE_SECURE_READY);
            shuffle_secure_advance(i == 0 ? a : b, sent.size);
        }
        assert_int_equal(
                outbox_push(&out, &(struct outbox_frame){.kind = OUTBOX_URGENT, .tag = 1}), 0);
        assert_int_equal(
                outbox_push(&out, &(struct outbox_frame){.kind = OUTBOX_CONTROL, .tag = 2}), 0);
        sent = shuffle_secure_output(a, &out, SIZE_MAX, blocks, blocks);
        first = SHUFFLE_SECURE_LENGTH_BYTES + (size_t)sent.data[1];
        assert_true(a->has_sent_offer || getenv("NEEDS_AEGIS") == NULL);
        if (is_repeated) {
            assert_int_not_equal(
                    deliver(b, bytes_of(sent.data, first), blocks), SHUFFLE_SECURE_FAILED);
        }
        assert_int_equal(deliver(b, bytes_skip(sent, is_repeated ? 0 : first), blocks),
                SHUFFLE_SECURE_FAILED);
        outbox_close(&out);
        shuffle_secure_close(a);
        shuffle_secure_close(b);
        end();
    }
}

TEST(half_a_handshake_ends_at_the_hello_deadline)
{
    struct net *net = begin(KEY_A, KEY_A);
    size_t before = net->nodes[0].budget.used_bytes;
    struct wire *wires[100];

    for (int i = 0; i < 100; i++) {
        wires[i] = peer_connects(net, 0);
        peer_writes(net, wires[i], "57454654 01 0011");
    }
    assert_int_equal(net->nodes[0].budget.used_bytes, before);
    net_advance(net, 3100);
    for (int i = 0; i < 100; i++) {
        assert_true(peer_is_closed(wires[i]));
    }
    assert_int_equal(dropped(0, SHUFFLE_DROP_HELLO_LATE), 100);
    end();
}

TEST(a_replayed_first_message_opens_nothing)
{
    struct net *net = begin(KEY_A, KEY_A);
    struct wire *wire;
    struct pipe *sent;

    shuffle_pool_want(&net->nodes[0].pool, net->now_ms, 2);
    net_run(net);
    (void)net_take_log(net, 1);
    sent = &net->wires[0].pipe[0];
    wire = peer_connects(net, 1);
    stranger_says_bytes(net, wire, bytes_of(sent->bytes, sent->size));
    assert_true(peer_is_closed(wire));
    assert_int_equal(dropped(1, SHUFFLE_DROP_FORGED), 1);
    expect_refused(1, "forged", &rings[0]);
    end();
}
