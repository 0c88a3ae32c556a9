"""A cluster with PostgreSQL workers, for the tests of weft.postgres."""

import os
import subprocess
import sys
import tempfile
import textwrap

from support.cluster import ClusterTest, agree, wait_until
from support.postgres import PYTHONPATH, Postgres

NEEDS = ["postgresql"]
STAGE = "lines"
# A worker's program is this text, the test's own code, and a call of process(). The default
# function stores each record in the table `lines`, whose ids show the order of processing.
PROLOGUE = """\
import os, signal, sys, threading, time
import psycopg
import weft.postgres

stage, database = sys.argv[1:]

def store(batch, db):
    db.execute("INSERT INTO lines (line, pid) SELECT unnest(%s::text[]), %s",
               (list(batch.text()), os.getpid()))

function = store
"""


class Worker:
    """A process that runs a program, with its standard output and error in one file."""

    def __init__(self, directory, node, program, *arguments, library=None):
        """`library` is a directory that contains another copy of the package weft."""
        fd, self.log_path = tempfile.mkstemp(prefix="worker-", dir=directory)
        environment = {**os.environ, "WEFT_NODE_SOCKET": node.socket,
                       "PYTHONPATH": os.pathsep.join(filter(None, [library, *PYTHONPATH]))}
        with open(fd, "wb") as log:
            self.process = subprocess.Popen(
                [*node.launcher, sys.executable, "-u", "-c", program, *arguments], cwd=directory,
                env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def log(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as log:
            return log.read()

    def wait(self, timeout=60):
        """Returns the exit code."""
        try:
            return self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise AssertionError(f"the worker is still running:\n{self.log()}") from None

    def kill(self):
        self.process.kill()
        self.process.wait(60)


class PostgresTest(ClusterTest):
    """Starts a server with the table `lines`, and `nodes_count` nodes with data directories."""

    nodes_count = 1
    postgres_settings = {}

    def setUp(self):
        super().setUp()
        self.workers = []
        self.postgres = Postgres(self.cluster.dir, **self.postgres_settings)
        self.addCleanup(self.postgres.close)
        self.postgres.start().query("CREATE TABLE lines (id serial, line text, pid int)")
        self.nodes = [self.start_node(i) for i in range(1, self.nodes_count + 1)]
        agree(self.nodes, range(1, self.nodes_count + 1))

    def start_node(self, number, **settings):
        """Starts a node with a new data directory."""
        data = tempfile.mkdtemp(prefix=f"data{number}-", dir=self.cluster.dir)
        return self.cluster.node(number, **{
            "node.data_dir": data, "checkpoint.expect": self.nodes_count, **settings}).start()

    def worker(self, code="", options="", node=None, database=None, stage=STAGE):
        """Starts a worker. `code` may define `function`, and `options` are further arguments."""
        program = (f"{PROLOGUE}{textwrap.dedent(code)}\n"
                   f"weft.postgres.process(stage, database, function, {options})\n")
        worker = Worker(self.cluster.dir, node or self.nodes[0], program, stage,
                        database or self.postgres.url())
        self.addCleanup(worker.kill)
        self.workers.append(worker)
        return worker

    def logs(self):
        return "\n".join(worker.log() for worker in self.workers)

    def wait_until(self, what, condition, timeout=60):
        try:
            return wait_until(what, condition, timeout)
        except AssertionError as error:
            raise AssertionError(f"{error}\n--- the workers:\n{self.logs()}") from None

    def send(self, lines, *arguments, node=None, stage=STAGE):
        """Sends the lines, and waits until they are committed."""
        try:
            result = (node or self.nodes[0]).run("send", stage, "-q", *arguments, timeout=90,
                                                 input="".join(f"{x}\n" for x in lines).encode())
        except subprocess.TimeoutExpired as error:
            raise AssertionError(f"{error.stderr}\n{self.logs()}") from None
        self.assertEqual(result.returncode, 0, result.stderr.decode() + self.logs())

    def lines(self):
        return [line for (line,) in self.postgres.query("SELECT line FROM lines ORDER BY id")]

    def expect_lines(self, expected):
        """Waits until all batches are processed, and compares the results in their order."""
        self.wait_until("the results are stored", lambda: len(self.lines()) >= len(expected)
                        and self.postgres.value("SELECT count(*) FROM weft_batches") == 0)
        self.assertEqual(self.lines(), list(expected))

    def stage(self, node=None, stage=STAGE):
        """Returns the stage's row in the answer to `pipeline`, or an empty dict."""
        code, answer = (node or self.nodes[0]).call("pipeline", stage=stage)
        return answer["stages"][0] if code == 0 else {}
