"""The programs of docs/sources-and-sinks/http-endpoint.md, under load, maintenance and faults."""

import collections
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import shutil
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from support import ROOT
from support.cluster import LIMIT_S, agree
from support.machine import needs
from support.pages import saved_file
from support.ports import free_port
from support.postgres import PYTHONPATH
from support.postgres_workers import PostgresTest, Worker, python

PAGE = "docs/sources-and-sinks/http-endpoint.md"
GUNICORN = f"""
import sys
sys.path.append({os.path.join(ROOT, "build/flask")!r})
os.setpgid(0, 0)
from gunicorn.app.wsgiapp import run
run()
"""
Answer = collections.namedtuple("Answer", "number port phase status seconds")


def page_of(number):
    return f"/page-{number % 50}"


def post(port, key, page):
    """Returns the status of the answer, or None if there is no answer."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=2 * LIMIT_S)
    try:
        connection.request("POST", "/", f"page={page}", {
            "Idempotency-Key": key, "Content-Type": "application/x-www-form-urlencoded"})
        return connection.getresponse().status
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


def kill_group(program):
    if program.process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(program.process.pid, signal.SIGKILL)
        program.end()


@needs("flask")
class Service(PostgresTest):
    is_release_check = True  # CI runs the recipe, and retrying_examples_test.py.
    nodes_count = 3
    requests_per_second = 40
    # The number of requests that must be answered during each kind of trouble.
    step_requests = migration_requests = broken_requests = 12
    send_timeout_s = LIMIT_S

    def setUp(self):
        super().setUp()
        self.postgres.query(
            re.search("'(CREATE [^']*)'", pathlib.Path(ROOT, PAGE).read_text("utf-8"))[1])
        self.path("endpoint.py", saved_file(PAGE, "endpoint.py").replace(
            "timeout=10", f"timeout={self.send_timeout_s}"))
        self.code = saved_file(PAGE, "worker.py")
        self.deployed = [self.program(node, self.code) for node in self.nodes]
        self.ports = [free_port() for _ in self.nodes]
        self.endpoints = [self.program(node, GUNICORN, "--workers=2", "--threads=32", "--preload",
                                       "--no-control-socket", f"--bind=127.0.0.1:{port}",
                                       "endpoint:app")
                          for node, port in zip(self.nodes, self.ports)]
        self.wait_until("the endpoints reject a malformed event",
                        lambda: all(post(port, "0", "%00") == 400 for port in self.ports))
        self.answers, self.phase = [], "start"

    def program(self, node, code, *arguments):
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        self.workers.append(Worker(self.cluster.dir, node, prologue + code, *arguments))
        self.addCleanup(kill_group, self.workers[-1])
        return self.workers[-1]

    def request(self, number, due):
        port = self.ports[number % 3]
        status = post(port, str(number), page_of(number))
        self.answers.append(Answer(number, port, self.phase, status, time.monotonic() - due))

    def send_requests(self, stop):
        start = time.monotonic()
        with ThreadPoolExecutor(400) as pool:
            for number in itertools.count():
                due = start + number / self.requests_per_second
                if stop.wait(due - time.monotonic()):
                    return
                pool.submit(self.request, number, due)

    def serve(self, count):
        count += len(self.answers)
        self.wait_until(f"{self.phase}: requests are answered", lambda: len(self.answers) >= count,
                        timeout=2 * LIMIT_S)

    def wait_for_cluster(self):
        agree(self.nodes, [1, 2, 3])
        self.assertEqual(self.nodes[0].run("members", "--wait-voters", "3").returncode, 0)
        self.serve(self.step_requests)

    def deploy(self, code):
        for i, node in enumerate(self.nodes):
            self.deployed[i].signal(signal.SIGTERM)
            self.deployed[i].wait()
            self.deployed[i] = self.program(node, code)
            self.serve(self.step_requests)

    def maintain(self):
        self.wait_for_cluster()
        self.phase = "rolling restart"
        for node in self.nodes:
            node.signal(signal.SIGTERM)
            self.wait_until("the node exits", lambda node=node: node.process.poll() == 0)
            node.seeds = self.cluster.seeds()
            node.start()
            self.wait_for_cluster()
        self.phase = "migration"
        with self.postgres.connect() as db, db.transaction():
            db.execute("ALTER TABLE views ADD COLUMN title text")
            self.serve(self.migration_requests)
        self.phase = "broken function"
        self.deploy(self.code.replace("(COUNT, event)", "(COUNT, 1 / 0)"))
        self.wait_until("the function fails", lambda: "ZeroDivisionError" in self.logs())
        self.serve(self.broken_requests)
        self.phase = "deployment"
        self.deploy(self.code)

    def lose_machine(self):
        self.nodes[2].kill()
        kill_group(self.endpoints[2])
        self.deployed[2].kill()
        shutil.rmtree(self.nodes[2].settings["node.data_dir"])

    def failures(self):
        return [answer for answer in self.answers if answer.status != 204]

    def test_only_a_lost_machine_fails_requests_and_each_event_is_counted_once(self):
        stop = threading.Event()
        client = threading.Thread(target=self.send_requests, args=(stop,))
        client.start()
        try:
            self.maintain()
            self.assertEqual(self.failures(), [], self.logs())
            self.phase = "lost machine"
            self.lose_machine()
            self.serve(3 * self.step_requests)
        finally:
            stop.set()
            client.join()
        self.assertLessEqual({each.port for each in self.failures()}, {self.ports[2]}, self.logs())
        # Only one confirmed event is repeated, so any other that was lost is missing in the end.
        for answer in self.answers[0], *self.failures():
            self.assertEqual(post(self.ports[0], str(answer.number), page_of(answer.number)), 204)
        # The broken function has set records aside.
        self.path("worker.py", self.code)
        result = python("-m", "weft.postgres", "retry", "events", self.postgres.url(),
                        "worker:count_views", path=[self.cluster.dir, *PYTHONPATH])
        self.assertEqual(result.returncode, 0, result.stderr)
        result = python("-m", "weft.postgres", "wait", "events", self.postgres.url())
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(dict(self.postgres.query("SELECT page, n FROM views")),
                         collections.Counter(page_of(answer.number) for answer in self.answers))
