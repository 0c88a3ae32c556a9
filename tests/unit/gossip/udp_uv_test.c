/* The UDP socket on loopback. */
#include "gossip/udp_uv.h"

#include <sys/socket.h>
#include <unistd.h>

#include "base/addr_posix.h"
#include "gossip/wire/decode.h"
#include "tests/cmocka.h"

enum {
    WAIT_MIN_MS = 10000, /* the time after which a test fails */
    KEPT_BYTES = 65536,
};

struct node {
    struct gossip_udp_uv uv;
    size_t datagrams;
    struct addr last_from;
    uint8_t last[KEPT_BYTES];
    size_t last_bytes;
    bool closes_at_next; /* the socket closes itself at the next datagram */
    uint64_t work_ms; /* spent on each datagram */
};

struct fixture {
    uv_loop_t loop;
    uv_timer_t patience;
    bool is_late;
    struct node a;
    struct node b;
    struct node rejecting; /* holds the port of closed_port */
};

static void on_datagram(void *owner, const struct addr *from, struct bytes datagram)
{
    struct node *n = owner;

    assert_true(datagram.size <= KEPT_BYTES);
    n->datagrams++;
    n->last_from = *from;
    n->last_bytes = datagram.size;
    if (datagram.size > 0) {
        memcpy(n->last, datagram.data, datagram.size);
    }
    for (uint64_t began = uv_hrtime(); uv_hrtime() - began < n->work_ms * 1000 * 1000;) {
    }
    uv_update_time(n->uv.socket.loop); /* as a node does */
    if (n->closes_at_next) {
        gossip_udp_uv_close(&n->uv);
    }
}

static void on_late(uv_timer_t *timer)
{
    struct fixture *f = timer->data;

    f->is_late = true;
}

static struct addr addr_of(const char *text)
{
    struct addr addr;

    assert_true(addr_parse(bytes_text(text), &addr));
    return addr;
}

static void init_node(struct fixture *f, struct node *n)
{
    *n = (struct node){.datagrams = 0};
    n->uv.owner = n;
    n->uv.on_datagram = on_datagram;
    gossip_udp_uv_init(&n->uv, &f->loop);
}

static void open_node(struct node *n, const char *at)
{
    struct addr addr = addr_of(at);

    assert_int_equal(gossip_udp_uv_open(&n->uv, &addr, NULL), 0);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    assert_int_equal(uv_loop_init(&f->loop), 0);
    assert_int_equal(uv_timer_init(&f->loop, &f->patience), 0);
    f->patience.data = f;
    assert_int_equal(uv_timer_start(&f->patience, on_late, WAIT_MIN_MS, 0), 0);
    init_node(f, &f->a);
    init_node(f, &f->b);
    init_node(f, &f->rejecting);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;

    gossip_udp_uv_close(&f->a.uv);
    gossip_udp_uv_close(&f->b.uv);
    gossip_udp_uv_close(&f->b.uv); /* the second call has no effect */
    gossip_udp_uv_close(&f->rejecting.uv);
    uv_close((uv_handle_t *)&f->patience, NULL);
    assert_int_equal(uv_run(&f->loop, UV_RUN_DEFAULT), 0);
    assert_int_equal(uv_loop_close(&f->loop), 0);
    free(f);
    return 0;
}

#define UV_TEST(name) TEST_WITH(name, setup, teardown)

