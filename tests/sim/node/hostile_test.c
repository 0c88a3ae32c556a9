/* Single datagrams of a remote peer that are as full as possible. If their cost
 * grew with the square of their content, a node would be busy for minutes and be
 * declared dead; the test would time out. */
#include "gossip/wire/encode.h"
#include "tests/sim/stories.h"

enum {
    GENERATIONS = 4000,
    KEYS = 16000,
};

struct fixture {
    struct world *w;
    struct gossip_encoder encoder;
    uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
    struct gossip_digest_entry line; /* about the remote peer */
};

static struct fixture *begin(void)
{
    struct fixture *f = calloc(1, sizeof(*f));

    assert_non_null(f);
    f->w = story_begin(1, NULL);
    gossip_encoder_init(&f->encoder);
    f->line = (struct gossip_digest_entry){
            .id = {.node_id = bytes_text("node-99"),
                    .generation = 1,
                    .addr = addr_ipv4(10, 0, 0, 99, 7741)},
            .heartbeat = 1,
    };
    return f;
}

static void end(struct fixture *f)
{
    gossip_encoder_close(&f->encoder);
    story_end(f->w);
    free(f);
}

static void receive(struct fixture *f)
{
    struct world_node *n = world_node_at(f->w, 1);

    node_datagram(&n->core, world_clock_ms(n), &f->line.id.addr, gossip_encode_finish(&f->encoder));
    world_settle(f->w, n);
}

/* A Syn that introduces many generations of one member. */
static void meet(struct fixture *f, size_t generations)
{
    gossip_encode_begin(&f->encoder, GOSSIP_V1, GOSSIP_SYN,
            world_node(f->w, 1)->gossip.options.cluster, f->datagram);
    for (size_t i = 0; i < generations; i++) {
        f->line.id.generation = i + 1;
        assert_true(gossip_encode_digest_entry(&f->encoder, &f->line));
    }
    receive(f);
}

/* An Ack with as many keys of its newest generation. */
static void hear_keys(struct fixture *f, const char *prefix, size_t count)
{
    gossip_encode_begin(&f->encoder, GOSSIP_V0, GOSSIP_ACK, bytes_of(NULL, 0), f->datagram);
    (void)gossip_encode_delta(&f->encoder);
    assert_true(gossip_encode_node(&f->encoder, &f->line.id, 0, 0));
    for (size_t i = 0; i < count; i++) {
        struct gossip_entry entry = {.version = i + 1, .status = KV_SET};
        char key[32];

        (void)snprintf(key, sizeof(key), "%s%05zu", prefix, i);
        entry.key = bytes_text(key);
        assert_true(gossip_encode_entry(&f->encoder, &entry));
    }
    receive(f);
}

static void expect_keys(struct fixture *f, size_t count)
{
    const struct gossip_member *m = node_member(world_node(f->w, 1), 99);

    assert_non_null(m);
    assert_int_equal(m->id.generation, f->line.id.generation);
    assert_int_equal(m->state.max_version, count);
}

TEST(changes_of_many_keys_are_passed_on_once)
{
    struct fixture *f = begin();

    meet(f, 1);
    hear_keys(f, "weft:place:", KEYS);
    expect_keys(f, KEYS);
    end(f);
}

TEST(the_newest_of_many_generations_is_found)
{
    struct fixture *f = begin();

    meet(f, GENERATIONS);
    hear_keys(f, "key-", KEYS);
    expect_keys(f, KEYS);
    end(f);
}
