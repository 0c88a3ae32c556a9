"""The JavaScript service of docs/sources-and-sinks/other-languages.md, with killed processes."""

import collections
import contextlib
import http.client
import itertools
import json
import os
import pathlib
import re
import shlex
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from support import ROOT
from support.cluster import LIMIT_S, REPEAT, ClusterTest, agree, seeded, wait_until
from support.machine import needs, program
from support.ports import free_port

PAGE = "docs/sources-and-sinks/other-languages.md"
CLIENTS = 64
DAY_S = 24 * 60 * 60


def order_of(number: int) -> dict:
    return {"customer": f"customer-{number % 37}", "cents": 1 + number}


def totals_of(numbers: list[int]) -> dict[str, int]:
    totals = collections.Counter()
    for order in map(order_of, numbers):
        totals[order["customer"]] += order["cents"]
    return dict(totals)


@needs("nodejs")
class Recipe(ClusterTest):
    """Runs the page's programs with the page's commands, and changes only their ports."""

    def setUp(self) -> None:
        super().setUp()
        self.ports = {"8000": free_port(), "8080": free_port()}
        for name in "endpoint.mjs", "worker.mjs":
            code = pathlib.Path(ROOT, "docs/examples/checkouts", name).read_text(encoding="utf-8")
            self.path(name, self.with_ports(code))
        self.inbox = pathlib.Path(self.path("inbox"))
        self.running = {}

    def with_ports(self, text: str) -> str:
        return re.sub("|".join(self.ports), lambda port: str(self.ports[port[0]]), text)

    def start(self, beginning: str, node=None) -> None:
        """Starts the page's command that has this beginning, after killing its previous run."""
        self.kill(beginning)
        page = pathlib.Path(ROOT, PAGE).read_text(encoding="utf-8")
        line = re.search(f"^({beginning}.*) &$", page, re.MULTILINE)[1]
        name, *arguments = shlex.split(self.with_ports(line))
        command = node.command(*arguments) if node else [program(name), *arguments]
        with open(self.path(f"{beginning}.log"), "ab") as log:
            self.running[beginning] = self.start_process(command, cwd=self.cluster.dir, stderr=log)

    def kill(self, beginning: str) -> None:
        if process := self.running.pop(beginning, None):
            process.kill()

    def logs(self) -> str:
        return "".join(f"\n--- {log.name}\n{log.read_text(encoding='utf-8')[-2000:]}"
                       for log in pathlib.Path(self.cluster.dir).glob("*.log"))

    def post(self, key: str, body: str) -> int | None:
        """Returns the endpoint's status, or None if it does not answer."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports["8000"], timeout=LIMIT_S)
        with contextlib.closing(connection), contextlib.suppress(OSError,
                                                                 http.client.HTTPException):
            connection.request("POST", "/", body, {"Idempotency-Key": key})
            return connection.getresponse().status
        return None

    def state(self) -> dict:
        try:
            return json.loads(pathlib.Path(self.path("state.json")).read_bytes())
        except FileNotFoundError:
            return {"totals": [], "seen": []}

    def wait_for_worker(self) -> None:
        wait_until("the inbox is empty", lambda: not any(self.inbox.glob("checkouts-*")))


class Programs(Recipe):
    def deliver(self, epoch: int, day: int, numbers: list[int]) -> None:
        self.inbox.mkdir(exist_ok=True)
        lines = [json.dumps({"id": str(number), **order_of(number)}) + "\n" for number in numbers]
        os.utime(self.path(f"inbox/checkouts-{epoch:012}-1", "".join(lines)), (0, day * DAY_S))

    def test_file_that_is_stored_but_not_deleted_is_not_added_again(self) -> None:
        """The id of the first file expires, so only the stored names can prevent a repetition."""
        for _ in range(2):
            self.deliver(1, day=1, numbers=[1])
            self.deliver(2, day=3, numbers=[2, 2])
            self.start("node worker")
            self.wait_for_worker()
            self.kill("node worker")
            self.assertEqual(dict(self.state()["totals"]), totals_of([1, 2]))
            self.assertEqual(list(dict(self.state()["seen"])), ["2"])

    def test_invalid_orders_are_set_aside_and_change_no_total(self) -> None:
        self.deliver(2, day=1, numbers=[1])
        invalid = '{\nnull\n{"id": "1", "customer": "customer-1"}\n{"customer": "a", "cents": 1}\n'
        self.path(f"inbox/checkouts-{1:012}-1", invalid)
        self.start("node worker")
        self.wait_for_worker()
        self.assertEqual(dict(self.state()["totals"]), totals_of([1]))
        self.assertEqual(pathlib.Path(self.path("failed.txt")).read_text("utf-8"), invalid)

    def test_endpoint_rejects_invalid_orders_and_confirms_none_without_a_listener(self) -> None:
        self.start("node endpoint")
        valid = json.dumps(order_of(1))
        wait_until("the endpoint answers", lambda: self.post("1", valid))
        for body in "", "null", "{", '{"cents": 1}', valid.replace("2", '"2"'), valid + 4096 * " ":
            self.assertEqual(self.post("1", body), 400, body)
        self.assertEqual((self.post("", valid), self.post("1", valid)), (400, 503))


class Crashes(Recipe):
    is_release_check = True
    usual_seconds = 30

    def setUp(self) -> None:
        super().setUp()
        self.nodes = self.start_nodes(3, **{"checkpoint.expect": 3})
        self.places = {"weft send": self.nodes[0], "weft recv": self.nodes[1],
                       "node endpoint": None, "node worker": None}
        for beginning, node in self.places.items():
            self.start(beginning, node)
        self.numbers = itertools.count()
        self.confirmed, self.failures = [], []
        self.stop = threading.Event()

    def place_orders(self) -> None:
        """Repeats only unconfirmed requests, so an order that is confirmed and lost stays lost."""
        while not self.stop.is_set():
            number, deadline = next(self.numbers), time.monotonic() + LIMIT_S
            while (status := self.post(str(number), json.dumps(order_of(number)))) != 204:
                self.failures.append(status)
                self.assertIn(status, (503, None))
                self.assertLess(time.monotonic(), deadline, self.logs())
                time.sleep(0.2)
            self.confirmed.append(number)

    def serve(self, count: int) -> None:
        count += len(self.confirmed)
        wait_until("orders are confirmed", lambda: len(self.confirmed) >= count, every=0.005)

    def crash(self, victim) -> None:
        for beginning, process in self.running.items():
            self.assertIsNone(process.poll(), f"{beginning} has exited{self.logs()}")
        print(f"    kill -9 {victim}", flush=True)
        if victim in self.places:
            self.start(victim, self.places[victim])
            return
        node = self.nodes[victim - 1]
        node.restart()
        # The listener outlives its node, whereas the sink has to be started again.
        if node is self.places["weft recv"]:
            self.running.pop("weft recv").end()
            self.start("weft recv", node)
        agree(self.nodes, (1, 2, 3))

    def test_totals_are_exact_after_each_program_and_node_is_killed(self) -> None:
        chance = seeded()
        victims = 2 * REPEAT * [*self.places, "node worker", 1, 2, 3]
        chance.shuffle(victims)
        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(self.place_orders) for _ in range(CLIENTS)]
            try:
                for victim in victims:
                    self.serve(chance.randrange(3 * CLIENTS, 8 * CLIENTS))
                    self.crash(victim)
                self.serve(3 * CLIENTS)
            finally:
                self.stop.set()
            for client in clients:
                client.result()

        wait_until("the worker has seen every order",
                   lambda: len(self.state()["seen"]) >= len(self.confirmed))
        self.wait_for_worker()
        print(f"    {len(self.confirmed)} orders, {len(self.failures)} repeated requests")
        self.assertIn(503, self.failures)
        self.assertEqual(dict(self.state()["totals"]), totals_of(self.confirmed), self.logs())
