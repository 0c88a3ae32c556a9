"""Faults of nodes and of networks, on hosts of their own.

Each story begins streams, does one thing to the cluster, and says what the nodes
must make of it while it lasts; afterwards all must be right again, and every
record accounted for on both ends. The last one does all of it.
"""

import time

from support.checkpoints import FAST
from support.cluster import DEFAULT_PHI, REPEAT, agree, seeded, wait_until
from support.faults import FaultDeck
from support.healing import INTERVAL_S, Healing
from support.hosts import GOSSIP_PORT, SHUFFLE_PORT, HostsTest

SHORT_S, LONG_S = 3 * INTERVAL_S, 25 * INTERVAL_S  # no node is declared dead, and each is
PEER_TIMEOUT_S = 30  # a connection without progress for so long is lost
ADDRESSES = set(range(101, 250))

class Faults(HostsTest, Healing):
    phi = DEFAULT_PHI
    settings = {**FAST, **HostsTest.settings}

    def setUp(self):
        super().setUp()
        self.a, self.b, self.c = self.nodes

    def missed(self, node):
        """The others find it dead."""
        others = [n for n in self.nodes if n is not node]
        agree(others, [n.number for n in others])
        return others

    def generations(self):
        return {n: m["generation"] for n, m in self.a.members().items()}

    def address_is_known(self, i):
        """All nodes know the host's new address."""
        def known():
            found = [n.members()[str(i)] for n in self.nodes]
            host = self.hosts.address(i)
            return all(m["gossip_addr"] == f"{host}:{GOSSIP_PORT}" and
                       m["shuffle_addr"] == f"{host}:{SHUFFLE_PORT}" for m in found)
        wait_until(f"all know the address {self.hosts.address(i)}", known)

    def again(self, node):
        """It has ended and starts anew, in its former place among the nodes."""
        at = self.nodes.index(node)
        self.nodes[at] = self.node(node.number)
        return self.nodes[at]


class OfNodes(Faults):
    def killed(self, node):
        others = [n for n in self.nodes if n is not node]
        spared = self.streaming(others[0], others, "spared")
        hurt = self.streaming(others[1], self.nodes)
        node.kill()
        self.missed(node)
        self.all_take_part(others)
        hurt.check_told(killed=[node.number])
        self.again(node)
        self.all_is_right(self.nodes)
        spared.check_whole()

    def test_a_follower_is_killed(self):
        self.killed(self.c)

    def test_the_leader_is_killed(self):
        self.killed(self.a)

    def test_a_node_is_stopped_until_it_is_missed(self):
        spared = self.streaming(self.a, [self.a, self.c], "spared")
        there = self.streaming(self.a, self.nodes, "there")
        back = self.streaming(self.b, self.nodes, "back")
        self.b.freeze()
        others = self.missed(self.b)
        self.all_take_part(others)
        self.b.thaw()
        self.all_is_right(self.nodes)
        there.check_told()
        back.check_told()
        spared.check_whole()


class OfLinks(Faults):
    def test_a_link_goes_down_and_up(self):
        there = self.streaming(self.a, self.nodes, "there")
        self.hosts.down(3)
        self.missed(self.c)
        agree([self.c], [3])
        there.check_told()
        self.hosts.up(3)
        self.all_is_right(self.nodes)

    def test_a_flickering_link_causes_no_death(self):
        there = self.streaming(self.a, self.nodes, "there")
        generations = self.generations()
        for _ in range(5):
            self.hosts.down(3)
            time.sleep(3 * INTERVAL_S)
            self.hosts.up(3)
            there.goes_on()
        self.all_is_right(self.nodes)
        there.check_whole()
        self.assertEqual(self.generations(), generations)


class OfPackets(Faults):
    def test_a_node_that_receives_nothing_stays_live(self):
        """Nothing arrives at node 3, and all that it says does."""
        there = self.streaming(self.a, self.nodes, "there")
        back = self.streaming(self.c, self.nodes, "back")
        self.hosts.deafen(3, [1, 2])
        agree([self.c], [3])
        self.hosts.calm()
        self.all_is_right(self.nodes)
        there.check()
        back.check()

    def test_a_node_that_sends_nothing_is_declared_dead(self):
        """Everything arrives at node 3, and nothing that it says."""
        there = self.streaming(self.a, self.nodes, "there")
        back = self.streaming(self.c, self.nodes, "back")
        for i in (1, 2):
            self.hosts.deafen(i, [3])
        others = self.missed(self.c)
        self.all_take_part(others)
        self.hosts.calm()
        self.all_is_right(self.nodes)
        there.check_told()
        back.check_told()

    def test_a_cluster_in_two_parts(self):
        """Each part goes on by itself; what is written there, all have later."""
        spared = self.streaming(self.a, [self.a, self.b], "spared")
        hurt = self.streaming(self.a, self.nodes)
        self.hosts.part(3, [1, 2])
        others = self.missed(self.c)
        agree([self.c], [3])
        self.c.run("kv", "set", "apart", "yes")
        self.b.run("kv", "set", "apart", "too")
        self.all_take_part(others)
        self.all_take_part([self.c])
        hurt.check_told()
        self.hosts.calm()
        self.all_is_right(self.nodes)
        wait_until("what was written apart is everywhere", lambda: all(
            (n.get("apart", 3), n.get("apart", 2)) == ("yes", "too") for n in self.nodes))
        spared.check_whole()

    def test_two_that_cannot_reach_each_other_and_a_third_that_can(self):
        """Gossip passes through the third node, so all stay live. Streams and barriers
        need a direct connection and report the failure."""
        spared = self.streaming(self.b, self.nodes, "spared")
        hurt = self.streaming(self.a, [self.c])
        self.hosts.part(1, [3])
        hurt.writes_on()
        hurt.check_told()
        for node in self.nodes:
            self.assertEqual(node.live(), [1, 2, 3])
        self.keys_arrive(self.nodes)
        answer = self.aborted(self.b)
        print(f"    {answer['duration_us']} µs: {answer['reason']}", flush=True)
        self.assertRegex(answer["reason"], r"node [13]\b")
        self.hosts.calm()
        self.all_is_right(self.nodes)
        spared.check_whole()


