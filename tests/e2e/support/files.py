"""Clusters with `weft recv --commit-to`, and the files in their output directories."""

import contextlib
import os
import pathlib
import signal
import time

from support.cluster import ClusterTest, agree, seeded, wait_until
from support.faults import FaultDeck
from support.flow import Flow
from support.process import freeze
from support.programs import DONE, Stories, joined
from support.programs import FAST as QUICK

FAST = {**QUICK, "checkpoint.align_timeout": "3s"}


def final_names(directory):
    return sorted(name for name in os.listdir(directory) if not name.startswith("."))


def hidden_names(directory):
    """Paths, relative to the directory, of unfinished files and run markers. Batches and pipes
    keep them in the directory itself, as `recv` did up to release 0.3. It keeps them in .weft."""
    names = [name for name in os.listdir(directory) if name.startswith(".") and name != ".weft"]
    with contextlib.suppress(FileNotFoundError):
        names += [f".weft/{name}" for name in os.listdir(os.path.join(directory, ".weft"))]
    return sorted(name for name in names
                  if not name.endswith((".latest", ".removed", ".taken", ".lock")))


def unfinished_names(directory):
    return [name for name in hidden_names(directory) if not name.endswith(".since")]


def marked_names(directory):
    """Unfinished files whose epoch has a number."""
    return [name for name in unfinished_names(directory) if "-000000000000-" not in name]


def lines_in(directory):
    """The lines of all files with final names, in the order of the names."""
    lines = []
    for name in final_names(directory):
        with open(os.path.join(directory, name), "rb") as f:
            text = f.read()
        if not text.endswith(b"\n"):
            raise AssertionError(f"{name} is empty or ends within a line")
        lines += text.split(b"\n")[:-1]
    return lines


def count_lines(*directories):
    """Counts the committed lines in directories that may not exist yet."""
    return sum(pathlib.Path(directory, name).read_bytes().count(b"\n")
               for directory in filter(os.path.isdir, directories)
               for name in final_names(directory))


class Files(ClusterTest, Stories):
    """A cluster of three nodes with a `data_dir`, and a directory for each `recv`."""

    settings = FAST

    def setUp(self):
        super().setUp()
        self.nodes = self.start_nodes(3, **self.settings)
        self.dirs = [self.path(f"files{n}") for n in (1, 2, 3)]

    def sink(self, number, directory=None, *args):
        return self.recv(self.nodes[number - 1], "--commit-to",
                         directory or self.dirs[number - 1], *args)

    def placed(self, *numbers):
        """All nodes know the sinks of these nodes."""
        on = [self.nodes[number - 1] for number in numbers]
        for node in self.nodes:
            self.sinks_on(node, on, key="weft:commits")

    def input(self, lines):
        return self.path("input", joined(lines))

    def flow(self, number, **kwargs):
        return Flow(self, self.nodes[number - 1], self.stage(), **kwargs)

    def commits(self, directory, more_than=0):
        """A further epoch has committed there."""
        wait_until("an epoch commits", lambda: os.path.isdir(directory)
                   and len(final_names(directory)) > more_than)
        return len(final_names(directory))

    def commits_more(self, directory, count=1):
        """Waits until the directory has `count` more committed files than it has now."""
        before = len(final_names(directory)) if os.path.isdir(directory) else 0
        self.commits(directory, before + count - 1)

    def check(self, flow, dirs):
        """Each line of the flow is in one file, and no unfinished file is left."""
        numbers = []
        for directory in dirs:
            kept = flow.numbers(lines_in(directory))
            numbers += kept
            self.assertEqual(unfinished_names(directory), [])
        self.assertEqual(len(numbers), len(set(numbers)), "lines are in two files")
        records = flow.report()["records"]
        self.assertGreater(records, 0)
        self.assertEqual(sorted(numbers), list(range(records)))

    def ends(self, flow, sinks):
        self.assertEqual(flow.finish(), DONE, flow.said())
        self.end_well(*sinks)

    def random_ends(self, places, dirs):
        """Each of `places` is the node of a sink, with its directory in `dirs`."""
        chance = seeded()
        sinks = [self.sink(*sink) for sink in zip(places, dirs)]
        self.placed(*sorted(set(places)))
        flow = self.flow(3)
        deck = FaultDeck(chance, ["sink", "pause", "node"])
        for kind in deck:
            at = chance.randrange(len(sinks))
            deck.aim(done=lambda: count_lines(dirs[at]),
                     is_pending=lambda: unfinished_names(dirs[at]))
            if kind == "pause":
                freeze(sinks[at].process)
                time.sleep(chance.random() * 5)
                sinks[at].process.send_signal(signal.SIGCONT)
            elif kind == "sink":
                sinks[at].kill()
                sinks[at] = self.sink(places[at], dirs[at])
            else:
                self.nodes[places[at] - 1].restart()
                for i in [i for i, place in enumerate(places) if place == places[at]]:
                    sinks[i].end()
                    sinks[i] = self.sink(places[i], dirs[i])
        agree(self.nodes, (1, 2, 3))
        for directory in dirs:
            self.commits_more(directory)
        self.ends(flow, sinks)
        self.check(flow, sorted(set(dirs)))
