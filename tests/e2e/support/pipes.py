"""Clusters in which `weft pipe` connects two stages."""

import os
import pathlib

from support.cluster import ClusterTest, wait_until
from support.files import Files, lines_in
from support.programs import Program


class Piped(Files):
    def pipe(self, number, *program, flags=()):
        """From `STAGE` to `STAGE.out`, on that node."""
        directory = self.path(f"pipe{number}")
        return Program(self, self.nodes[number - 1], "pipe", self.stage(), self.stage() + ".out",
                       "--dir", directory, *flags, "--", *program)

    def output(self):
        return self.sink(1, None, "--follow")

    def lines(self):
        return lines_in(self.dirs[0]) if os.path.isdir(self.dirs[0]) else []

    def sink(self, number, directory=None, *args):
        return self.recv(self.nodes[number - 1], "--commit-to",
                         directory or self.dirs[number - 1], *args, stage=self.stage() + ".out")

    def status(self, number):
        return [row["status"] for row in self.nodes[number - 1].info().get("programs", ())
                if row.get("status")]


class OneNode(Piped):
    """A single node, which is quicker to start than a cluster."""

    def setUp(self):
        ClusterTest.setUp(self)
        self.nodes = [self.start_node(1, **self.settings)]
        self.dirs = [self.path("files1")]

    def feed(self, data, *flags):
        self.placed(1)
        self.send_well(self.nodes[0], data, *flags)

    def says(self, pipe, text, times=1):
        wait_until(f"the pipe says {text!r}", lambda: pipe.said().count(text) >= times)

    def arrives(self, *lines):
        wait_until("the output is committed", lambda: self.lines() == list(lines))

    def failed(self):
        """The contents of the files that were set aside."""
        paths = pathlib.Path(self.path("pipe1")).glob("failed/*")
        return [path.read_bytes() for path in sorted(paths)]