static void run_until(struct fixture *f, const size_t *count, size_t wanted)
{
    while (*count < wanted && !f->is_late) {
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_false(f->is_late);
}

static void send_text(struct node *from, struct node *to, const char *text)
{
    gossip_udp_uv_send(&from->uv, &to->uv.bound, bytes_text(text));
}

static void assert_last_is(const struct node *n, const char *text)
{
    assert_true(bytes_equal_text(bytes_of(n->last, n->last_bytes), text));
}

UV_TEST(datagram_is_delivered)
{
    struct fixture *f = *state;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    assert_int_not_equal(f->a.uv.bound.port, 0);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    assert_int_equal(f->b.datagrams, 0);
    send_text(&f->a, &f->b, "hello");
    run_until(f, &f->b.datagrams, 1);
    assert_last_is(&f->b, "hello");
    assert_true(addr_equal(&f->b.last_from, &f->a.uv.bound));
    assert_int_equal(f->a.uv.counters.sent, 1);
}

UV_TEST(invalid_datagram_does_not_block_the_next)
{
    static const uint8_t syn[] = {0x53, 0xb0, 0, 0, 0, 0, 4, 0, 'w', 'e', 'f', 't'};
    struct fixture *f = *state;
    struct gossip_decoder decoder;
    struct gossip_message m;

    gossip_decoder_init(&decoder);
    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    send_text(&f->a, &f->b, "junk");
    run_until(f, &f->b.datagrams, 1);
    assert_int_not_equal(
            gossip_decode(&decoder, bytes_of(f->b.last, f->b.last_bytes), &m), GOSSIP_DROP_NONE);
    gossip_udp_uv_send(&f->a.uv, &f->b.uv.bound, bytes_of(syn, sizeof(syn)));
    run_until(f, &f->b.datagrams, 2);
    assert_int_equal(
            gossip_decode(&decoder, bytes_of(f->b.last, f->b.last_bytes), &m), GOSSIP_DROP_NONE);
    assert_true(bytes_equal_text(m.cluster, "weft"));
    assert_true(addr_equal(&f->b.last_from, &f->a.uv.bound));
    gossip_decoder_close(&decoder);
}

UV_TEST(address_in_use_is_an_error)
{
    struct fixture *f = *state;
    struct node c;
    struct error err;
    struct addr taken;
    char text[ADDR_TEXT_BYTES];

    open_node(&f->a, "127.0.0.1:0");
    taken = f->a.uv.bound;
    assert_int_equal(gossip_udp_uv_open(&f->b.uv, &taken, &err), ERR_IO);
    printf("  %s\n", err.text);
    assert_contains(err.text, addr_format(&taken, text));
    gossip_udp_uv_close(&f->a.uv);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    init_node(f, &c);
    assert_int_equal(gossip_udp_uv_open(&c.uv, &taken, &err), 0);
    gossip_udp_uv_close(&c.uv);
    (void)uv_run(&f->loop, UV_RUN_NOWAIT);
}

static void connect_socket(struct node *n, const struct addr *to)
{
    struct sockaddr_storage storage;
    socklen_t size = addr_posix_to_sockaddr(to, &storage);
    uv_os_fd_t fd;

    assert_int_equal(uv_fileno((uv_handle_t *)&n->uv.socket, &fd), 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&storage, size), 0);
    assert_int_equal(send(fd, "x", 1, 0), 1);
}

/* Returns an address that rejects datagrams. Its socket is connected to itself, so it accepts no
 * others. It stays open, because the system may give a free port to the next socket. */
static struct addr closed_port(struct fixture *f)
{
    open_node(&f->rejecting, "127.0.0.1:0");
    connect_socket(&f->rejecting, &f->rejecting.uv.bound);
    return f->rejecting.uv.bound;
}

UV_TEST(sending_to_a_closed_port_is_no_error)
{
    struct fixture *f = *state;
    struct addr closed = closed_port(f);

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    for (int i = 0; i < 3; i++) {
        gossip_udp_uv_send(&f->a.uv, &closed, bytes_text("hello"));
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
    }
    assert_int_equal(f->a.uv.counters.sent, 3);
    assert_int_equal(f->a.uv.counters.send_errors, 0);
    send_text(&f->b, &f->a, "still there");
    run_until(f, &f->a.datagrams, 1);
    assert_last_is(&f->a, "still there");
}

/* After a rejected datagram, the system reports an error at the next receive of
 * a connected socket: the only receive error that loopback can produce. */
UV_TEST(receiving_continues_after_an_error)
{
    struct fixture *f = *state;
    struct addr closed = closed_port(f);

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    for (uint64_t errors = 1; errors <= 3; errors++) {
        connect_socket(&f->a, &closed);
        while (f->a.uv.counters.receive_errors < errors && !f->is_late) {
            (void)uv_run(&f->loop, UV_RUN_ONCE);
        }
        assert_false(f->is_late);
        connect_socket(&f->a, &f->b.uv.bound);
        send_text(&f->b, &f->a, "after the error");
        run_until(f, &f->a.datagrams, errors);
        assert_last_is(&f->a, "after the error");
    }
}

UV_TEST(failed_send_is_counted)
{
    static uint8_t too_large[70000];
    struct fixture *f = *state;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    gossip_udp_uv_send(&f->a.uv, &f->b.uv.bound, bytes_of(too_large, sizeof(too_large)));
    assert_int_equal(f->a.uv.counters.send_errors, 1);
    assert_int_equal(f->a.uv.counters.sent, 0);
    send_text(&f->a, &f->b, "smaller");
    run_until(f, &f->b.datagrams, 1);
}

