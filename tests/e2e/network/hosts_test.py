"""Nodes on hosts of their own: where they are, and cables that are cut and
mended."""

import re
import subprocess
import sys
import time

from support.admin import TOKEN, token_file
from support.cluster import DEFAULT_PHI, agree, wait_until
from support.hosts import HostsTest

COUNTS = re.compile(r"(\d+) of (\d+) records not confirmed")

STREAMS = """
import http.client, time
streams = [http.client.HTTPConnection("{address}", 7743) for _ in range(16)]
for stream in streams:
    stream.request("GET", "/v1/events", headers={{"Authorization": "Bearer {token}"}})
time.sleep(600)
"""


class Addresses(HostsTest):
    """A node finds its own address, also when it comes late or is lost."""

    def test_each_finds_its_own_address(self):
        for m in self.nodes[0].members().values():
            self.assertEqual(m["gossip_addr"], f"10.77.0.{m['id']}:7741")
            self.assertEqual(m["shuffle_addr"], f"10.77.0.{m['id']}:7742")

    def test_an_ipv4_address_that_comes_late(self):
        """Until then the node works on loopback."""
        self.hosts.add(4)
        self.hosts.take_address(4)
        late = self.node(4)
        self.assertEqual(late.gossip_addr(), "127.0.0.1:7741")
        self.assertIn("waiting for a better address", late.log())
        generation = late.info()["generation"]
        self.hosts.give_address(4)
        agree([*self.nodes, late], [1, 2, 3, 4])
        told = self.nodes[0].members()["4"]
        self.assertEqual(told["gossip_addr"], "10.77.0.4:7741")
        self.assertEqual(told["shuffle_addr"], "10.77.0.4:7742")
        self.assertEqual(late.info()["generation"], generation)
        self.assertIn("others reach this node at 10.77.0.4:7741 UDP and 10.77.0.4:7742 TCP",
                      late.log())

    def test_an_ipv6_address_that_is_not_ready(self):
        """Without a carrier it stays tentative; with one, until no duplicate has answered."""
        any_address = {"gossip.bind": "[::]:7741", "shuffle.bind": "[::]:7742"}
        late = []
        for i in (4, 5):
            self.hosts.add(i)
            self.hosts.take_address(i)
            self.hosts.unplug(i)
            self.hosts.give_ipv6_address(i)
            late.append(self.node(i, seeds=["[2001:db8::4]:7741", "[2001:db8::5]:7741"],
                                  **any_address))
            self.assertEqual(late[-1].gossip_addr(), "127.0.0.1:7741")
        for i in (4, 5):
            self.hosts.plug(i)
        agree(late, [4, 5])
        for i, member in late[0].members().items():
            self.assertEqual(member["gossip_addr"], f"[2001:db8::{i}]:7741")
            self.assertEqual(member["shuffle_addr"], f"[2001:db8::{i}]:7742")

    def test_a_bind_address_that_comes_late(self):
        self.hosts.add(4)
        self.hosts.take_address(4)
        late = self.node(4, wait=False, **{"gossip.bind": "10.77.0.4:7741"})
        wait_until("it waits", lambda: "is not an address of this machine yet" in late.log())
        self.hosts.give_address(4)
        wait_until("node 4 answers", late.answers)
        agree([*self.nodes, late], [1, 2, 3, 4])
        self.assertEqual(late.gossip_addr(), "10.77.0.4:7741")

    def test_an_address_that_is_lost_for_a_moment_is_kept(self):
        c = self.nodes[2]
        self.hosts.add_bridge(3)
        self.hosts.take_address(3)
        lost_ms = c.info()["uptime_ms"]
        wait_until("it has looked for another", lambda: c.info()["uptime_ms"] > lost_ms + 2000)
        self.hosts.give_address(3)
        agree(self.nodes, [1, 2, 3])
        self.assertEqual(c.gossip_addr(), "10.77.0.3:7741")

    def test_an_address_that_stays_lost_gives_way_to_a_worse_one(self):
        c = self.nodes[2]
        self.hosts.add_bridge(3)
        self.hosts.take_address(3)
        wait_until("another is told", lambda: c.gossip_addr() == "172.17.0.1:7741")
        self.assertIn("this machine no longer has the advertised address 10.77.0.3:7741", c.log())
        self.hosts.give_address(3)
        wait_until("it is told again", lambda: c.gossip_addr() == "10.77.0.3:7741")
        agree(self.nodes, [1, 2, 3])


