#include "bench/bench_node.h"

#include <assert.h>
#include <string.h>

enum {
    VNODE = 42,
    VNODES = 256,
    VNODE_HEAD_BYTES = 4,
    PAYLOAD_MAX_BYTES = 4 * 1024 * 1024,
};

/* Something like Arrow's beginning, for frames are judged by it. */
static const uint8_t ARROW[PAYLOAD_MAX_BYTES] = {0xff, 0xff, 0xff, 0xff, 1};

static void act(struct bench_node *node, const struct shuffle_pool_action *action)
{
    switch (action->type) {
    case SHUFFLE_POOL_LAMINAR:
        node->on_frame(node->owner, action->node, action->payload.size);
        break;
    case SHUFFLE_POOL_DOWN:
        node->has_lost = true;
        break;
    case SHUFFLE_POOL_CONNECT:
    case SHUFFLE_POOL_CLOSE:
    case SHUFFLE_POOL_FINISH:
    case SHUFFLE_POOL_WRITE:
    case SHUFFLE_POOL_READ:
        shuffle_tcp_perform(&node->tcp, action);
        break;
    default:
        break;
    }
}

static void drain(struct bench_node *node)
{
    struct shuffle_pool_action action;

    while (shuffle_pool_next(&node->pool, &action)) {
        act(node, &action);
    }
}

static void on_filling(uv_idle_t *idle)
{
    struct bench_node *node = idle->data;

    node->on_room(node->owner);
    drain(node);
    (void)uv_idle_stop(idle);
}

static void on_turn(void *owner)
{
    struct bench_node *node = owner;

    drain(node);
    if (node->on_room != NULL) {
        (void)uv_idle_start(&node->filling, on_filling);
    }
}

/* A write makes room in the queues, but the pool has no action that says so. */
static void on_after_writes(uv_prepare_t *prepare)
{
    struct bench_node *node = prepare->data;

    if (node->written_bytes != node->pool.count.bytes_out) {
        node->written_bytes = node->pool.count.bytes_out;
        on_turn(node);
    }
}

static void on_after_poll(uv_check_t *check)
{
    struct bench_node *node = check->data;

    node->polls++;
}

static void open_handles(struct bench_node *node)
{
    (void)uv_loop_init(&node->loop);
    (void)uv_idle_init(&node->loop, &node->filling);
    (void)uv_prepare_init(&node->loop, &node->after_writes);
    (void)uv_check_init(&node->loop, &node->after_poll);
    node->filling.data = node;
    node->after_writes.data = node;
    node->after_poll.data = node;
    /* The adaptor writes in a prepare handle that it starts later. libuv runs the newest
     * prepare handle first, so ours runs after those writes. */
    (void)uv_prepare_start(&node->after_writes, on_after_writes);
    (void)uv_check_start(&node->after_poll, on_after_poll);
}

static void make_key(struct bench_node *node)
{
    static const uint8_t secret[KEYRING_KEY_BYTES] = {1};
    int code = keyring_init(&node->keys, bytes_of("bench", 5), NULL);

    assert(code == 0);
    code = keyring_add(&node->keys, secret, NULL);
    assert(code == 0);
    (void)code;
}

void bench_node_open(struct bench_node *node, uint64_t id)
{
    struct shuffle_pool_options options = shuffle_pool_defaults();
    struct addr at = addr_ipv4(127, 0, 0, 1, 0);

    assert(node->on_frame != NULL);
    open_handles(node);
    node->budget.max_bytes = (size_t)128 << 20;
    block_pool_init(&node->blocks, &node->budget, 8 << 20);
    options.id = id;
    options.generation = 1;
    options.cluster = "bench";
    options.vnodes = VNODES;
    options.blocks = &node->blocks;
    if (node->is_encrypted) {
        make_key(node);
        options.keys = &node->keys;
    }
    shuffle_pool_init(&node->pool, &options, uv_now(&node->loop));
    node->tcp.owner = node;
    node->tcp.on_turn = on_turn;
    shuffle_tcp_init(&node->tcp, &node->loop, &node->pool);
    if (shuffle_tcp_listen(&node->tcp, &at, &node->bound, NULL) != 0) {
        bench_die("listen");
    }
}

void bench_node_close(struct bench_node *node)
{
    uv_close((uv_handle_t *)&node->filling, NULL);
    uv_close((uv_handle_t *)&node->after_writes, NULL);
    uv_close((uv_handle_t *)&node->after_poll, NULL);
    shuffle_tcp_close(&node->tcp);
    (void)uv_run(&node->loop, UV_RUN_DEFAULT);
    shuffle_pool_close(&node->pool);
    block_pool_close(&node->blocks);
    keyring_close(&node->keys);
    (void)uv_loop_close(&node->loop);
}

void bench_node_register(struct bench_node *node, uint64_t peer, const struct addr *at)
{
    int code = shuffle_pool_register(&node->pool, uv_now(&node->loop), peer, at);

    assert(code == 0);
    (void)code;
}

bool bench_node_send(struct bench_node *node, uint64_t peer, size_t payload)
{
    assert(payload >= 16 && payload <= PAYLOAD_MAX_BYTES);
    return shuffle_pool_vnode_data(&node->pool, uv_now(&node->loop), peer, VNODE,
                   bytes_of(ARROW, payload - VNODE_HEAD_BYTES), NULL, NULL) == 0;
}

void bench_node_kick(struct bench_node *node)
{
    on_turn(node);
}

void bench_node_turn(struct bench_node *node)
{
    (void)uv_run(&node->loop, UV_RUN_ONCE);
}

void bench_node_leave(struct bench_node *node)
{
    node->on_room = NULL;
    (void)uv_idle_stop(&node->filling);
    shuffle_pool_leave(&node->pool, uv_now(&node->loop));
    on_turn(node);
    while (node->pool.links_count > 0) {
        bench_node_turn(node);
    }
}
