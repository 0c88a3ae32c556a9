"""Measures the programs of docs/sources-and-sinks/remote-calls.md on three nodes, with default
gossip settings. It takes twelve minutes, and runs only by name:
tests/e2e/run.py postgres.remote_calls_full"""

import collections
import contextlib
import json
import pathlib
import random
import re
import shutil
import signal
import threading
import time

from support import ROOT
from support.pages import saved_file
from support.ports import free_port
from support.postgres_workers import DefaultGossipTest, Worker, python
from support.process import freeze

PAGE = "docs/sources-and-sinks/remote-calls.md"
PAYMENTS_PER_SECOND, CUSTOMERS = 20, 1000
# This code makes the service log the arrival of each request.
LOG_ARRIVALS = """
import http.server, os, time

class Logging(http.server.BaseHTTPRequestHandler):
    def parse_request(self):
        is_valid = super().parse_request()
        os.write(1, f"arrived {self.headers['Idempotency-Key']} {time.monotonic()}\\n".encode())
        return is_valid

http.server.BaseHTTPRequestHandler = Logging
"""
Payment = collections.namedtuple("Payment", "id customer phase due")


def record(name, customer):
    return json.dumps({"id": name, "customer": customer, "cents": 100})


def open_source(node):
    import weft  # support.postgres has added it to the module path.

    return weft.connect(node.socket).source(
        "payments", key=lambda line: json.loads(line)["customer"])


class Scoring(DefaultGossipTest):
    nodes_count = 3

    def setUp(self):
        super().setUp()
        self.page = pathlib.Path(ROOT, PAGE).read_text("utf-8")
        self.postgres.query(re.search("'(CREATE [^']*)'", self.page)[1])
        self.port, self.payments, self.phase = free_port(), [], "steady"
        self.service = self.program(self.nodes[0], "service.py", LOG_ARRIVALS)
        self.path("bob.blocked", "")
        self.start_workers()

    def program(self, node, name, prologue):
        code = saved_file(PAGE, name).replace("8090", str(self.port))
        program = Worker(self.cluster.dir, node, prologue + code)
        self.addCleanup(program.end)
        return program

    def start_workers(self):
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        self.workers += [self.program(node, "worker.py", prologue) for node in self.nodes]
        self.wait_until("the workers are attached",
                        lambda: self.stage(stage="payments").get("sinks") == len(self.workers))

    def send_payments(self, source, stop):
        """Keeps a fixed schedule, so that a delay of the source counts as waiting time."""
        rng, due = random.Random(1), time.monotonic()
        while not stop.wait(due - time.monotonic()):
            number = len(self.payments)
            customer = f"customer-{rng.randrange(CUSTOMERS)}" if number % 100 else "bob"
            self.payments.append(Payment(f"live-{number}", customer, self.phase, due))
            source.send(record(f"live-{number}", customer))
            source.flush()
            due += 1 / PAYMENTS_PER_SECOND

    @contextlib.contextmanager
    def live_traffic(self):
        stop = threading.Event()
        with open_source(self.nodes[0]) as source:
            sender = threading.Thread(target=self.send_payments, args=(source, stop))
            sender.start()
            try:
                yield
                self.assertTrue(sender.is_alive())
            finally:
                stop.set()
                sender.join()
        self.expect_once_and_in_order(self.others())

    @contextlib.contextmanager
    def during(self, phase, seconds):
        self.phase, end = phase, time.monotonic() + seconds
        yield
        time.sleep(max(0, end - time.monotonic()))

    def others(self):
        return [payment for payment in self.payments if payment.customer != "bob"]

    def scored(self, kind):
        return [name for (name,) in self.postgres.query(
            "SELECT payment FROM scores WHERE starts_with(payment, %s) ORDER BY id", (kind,))]

    def expect_once_and_in_order(self, payments):
        self.wait_until("the payments are scored",
                        lambda: len(self.scored("live")) >= len(payments), timeout=120)
        customer_of = {payment.id: payment.customer for payment in self.payments}.get
        self.assertEqual(sorted(self.scored("live"), key=customer_of),
                         sorted((payment.id for payment in payments), key=customer_of))

    def report_waits(self):
        """Returns each phase's share of the payments whose first call began within a second."""
        first = dict(reversed(re.findall(r"arrived (\S+) (\S+)", self.service.log())))
        shares = {}
        for phase in *dict.fromkeys(payment.phase for payment in self.others()), "all":
            waits = sorted(float(first[each.id]) - each.due for each in self.others()
                           if phase in (each.phase, "all"))
            shares[phase] = sum(wait <= 1 for wait in waits) / len(waits)
            print(f"    {phase}: {shares[phase]:.2%} of {len(waits)} started within a second, "
                  f"median {waits[len(waits) // 2]:.3f} s, "
                  f"p99 {waits[len(waits) * 99 // 100]:.3f} s, longest {waits[-1]:.3f} s")
        return shares

    def command(self, name, *arguments):
        result = python("-m", "weft.postgres", name, "payments", self.postgres.url(), *arguments)
        self.assertEqual(result.returncode, 0, result.stderr)
        return result.stdout

    def deploy(self):
        self.start_workers()
        for worker in self.workers[:3]:
            worker.signal(signal.SIGTERM)
            self.assertEqual(worker.wait(), 0, worker.log())

    def lose_machine(self):
        """A lost machine closes no connection, so its node and worker first fall silent, for as
        long as the database would take to notice."""
        self.nodes[2].freeze()
        freeze(self.workers[-1].process)
        time.sleep(10)
        self.nodes[2].kill()
        self.workers[-1].kill()
        shutil.rmtree(self.nodes[2].settings["node.data_dir"])

    def test_failing_key_deployment_and_lost_machine_hardly_delay_other_keys(self):
        with self.live_traffic():
            time.sleep(200)
            with self.during("deployment", 200):
                self.deploy()
            with self.during("lost machine", 200):
                self.lose_machine()
        shares = self.report_waits()
        self.assertRegex(self.command("keys"), r"bob .* 503")
        pathlib.Path(self.cluster.dir, "bob.blocked").unlink()
        self.expect_once_and_in_order(self.payments)
        self.command("wait")
        self.assertGreaterEqual(shares["all"], 0.99)

    def backfill(self, name, count, pause_s):
        with open_source(self.nodes[1]) as source:
            for number in range(count):
                source.send(record(f"{name}-{number}", f"customer-{number % CUSTOMERS}"))
                source.flush()
                time.sleep(pause_s)

    def test_backfill_delays_live_payments_unless_it_is_paced(self):
        pause_s = 1 / int(re.search(r"--rate-limit (\d+)", self.page)[1])
        with self.live_traffic():
            with self.during("paced backfill", 30):
                self.backfill("paced", 600, pause_s)
            with self.during("backfill at once", 10):
                self.backfill("sudden", CUSTOMERS, 0)
        shares = self.report_waits()
        self.assertGreaterEqual(shares["paced backfill"], 0.99)
        self.assertLess(shares["backfill at once"], 0.5)
