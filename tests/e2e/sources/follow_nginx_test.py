"""The access log of nginx reaches PostgreSQL exactly once and in order, while logrotate rotates it
every few seconds and the follower and its node are killed.

The traffic lasts for WEFT_SECONDS, which is 15 by default, and five minutes under `./dev soak`."""

import collections
import concurrent.futures
import contextlib
import http.client
import os
import signal
import socket
import subprocess
import time

from support.cluster import REPEAT, seeded, wait_until
from support.faults import FaultDeck
from support.machine import needs, program
from support.nginx import nginx_command
from support.ports import free_port
from support.postgres_workers import STAGE, PostgresTest
from support.process import freeze

SECONDS = float(os.environ.pop("WEFT_SECONDS", 15 * REPEAT))
USERS = 7
NGINX = """\
    log_format short '$arg_user $arg_number [$time_local] "$request" $status';
    access_log access.log short;
    keepalive_requests 1000000;
    server {{ listen 127.0.0.1:{port}; return 204; }}
"""
LOGROTATE = """\
{log} {{
    rotate 50
    compress
    delaycompress
    create
    postrotate
        kill -USR1 {pid}
    endscript
}}
"""


@needs("logrotate", "nginx")
class RotatedAccessLog(PostgresTest):
    is_release_check = True
    nodes_count = 3
    usual_seconds = 40
    requests = 0

    def start_nginx(self):
        self.port = free_port()
        nginx = self.start_process(nginx_command(self.cluster.dir, NGINX.format(port=self.port)),
                                   stdin=subprocess.DEVNULL)
        self.path("logrotate.conf", LOGROTATE.format(log=self.path("access.log"), pid=nginx.pid))

        def listens():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_until("nginx listens", listens)

    def request_until(self, is_over):
        """Returns the number of requests."""
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", self.port, 60)) as client:
            while not is_over():
                number = self.requests
                client.request("GET", f"/?user=u{number % USERS}&number={number}")
                client.getresponse().read()
                self.requests += 1
                time.sleep(0.005)
        return self.requests

    def follow(self):
        with open(self.path("follower.log"), "ab") as log:
            return self.spawn(self.nodes[0], "send", STAGE, self.path("access.log"), "--follow",
                              "--name", "web", "--delimiter", " ", "--key-field", "1",
                              stdout=log, stderr=log)

    def follower_log(self):
        with open(self.path("follower.log"), encoding="utf-8") as log:
            return log.read()

    def stored(self):
        return self.postgres.value("SELECT count(*) FROM lines")

    def disturb(self, chance):
        """Rotates the log after each pause, and sometimes twice while the follower is away."""
        deck = FaultDeck(chance, ["none", "kill", "pause", "kill node"], 1, SECONDS)
        for fault in deck:
            deck.aim(self.stored, lambda: self.stored() < self.requests, pause_max_s=3)
            self.assertIsNone(self.follower.poll(), self.follower_log())
            if fault == "pause":
                freeze(self.follower)
            elif fault != "none":
                self.follower.kill()
            if fault == "kill node":
                self.nodes[0].kill()
            for _ in range(1 if fault == "none" else chance.randrange(3)):
                subprocess.run([program("logrotate"), "--force", "--state", self.path("state"),
                                self.path("logrotate.conf")], check=True, timeout=60)
                time.sleep(chance.uniform(0, 0.5))
            if fault == "kill node":
                self.nodes[0].start()
            if fault == "pause":
                self.follower.send_signal(signal.SIGCONT)
            elif fault != "none":
                self.follower = self.follow()

    def test_every_request_arrives_once_and_in_order(self):
        self.start_nginx()
        for node in self.nodes[1:]:
            self.worker(node=node)
        self.nodes[0].seeds = [node.gossip_addr() for node in self.nodes[1:]]
        self.follower = self.follow()
        over = []
        with concurrent.futures.ThreadPoolExecutor() as threads:
            requests = threads.submit(self.request_until, lambda: over)
            try:
                self.wait_until("the first line is stored", self.lines)
                self.disturb(seeded())
            finally:
                over.append(True)
        total = requests.result()
        self.wait_until("all lines are stored", lambda: self.follower.poll() is not None
                        or self.stored() >= total)
        print(f"    {total} requests")
        found = collections.defaultdict(list)
        for line in self.lines():
            found[line.split()[0]].append(int(line.split()[1]))
        self.assertEqual(found, {f"u{n}": list(range(n, total, USERS)) for n in range(USERS)},
                         self.follower_log())
        self.assertNotIn("gap", self.follower_log())
