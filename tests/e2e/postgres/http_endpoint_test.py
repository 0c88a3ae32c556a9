"""The programs of docs/recipes/http-endpoint.md, under concurrent requests and failures."""

import http.client
import itertools
import os
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from support import ROOT
from support.pages import saved_file
from support.postgres_workers import PostgresTest, Worker

CLIENTS = 12
with open(os.path.join(ROOT, "docs/recipes/http-endpoint.md"), encoding="utf-8") as file:
    PAGE = file.read()


def post(port, key):
    """Returns the status of the answer, or None if there is no answer."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    try:
        connection.request("POST", "/", f"body of {key}", {"Idempotency-Key": key})
        return connection.getresponse().status
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()


class EndpointTest(PostgresTest):
    def setUp(self):
        self.data = {}
        super().setUp()
        self.postgres.query(re.search("'(CREATE TABLE events .*)'", PAGE)[1])

    def start_node(self, number, **settings):
        self.data[number] = os.path.join(self.cluster.dir, f"data{number}")
        os.mkdir(self.data[number], 0o700)
        return super().start_node(number, **{"node.data_dir": self.data[number], **settings})

    def program(self, node, name, *arguments):
        code = saved_file("docs/recipes/http-endpoint.md", name)
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        program = Worker(self.cluster.dir, node, prologue + code, *arguments)
        self.addCleanup(program.kill)
        self.workers.append(program)
        return program

    def port_of(self, endpoint):
        self.expect_log(endpoint, "listening on port")
        port = int(self.wait_until("the port is known", lambda: re.search(
            r"listening on port (\d+)\n", endpoint.log()))[1])
        self.wait_until("the endpoint commits", lambda: post(port, "first") == 204)
        return port

    def expect_events(self, keys):
        self.wait_until("all batches are processed",
                        lambda: self.postgres.value("SELECT count(*) FROM weft_batches") == 0)
        rows = self.postgres.query("SELECT key, convert_from(body, 'UTF8') FROM events")
        self.assertEqual(sorted(map(tuple, rows)),
                         sorted((key, f"body of {key}") for key in ["first", *keys]))


class DestroyedMachine(EndpointTest):
    nodes_count = 3

    def test_each_confirmed_request_is_stored_once(self):
        workers = [self.program(node, "worker.py") for node in self.nodes]
        endpoints = [self.program(node, "endpoint.py", "0") for node in self.nodes[1:]]
        survivor, doomed = map(self.port_of, endpoints)
        self.assertEqual(self.nodes[0].run("members", "--wait-voters", "3").returncode, 0)
        self.wait_until("all workers are attached",
                        lambda: self.stage(stage="events").get("sinks") == 3)
        confirmed, retried, stop = [], [], threading.Event()
        deadline = time.monotonic() + 120

        def client(number):
            """Never repeats a confirmed request, so a lost one would be missing in the end."""
            port = doomed
            for key in (f"{number}-{i}" for i in itertools.count()):
                if stop.is_set() or time.monotonic() > deadline:
                    return
                while post(port, key) != 204:
                    self.assertLess(time.monotonic(), deadline, f"{key} was never confirmed")
                    retried.append(key)
                    port = survivor
                    time.sleep(0.1)
                confirmed.append(key)

        with ThreadPoolExecutor(CLIENTS) as pool:
            clients = [pool.submit(client, number) for number in range(CLIENTS)]
            try:
                self.wait_until("requests are confirmed", lambda: len(confirmed) >= 200)
                for process in endpoints[1], self.nodes[2], workers[2]:
                    process.kill()
                shutil.rmtree(self.data[3])
                before = len(confirmed)
                self.wait_until("requests are confirmed elsewhere",
                                lambda: len(confirmed) >= before + 200)
            finally:
                stop.set()
        for each in clients:
            each.result()
        self.assertTrue(retried)
        self.assertEqual(post(survivor, confirmed[0]), 204)
        self.expect_events(confirmed)


class RestartedNode(EndpointTest):
    def test_the_endpoint_answers_503_and_then_opens_a_new_source(self):
        node = self.nodes[0]
        self.program(node, "worker.py")
        port = self.port_of(self.program(node, "endpoint.py", "0"))
        self.assertEqual(post(port, "not a key"), 400)
        node.kill()
        self.assertEqual(post(port, "second"), 503)
        node.start()
        self.wait_until("the retry is confirmed", lambda: post(port, "second") == 204)
        self.expect_events(["second"])
