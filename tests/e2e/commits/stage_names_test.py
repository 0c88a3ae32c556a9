"""Stage names that resemble the hidden files and the numbers in a sink's directory."""

import os
import subprocess

import weft
from support.c_programs import CLIENT
from support.cluster import ClusterTest
from support.process import Process

STAGES = (".orders", ".", "..", ".weft", ".lock", "-1-2.3", "a.since", "." * 64)


class Names(ClusterTest):
    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1)
        self.client = weft.connect(self.node.socket)

    def send(self, stage):
        with self.client.source(stage, timeout=30) as source:
            source.timeout = 30
            source.send(b"one")

    def test_python_receives_and_removes_the_batch(self):
        for stage in STAGES:
            directory = self.path(f"d{stage}")
            with self.subTest(stage), self.client.batches(stage, directory, 0, 1, 30) as batches:
                self.send(stage)
                self.assertEqual([list(batch) for batch in batches], [[b"one"]])
                self.assertEqual(sorted(name.split(".")[-1] for name in os.listdir(directory)),
                                 ["latest", "lock", "removed"])

    def test_c_receives_the_batch(self):
        for stage in STAGES:
            directory = self.path(f"d{stage}")
            command = [CLIENT, "partition", self.node.socket, stage, directory, "0", "1"]
            with self.subTest(stage), Process(command, stdout=subprocess.PIPE) as program:
                self.addCleanup(program.end)
                self.send(stage)
                self.assertEqual(program.communicate(timeout=30)[0][:8], b"one 0/1 ")

    def test_recv_commits_the_file(self):
        for stage in STAGES:
            directory = self.path(f"d{stage}")
            with self.subTest(stage):
                recv = self.spawn(self.node, "recv", "--commit-to", directory, "--", stage)
                self.send(stage)
                self.assertEqual(recv.wait(30), 0)
                name, = os.listdir(directory)
                with open(os.path.join(directory, name), "rb") as file:
                    self.assertEqual(file.read(), b"one\n")
