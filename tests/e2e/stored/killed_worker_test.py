"""The Python library of release 0.15 wrote its batch directory itself. A worker with that library
is killed before each of its changes to the directory in turn, and today's library resumes. Both
libraries work with a node of 0.16."""

import concurrent.futures
import itertools
import json
import os
import pathlib
import signal
import sys

import weft
from support.cluster import LIMIT_S, ClusterTest
from support.files import FAST
from support.released import V0_15, V0_16, released_python, released_weft

RECORDS = ["one", "two"]  # Each is committed by itself.
STEPS_MAX = 300

# A link is the worker's database, because it needs none of the calls that count as steps.
WORKER = """
import builtins, itertools, json, os, signal, sys, weft
assert "/older/" in weft.__file__
path, stage, directory, step, options = sys.argv[1:]
steps = itertools.count()

def counted(function, is_step=lambda *_: True):
    def call(*arguments, **keywords):
        if is_step(*arguments) and next(steps) == int(step):
            os.kill(os.getpid(), signal.SIGKILL)
        return function(*arguments, **keywords)
    return call

for name in ("mkdir", "rename", "unlink", "write", "fsync"):
    setattr(os, name, counted(getattr(os, name)))
os.open = counted(os.open, lambda _, flags, *rest: flags & os.O_CREAT)
builtins.open = counted(open, lambda _, mode="r", *rest: mode not in ("r", "rb"))

number, found = 0, []
for batch in weft.connect(path).batches(stage, directory, lambda: number, **json.loads(options)):
    number, found = batch.number, [*found, *batch.text()]
    os.symlink(json.dumps([number, found]), directory + ".new")
    os.replace(directory + ".new", directory + ".stored")
"""


class KilledWorker(ClusterTest):
    is_release_check = True  # CI opens the directories that killed workers have left.
    release = V0_16
    usual_seconds = 40

    def setUp(self):
        super().setUp()
        (self.node,) = self.start_nodes(1, weft=released_weft(V0_16), **FAST)
        self.client = weft.connect(self.node.socket)
        self.library = released_python(V0_15, self.path("older"))
        self.senders = concurrent.futures.ThreadPoolExecutor(1)
        self.addCleanup(self.senders.shutdown)

    def send(self, stage):
        with self.client.source(stage, name="import", timeout=LIMIT_S) as source:
            for record in RECORDS:
                source.send(record)
                source.wait_for_commit(LIMIT_S)

    def resume(self, stage, directory, options, may_attach):
        """Returns the records that both workers have processed."""
        link = pathlib.Path(f"{directory}.stored")
        stored = json.loads(link.readlink().name) if link.is_symlink() else [0, []]
        if may_attach(stored[1]):
            with self.client.batches(stage, directory, lambda: stored[0], timeout=LIMIT_S,
                                     **options) as batches:
                for batch in batches:
                    stored[:] = batch.number, [*stored[1], *batch.text()]
        return stored[1]

    def kill_at_each_step(self, **options):
        for step in itertools.count():
            self.assertLess(step, STEPS_MAX)
            stage, directory = f"s{step}", self.path(f"d{step}")
            sending = self.senders.submit(self.send, stage)
            code = self.start_process(
                [sys.executable, "-c", WORKER, self.node.socket, stage, directory, str(step),
                 json.dumps(options)], {"PYTHONPATH": self.library}).wait(LIMIT_S)
            self.assertIn(code, (0, -signal.SIGKILL))

            def may_attach(found, directory=directory):
                """A counted job whose run has ended would wait for another source."""
                return (options["sources"] != 1 or found != RECORDS
                        or any(pathlib.Path(directory).glob(".*.since")))

            self.assertEqual(self.resume(stage, directory, options, may_attach), RECORDS, step)
            sending.result()
            self.assertLessEqual({name.rpartition(".")[2] for name in os.listdir(directory)},
                                 {"latest", "removed", "lock", "partition"}, step)
            if code == 0:
                break
        self.assertGreater(step, 20)

    def test_counted_job_delivers_each_record_once(self):
        self.kill_at_each_step(sources=1)

    def test_listed_job_of_a_partition_delivers_each_record_once(self):
        self.kill_at_each_step(sources=["import"], partition=(0, 1))
