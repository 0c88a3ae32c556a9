/* Address selection on an arbitrary machine: only what holds for any addresses and
 * routes. tests/e2e/network/hosts_test.py uses hosts with known ones. */
#include "base/macros.h"
#include "node/daemon/advertise_posix.h"
#include "tests/cmocka.h"

static const struct addr ANY_IPV4 = {.family = ADDR_IPV4, .port = 7741};
static const struct addr ANY_IPV6 = {.family = ADDR_IPV6, .port = 7741};

static struct addr parse(const char *text)
{
    struct addr addr;

    assert_true(addr_parse_host(bytes_text(text), &addr));
    return addr;
}

/* Each is better than the next, and as good as itself. */
TEST(addresses_are_ranked_by_reachability)
{
    static const struct {
        const char *host;
        enum advertise_rank way;
    } falling[] = {
            {"10.0.0.1", ADVERTISE_SEED},
            {"2001:db8::1", ADVERTISE_ROUTE},
            {"fd00::1", ADVERTISE_INTERFACE},
            {"169.254.1.2", ADVERTISE_SEED},
            {"127.0.0.1", ADVERTISE_SEED},
    };

    for (size_t i = 1; i < COUNT_OF(falling); i++) {
        struct addr better = parse(falling[i - 1].host);
        struct addr worse = parse(falling[i].host);

        assert_true(advertise_rank(&better, falling[i - 1].way) <
                    advertise_rank(&worse, falling[i].way));
    }
}

TEST(private_and_global_addresses_rank_alike)
{
    static const char *const hosts[] = {
            "10.0.0.1", "192.0.2.1", "169.253.1.2", "2001:db8::1", "fd00::1"};

    for (size_t i = 0; i < COUNT_OF(hosts); i++) {
        struct addr host = parse(hosts[i]);

        assert_int_equal(advertise_rank(&host, ADVERTISE_ROUTE), ADVERTISE_ROUTE);
    }
}

TEST(a_concrete_bind_address_is_advertised)
{
    static const char *const hosts[] = {"10.1.2.3", "127.0.0.1", "::1"};
    struct addr seed = addr_ipv4(127, 0, 0, 1, 7742);

    for (size_t i = 0; i < COUNT_OF(hosts); i++) {
        struct addr bind = parse(hosts[i]);
        struct advertise_choice choice;

        bind.port = 7741;
        choice = advertise_auto(&bind, &seed, 1);
        assert_int_equal(choice.rank, ADVERTISE_SEED);
        assert_true(addr_same_host(&choice.host, &bind));
        assert_int_equal(choice.host.port, 0);
    }
}

/* Other nodes on this machine reach it at any of its addresses. */
TEST(a_loopback_seed_does_not_hide_a_better_address)
{
    struct addr seed = addr_ipv4(127, 0, 0, 1, 7742);
    struct advertise_choice alone = advertise_auto(&ANY_IPV4, NULL, 0);
    struct advertise_choice choice = advertise_auto(&ANY_IPV4, &seed, 1);

    assert_true(addr_equal(&choice.host, &alone.host));
    assert_int_equal(choice.rank, alone.rank);
}

TEST(an_address_is_always_found_and_usable)
{
    struct advertise_choice ipv4 = advertise_auto(&ANY_IPV4, NULL, 0);
    struct advertise_choice ipv6 = advertise_auto(&ANY_IPV6, NULL, 0);

    assert_int_equal(ipv4.host.family, ADDR_IPV4);
    assert_true(advertise_is_local_address(&ipv4.host));
    assert_true(advertise_is_local_address(&ipv6.host));
    assert_false(addr_is_wildcard(&ipv6.host));
}

TEST(only_a_node_that_is_its_own_seed_has_nobody_to_ask)
{
    static const struct {
        const char *bind;
        const char *seeds[2];
        uint16_t port; /* of the first seed */
        bool has_others;
    } rows[] = {
            {"127.0.0.1", {"127.0.0.1"}, 7741, false},
            {"127.0.0.1", {"127.0.0.1"}, 7743, true},
            {"127.0.0.1", {"127.0.0.2"}, 7741, true},
            {"127.0.0.1", {"127.0.0.1", "127.0.0.2"}, 7741, true},
            {"127.0.0.1", {"127.0.0.1", "::1"}, 7741, false},
            {"127.0.0.1", {"::1"}, 7741, true},
            {"0.0.0.0", {"127.0.0.1"}, 7741, false},
            {"0.0.0.0", {"127.0.1.1"}, 7741, false},
            {"0.0.0.0", {"127.0.0.1"}, 7743, true},
            {"0.0.0.0", {"127.0.0.1", "192.0.2.1"}, 7741, true},
            {"::", {"127.0.0.1"}, 7741, false},
            {"0.0.0.0", {"198.51.100.7"}, 7741, false}, /* the advertised address */
            {"0.0.0.0", {"198.51.100.7"}, 7743, true},
    };
    struct addr told = parse("198.51.100.7");

    told.port = 7741;
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        size_t count = rows[i].seeds[1] == NULL ? 1 : 2;
        struct addr bind = parse(rows[i].bind);
        struct addr seeds[2];

        bind.port = 7741;
        for (size_t j = 0; j < count; j++) {
            seeds[j] = parse(rows[i].seeds[j]);
            seeds[j].port = j == 0 ? rows[i].port : 7741;
        }
        print_message("row %zu\n", i);
        assert_int_equal(advertise_has_other_seeds(&bind, &told, seeds, count), rows[i].has_others);
    }
}

TEST(loopback_seed_with_the_own_port_is_removed)
{
    const struct addr everywhere = addr_ipv4(0, 0, 0, 0, 7741);
    const struct addr loopback = addr_ipv4(127, 0, 0, 1, 7741);
    const struct addr neighbour = addr_ipv4(127, 0, 1, 1, 7751);
    struct addr seeds[] = {addr_ipv4(127, 0, 1, 1, 7741), neighbour};

    assert_int_equal(advertise_remove_own_seeds(&loopback, seeds, 2), 2);
    assert_int_equal(advertise_remove_own_seeds(&everywhere, seeds, 2), 1);
    assert_true(addr_equal(&seeds[0], &neighbour));
}

TEST(an_address_of_this_machine_is_here)
{
    struct addr ours = addr_ipv4(127, 0, 0, 1, 7741);
    struct addr nobodys = addr_ipv4(192, 0, 2, 1, 7741);

    assert_true(advertise_is_local_address(&ours));
    assert_false(advertise_is_local_address(&nobodys));
}

/* They reach the node at each of its addresses. */
TEST(peers_on_this_machine_show_no_address)
{
    struct addr told = addr_ipv4(10, 0, 0, 1, 7741);
    struct addr peers[] = {addr_ipv4(127, 0, 0, 1, 7742), addr_ipv4(127, 0, 0, 2, 7742)};
    struct addr best;

    assert_false(advertise_towards_peers(&ANY_IPV4, &told, peers, 2, &best));
    assert_true(addr_equal(&best, &told));
    assert_false(advertise_towards_peers(&ANY_IPV4, &told, NULL, 0, &best));
}
