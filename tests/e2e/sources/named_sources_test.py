"""Sources with names: after any failure, the same program continues."""

import os
import sys

import weft
from support import ROOT
from support.c_programs import compile_sources
from support.cluster import agree, seeded, wait_until
from support.faults import FaultDeck
from support.files import Files, count_lines, final_names, lines_in, unfinished_names
from support.growing import GrowingInput
from support.pages import saved_file
from support.programs import DONE, Program, check_lines, joined

PAGE = "docs/sources-and-sinks/sources.md"


class NamedSources(Files):
    """`weft send --name`."""

    def import_at(self, number, path, *args):
        return Program(self, self.nodes[number - 1], "send", self.stage(), path,
                       "--name", "import", *args)

    def committed(self):
        return sorted(line for directory in self.dirs if os.path.isdir(directory)
                      for line in lines_in(directory))

    def test_each_line_is_in_one_file_whatever_is_killed(self):
        """The source is started again on any node. Its last run reads the lines from a file."""
        chance = seeded()
        sinks = [self.sink(n) for n in (2, 3)]
        self.placed(2, 3)
        log = GrowingInput(lambda number: b"line %09d" % number, rate=20000)
        deck = FaultDeck(chance, ["source", "source", "node"])
        for kind in deck:
            node = self.nodes[0] if kind == "node" else chance.choice(self.nodes)
            source = log.feed(self.source(node, "--name", "import"))
            deck.aim(done=lambda: count_lines(*self.dirs),
                     is_pending=lambda: any(map(unfinished_names, self.dirs[1:])))
            if kind == "source":
                source.kill()
            else:
                self.assertIsNone(source.process.poll(), source.said())
                node.restart()
                source.end()
                agree(self.nodes, (1, 2, 3))
        lines = log.close()
        self.end_well(self.import_at(2, self.input(lines)))
        self.end_well(*sinks)
        check_lines(self.committed(), lines)

    def test_an_input_that_is_committed_needs_no_sink(self):
        path = self.input([b"a", b"b", b"c"])
        sink = self.sink(1)
        self.placed(1)
        self.assertEqual(self.import_at(2, path).wait(), DONE)
        self.assertEqual(sink.wait(), DONE, sink.said())
        self.assertEqual(self.import_at(3, path).wait(), DONE)
        shorter = self.import_at(1, self.input([b"a"]))
        self.fails_with(shorter, "shorter than the 6 committed bytes")
        self.assertEqual(self.committed(), [b"a", b"b", b"c"])

    def test_a_source_killed_before_its_end_ends_later(self):
        sink = self.sink(1)
        first = self.source(self.nodes[1], "--name", "import")
        first.write([b"a"])
        wait_until("it is committed", lambda: self.committed() == [b"a"])
        first.process.kill()
        second = self.import_at(3, self.input([b"a"]))
        self.end_well(second, sink)
        self.assertEqual(self.committed(), [b"a"])

    def test_a_second_command_waits_for_the_first(self):
        path = self.input([b"a"])
        first = self.source(self.nodes[0], "--name", "import")
        self.sink(2, None, "--follow")
        first.write([b"a"])
        wait_until("it is committed", lambda: self.committed() == [b"a"])
        second = self.import_at(3, path)
        wait_until("it says so", lambda: "the source on node 1" in second.said())
        self.end_input(first, second)
        self.assertEqual(self.committed(), [b"a"])

    def test_a_header_is_no_record(self):
        path = self.input([b"id,name", b"1,a", b"2,b"])
        for _ in range(2):
            sink = self.sink(1, None, "--follow")
            self.placed(1)
            source = self.import_at(2, path, "--csv", "--key-field", "id")
            self.assertEqual(source.wait(), DONE, source.said())
            sink.kill()
        # A commit may fall between the two records, and each file has its own header.
        files = sum(len(final_names(d)) for d in self.dirs if os.path.isdir(d))
        self.assertEqual(self.committed(), [b"1,a", b"2,b"] + [b"id,name"] * files)


class NamedProgram(Files):
    """The manual's example in Python."""

    def setUp(self):
        super().setUp()
        self.command = [sys.executable, "-c", saved_file(PAGE, "send.py")]

    def start_program(self, number):
        """It reads `orders.txt`, by name or as its standard input."""
        environment = {"WEFT_NODE_SOCKET": self.nodes[number - 1].socket}
        with open(self.path("orders.txt"), "rb+", buffering=0) as orders:
            return self.start_process(self.command, cwd=self.cluster.dir, env=environment,
                                      stdin=orders)

    def test_each_record_is_in_one_batch(self):
        """The program is killed in the middle of its input, and goes on at another node."""
        orders = [b"order %d" % n for n in range(2000)]
        batches = weft.connect(self.nodes[0].socket).batches(
            "orders", self.path("batches"), after=0, timeout=30)
        self.addCleanup(batches.close)
        os.mkfifo(self.path("orders.txt"))
        program = self.start_program(2)
        with open(self.path("orders.txt"), "wb") as first:
            first.write(joined(orders[:1000]))
            first.flush()
            found = []
            while len(found) < 1000:
                found += next(batches)
            program.kill()
        os.remove(self.path("orders.txt"))
        self.path("orders.txt", joined(orders))
        program = self.start_program(3)
        for batch in batches:
            found += batch
        self.assertEqual(program.wait(60), 0)
        self.assertEqual(found, orders)
        self.assertEqual(self.start_program(2).wait(60), 0, "it needs no sink")


class NamedProgramInC(NamedProgram):
    """The same of the C library."""

    def setUp(self):
        super().setUp()
        example = os.path.join(ROOT, "docs/examples/resume_by_count.c")
        self.command = [compile_sources(self.path("resume"), example)]
