"""Bad wires: connections and datagrams that a proxy delays, cuts, slows down,
loses, doubles and mixes up.

All three nodes are reached through proxies of their own, and no other way. All
chance comes from one seed, printed first; WEFT_SEED repeats it.
"""

import time

from support.checkpoints import FAST
from support.cluster import DEFAULT_PHI, ClusterTest, agree, seeded, wait_until
from support.healing import INTERVAL_S, Healing
from support.ports import free_port
from support.proxy import TcpProxy, UdpProxy

RUNS = 3  # of what is repeated
SPLIT_DATA = "split", 0x32  # A reset has split a DATA frame.


class Wires(ClusterTest, Healing):
    phi = DEFAULT_PHI
    settings = FAST

    def setUp(self):
        super().setUp()
        self.chance = seeded()
        self.tcp, self.udp = {}, {}
        for number in (1, 2, 3):
            self.wired(number).start()
        self.nodes = list(self.cluster.nodes)
        self.a, self.b, self.c = self.nodes
        agree(self.nodes, [1, 2, 3])

    def wired(self, number):
        """A node that is reached through its two proxies."""
        gossip, shuffle = free_port(), free_port()
        self.udp[number] = UdpProxy(gossip, self.chance.random())
        self.tcp[number] = TcpProxy(shuffle, self.chance.random())
        self.addCleanup(self.udp[number].close)
        self.addCleanup(self.tcp[number].close)
        return self.cluster.node(number, **{
            **self.settings,
            "gossip.bind": f"127.0.0.1:{gossip}",
            "gossip.advertise": self.udp[number].addr,
            "shuffle.bind": f"127.0.0.1:{shuffle}",
            "shuffle.advertise": self.tcp[number].addr,
        })

    def all_ways(self, proxies, **qualities):
        """So it is on all wires, in both directions."""
        for proxy in proxies.values():
            for way in (proxy.forward, proxy.back):
                for quality, value in qualities.items():
                    setattr(way, quality, value)

    def hits(self, proxies, what):
        return sum(proxy.forward.hits[what] + proxy.back.hits[what] for proxy in proxies.values())

    def unconfirmed(self):
        return sum(p["unconfirmed_records"] for p in self.a.info()["shuffle"]["peers"])

    def nobody_dies(self, rounds=RUNS):
        """Keys reach all nodes, and all nodes are live."""
        for _ in range(rounds):
            self.keys_arrive(self.nodes)
            for node in self.nodes:
                self.assertEqual(node.live(), [1, 2, 3])


class Connections(Wires):
    # A suspended node would end the streams that have unacknowledged records to it.
    settings = {**FAST, "checkpoint.patience": 0}

    def test_a_long_way(self):
        """A tenth of a second, and up to as much again: a checkpoint takes some
        round trips, and a stream its window."""
        there = self.streaming(self.a, self.nodes, "there")
        self.all_ways(self.tcp, delay=0.1, jitter=0.1)
        for _ in range(RUNS):
            answer = self.barrier(self.b)
            print(f"    epoch {answer['epoch']}: {answer['duration_us']} µs", flush=True)
            self.assertGreater(answer["duration_us"], 190000)  # two ways there and back
            there.goes_on()
        self.all_ways(self.tcp, delay=0.0, jitter=0.0)
        self.all_is_right(self.nodes)
        there.check_whole()

    def test_connections_that_end_in_the_middle_of_a_frame(self):
        """Each lets through so many bytes, and is reset; so are those after it."""
        for i in range(RUNS):
            there = self.streaming(self.a, self.nodes, f"there{i}")
            before = self.hits(self.tcp, SPLIT_DATA)
            self.all_ways(self.tcp, length=self.chance.randrange(20000, 60000))
            wait_until("frames are split", lambda: self.hits(self.tcp, SPLIT_DATA) >= before + 2)
            there.goes_on()
            self.all_ways(self.tcp, length=None)
            self.all_is_right(self.nodes)
            there.check_whole()

    def test_connections_that_end_before_anything_was_said(self):
        """No greeting arrives: checkpoints name the missing members."""
        self.barrier(self.a)
        self.all_ways({3: self.tcp[3]}, length=20)
        self.tcp[3].break_all()
        answer = self.aborted(self.a)
        print(f"    {answer['duration_us']} µs: {answer['reason']}", flush=True)
        self.assertEqual(answer["missing"], ["3"])
        self.nobody_dies(1)
        self.all_ways({3: self.tcp[3]}, length=None)
        self.all_is_right(self.nodes)

    def test_connections_that_are_reset_again_and_again(self):
        """About a hundred times a minute; nothing is lost, and nothing comes twice."""
        for i in range(RUNS):
            there = self.streaming(self.a, self.nodes, f"there{i}")
            back = self.streaming(self.c, self.nodes, f"back{i}")
            self.all_ways(self.tcp, delay=0.05)  # Some records are then always in the proxies.
            wait_until("records are in flight", self.unconfirmed)
            for _ in range(5):
                wait_until("a connection is reset", lambda: any(
                    self.tcp[number].break_all() for number in self.chance.sample((1, 2, 3), 3)))
                time.sleep(self.chance.uniform(0, 2 * INTERVAL_S))
            self.all_ways(self.tcp, delay=0.0)
            self.all_is_right(self.nodes)
            there.check_whole()
            back.check_whole()


class SlowConnection(Wires):
    # The barrier waits behind the backlog, which grows by two seconds in each second that the
    # test needs to request the checkpoint. The usual timeout would allow for less than one.
    settings = {**Connections.settings, "checkpoint.align_timeout": "25s"}

    def test_a_peer_that_is_read_slowly(self):
        """Only its windows fill, and a checkpoint completes."""
        spared = self.streaming(self.a, [self.a, self.b], "spared")
        slow = self.streaming(self.a, [self.c], "slow")
        self.tcp[3].forward.rate = 20000
        wait_until("lines wait for the slow one", lambda: self.unconfirmed() > 1000)
        spared.goes_on()
        answer = self.barrier(self.b)
        print(f"    epoch {answer['epoch']}: {answer['duration_us']} µs", flush=True)
        spared.goes_on()
        self.nobody_dies(1)
        self.tcp[3].forward.rate = None
        self.all_is_right(self.nodes)
        slow.check_whole()
        spared.check_whole()


class Datagrams(Wires):
    def carries(self, **qualities):
        there = self.streaming(self.a, self.nodes, "there")
        self.all_ways(self.udp, **qualities)
        before = {n: m["generation"] for n, m in self.a.members().items()}
        self.nobody_dies()
        self.all_take_part(self.nodes)
        wait_until("each fault has hit", lambda: all(self.hits(self.udp, q) for q in qualities))
        self.all_ways(self.udp, **{quality: 0.0 for quality in qualities})
        self.all_is_right(self.nodes)
        self.assertEqual({n: m["generation"] for n, m in self.a.members().items()}, before)
        there.check_whole()

    def test_that_are_lost(self):
        self.carries(loss=0.3)

    def test_that_are_late(self):
        self.carries(delay=INTERVAL_S / 2, jitter=INTERVAL_S / 2)

    def test_that_come_twice_and_mixed_up(self):
        self.carries(doubles=0.3, overtaken=0.3)

    def test_that_suffer_all_of_it(self):
        self.carries(
            loss=0.2, doubles=0.2, overtaken=0.2, delay=INTERVAL_S / 4, jitter=INTERVAL_S / 2)
