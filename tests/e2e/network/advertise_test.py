"""Nodes whose advertised addresses differ from the addresses that their sockets use."""

from support.cluster import LIMIT_S, ClusterTest, agree, free_port, wait_until
from support.machine import needs
from support.released import V0_16, released_weft

UNREACHABLE_MS = 10000  # A node calls itself unreachable after this long without a Syn.


class SecondAddresses(ClusterTest):
    """The system answers a datagram to 127.0.1.N from 127.0.0.1."""

    def start(self, number, key_file, **settings):
        return self.cluster.node(number, **{
            "security.key_file": key_file, "gossip.bind": f"0.0.0.0:{free_port()}",
            "shuffle.bind": f"0.0.0.0:{free_port()}", "gossip.advertise": f"127.0.1.{number}",
            **settings}).start()

    def test_encrypted_syns_are_accepted_at_the_advertised_address(self):
        key_file = self.key_file()
        nodes = [self.start(number, key_file) for number in (1, 2)]
        agree(nodes, [1, 2])
        wait_until("many rounds have passed", lambda: nodes[1].info()["gossip"]["rounds"] > 20)
        self.assertIn(nodes[0].info()["gossip"]["encryption"]["dropped"]["token"], range(1, 15))

    @needs(V0_16)
    def test_nodes_of_both_releases_stay_healthy(self):
        key_file = self.key_file()
        old, new = self.start(1, key_file, weft=released_weft(V0_16)), self.start(2, key_file)
        agree([old, new], [1, 2])
        until_ms = new.info()["uptime_ms"] + UNREACHABLE_MS + 1000
        wait_until("the check has had its time", lambda: new.info()["uptime_ms"] > until_ms,
                   every=0.5)
        self.assertGreater(new.info()["gossip"]["encryption"]["dropped"]["token"], 20)
        for node in old, new:
            self.assertEqual(node.run("health").returncode, 0)
            self.assertNotIn("cannot reach this node", node.log())


class Shuffle(ClusterTest):
    def test_ipv4_socket_is_not_advertised_at_the_ipv6_address_of_gossip(self):
        key_file = self.key_file()
        nodes = [self.cluster.node(number, **{
            "security.key_file": key_file, "gossip.bind": f"[::1]:{free_port()}",
            "shuffle.bind": f"0.0.0.0:{free_port()}"}).start() for number in (1, 2)]
        agree(nodes, [1, 2])
        self.assertRegex(nodes[0].members()["2"]["shuffle_addr"], r"^127\.0\.0\.1:")
        sink = self.spawn(nodes[1], "recv", "words")
        self.assertEqual(nodes[0].run("send", "words", input=b"warp\n").returncode, 0)
        self.assertEqual(sink.communicate(timeout=LIMIT_S)[0], b"warp\n")

    def test_shared_address_is_reported_with_its_setting(self):
        first = self.cluster.node(1, **{"shuffle.connect_timeout": "200ms"}).start()
        address = first.members()["1"]["shuffle_addr"]
        second = self.cluster.node(2, **{"shuffle.advertise": address}).start()
        agree([first, second], [1, 2])
        self.spawn(second, "recv", "words")
        sender = self.spawn_logged(first, "send", "words", self.path("words", "warp\n"))
        reason = f"node 2 has the same shuffle.advertise as this node, {address}"
        wait_until("the sender names the setting", lambda: reason in sender.said())