class Seeds(HostsTest):
    """What the seeds show a node of its own address."""

    def test_a_silent_name_server_delays_no_node(self):
        """A seed that is known shows which address is ours; else it is guessed."""
        self.hosts.rules(1, "udp dport 53 drop")
        for i, seeds in ((4, ["10.77.0.1:7741", "silent:7741"]), (5, ["silent:7741"])):
            self.hosts.add(i)
            late = self.node(i, seeds=seeds, launcher=self.hosts.asking(i, 1))
            self.assertEqual(late.gossip_addr(), f"10.77.0.{i}:7741")
            self.assertEqual("no answer yet" in late.log(), i == 5)

    def test_the_way_to_a_seed_may_come_late(self):
        self.hosts.add(4)
        self.hosts.add_bridge(4)
        self.hosts.take_address(4)
        early = self.node(4)
        wait_until("the bridge is found", lambda: early.gossip_addr() == "172.17.0.1:7741")
        self.hosts.give_address(4)
        wait_until("it is found", lambda: early.gossip_addr() == "10.77.0.4:7741")
        agree([*self.nodes, early], [1, 2, 3, 4])

    def test_a_seed_that_is_ourselves_is_where_the_others_look(self):
        self.hosts.add(4)
        self.hosts.add_bridge(4)
        self.hosts.leave_by_bridge(4)
        alone = self.node(4, seeds=["10.77.0.4:7741"])
        self.assertEqual(alone.gossip_addr(), "10.77.0.4:7741")

    def test_peers_that_answer_show_the_address_that_works(self):
        """The first node has no seed, and another one's first seed is in a network without
        peers: both guess the address of their bridge."""
        nodes = []
        for i, seeds in (4, []), (5, ["172.17.0.2:7741", "10.77.0.4:7741"]):
            self.hosts.add(i)
            self.hosts.add_bridge(i)
            self.hosts.leave_by_bridge(i)
            nodes.append(self.node(i, seeds=seeds))
            self.assertIn("others reach this node at 172.17.0.1:7741", nodes[-1].log())
        wait_until("both tell the address that works", lambda: all(
            node.gossip_addr() == f"10.77.0.{node.number}:7741" for node in nodes))
        agree(nodes, [4, 5])
        for node in nodes:
            self.assertEqual([m["shuffle_addr"] for m in node.members().values()],
                             ["10.77.0.4:7742", "10.77.0.5:7742"])

    def test_a_node_that_is_its_own_only_seed_is_active_at_once(self):
        """Otherwise it logs that no seed has answered, and is active alone."""
        unanswered = "no seed has answered"
        self.hosts.add(4)
        self.hosts.add(5)
        for seeds, asks in ((["10.77.0.4:7741"], False), (["first:7741"], False),
                            (["10.77.0.4:7741", "10.77.0.5:7741"], True)):
            first = self.node(4, seeds=seeds, launcher=self.hosts.knowing(4, "first", 4))
            wait_until(f"it is active with {seeds}", lambda: first.live() == [4])
            self.assertEqual(unanswered in first.log(), asks, first.log())
            self.assertEqual(unanswered in first.run("health").stdout.decode(), asks)
            first.kill()

    def test_a_socket_for_both_families_finds_what_the_others_use(self):
        self.hosts.add(4)
        both = {"gossip.bind": "[::]:7741", "shuffle.bind": "[::]:7742"}
        for seeds in (["10.77.0.1:7741"], []):
            late = self.node(4, seeds=seeds, **both)
            self.assertEqual(late.gossip_addr(), "10.77.0.4:7741")
            if seeds:
                agree([*self.nodes, late], [1, 2, 3, 4])
            late.stop()


class Cables(HostsTest):
    phi = DEFAULT_PHI
    settings = {**HostsTest.settings, "checkpoint.align_timeout": "2s"}

    def test_a_cut_cable_divides_and_a_mended_one_heals(self):
        a, b, c = self.nodes
        self.hosts.cut(3)
        agree([a, b], [1, 2])
        agree([c], [3])
        a.run("kv", "set", "written", "apart")
        self.hosts.mend(3)
        agree(self.nodes, [1, 2, 3])
        wait_until("what was written apart arrives", lambda: c.get("written", 1) == "apart")

    def test_a_node_behind_a_firewall_that_drops_tcp_is_named(self):
        """Gossip arrives there, and so the node is live and active."""
        a, b, _ = self.nodes
        self.hosts.rules(1, "tcp dport 7742 drop")
        self.spawn(a, "recv", "words")
        wait_until("the sink is known", lambda: "words" in (b.get("weft:sinks", 1) or ""))
        for program in ("send", "words", "--timeout", "5s"), ("barrier",):
            said = b.run(*program).stderr
            self.assertIn(b"node 1", said, program)
            self.assertIn(b"10.77.0.1:7742", said, program)
        told = a.run("barrier").stdout  # by the leader, or by another node
        self.assertRegex(told, b"has not connected |no connection within ")
        self.assertIn(b"10.77.0.1:7742", told)


class ForgottenConnections(HostsTest):
    settings = {"shuffle.peer_timeout": "10m"}

    def test_a_connection_that_a_firewall_has_forgotten_is_replaced(self):
        a, b, _ = self.nodes
        self.spawn(a, "recv", "words", "--follow")
        self.assertEqual(b.run("send", "words", input=b"before\n").returncode, 0)
        with open(f"/proc/{b.process.pid}/net/tcp", encoding="ascii") as table:
            rows = [row.split() for row in table]
        ports = [int(row[1][-4:], 16) for row in rows if row[2].endswith(f":{7742:04X}")]
        self.assertTrue(ports)
        self.hosts.rules(1, *(f"tcp sport {port} tcp dport 7742 drop" for port in ports))
        self.assertEqual(b.run("send", "words", input=b"after\n").returncode, 0)


