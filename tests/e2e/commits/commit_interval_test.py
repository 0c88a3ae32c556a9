"""The commit interval of `recv --commit-to`, pipes and batches."""

import fcntl
import os
import subprocess
import sys
import time

from support import PYTHON_LIBRARY
from support.c_programs import CLIENT
from support.cluster import wait_until
from support.pipes import OneNode
from support.process import Process
from support.programs import DONE, Program

RECORDS = 30
PAUSE_S = 0.08  # The records of one test take longer than two default intervals.

# Prints a line for each batch, like the C client. It waits for a line of input before it begins.
PROGRAM = """if True:
    import sys, weft
    path, stage, directory, interval = sys.argv[1:]
    batches = weft.connect(path).batches(stage, directory, 0, commit_interval=float(interval))
    sys.stdin.readline()
    for batch in batches:
        print("batch", len(list(batch)), flush=True)
"""


class Intervals(OneNode):
    def start(self, command, **environment):
        program = Process(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env={**os.environ, "PYTHONPATH": PYTHON_LIBRARY,
                 **environment})
        self.addCleanup(program.__exit__, None, None, None)
        self.addCleanup(program.end)
        return program

    def python(self, stage, interval):
        return self.start([sys.executable, "-c", PROGRAM, self.nodes[0].socket, stage,
                           self.path(stage), str(interval)])

    def trickle(self, *stages):
        """Sends RECORDS records to each stage, one at a time."""
        node = self.nodes[0]
        sources = [Program(self, node, "send", stage, stdin=subprocess.PIPE) for stage in stages]
        for source in sources:
            source.write([b"0"])
        wait_until("the sinks have a record", lambda: set(stages) <= {
            row["name"] for row in node.info()["stages"] if row["records_out"] > 0})
        for number in range(1, RECORDS):
            time.sleep(PAUSE_S)
            for source in sources:
                source.write([b"%d" % number])
        for source in sources:
            source.stdin.close()
        self.end_well(*sources)

    def files(self, name):
        return [entry for entry in os.listdir(self.path(name)) if not entry.startswith(".")]

    def batches(self, program):
        output, _ = program.communicate(b"\n", timeout=60)
        self.assertEqual(program.returncode, 0)
        return output.splitlines()

    def test_long_intervals_hold_next_to_a_stage_that_commits_often(self):
        node, hour = self.nodes[0], ("--commit-interval", "1h")
        runs = self.path("runs")
        commands = [
            Program(self, node, "recv", "fast", "--commit-to", self.path("fast"),
                    "--commit-interval", "1ms"),
            Program(self, node, "recv", "slow", "--commit-to", self.path("slow"), *hour),
            Program(self, node, "recv", "part", "--commit-to", self.path("part"), *hour,
                    "--partition", "0/1"),
            Program(self, node, "pipe", "piped", "out", "--dir", self.path("pipe"), *hour,
                    "--", "sh", "-c", f"cat; echo >> {runs}"),
            Program(self, node, "recv", "out", "--commit-to", self.path("out"))]
        python = self.python("python", 3600)
        c = self.start([CLIENT, "batches", node.socket, "c", "1", self.path("c"),
                        self.path("c.results")], INTERVAL_MS="3600000")
        self.trickle("fast", "slow", "part", "piped", "python", "c")
        self.end_well(*commands)
        counts = {"slow": len(self.files("slow")), "part": len(self.files("part")),
                  "piped": os.path.getsize(runs), "python": len(self.batches(python)),
                  "c": len(self.batches(c))}
        # The first record may be committed before the leader has learned of the interval.
        self.assertLessEqual(set(counts.values()), {1, 2}, counts)
        self.assertGreater(len(self.files("fast")), 2)

    def test_batches_do_not_pile_up_for_a_busy_program(self):
        python = self.python("python", 0)
        began = time.monotonic()
        self.trickle("python")
        seconds = time.monotonic() - began
        sizes = [int(line.split()[1]) for line in self.batches(python)]
        self.assertEqual(sum(sizes), RECORDS)
        self.assertLessEqual(len(sizes), 5 + seconds)

    def test_sinks_outlast_a_locked_file_of_an_earlier_run(self):
        node, stages, planted = self.nodes[0], ("recv", "python", "c"), []
        for stage, folder in zip(stages, ("recv/.weft", "python", "c")):
            os.makedirs(self.path(folder))
            planted.append(open(self.path(f"{folder}/.{stage}-000000000001-1.7"), "wb"))
            self.addCleanup(planted[-1].close)
            fcntl.flock(planted[-1], fcntl.LOCK_EX)
        first = Program(self, node, "recv", "first", "--commit-to", self.path("first"))
        source = Program(self, node, "send", "first", stdin=subprocess.PIPE)
        source.write([b"0"])
        source.stdin.close()
        self.assertEqual(first.wait(), DONE, first.said())  # Epoch 1 now exists.
        recv = Program(self, node, "recv", "recv", "--commit-to", self.path("recv"),
                       "--commit-interval", "1ms")
        python = self.python("python", 0)
        c = self.start([CLIENT, "batches", node.socket, "c", "1", self.path("c"),
                        self.path("c.results")])
        sources = [Program(self, node, "send", stage, stdin=subprocess.PIPE) for stage in stages]
        for number in range(3000):
            time.sleep(0.001)
            for source in sources:
                source.write([b"%d" % number])
        for stage, file in zip(stages, planted):
            self.assertEqual(self.files(stage), [])
            self.assertLess(len(os.listdir(os.path.dirname(file.name))), 64, stage)
            file.close()
        for source in sources:
            source.stdin.close()
        self.end_well(*sources, recv)
        self.assertEqual(sum(int(line.split()[1]) for line in self.batches(python)), 3000)
        self.assertTrue(self.batches(c))

    def test_invalid_intervals_are_refused(self):
        for flags, message in (
                (["--commit-interval", "1s"], "only be used together with --commit-to"),
                (["--commit-to", self.path("out"), "--commit-interval", "61m"], "1ms and 1h")):
            command = Program(self, self.nodes[0], "recv", "orders", *flags)
            self.assertEqual(command.wait(), 2)
            self.assertIn(message, command.said())