class OfChance(Faults):
    """Meanwhile no node is declared dead, keys and lines arrive, and epochs commit. With
    this packet loss TCP is slow, so the timeouts are long and the streams small: a mark
    waits for the records before it."""

    settings = {"shuffle.connect_timeout": "5s", "shuffle.peer_timeout": f"{PEER_TIMEOUT_S}s",
                "checkpoint.align_timeout": "5s"}

    def lossy(self, percent, epoch_ends):
        there = self.streaming(self.a, self.nodes, "there", rate=100)
        generations = self.generations()
        self.hosts.lose(percent)
        for _ in range(3):
            self.keys_arrive(self.nodes)
            epoch_ends(self.c, f"with {percent} % lost")
            there.goes_on_or_tells(PEER_TIMEOUT_S + 15)
            for node in self.nodes:
                self.assertEqual(node.live(), [1, 2, 3])
        self.hosts.calm()
        self.all_is_right(self.nodes)
        there.check()
        self.assertEqual(self.generations(), generations)

    def test_a_tenth_of_all_packets_is_lost(self):
        self.lossy(10, self.commits_again)

    def test_three_tenths_of_all_packets_are_lost(self):
        """Half of all tries of TCP fail, and each waits twice as long as the one
        before: no time is long enough for every epoch, but each ends, and says why.
        A node that is too late for two is left out of the third, and what its sinks
        had not confirmed is told. All is right when the loss is over."""
        self.lossy(30, self.ends_with_a_reason)


class OfAddresses(Faults):
    def test_a_restart_at_another_address(self):
        hurt = self.streaming(self.a, self.nodes)
        self.c.kill()
        self.hosts.move(3, 103)
        self.missed(self.c)
        hurt.check_told(killed=[3])
        self.again(self.c)
        self.all_is_right(self.nodes)
        self.assertEqual(self.a.members()["3"]["gossip_addr"], "10.77.0.103:7741")

    def test_an_address_that_changes_under_a_node(self):
        """It finds out by itself, and its streams go on from there."""
        spared = self.streaming(self.a, [self.a, self.b], "spared")
        there = self.streaming(self.a, self.nodes, "there")
        back = self.streaming(self.c, self.nodes, "back")
        self.hosts.move(3, 103)
        self.address_is_known(3)
        self.all_is_right(self.nodes)
        for stream in (there, back, spared):
            stream.check_whole()


class Storm(Faults):
    """One fault after another, whichever it may be, short or long."""

    usual_seconds = 30

    def test_one_fault_after_another(self):
        self.chance = seeded()
        faults = (self.killed, self.frozen, self.unplugged, self.down, self.deaf, self.unheard,
                  self.lossy, self.moved)
        deck = FaultDeck(self.chance, faults, rounds=REPEAT)
        for i, fault in enumerate(deck):
            node = self.chance.choice(self.nodes)
            stream = self.streaming(self.chance.choice(self.nodes), self.nodes, f"{i}")
            seconds = self.chance.choice((SHORT_S, LONG_S))
            print(f"    node {node.number}, {seconds} s", flush=True)
            deck.aim(done=lambda: stream.received()[node.number],
                     is_pending=lambda: stream.flow.process.poll() is None)
            fault(node, seconds)
            self.all_is_right(self.nodes)
            if stream.source_on in self.nodes:
                stream.check(killed=[node.number] if node not in self.nodes else [])

    def killed(self, node, seconds):
        node.kill()
        time.sleep(seconds)
        self.again(node)

    def frozen(self, node, seconds):
        node.freeze()
        time.sleep(seconds)
        node.thaw()

    def unplugged(self, node, seconds):
        self.hosts.cut(node.number)
        time.sleep(seconds)
        self.hosts.mend(node.number)

    def down(self, node, seconds):
        self.hosts.down(node.number)
        time.sleep(seconds)
        self.hosts.up(node.number)

    def deaf(self, node, seconds):
        self.hosts.deafen(node.number, [n.number for n in self.nodes if n is not node])
        time.sleep(seconds)
        self.hosts.calm()

    def unheard(self, node, seconds):
        for other in self.nodes:
            if other is not node:
                self.hosts.deafen(other.number, [node.number])
        time.sleep(seconds)
        self.hosts.calm()

    def lossy(self, _, seconds):
        self.hosts.lose(self.chance.choice((10, 30)))
        time.sleep(seconds)
        self.hosts.calm()

    def moved(self, node, seconds):
        free = sorted(ADDRESSES - set(self.hosts.at.values()))
        self.hosts.move(node.number, self.chance.choice(free))
        self.address_is_known(node.number)
        time.sleep(seconds)
