"""What must be right when a fault is over, and what streams may say of it.

A story begins streams, hurts the cluster, lets it heal, and asks: members, keys,
streams, checkpoints. It prints the time of each wait, and the total since the end of the fault.
"""

import re
import time

from support.checkpoints import Barriers
from support.cluster import INTERVAL_MS, LIMIT_S, agree, wait_until
from support.flow import Flow, check_owners, check_whole
from support.programs import DONE, NO, number

INTERVAL_S = INTERVAL_MS / 1000

OF_ITSELF = re.compile(r"node \d+ [^:]*: its sink received ([\d,]+) records of \S+ and "
                       r"confirmed ([\d,]+)")


class Streaming:
    """A source at one node and its sinks at others, from before the fault."""

    def __init__(self, story, source_on, sinks_on, stage, rate=3000):
        self.story, self.source_on, self.stage = story, source_on, stage
        self.sinks = {n.number: story.recv(n, "--marks", stage=stage) for n in sinks_on}
        story.sinks_on(source_on, sinks_on, stage=stage)
        self.flow = Flow(story, source_on, stage, "--sinks", str(len(sinks_on)), rate=rate)
        self.goes_on()

    def goes_on(self):
        """All sinks get lines."""
        before = self.received()
        wait_until(f"lines of node {self.source_on.number} come", lambda: self.has_more(before))

    def writes_on(self):
        """The source is given lines that it had not when this was called; it may have
        been about to write some."""
        before = self.flow.written
        wait_until("more lines are written", lambda: self.flow.written > before + self.flow.step)

    def goes_on_or_tells(self, within):
        """The same, unless the source has failed, and said so. A sink whose node is left out
        of checkpoints gets no more lines: it ends if all of its records are confirmed."""
        before = self.received()

        def more_or_ended():
            received = self.received()
            return self.flow.process.poll() is not None or all(
                received[n] > before[n] or sink.process.poll() is not None
                for n, sink in self.sinks.items())

        wait_until(f"lines of node {self.source_on.number} come, or it tells",
                   more_or_ended, within)

    def received(self):
        return {n: sink.out_bytes() for n, sink in self.sinks.items()}

    def has_more(self, before):
        return all(size > before[n] for n, size in self.received().items())

    def check_whole(self):
        """Without a failure: each line arrived once, as both ends report."""
        self.flow.enough.set()
        self.story.end_well(self.flow, *self.sinks.values())
        check_whole(self.story, [self.flow], list(self.sinks.values()))

    def check_told(self, killed=()):
        """After a failure both ends account for each record. Sinks of killed nodes report
        nothing, but have the records that they acknowledged."""
        test = self.story
        self.flow.enough.set()
        test.assertEqual(self.flow.wait(), NO, self.flow.said())
        report = self.flow.report()
        rows = {int(row["node"]): row for row in report["sinks"]}
        test.assertLessEqual(sum(r["records"] for r in rows.values()), report["records"])
        test.assertEqual(sum(r["confirmed"] for r in rows.values()), report["confirmed"])
        for on, sink in self.sinks.items():
            code = sink.wait()
            kept = self.flow.numbers(sink.lines())
            test.assertTrue(all(a < b for a, b in zip(kept, kept[1:])), "order")
            test.assertLessEqual(rows[on]["confirmed"], len(kept), f"node {on}")
            test.assertLessEqual(len(kept), rows[on]["records"], f"node {on}")
            if on not in killed:
                self.check_said(sink, code, len(kept), rows[on]["records"])
        print(f"    of {report['records']} records {report['confirmed']} are confirmed, "
              "and both ends know it", flush=True)

    def check_said(self, sink, code, kept, sent):
        """A sink that had not all says how much it had."""
        if code == DONE:
            self.story.assertEqual(kept, sent, sink.said())
            return
        self.story.assertEqual(code, NO, sink.said())
        of_itself = OF_ITSELF.search(sink.said())
        if of_itself:
            said = number(of_itself[1])
        else:
            ((node, said),) = self.story.lost(sink.said())
            self.story.assertEqual(node, self.source_on.number)
        self.story.assertEqual(said, kept, sink.said())

    def check(self, killed=()):
        """Complete unless one end reports a loss."""
        self.flow.enough.set()
        if self.flow.wait() == DONE:
            self.check_whole()
        else:
            self.check_told(killed)


class Healing(Barriers):
    """Stories that end with everything right."""

    def streaming(self, source_on, sinks_on, name="hurt", **how):
        return Streaming(self, source_on, sinks_on, f"{name}-{self.stage()}"[:64], **how)

    def all_is_right(self, nodes, within=LIMIT_S):
        """From now on, as the fault is over."""
        start = time.monotonic()
        ids = [n.number for n in nodes]
        agree(nodes, ids, within)
        self.lives_are_settled(nodes, within)
        self.keys_arrive(nodes)
        answer = self.all_take_part(nodes)
        self.streams_cross(nodes)
        took = time.monotonic() - start
        print(f"    all is right, epoch {answer['epoch']} included: {took:.2f} s", flush=True)

    def lives_are_settled(self, nodes, within):
        """All know each other's newest life; for one that was buried may seem alive
        before it has heard of it."""
        def settled():
            lives = {str(n.number): n.info()["generation"] for n in nodes}
            return all({i: m["generation"] for i, m in n.members().items() if i in lives} == lives
                       for n in nodes)
        wait_until("each knows the lives of all", settled, within)

    def keys_arrive(self, nodes, within=LIMIT_S):
        """What each writes now, all read."""
        self.written = getattr(self, "written", 0) + 1
        for node in nodes:
            node.set(f"from-{node.number}", str(self.written))
        wait_until("each has the keys of all", lambda: all(
            reader.get(f"from-{n.number}", n.number) == str(self.written)
            for reader in nodes for n in nodes), within)

    def all_take_part(self, nodes, within=LIMIT_S):
        """A checkpoint commits on all of them; suspended nodes are probed first."""
        ids = sorted(str(n.number) for n in nodes)

        def committed():
            answer = self.commits_again(nodes[-1], "a checkpoint", quiet=True)
            return answer if sorted(answer["participants"]) == ids else None
        return wait_until(f"a checkpoint commits on {ids}", committed, within)

    def streams_cross(self, nodes, count=500):
        """From every node to every node, each line once."""
        stage = f"cross{self.written}-{self.stage()}"[:64]
        sinks = [self.recv(n, "--marks", "--sources", str(len(nodes)), stage=stage) for n in nodes]
        self.sinks_on(nodes[0], nodes, stage=stage)
        flows = [Flow(self, n, stage, "--sinks", str(len(nodes)), rate=5000) for n in nodes]
        wait_until("lines are written", lambda: all(f.written >= count for f in flows))
        for flow in flows:
            flow.enough.set()
        self.end_well(*flows, *sinks)
        check_whole(self, flows, sinks)
        check_owners(self, sinks)
