/* Compact digests. The input is a datagram. Its counters must survive a round trip, and a node with
 * three members must stay consistent when it receives the datagram. */
#include "gossip/gossip.h"
#include "gossip/wire/compact.h"
#include "tests/fuzz/expand.h"

static struct gossip_id id_of(uint8_t number)
{
    static const char *const names[] = {"node-1", "node-2", "node-3"};

    return (struct gossip_id){.node_id = bytes_text(names[number - 1]),
            .generation = 1,
            .addr = addr_ipv4(10, 0, 0, number, 7946)};
}

static void check_round_trip(const struct gossip_compact *c)
{
    struct reader counters = reader_of(bytes_of(c->counters, c->counters_bytes));
    struct gossip_digest_entry entry = {.id = id_of(1)};
    struct gossip_compact written = {.first = c->first};
    struct gossip_compact again;
    uint8_t datagram[2 * GOSSIP_SMALL_BYTES];
    struct bytes rest;

    for (size_t i = 0; i < c->count; i++) {
        bool has_entry = gossip_compact_has_entry(c, i);

        if (has_entry) {
            gossip_compact_read_entry(&counters, &entry);
        }
        assert(gossip_compact_add(&written, &entry, has_entry, sizeof(datagram)));
    }
    assert(!counters.failed && counters.rest.size == 0);
    assert(gossip_compact_decode(&again, gossip_compact_encode(&written, datagram, 0), &rest));
    assert(rest.size == 0 && again.first == c->first && again.count == c->count);
    /* The last entry depends on all differences before it. */
    assert(again.previous.heartbeat == entry.heartbeat);
    assert(again.previous.last_gc == entry.last_gc);
    assert(again.previous.max_version == entry.max_version);
}

static void check_receiver(struct bytes datagram)
{
    struct gossip_options options = gossip_options_default(500);
    const struct gossip_id sender = id_of(1);
    const struct gossip_id third = id_of(3);
    struct gossip_action action;
    struct gossip g;

    options.cluster = bytes_text("weft");
    options.self = id_of(2);
    options.members_max = 4;
    assert(gossip_init(&g, &options, 0, NULL) == 0);
    assert(gossip_members_add(&g.members, &sender, &g.remote_budget) != NULL);
    assert(gossip_members_add(&g.members, &third, &g.remote_budget) != NULL);
    gossip_receive(&g, 0, &sender.addr, datagram);
    while (gossip_next(&g, &action)) {
        assert(action.datagram.size <= GOSSIP_SMALL_BYTES);
        fuzz_touch(action.datagram);
    }
    assert(g.members.count == 3);
    gossip_check(&g);
    gossip_close(&g);
}

static void try_datagram(struct bytes input)
{
    struct gossip_compact c;
    struct bytes message;

    if (gossip_compact_decode(&c, input, &message)) {
        check_round_trip(&c);
        check_receiver(input);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_datagram, bytes_of(data, size), GOSSIP_DATAGRAM_BYTES);
}