class Firewalls(HostsTest):
    usual_seconds = 35

    def test_a_node_says_when_its_port_is_closed(self):
        """Also after others have connected to it."""
        a, b, _ = self.nodes
        wait_until("a peer has connected", lambda: any(
            peer["direction"] == "in" for peer in a.info()["shuffle"]["peers"]))
        self.hosts.rules(1, "tcp dport 7742 drop")
        wait_until("it is unhealthy", lambda: a.call("health")[0] == 1, timeout=120)
        self.assertIn("other nodes cannot connect to this node at its advertised address "
                      "10.77.0.1:7742",
                      a.call("health")[1]["reason"])
        self.assertEqual(b.call("health")[0], 0)
        self.hosts.rules(1)
        wait_until("it is healthy again", lambda: a.call("health")[0] == 0, timeout=120)


class VanishedClients(HostsTest):
    usual_seconds = 80

    def open_streams(self, node):
        """HTTP connections that the kernel holds for the node."""
        with open(f"/proc/{node.process.pid}/net/tcp", encoding="ascii") as table:
            rows = [row.split() for row in table]
        return sum(row[1].endswith(f":{7743:04X}") and row[3] == "01" for row in rows)

    def test_event_streams_of_a_vanished_host_end(self):
        self.hosts.add(4)
        node = self.node(4, **{"admin.bind": "0.0.0.0:7743",
                               "admin.token_file": token_file(self.cluster.dir)})
        code = STREAMS.format(address=self.hosts.address(4), token=TOKEN)
        self.start_process([*self.hosts.launcher(2), sys.executable, "-c", code])
        wait_until("the streams are open", lambda: self.open_streams(node) == 16)
        self.hosts.cut(2)
        wait_until("they have ended, which takes 60 to 90 s",
                   lambda: self.open_streams(node) == 0, timeout=180)


class Outages(HostsTest):
    """The cable of a sink's node is cut, while records are sent to it."""

    phi = DEFAULT_PHI
    settings = {**HostsTest.settings, "shuffle.connect_timeout": "3s"}

    def all_confirmed(self, node, records):
        info = node.info()
        return sum(s["records_in"] for s in info["stages"]) == records and not any(
            peer["unconfirmed_records"] for peer in info["shuffle"]["peers"]
        )

    def send_across_a_cut(self, stdout):
        """A thousand records are confirmed, and then the same ones are sent again."""
        a, b, c = self.nodes
        sinks = [n.spawn("recv", "words", stdout=stdout) for n in (b, c)]
        wait_until(
            "both sinks are known",
            lambda: all("words" in (a.get("weft:sinks", i) or "") for i in (2, 3)),
        )
        source = a.spawn("send", "words", "--sinks", "2", stdin=subprocess.PIPE)
        source.stdin.write(b"".join(b"%d\n" % i for i in range(1000)))
        source.stdin.flush()
        wait_until("they are confirmed", lambda: self.all_confirmed(a, 1000))
        self.hosts.cut(3)
        source.stdin.write(b"".join(b"%d\n" % i for i in range(1000)))
        source.stdin.close()
        source.stdin = None
        return source, sinks

    def test_a_cable_mended_within_seconds_loses_nothing(self):
        source, sinks = self.send_across_a_cut(subprocess.PIPE)
        time.sleep(6)  # node 3 is dead for the others, and they are for it
        self.assertEqual(self.nodes[0].live(), [1, 2])
        self.hosts.mend(3)
        _, said = source.communicate(timeout=60)
        self.assertEqual(source.returncode, 0, said)
        outputs = [sink.communicate(timeout=60)[0].split() for sink in sinks]
        self.assertEqual([sink.returncode for sink in sinks], [0, 0])
        for lines in outputs:
            self.assertEqual(lines, 2 * sorted(set(lines), key=int))
        self.assertEqual(sorted(map(int, sum(outputs, []))), sorted(2 * list(range(1000))))

    def test_a_source_is_told_of_a_sink_behind_a_cut_cable(self):
        source, sinks = self.send_across_a_cut(subprocess.DEVNULL)
        _, said = source.communicate(timeout=60)
        self.assertEqual(source.returncode, 1, said)
        self.assertIn(b"node 3", said)
        lost, sent = COUNTS.search(said.decode().replace(",", "")).groups()
        self.assertEqual(2 * int(lost), int(sent))
        # Node 2 had its part whole; node 3's ends with the source's conviction.
        self.assertEqual([sink.wait(60) for sink in sinks], [0, 1])
        for sink in sinks:
            sink.stderr.close()
