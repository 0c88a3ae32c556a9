"""A cluster with PostgreSQL workers, for the tests of weft.postgres."""

import os
import re
import subprocess
import sys
import tempfile
import textwrap

from support.admin import ask, served
from support.cluster import Cluster, ClusterTest, wait_until
from support.machine import needs
from support.postgres import PYTHONPATH, Postgres
from support.process import Process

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
# With this code, a worker stores its batch, and then waits in the transaction for `release`.
HOLDING = """
def function(batch, db):
    store(batch, db)
    print("holding")
    while not os.path.exists(f"{stage}.released"):
        time.sleep(0.02)
"""
GRANT = ("GRANT SELECT, INSERT, UPDATE, DELETE ON weft_format, weft_stages, weft_batches, "
         "weft_commits, weft_inserts, weft_failed TO {0}")


def python(*arguments, path=PYTHONPATH, **options):
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=60,
                          env={**os.environ, "PYTHONPATH": os.pathsep.join(path)}, check=False,
                          **options)


class Worker:
    """A process that runs a program, with its standard output and error in one file."""

    def __init__(self, directory, node, program, *arguments, library=None):
        """`library` is a directory that contains another copy of the package weft."""
        fd, self.log_path = tempfile.mkstemp(prefix="worker-", dir=directory)
        environment = {**os.environ, "WEFT_NODE_SOCKET": node.socket,
                       "PYTHONPATH": os.pathsep.join(filter(None, [library, *PYTHONPATH]))}
        with open(fd, "wb") as log:
            self.process = Process(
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

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        self.process.kill()

    def end(self):
        self.process.end()


@needs("postgresql")
class PostgresTest(ClusterTest):
    """Starts a server with the table `lines`, and `nodes_count` nodes with data directories."""

    nodes_count = 1
    postgres_settings = {}
    process_call = "weft.postgres.process(stage, database, function, {})"

    def setUp(self):
        super().setUp()
        self.workers = []
        self.postgres = Postgres(self.cluster.dir, **self.postgres_settings)
        self.addCleanup(self.postgres.close)
        self.postgres.start().query("CREATE TABLE lines (id serial, line text, pid int)")
        self.nodes = self.start_nodes(self.nodes_count)

    def start_node(self, number, **settings):
        """Starts a node with a new data directory."""
        data = tempfile.mkdtemp(prefix=f"data{number}-", dir=self.cluster.dir)
        return self.cluster.node(number, **{
            "node.data_dir": data, "checkpoint.expect": self.nodes_count, **settings}).start()

    def worker(self, code="", options="", node=None, database=None, stage=STAGE, library=None):
        """Starts a worker. `code` may define `function`, and `options` are further arguments."""
        program = f"{PROLOGUE}{textwrap.dedent(code)}\n{self.process_call.format(options)}\n"
        worker = Worker(self.cluster.dir, node or self.nodes[0], program, stage,
                        database or self.postgres.url(), library=library)
        self.addCleanup(worker.end)
        self.workers.append(worker)
        return worker

    def logs(self):
        return "\n".join(worker.log() for worker in self.workers)

    def wait_until(self, what, condition, timeout=60):
        try:
            # Most conditions open a connection, for which the server starts a process.
            return wait_until(what, condition, timeout, every=0.2)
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

    def expect_log(self, worker, text):
        self.wait_until(f"the worker logs {text!r}", lambda: text in worker.log())

    def expect_exit(self, worker, pattern):
        """Waits until the worker has raised an exception, and returns the match in its text."""
        self.assertEqual(worker.wait(), 1, worker.log())
        self.assertRegex(worker.log().splitlines()[-1], pattern, worker.log())
        return re.search(pattern, worker.log().splitlines()[-1])


class DefaultGossipTest(PostgresTest):
    """Its nodes detect failures as slowly as in production, which measurements need."""

    def start_node(self, number, **settings):
        node = self.cluster.node(number, **{"node.data_dir": self.data_dir(number),
                                            "checkpoint.expect": self.nodes_count, **settings})
        del node.settings["gossip.interval"], node.settings["gossip.phi"]
        return node.start()


class SharedPostgresTest(PostgresTest):
    """One server and one node for all tests of a class. Each test has a stage of its own, and
    begins with a database that contains only the table `lines`."""

    stages_count = 0

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.postgres = Postgres(cls.cluster.dir, fsync="off", **cls.postgres_settings)
        cls.addClassCleanup(cls.postgres.close)
        cls.postgres.start()
        data = {"node.data_dir": os.path.join(cls.cluster.dir, "data")}
        cls.nodes = cls.cluster.start(1, **served(cls.cluster, **data))

    def setUp(self):
        print(f"\n  {self.id().split('.')[-1]}", flush=True)
        self.workers = []
        self.new_stage()
        self.postgres.query("""
            SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                WHERE backend_type = 'client backend' AND pid <> pg_backend_pid();
            DROP SCHEMA public CASCADE;
            CREATE SCHEMA public;
            GRANT USAGE ON SCHEMA public TO PUBLIC;
            CREATE TABLE lines (id serial, line text, pid int)""")

    def new_stage(self):
        type(self).stages_count += 1
        self.name = f"stage{self.stages_count}"

    def worker(self, *arguments, stage=None, **options):
        return super().worker(*arguments, stage=stage or self.name, **options)

    def send(self, *arguments, stage=None, **options):
        super().send(*arguments, stage=stage or self.name, **options)

    def stage(self, node=None, stage=None):
        return super().stage(node, stage or self.name)

    def start_sending(self, lines):
        """Returns a source that exits when the lines are committed."""
        path = self.path(f"{self.name}.input", "".join(f"{line}\n" for line in lines))
        return self.spawn(self.nodes[0], "send", self.name, "-q", path)

    def holder(self, lines, **options):
        """Returns a worker that has stored the first batch of the lines, but not committed it."""
        worker = self.worker(HOLDING, **options)
        self.send(lines)
        self.expect_log(worker, "holding")
        return worker

    def release(self):
        self.path(f"{self.name}.released", "")

    def count(self, table):
        return self.postgres.value(f"SELECT count(*) FROM {table}")

    def expect_sinks(self, count):
        self.wait_until(f"{count} workers are attached", lambda: self.stage().get("sinks") == count)

    def expect_report(self, text, field="error"):
        """Waits until a field of the stage in `weft stages` contains the text."""
        self.wait_until(f"the stage's {field} is {text!r}",
                        lambda: text in (self.stage().get(field) or ""))

    def metrics(self):
        answer = ask(self.nodes[0], "GET", "/metrics")
        self.assertEqual(answer.status, 200)
        return answer.text

    def expect_metric(self, name, value):
        line = f'weft_{name}{{stage="{self.name}"}} {value}\n'
        self.wait_until(line.strip(), lambda: line in self.metrics())
