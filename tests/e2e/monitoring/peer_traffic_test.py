"""What `weft stages` and the console show about a stage of peers."""

from monitoring import console_test
from support.admin import port_of
from support.c_programs import build
from support.cluster import ClusterTest, wait_until

# Sends to the nodes 1 to 3 for a minute. With a second argument, it flushes after each round.
PEER = """
#include <unistd.h>
#include <weft.h>

int main(int count, char **arguments)
{
    struct weft_peers *peers = weft_peers_open(arguments[1], "mesh");
    struct weft_message messages[1000];
    size_t received;
    int rc = WEFT_OK;

    for (int round = 0; round < 1200; round++) {
        for (int i = 0; i < 300; i++) {
            rc |= weft_peers_send_to(peers, 1 + i % 3, "hello", 5);
        }
        if (count > 2) {
            rc |= weft_peers_flush(peers);
        }
        rc |= weft_peers_drain(peers, messages, 1000, &received);
        usleep(50000);
    }
    weft_peers_close(peers);
    return rc != WEFT_OK;
}
"""


def start_peers(test):
    """Returns three nodes and their programs, of which only the first flushes."""
    nodes = test.cluster.start(3, **{"admin.bind": "127.0.0.1:0"})
    program = build(test.path("peer"), PEER)
    return nodes, [test.start_process([program, node.socket, *flags])
                   for node, flags in zip(nodes, (["flush"], [], []), strict=True)]


class Stages(ClusterTest):
    def test_each_peer_is_one_source_and_one_sink(self):
        nodes, programs = start_peers(self)

        def shown():
            return [(stage["state"], stage["mode"], stage["sources"], stage["sinks"])
                    for stage in nodes[0].json("stages")["stages"]]

        wait_until("three peers are shown", lambda: shown() == [("ok", "at-most-once", 3, 3)])
        programs[2].kill()
        wait_until("two peers are shown", lambda: shown() == [("ok", "at-most-once", 2, 2)])


class Console(console_test.ConsoleTest):
    def test_addresses_and_traffic_are_shown(self):
        nodes, _ = start_peers(self)
        page = self.browse(port_of(nodes[0]))
        for node in nodes:
            page.wait_for(f"shuffle:addr {node.get('shuffle:addr')}", "#nodes")
        page.wait_for("iB", "#flows")
        page.wait_for("node 1 (n1)\tnode 2 (n2)", "#flows")
        page.wait_for("node 2 (n2)\tnode 3 (n3)", "#flows")
        self.keep(page, "peers")
