"""Connections leave from the bound address, and unsuitable addresses and seeds are reported."""

from support.cluster import ClusterTest, agree, free_port, wait_until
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

    def test_an_ipv4_shuffle_beside_ipv6_gossip_follows_its_own_address(self):
        self.hosts.add(4)
        self.hosts.take_address(4)
        ip("addr", "add", "2001:db8::4/64", "dev", "eth0", "nodad", where=self.hosts.names[4])
        node = self.node(4, seeds=[], **{"gossip.bind": "[2001:db8::4]:7741"})
        self.assertIn("only over IPv6; bind to [::]:7742", node.log())
        self.hosts.give_address(4)
        wait_until("the address is found", lambda: node.get("shuffle:addr") == "10.77.0.4:7742")
        self.hosts.move(4, 9)
        wait_until("the change is found", lambda: node.get("shuffle:addr") == "10.77.0.9:7742")
        self.assertEqual(node.gossip_addr(), "[2001:db8::4]:7741")

    def test_an_ipv4_bind_on_an_ipv6_host_is_reported(self):
        self.hosts.add(4)
        self.hosts.take_address(4)
        ip("addr", "add", "2001:db8::4/64", "dev", "eth0", "nodad", where=self.hosts.names[4])
        log = self.node(4, seeds=["[2001:db8::1]:7741"]).log()
        self.assertIn("only over IPv6; bind to [::]:7741", log)
        self.assertIn("is an IPv4 address, from which the seed", log)
        self.assertNotIn("no connected interface", log)


class FirstCommit(ClusterTest):
    def commits(self, node, *more):
        return node.run("send", "s", *more, input=b"x\n")

    def test_the_first_commit_waits_for_most_seeds_and_names_the_missing_ones(self):
        addresses = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        nodes = [self.cluster.node(number, seeds=addresses, **{
            "node.data_dir": self.data_dir(number), "gossip.bind": address})
            for number, address in enumerate(addresses, 1)]
        self.spawn(nodes[2].start(), "recv", "s", "--commit-to", self.path("out"), "--follow")
        advice = f"connect {addresses[0]} {addresses[1]}, or set checkpoint.expect"
        wait_until("the node names the missing seeds",
                   lambda: advice in nodes[2].run("health", text=True).stdout)
        self.assertNotEqual(self.commits(nodes[2], "--timeout", "2s").returncode, DONE)
        self.assertEqual(nodes[2].info()["commits"]["epoch"], "0")
        nodes[1].start()
        self.assertEqual(self.commits(nodes[2]).returncode, DONE)

    def test_a_seed_counts_once_under_several_names_and_at_an_address_it_does_not_advertise(self):
        port, own_port = free_port(), free_port()
        self.cluster.node(2, seeds=[], **{
            "gossip.bind": f"127.0.0.1:{port}", "gossip.advertise": f"127.0.0.2:{port}"}).start()
        seeds = [f"127.0.0.1:{port}", f"localhost:{own_port}", f"127.0.0.1:{own_port}",
                 f"127.0.0.1:{free_port()}"]
        node = self.cluster.node(1, seeds=seeds, **{
            "node.data_dir": self.data_dir(1), "gossip.bind": f"127.0.0.1:{own_port}"}).start()
        self.spawn(node, "recv", "s", "--commit-to", self.path("out"))
        self.assertEqual(self.commits(node).returncode, DONE)
