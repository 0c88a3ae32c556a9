"""The examples whose client repeats requests, through an outage of PostgreSQL and bad records.

The tests run the pages' own programs and commands, and change only ports and timeouts."""

import pathlib
import re
import shlex
import subprocess

from postgres.http_endpoint_test import GUNICORN, kill_group
from support import ROOT
from support.cluster import LIMIT_S
from support.machine import needs, program
from support.pages import saved_file
from support.ports import free_port
from support.postgres_workers import PostgresTest, Worker


class Example(PostgresTest):
    page: str

    def setUp(self) -> None:
        super().setUp()
        self.address = f"127.0.0.1:{free_port()}"
        self.postgres.query(self.find("'(CREATE [^']*)'"))
        self.start_program(saved_file(self.page, "worker.py"))

    def find(self, pattern: str) -> str:
        """Returns the pattern's group in the page, with the address of this test."""
        text = re.search(pattern, pathlib.Path(ROOT, self.page).read_text("utf-8"))[1]
        return re.sub(r"127\.0\.0\.1:808(0|\$1)", self.address, text)

    def start_program(self, code: str, *arguments: str) -> None:
        prologue = f"import os\nos.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        self.workers.append(Worker(self.cluster.dir, self.nodes[0], prologue + code, *arguments))
        self.addCleanup(kill_group, self.workers[-1])

    def start_curl(self, command: str, *options: str) -> subprocess.Popen:
        name, *arguments = shlex.split(command.replace("\\\n", ""))
        return self.start_process([program(name), "--noproxy", "*", *arguments, *options],
                                  stdout=subprocess.DEVNULL)

    def post(self, command: str) -> None:
        self.assertEqual(self.start_curl(command).wait(2 * LIMIT_S), 0, self.logs())

    def post_through_outage(self, command: str) -> None:
        """The database returns once an attempt has failed. That attempt may not have created a
        record, so the request is repeated once more, as if its answer had been lost."""
        headers = pathlib.Path(self.path("headers", ""))
        self.postgres.crash()
        client = self.start_curl(command, "--dump-header", str(headers))
        self.wait_until("an attempt fails", lambda: b"HTTP/1.1 50" in headers.read_bytes())
        self.postgres.start()
        self.assertEqual(client.wait(2 * LIMIT_S), 0, self.logs())
        self.post(command)

    def expect_results(self, table: str, rows: list[tuple], failed: int) -> None:
        self.wait_until("all records are processed", lambda: not self.postgres.value(
            "SELECT EXISTS (TABLE weft_batches) OR EXISTS (TABLE weft_queue)"))
        self.assertCountEqual(self.postgres.query(f"TABLE {table}"), rows)
        self.assertEqual(self.postgres.value("SELECT count(*) FROM weft_failed"), failed)


@needs("curl", "flask")
class HttpEndpoint(Example):
    page = "docs/sources-and-sinks/http-endpoint.md"

    def test_each_valid_event_is_counted_once(self) -> None:
        endpoint = saved_file(self.page, "endpoint.py")
        self.path("endpoint.py", endpoint.replace("timeout=10", "timeout=2"))
        self.start_program(GUNICORN, "--no-control-socket", "--bind", self.address, "endpoint:app")
        curl = self.find(r"(curl .*\\\n.*)").replace("$3", "/looms")
        self.post(curl.replace("$2", "view-1"))
        self.post_through_outage(curl.replace("$2", "view-2"))
        self.send(['{"id": "view-3"}', "{"], stage="events")
        self.post(curl.replace("$2", "view-3"))
        self.expect_results("views", [("/looms", 3)], failed=2)

    def test_each_valid_event_of_the_listener_is_counted_once(self) -> None:
        listener = shlex.split(self.find("\nweft (send .* --listen .*) &"))
        self.spawn(self.nodes[0], *listener, "--timeout", "2s")
        curl = self.find("\n(curl .*)")
        self.post(curl)
        self.post_through_outage(curl.replace("view-0", "view-1"))
        self.post(curl.replace('"id": "view-0", ', ""))
        self.post(curl.replace("view-0", "view-2"))
        self.expect_results("views", [("/yarn", 3)], failed=1)
