"""Nothing leaks: a fault that comes again and again leaves no descriptor and no
memory behind.

One node is watched while its peers, its connections and its programs come to
harm. After some rounds it has all that such a round needs; as many more must
leave its descriptors as they were, and its memory nearly.

WEFT_LEAK_ROUNDS sets the number of rounds. In a build with sanitizers, the node itself reports
leaked memory when it exits.
"""

import os
import time

from support.checkpoints import FAST
from support.cluster import DEFAULT_PHI, ClusterTest, agree, check_growth, wait_until
from support.flow import Flow
from support.healing import Healing
from support.ports import free_port
from support.programs import DONE, joined, words
from support.proxy import TcpProxy

ROUNDS = int(os.environ.pop("WEFT_LEAK_ROUNDS", "4"))
GROWTH_KIB = 512  # in all of them: two windows


class Leaks(ClusterTest, Healing):
    SETTINGS = {**FAST, "gossip.dead_grace": "2s", "shuffle.window": "256KiB"}

    def start_watched(self, count):
        nodes = self.cluster.start(count, **self.SETTINGS)
        self.watched = nodes[0]
        return nodes

    def again_and_again(self, one_round):
        """Rounds, and as many more, which may add nothing."""
        self.rounds(one_round, 0)
        before = self.settled()
        start = time.monotonic()
        self.rounds(one_round, ROUNDS)
        after = self.settled()
        wait_until("descriptors are given back",
                   lambda: self.watched.descriptors() <= before[0], 60)
        grown = after[1] - before[1]
        print(f"    {ROUNDS} rounds, {time.monotonic() - start:.1f} s: {before[0]} descriptors; "
              f"{before[1]} KiB, and {grown} KiB more", flush=True)
        check_growth(grown, GROWTH_KIB)
        self.assertEqual(self.watched.stop(), DONE)

    def rounds(self, one_round, first):
        for i in range(first, first + ROUNDS):
            one_round(i)

    def settled(self):
        """Descriptors and memory, when all are connected, as a checkpoint needs them,
        and a second has passed without a change of the former."""
        self.all_take_part([n for n in self.cluster.nodes if n.process.poll() is None])
        since, latest = time.monotonic(), None
        while time.monotonic() - since < 1:
            now = self.watched.descriptors()
            if now != latest:
                since, latest = time.monotonic(), now
            time.sleep(0.1)
        return latest, self.watched.memory_kib()


class OfKilledPeers(Leaks):
    usual_seconds = 25

    def test_peers_that_are_killed_and_come_back(self):
        a, b = self.start_watched(2)

        def killed(i):
            sink = self.recv(self.cluster.nodes[-1], stage=f"s{i}")
            self.sinks_on(a, self.cluster.nodes[-1:], stage=f"s{i}")
            flow = Flow(self, a, f"s{i}")
            wait_until("lines come", sink.out, quiet=True)
            self.cluster.nodes[-1].kill()
            flow.wait()
            again = self.cluster.node(2, **self.SETTINGS).start()
            agree([a, again], [1, 2])
        self.assertEqual(b.number, 2)
        self.again_and_again(killed)


class OfConnections(Leaks):
    def test_connections_that_are_reset(self):
        port = free_port()
        proxy = TcpProxy(port)
        self.addCleanup(proxy.close)
        (a,) = self.start_watched(1)
        b = self.cluster.node(2, **{**self.SETTINGS, "shuffle.bind": f"127.0.0.1:{port}",
                                    "shuffle.advertise": proxy.addr}).start()
        agree([a, b], [1, 2])

        def reset(i):
            sink = self.recv(b, stage=f"s{i}")
            self.sinks_on(a, [b], stage=f"s{i}")
            flow = Flow(self, a, f"s{i}", rate=100000)
            wait_until("lines come", sink.out, quiet=True)
            for _ in range(3):
                wait_until("a connection is reset", proxy.break_all, quiet=True)
                time.sleep(0.05)
            self.assertEqual(flow.finish(), DONE, flow.said())
            self.assertEqual(sink.wait(), DONE, sink.said())
        self.again_and_again(reset)


class OfPrograms(Leaks):
    def test_programs_that_die(self):
        a, b = self.start_watched(2)

        def die(i):
            sinks = [self.recv(n, stage=f"s{i}") for n in (a, b)]
            self.sinks_on(a, [a, b], stage=f"s{i}")
            flow = Flow(self, a, f"s{i}", "--sinks", "2", rate=100000)
            wait_until("lines come", lambda: all(s.out() for s in sinks), quiet=True)
            victim = (flow, *sinks)[i % 3]
            victim.process.kill()
            for program in (flow, *sinks):
                program.wait()
        self.again_and_again(die)


class OfSleepers(Leaks):
    phi = DEFAULT_PHI

    def test_a_peer_that_sleeps_until_it_is_missed(self):
        a, b = self.start_watched(2)

        def sleeps(i):
            b.freeze()
            agree([a], [1])
            b.thaw()
            agree([a, b], [1, 2])
            sink = self.recv(b, stage=f"s{i}")
            self.sinks_on(a, [b], stage=f"s{i}")
            sent = self.send(a, joined(words(1000)), stage=f"s{i}")
            self.assertEqual((sent.returncode, sink.wait()), (DONE, DONE))
            self.barrier(a)
        self.again_and_again(sleeps)
