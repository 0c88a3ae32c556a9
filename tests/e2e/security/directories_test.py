"""Other users cannot read the records in the directories of batch readers and pipes."""

import os
import pathlib

import weft
from support.cluster import LIMIT_S, wait_until
from support.pipes import OneNode


def mode_of(path):
    return os.stat(path).st_mode & 0o777


class Directories(OneNode):
    def setUp(self):
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o002))

    def test_reader_hides_its_files_and_only_a_directory_that_it_creates(self):
        node = weft.connect(self.nodes[0].socket)
        os.mkdir(self.path("prepared"))
        for name, mode in (("new", 0o700), ("prepared", 0o775)):
            directory = pathlib.Path(self.path(name))
            with self.subTest(name), node.batches(name, directory, 0, 0, LIMIT_S) as batches:
                with node.source(name, timeout=LIMIT_S) as source:
                    source.send(b"secret")
                next(batches)
                self.assertEqual(mode_of(directory), mode)
                self.assertEqual({mode_of(path) for path in directory.iterdir()}, {0o660})

    def test_pipe_hides_its_records_and_output_files_follow_the_umask(self):
        directory = pathlib.Path(self.path("pipe1"))
        self.output()
        self.pipe(1, "grep", "good", flags=("--follow", "--max-failures", "1"))
        self.feed(b"bad\n")
        wait_until("the record is set aside", self.failed)
        self.feed(b"good\n")
        self.arrives(b"good")
        self.assertEqual([mode_of(directory / name) for name in (".", "in", "out", "failed")],
                         [0o700, 0o770, 0o770, 0o770])
        self.assertEqual([mode_of(path) for path in directory.glob("failed/*")], [0o660])
        self.assertEqual({mode_of(path) for path in directory.glob("out/.*")}, {0o660})
        self.assertEqual(mode_of(self.dirs[0]), 0o775)
        self.assertEqual([mode_of(path) for path in pathlib.Path(self.dirs[0]).glob("[!.]*")],
                         [0o664])
