"""Paused nodes: stopped and continued, like a paused container or a migrated virtual
machine.

After a short pause the node continues, and nothing is lost. A node that was declared dead
detects this before it does anything else: its streams fail with exact counts on both ends,
and it rejoins with a higher generation.
"""

import os
import signal
import struct
import time

from support import BUILD
from support.cluster import DEFAULT_PHI, INTERVAL_MS, ClusterTest, agree, wait_until
from support.healing import Streaming
from support.programs import DONE, FAST, NO, Stories, joined

SUSPEND = os.path.join(BUILD, "tests/libsuspended.so")
BACK = "back"  # the stage that flows from the sleeper


class Flowing(Streaming):
    """A stream of 20,000 lines a second."""

    def __init__(self, story, node, on, stage):
        super().__init__(story, node, on, stage, rate=20000)

    def has_more(self, before):
        """A few lines could have been in a buffer since before the pause."""
        return all(size > before[n] + 60000 for n, size in self.received().items())

    def check_failed(self):
        """All ends fail by themselves, with true counts. Returns the source's row for each sink."""
        for program in (self.flow, *self.sinks.values()):
            self.story.assertEqual(program.wait(), NO, program.said())
        for sink in self.sinks.values():
            if not self.story.lost(sink.said()):
                self.story.assertIn("node 2 was declared dead: its sink received", sink.said())
        self.check_told()
        return {int(row["node"]): row for row in self.flow.report()["sinks"]}


