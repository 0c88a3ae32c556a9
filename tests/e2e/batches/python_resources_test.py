"""Python batches in long-lived programs: their memory, their descriptors, and gevent."""

import os
import subprocess
import sys
import textwrap

from support import PYTHON_LIBRARY, ROOT
from support.cluster import ClusterTest
from support.machine import needs

PROLOGUE = """
import os, sys, weft
node, directory = weft.connect(sys.argv[1]), sys.argv[2]

def check_level(function, count):
    def usage():
        with open("/proc/self/statm") as file:
            pages = int(file.read().split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE"), len(os.listdir("/proc/self/fd"))

    for _ in range(count // 4):
        function()
    before = usage()
    for _ in range(count):
        function()
    after = usage()
    # AddressSanitizer keeps freed memory.
    assert "libasan" in os.environ.get("LD_PRELOAD", "") or after[0] < before[0] + (8 << 20), after
    assert after[1] <= before[1] + 4, (before, after)  # The sink's threads may be using a few.
"""


class Resources(ClusterTest):
    def run_program(self, code, setup="", library=PYTHON_LIBRARY):
        (node,) = self.start_nodes(1)
        program = self.start_process(
            [sys.executable, "-c", setup + PROLOGUE + textwrap.dedent(code), node.socket,
             self.path("batches")], {"PYTHONPATH": library}, stderr=subprocess.PIPE, text=True)
        self.assertEqual((program.communicate(timeout=300)[1], program.returncode), ("", 0))

    def test_million_records_leave_nothing_behind(self):
        self.run_program("""
            def process():
                source.send_many([b"x" * 50] * 25000)
                source.flush()
                count = 0
                while count < 25000:
                    count += len(list(next(batches)))

            with node.batches("s", directory, 0, sources=0) as batches, node.source("s") as source:
                check_level(process, 40)""")

    def test_reopening_leaves_nothing_behind(self):
        self.run_program("""
            def reopen():
                for _ in node.batches("s", directory, lambda: 0, sources=0):
                    break
                node.batches("s", directory, lambda: 0, sources=0).close()

            def reread():
                assert (batch.header, list(batch)) == (b"", [b"one"])

            with node.batches("s", directory, 0, sources=0) as batches:
                with node.source("s") as source:
                    source.send("one")
                batch = next(batches)
                check_level(reread, 2000)
            check_level(reopen, 1000)""")

    @needs("python_servers")
    def test_greenlets_run_while_the_loop_waits(self):
        self.run_program("""
            def send():
                with node.source("s") as source:
                    source.send("one")

            sender = gevent.spawn_later(0.1, send)
            assert [list(batch) for batch in node.batches("s", directory, 0)] == [[b"one"]]
            sender.get()""", "import gevent.monkey; gevent.monkey.patch_all()",
            f"{PYTHON_LIBRARY}:{os.path.join(ROOT, 'build', 'python-servers')}")
