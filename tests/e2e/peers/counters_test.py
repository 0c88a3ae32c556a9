"""docs/examples/counters must count every request once, although its copies crash and restart."""

import concurrent.futures
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading

import weft.aio
from support import PYTHON_LIBRARY, ROOT
from support.cluster import LIMIT_S, WEFT, ClusterTest, agree, wait_until
from support.machine import needs
from support.ports import free_port
from support.process import freeze

SERVICE = [sys.executable, f"{ROOT}/docs/examples/counters/service.py"]
NODES = [1, 2, 3]


def key_of(owner, prefix="key"):
    keys = (f"{prefix}-{number}" for number in itertools.count())
    return next(key for key in keys if weft.Peers.owner(NODES, key) == owner)


def call(port, method, target, idempotency_key=""):
    """Returns the status and the body, or (None, None) if the connection fails."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, LIMIT_S)) as connection:
        try:
            connection.request(method, f"/counters/{target}",
                               headers={"Idempotency-Key": idempotency_key})
            response = connection.getresponse()
            return response.status, response.read()
        except (ConnectionError, http.client.IncompleteRead):
            return None, None


def await_answer(port, method, target, idempotency_key=""):
    """Repeats a request as the example's README advises, and returns the body."""
    def attempt():
        status, body = call(port, method, target, idempotency_key)
        assert status in (200, 500, 503, None), (status, body)
        return status == 200 and json.loads(body)

    return wait_until(f"port {port} answers for {target}", attempt, quiet=True)


class Client:
    """Adds to a key of its own, so it knows what each answer must be."""

    def __init__(self, port, owner):
        self.port, self.owner, self.key, self.total = port, owner, key_of(owner, port), 0

    def run(self, stopping):
        while not stopping.is_set():
            body = await_answer(self.port, "POST", self.key, str(self.total))
            assert body == {"key": self.key, "total": self.total + 1, "owner": self.owner}, body
            self.total += 1


@needs("asyncio")
class Example(ClusterTest):
    def start(self, command, name, env=None, **options):
        env = {"PYTHONPATH": f"{PYTHON_LIBRARY}:{ROOT}/build/asyncio", **(env or {})}
        with open(self.path(f"{name}.log"), "ab") as log:
            return self.start_process(command, env, cwd=self.cluster.dir, stdin=subprocess.DEVNULL,
                                      stdout=log, stderr=log, **options)

    def log(self, name):
        return pathlib.Path(self.path(f"{name}.log")).read_text(encoding="utf-8")

    def await_routes(self, ports):
        for port, owner in itertools.product(ports, NODES):
            self.assertEqual(await_answer(port, "GET", key_of(owner))["owner"], owner)


class Faults(Example):
    def setUp(self):
        super().setUp()
        self.nodes = dict(zip(NODES, self.cluster.start(3), strict=True))
        self.ports, self.copies = {number: free_port() for number in NODES}, {}
        for number in NODES:
            self.start_copy(number)
        self.await_routes(self.ports.values())
        self.assertIn(f"runs on the {weft.aio.Peers.engine} engine", self.log(1))

    def start_copy(self, number):
        self.copies[number] = self.start(SERVICE, number, {
            "WEFT_NODE_SOCKET": self.nodes[number].socket, "HTTP_PORT": str(self.ports[number])})

    def stop_copy(self, number, signal_number):
        self.copies[number].send_signal(signal_number)
        self.assertEqual(self.copies[number].wait(LIMIT_S), 0, self.log(number))
        self.assertTrue(self.log(number).endswith("has stopped cleanly\n"), self.log(number))

    def losses(self, number):
        """Returns the broken streams from and to this node that the copies have logged."""
        return re.findall(f"node {number}: (?:lost|reset).*", "".join(map(self.log, NODES)))

    @contextlib.contextmanager
    def load(self):
        """Sends requests through each copy to each owner. Yields a function that waits until all
        of these routes have made progress."""
        clients = [Client(port, owner) for port in self.ports.values() for owner in NODES]
        stopping = threading.Event()

        def await_progress(event):
            goals = {client: client.total + 5 for client in clients}
            wait_until(f"all routes work after {event}", lambda: (
                any(run.done() for run in runs)
                or all(client.total >= goal for client, goal in goals.items())))
            for run in runs:
                if run.done():
                    run.result()

        with concurrent.futures.ThreadPoolExecutor(len(clients)) as pool:
            runs = [pool.submit(client.run, stopping) for client in clients]
            try:
                await_progress("the start")
                yield await_progress
            finally:
                stopping.set()
        for client, run in zip(clients, runs, strict=True):
            run.result()
            self.assertEqual(await_answer(self.ports[1], "GET", client.key)["total"], client.total)

    def test_totals_are_exact_through_a_stop_and_crashes_under_load(self):
        with self.load() as await_progress:
            self.stop_copy(1, signal.SIGTERM)
            self.start_copy(1)
            await_progress("a clean restart")
            self.assertEqual(self.losses(1), [])

            self.copies[2].kill()
            self.start_copy(2)
            await_progress("a crash")
            self.assertNotEqual(self.losses(2), [])

            self.nodes[3].restart()
            self.assertEqual(self.copies[3].wait(LIMIT_S), 1, self.log(3))
            self.start_copy(3)
            agree(self.nodes.values(), NODES)
            await_progress("the crash of a node")
            self.assertNotEqual(self.losses(3), [])
        self.stop_copy(1, signal.SIGINT)
        self.assertNotIn("Traceback", self.log(1) + self.log(2))

    def test_request_that_timed_out_is_applied_once(self):
        key = key_of(2)
        freeze(self.copies[2])
        self.assertEqual(call(self.ports[1], "POST", f"{key}?amount=7", "first")[0], 503)
        self.assertEqual(await_answer(self.ports[1], "POST", key_of(3), "other")["total"], 1)
        self.copies[2].send_signal(signal.SIGCONT)
        # This question follows all repetitions of the first one in the same stream.
        self.assertEqual(await_answer(self.ports[1], "GET", key)["total"], 7)

        self.assertEqual(await_answer(self.ports[3], "POST", key, "second")["total"], 8)
        self.copies[2].kill()
        self.start_copy(2)
        repeated = await_answer(self.ports[3], "POST", f"{key}?amount=7", "first")
        self.assertEqual(repeated["total"], 7)
        self.assertEqual(await_answer(self.ports[3], "GET", key)["total"], 8)
        self.assertEqual(call(self.ports[1], "POST", f"{key}?amount={2 ** 64}")[0], 422)


@needs("network")  # The copies listen on their default ports.
class UnderWeftDev(Example):
    def test_all_copies_stop_cleanly_at_ctrl_c(self):
        dev = self.start([WEFT, "dev", "-S", self.path("socket"), "--", *SERVICE], "dev",
                         start_new_session=True)
        ports = 8001, 8002, 8003
        self.await_routes(ports)
        totals = [json.loads(call(port, "POST", "visits")[1])["total"] for port in ports]
        self.assertEqual(totals, [1, 2, 3])
        os.killpg(dev.pid, signal.SIGINT)
        self.assertEqual(dev.wait(LIMIT_S), 0, self.log("dev"))
        self.assertEqual(self.log("dev").count("has stopped cleanly"), 3, self.log("dev"))
        self.assertNotRegex(self.log("dev"), r"Traceback|node \d: (lost|reset)")