UV_TEST(largest_datagram_is_delivered_complete)
{
    static uint8_t large[GOSSIP_DATAGRAM_BYTES];
    struct fixture *f = *state;

    for (size_t i = 0; i < sizeof(large); i++) {
        large[i] = (uint8_t)(i * 7);
    }
    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    gossip_udp_uv_send(&f->a.uv, &f->b.uv.bound, bytes_of(large, sizeof(large)));
    run_until(f, &f->b.datagrams, 1);
    assert_int_equal(f->b.last_bytes, sizeof(large));
    assert_memory_equal(f->b.last, large, sizeof(large));
}

UV_TEST(empty_datagram_is_delivered)
{
    struct fixture *f = *state;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    send_text(&f->a, &f->b, "");
    run_until(f, &f->b.datagrams, 1);
    assert_int_equal(f->b.last_bytes, 0);
}

UV_TEST(loop_iteration_reads_a_bounded_number_of_datagrams)
{
    enum {
        SENT = 150
    }; /* small enough for any socket buffer */
    struct fixture *f = *state;
    size_t iterations = 0;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    for (int i = 0; i < SENT; i++) {
        send_text(&f->a, &f->b, "one of many");
    }
    while (f->b.datagrams < SENT && !f->is_late) {
        size_t before = f->b.datagrams;

        (void)uv_run(&f->loop, UV_RUN_ONCE);
        iterations++;
        assert_true(f->b.datagrams - before <= 32);
    }
    assert_false(f->is_late);
    assert_true(iterations < SENT); /* several datagrams in each */
}

/* Each datagram takes all of the time. */
UV_TEST(loop_iteration_ends_after_its_time)
{
    struct fixture *f = *state;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    f->b.work_ms = GOSSIP_UDP_UV_TURN_MS;
    for (size_t sent = 0; sent < 3; sent++) {
        send_text(&f->a, &f->b, "one of many");
    }
    for (size_t turn = 1; turn <= 3; turn++) {
        (void)uv_run(&f->loop, UV_RUN_NOWAIT);
        assert_int_equal(f->b.datagrams, turn);
    }
    assert_int_equal(f->b.uv.counters.receive_errors, 0);
}

UV_TEST(closing_ends_the_current_turn)
{
    struct fixture *f = *state;

    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "127.0.0.1:0");
    f->b.closes_at_next = true;
    for (int i = 0; i < 5; i++) {
        send_text(&f->a, &f->b, "one of five");
    }
    while (!uv_is_closing((uv_handle_t *)&f->b.uv.socket) && !f->is_late) {
        (void)uv_run(&f->loop, UV_RUN_ONCE);
    }
    assert_int_equal(f->b.datagrams, 1);
}

/* Not all machines have IPv6. */
static bool has_ipv6(void)
{
    struct addr addr = addr_of("[::1]:0");
    struct sockaddr_storage storage;
    socklen_t size = addr_posix_to_sockaddr(&addr, &storage);
    int fd = socket(AF_INET6, SOCK_DGRAM, 0);
    bool is_bound = fd >= 0 && bind(fd, (struct sockaddr *)&storage, size) == 0;

    if (fd >= 0) {
        (void)close(fd);
    }
    return is_bound;
}

UV_TEST(IPv6_datagram_is_delivered)
{
    struct fixture *f = *state;

    skip_unless(has_ipv6(), "IPv6 on the loopback interface");
    open_node(&f->a, "[::1]:0");
    open_node(&f->b, "[::1]:0");
    send_text(&f->a, &f->b, "over six");
    run_until(f, &f->b.datagrams, 1);
    assert_last_is(&f->b, "over six");
    assert_true(addr_equal(&f->b.last_from, &f->a.uv.bound));
}

UV_TEST(wildcard_IPv6_socket_reports_IPv4_addresses)
{
    struct fixture *f = *state;
    struct addr any;

    skip_unless(has_ipv6(), "IPv6 on the loopback interface");
    open_node(&f->a, "127.0.0.1:0");
    open_node(&f->b, "[::]:0");
    any = addr_ipv4(127, 0, 0, 1, f->b.uv.bound.port);
    gossip_udp_uv_send(&f->a.uv, &any, bytes_text("four to six"));
    run_until(f, &f->b.datagrams, 1);
    assert_true(addr_equal(&f->b.last_from, &f->a.uv.bound));
    gossip_udp_uv_send(&f->b.uv, &f->b.last_from, bytes_text("and back"));
    run_until(f, &f->a.datagrams, 1);
    assert_last_is(&f->a, "and back");
    assert_true(addr_equal(&f->a.last_from, &any));
}
