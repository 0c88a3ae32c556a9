"""What `weft stages` and the console show about a stage of peers."""

import re
import signal

import weft
from monitoring import console_test
from support.admin import port_of
from support.c_programs import build
from support.cluster import ClusterTest, agree, wait_until
from support.peers import Handles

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


class Culprits(ClusterTest, Handles):
    usual_seconds = 20

    def test_slow_peer_is_named_and_its_loss_is_logged(self):
        nodes = self.cluster.start(3)
        self.start_peer(nodes[0], """
            peers.list(3)
            for _ in range(1_000_000):
                peers.send_to(2, bytes(4000))""")
        self.start_peer(nodes[1], """
            for message in peers:
                peers.send_to(3, message.record)""")
        slow = self.start_peer(nodes[2], """
            import time
            for message in peers:
                time.sleep(0.003)""")

        def shown():
            (stage,) = nodes[0].json("stages")["stages"] or [{"state": None}]
            return stage["state"], {row["node"]: row for row in stage.get("peer_rows", [])}

        def states():
            state, rows = shown()
            return [state, *(rows[node]["state"] for node in sorted(rows))]

        wait_until("the last peer is slow",
                   lambda: states() == ["ok", "waiting", "waiting", "slow"])
        result = nodes[0].run("stages", text=True)
        print(result.stdout)
        self.assertEqual(result.returncode, 0)
        self.assertRegex(result.stdout, r"the peer on node 3\b.* is slow")
        wait_until("the timeline has the back-pressure", lambda: any(
            sample.get("wait_percent")
            for stage in weft.connect(nodes[0].socket).call("timeline")["stages"]
            for sample in stage["samples"]))
        slow.kill()
        logged = wait_until("the loss is logged", lambda: re.search(
            rf"stage {self.stage()} has lost ([\d,]+) messages to the peer on node 3",
            nodes[1].log()))
        wait_until("the loss is shown",
                   lambda: f"{shown()[1]['3']['lost_messages']:,}" == logged[1])
        nodes[1].stop()
        nodes[2].kill()
        wait_until("the dead node's peer is unknown",
                   lambda: shown()[1]["3"]["state"] == "unknown")
        self.assertEqual(f"{shown()[1]['3']['lost_messages']:,}", logged[1])


class Replacements(ClusterTest):
    def test_new_nodes_make_up_only_for_a_dead_node_without_a_disk(self):
        settings = {"gossip.dead_grace": "3s"}
        first, without_disk = self.cluster.start(2, **settings)
        with_disk = self.start_node(3, **settings)
        agree([first], [1, 2, 3])

        def dead():
            return re.findall(r'^weft_member_state.*id="(\d+)".*"dead"',
                              weft.connect(first.socket).call("metrics"), re.M)

        for node in without_disk, with_disk:
            node.kill()
        wait_until("gossip has removed both", lambda: len(first.members()) == 1)
        self.assertEqual(sorted(dead()), ["2", "3"])
        for number in 4, 5:
            self.cluster.node(number, seeds=[first.gossip_addr()], **settings).start()
        agree([first], [1, 4, 5])
        wait_until("only the node with a disk is missed", lambda: dead() == ["3"])


class Console(console_test.ConsoleTest):
    def test_addresses_and_traffic_are_shown(self):
        nodes, _ = start_peers(self)
        page = self.browse(port_of(nodes[0]))
        for node in nodes:
            page.wait_for(f"shuffle:addr {node.get('shuffle:addr')}", "#nodes")
        page.wait_for("iB", "#flows")
        page.wait_for("n1\tn2", "#flows")
        page.wait_for("n2\tn3", "#flows")
        self.keep(page, "peers")

    def test_frozen_peer_and_its_loss_are_shown(self):
        nodes, programs = start_peers(self)
        page = self.browse(port_of(nodes[0]), width=1200, height=900)
        page.wait_for("3 peers", "#peers")
        wait_until("the rates are known", lambda: page.text("#peers").count("/s") == 6)
        page.wait_for("The only stage is healthy")
        self.assertNotIn("Stages", self.headings(page))
        page.run("document.querySelector('#peers h3 a').click()")
        page.wait_for("Back-pressure", "#peers")
        wait_until("the rate is charted", lambda: re.search("peak [1-9]", page.text(".rate")))
        self.keep(page, "peers-running")
        programs[2].send_signal(signal.SIGSTOP)
        page.wait_for("n3 id 3\tunresponsive", "#peers")
        page.wait_for("stalled", "#changes")
        self.assertNotEqual(self.tone(page), "good")
        programs[2].kill()
        page.wait_for("n3 id 3\tcrashed", "#peers")
        page.wait_for("messages lost", "#changes")
        page.wait_for("mesh\tcrashed\tn3", "#changes")
        page.wait_for("the peer on n3", "#changes")
        self.assertNotIn("recovered", page.text("#changes"))
        self.assertNotEqual(self.tone(page), "good")
        self.keep(page, "peers-lost")
