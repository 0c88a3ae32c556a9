"""Connections leave from the bound address, and unsuitable addresses and seeds are reported."""

from support.cluster import ClusterTest, agree, wait_until
from support.hosts import HostsTest, ip
from support.programs import DONE


class Binding(HostsTest):
    def test_connections_leave_from_the_bound_address(self):
        self.hosts.add(4)
        ip("addr", "add", "10.77.0.44/24", "dev", "eth0", where=self.hosts.names[4])
        self.hosts.deafen(1, [4])
        node = self.node(4, **{"gossip.bind": "10.77.0.44:7741", "shuffle.bind": "10.77.0.44:7742"})
        agree([*self.nodes, node], [1, 2, 3, 4])
        self.assertEqual(node.json("info", "--node", "1")["id"], "1")

    def test_connections_leave_from_another_address_if_the_bound_one_fails(self):
        self.hosts.add(4)
        ip("addr", "add", "10.77.0.44/24", "dev", "eth0", where=self.hosts.names[4])
        verdicts = {1: "drop", 2: "reject with tcp reset",
                    3: "reject with icmp type admin-prohibited"}
        for number, verdict in verdicts.items():
            self.hosts.rules(number, f"ip saddr 10.77.0.44 tcp dport 7742 {verdict}")
        node = self.node(4, **{"shuffle.bind": "10.77.0.44:7742"})
        agree([*self.nodes, node], [1, 2, 3, 4])
        for number in map(str, verdicts):
            self.assertEqual(node.json("info", "--node", number)["id"], number)
        self.assertNotIn("no connection", node.log())

    def test_a_node_on_loopback_reports_a_remote_seed_name(self):
        self.hosts.add(4)
        node = self.node(4, launcher=self.hosts.knowing(4, "far", 2), seeds=["far:7741"],
                         **{"gossip.bind": "127.0.0.1:7751", "shuffle.bind": "127.0.0.1:7752"})
        wait_until("the seed is listed", lambda: (
            'seed "far:7741" has not answered; tried UDP to 10.77.0.2:7741' in node.log()))
        self.assertEqual(node.log().count('loopback address, from which the seed "far"'), 1)

    def test_an_ipv4_bind_on_an_ipv6_host_is_reported(self):
        self.hosts.add(4)
        self.hosts.take_address(4)
        ip("addr", "add", "2001:db8::4/64", "dev", "eth0", "nodad", where=self.hosts.names[4])
        log = self.node(4, seeds=["[2001:db8::1]:7741"]).log()
        self.assertIn("only over IPv6; bind to [::]:7741", log)
        self.assertIn("is an IPv4 address, from which the seed", log)
        self.assertNotIn("no connected interface", log)


class Expect(ClusterTest):
    def test_a_node_with_seeds_warns_until_its_first_commit(self):
        warning = "checkpoint.expect is not set"
        a, b = self.start_nodes(2)

        def warns(*more):
            result = b.run("check-config", "/dev/null", "-s", f"node.data_dir={self.data_dir(2)}",
                           "-s", f"cluster.seed={a.gossip_addr()}", *more, text=True)
            self.assertEqual(result.returncode, DONE, result)
            return warning in result.stderr

        self.assertNotIn(warning, a.log())
        b.stop()
        self.assertTrue(warns())
        self.assertFalse(warns("-s", "checkpoint.expect=2"))
        self.assertFalse(warns("-s", f"gossip.bind={a.gossip_addr()}"))
        self.spawn(b.start(), "recv", "s", "--commit-to", self.path("out"))
        self.assertEqual(b.run("send", "s", input=b"x\n").returncode, DONE)
        b.stop()
        self.assertFalse(warns())
        self.assertEqual(b.start().log().count(warning), 2)