class Asleep(ClusterTest, Stories):
    phi = DEFAULT_PHI
    usual_seconds = 45

    def flowing(self, **settings):
        """Three nodes; records flow to node 2 and from it."""
        nodes = self.cluster.start(3, **{**FAST, **settings})
        a, b, c = nodes
        there = Flowing(self, a, [b, c], self.stage())
        back = Flowing(self, b, [a, c], BACK)
        return nodes, there, back

    def generation(self, node, of):
        return int(node.members()[str(of)]["generation"])

    def sleep(self, nodes, seconds):
        for node in nodes:
            node.freeze()
        time.sleep(seconds)

    def wake(self, nodes):
        for node in nodes:
            node.signal(signal.SIGCONT)

    def check_healthy(self, nodes):
        for node in nodes:
            wait_until(
                f"node {node.number} is healthy",
                lambda n=node: n.run("health").returncode == DONE,
            )

    def check_carries(self, a, b):
        """Records cross from the one node to the other, and back."""
        for i, (source, on) in enumerate(((a, b), (b, a))):
            stage = f"again-{i}"
            sink = self.recv(on, stage=stage)
            self.sinks_on(source, [on], stage=stage)
            self.send_well(source, joined([b"still", b"here"]), stage=stage)
            self.assertEqual(sink.wait(), DONE, sink.said())
            self.assertEqual(sink.lines(), [b"still", b"here"])

    def test_a_node_declared_dead_fails_its_streams_and_rejoins(self):
        (a, b, c), there, back = self.flowing()
        b.run("kv", "set", "colour", "madder")
        wait_until("a has its key", lambda: a.get("colour", 2) == "madder")
        before = self.generation(a, 2)
        b.freeze()
        wait_until("it is missed", lambda: a.live() == c.live() == [1, 3])
        time.sleep(1)
        b.signal(signal.SIGCONT)
        start = time.monotonic()
        rows = there.check_failed()
        self.assertIn("node 2", there.flow.said())
        missing, sent = self.counts(there.flow.said())
        self.assertEqual((sent, sent - missing), (rows[2]["records"], rows[2]["confirmed"]))
        back.check_failed()
        print(f"    all ends know: {time.monotonic() - start:.2f} s", flush=True)
        agree([a, b, c], [1, 2, 3])
        self.assertIsNone(b.process.poll(), "it is the same process")
        for node in (a, b, c):
            self.assertGreater(self.generation(node, 2), before)
        self.assertEqual(len(a.json("members")), 3)
        self.assertIn("rejoining the cluster", b.log())
        self.check_healthy([a, b, c])
        wait_until("its keys went along", lambda: a.get("colour", 2) == "madder")
        self.check_carries(a, b)

    def test_its_generation_outlives_its_end(self):
        """With a data_dir the generation it joined under is on disk."""
        a, c = self.cluster.start(2, **FAST)
        b = self.cluster.node(3, **FAST)
        b.settings["node.data_dir"] = f"{b.dir}/data"
        b.start()
        agree([a, b, c], [1, 2, 3])
        before = self.generation(a, 3)
        self.sleep([b], 0)
        wait_until("it is missed", lambda: a.live() == c.live() == [1, 2])
        self.wake([b])
        wait_until("it rejoins", lambda: self.generation(a, 3) > before)
        agree([a, b, c], [1, 2, 3])
        self.assertEqual(self.generation(b, 3), self.generation(a, 3))
        with open(f"{b.dir}/data/identity", encoding="ascii") as f:
            self.assertEqual(
                f.read(), f"3 {self.generation(a, 3)} {before}\n")
        self.assertEqual(b.stop(), DONE)

    def test_a_machine_that_was_suspended(self):
        """Its clock stands still meanwhile, so nothing comes late."""
        a, c = self.cluster.start(2, **FAST)
        b = self.cluster.node(3, **FAST)
        clock = f"{b.dir}/suspended"
        with open(clock, "wb") as file:
            file.write(struct.pack("=q", 0))
        asan = os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"
        b.launcher = ["env", f"LD_PRELOAD={SUSPEND}", f"SUSPENDED={clock}", f"ASAN_OPTIONS={asan}"]
        b.start()
        agree([a, b, c], [1, 2, 3])
        before = self.generation(a, 3)
        start = time.monotonic()
        self.sleep([b], 0)
        wait_until("it is missed", lambda: a.live() == c.live() == [1, 2])
        with open(clock, "r+b") as file:
            file.write(struct.pack("=q", round((time.monotonic() - start) * 1000)))
        self.wake([b])
        wait_until("it rejoins", lambda: self.generation(a, 3) > before)
        agree([a, b, c], [1, 2, 3])

    def test_it_sleeps_again_and_again(self):
        a, b, c = self.cluster.start(3, **FAST)
        latest = self.generation(a, 2)
        for _ in range(4):
            self.sleep([b], 0)
            wait_until("it is missed", lambda: a.live() == c.live() == [1, 3])
            self.wake([b])
            wait_until("it rejoins", lambda: self.generation(a, 2) > latest)
            latest = self.generation(a, 2)
            agree([a, b, c], [1, 2, 3])
            self.check_healthy([b])
        self.check_carries(a, b)

    def costs_nothing(self, seconds, interval):
        (a, b, c), there, back = self.flowing(**{"gossip.interval": interval})
        before = self.generation(a, 2)
        self.sleep([b], seconds)
        self.assertEqual(a.live(), [1, 2, 3])
        self.wake([b])
        there.goes_on()
        back.goes_on()
        there.check_whole()
        back.check_whole()
        self.assertEqual([self.generation(n, 2) for n in (a, c)], [before, before])
        self.check_healthy([a, b, c])

    def test_a_short_sleep_costs_nothing(self):
        """Two intervals of eight; the others wait for it."""
        self.costs_nothing(1, "500ms")

    def test_a_paused_node_asks_and_continues(self):
        """Long enough to ask the others, which have not declared it dead."""
        self.costs_nothing(6.3, "1s")

    def test_after_a_pause_of_all_nodes_none_is_dead(self):
        (a, b, c), there, back = self.flowing()
        before = [self.generation(a, n) for n in (1, 2, 3)]
        self.sleep([a, b, c], 30 * INTERVAL_MS / 1000)
        self.wake([a, b, c])
        there.goes_on()
        back.goes_on()
        there.check_whole()
        back.check_whole()
        agree([a, b, c], [1, 2, 3])
        self.assertEqual([self.generation(c, n) for n in (1, 2, 3)], before)
        self.check_healthy([a, b, c])

    def test_two_paused_nodes_do_not_confirm_each_other(self):
        """Neither has missed the other; the third has missed both."""
        a, b, c = self.cluster.start(3, **FAST)
        before = [self.generation(a, n) for n in (2, 3)]
        self.sleep([b, c], 0)
        wait_until("they are missed", lambda: a.live() == [1])
        time.sleep(1)
        self.wake([b, c])
        agree([a, b, c], [1, 2, 3])
        wait_until(
            "both join anew",
            lambda: all(self.generation(a, n) > g for n, g in zip((2, 3), before)),
        )
        agree([a, b, c], [1, 2, 3])
        self.check_healthy([a, b, c])
        self.check_carries(b, c)
