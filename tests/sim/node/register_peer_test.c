/* The request `register_peer`, with which a program sets the address of another node. */
#include <inttypes.h>

#include "node/core/requests/request.h"
#include "tests/sim/node/requests.h"

enum {
    REQUEST_BYTES = 160,
    FIRST_STRANGER = 100,
};

static void expect_registration(
        struct world *w, uint64_t id, const char *address, unsigned exit_code, const char *part)
{
    char request[REQUEST_BYTES];

    (void)snprintf(request, sizeof(request),
            "{\"cmd\":\"register_peer\",\"node\":\"%" PRIu64 "\",\"address\":\"%s\"}", id, address);
    expect_answer(w, 1, request, exit_code, part);
}

TEST(wrong_id_or_address_is_refused_with_its_cause)
{
    struct world *w = story_begin(1, NULL);
    char own[ADDR_TEXT_BYTES];

    (void)addr_format(&world_node(w, 1)->shuffle_addr, own);
    expect_answer(w, 1, "{\"cmd\":\"register_peer\",\"address\":\"192.0.2.7:7742\"}", 1,
            "a peer needs a node id");
    expect_registration(w, 1, "192.0.2.7:7742", 1, "node 1 is the local node");
    expect_registration(w, 2, "nonsense", 1, "is not the IP address and port of a node");
    expect_registration(w, 2, "0.0.0.0:7742", 1, "is not the IP address and port of a node");
    expect_registration(w, 2, own, 1, "is the address of the local node");
    story_end(w);
}

TEST(full_table_refuses_a_new_id_but_replaces_an_address)
{
    struct world *w = story_begin(1, NULL);
    struct node *n = world_node(w, 1);
    struct addr address;

    assert_true(addr_parse(bytes_text("192.0.2.7:7742"), &address));
    for (uint64_t i = 1; i < NODE_REGISTERED_MAX; i++) {
        assert_int_equal(
                shuffle_pool_register(&n->pool, n->now_ms, FIRST_STRANGER + i, &address), 0);
    }
    expect_registration(w, FIRST_STRANGER, "192.0.2.7:7742", 0, "\"node\":\"100\"");
    expect_registration(w, 2, "192.0.2.7:7742", 1, "1024 peers are already registered");
    expect_registration(w, FIRST_STRANGER, "192.0.2.8:7742", 0, "\"address\":\"192.0.2.8:7742\"");
    story_end(w);
}
