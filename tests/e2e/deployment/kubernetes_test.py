"""The pods of conf/kubernetes.yaml, in networks with IPv4, IPv6 and both. (tests/package/kubernetes
compares the manifest with the schemas.)"""

import os
import pathlib
import re
import secrets
import subprocess
import sys
import textwrap
import time

from support import ROOT
from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.hosts import Hosts
from support.machine import needs
from support.postgres import PYTHONPATH
from support.postgres_workers import PostgresTest, Worker

PODS = (1, 2, 3)
IPV4, IPV6 = "10.77.0.%d", "2001:db8::%d"
PROBE = "import sys, urllib.request; urllib.request.urlopen(sys.argv[1], timeout=60)"


def manifest():
    with open(os.path.join(ROOT, "conf", "kubernetes.yaml"), encoding="utf-8") as f:
        return f.read()


def manifest_settings():
    found = re.findall(r'{name: WEFT_([A-Z]+)_([A-Z_]+), value: "?([^"}]*)"?}', manifest())
    found += re.findall(r'^  WEFT_([A-Z]+)_([A-Z_]+): "(.*)"', manifest(), re.M)
    return {f"{section}.{key}".lower(): value for section, key, value in found}


@needs("hosts")
class Pods(ClusterTest):
    usual_seconds = 35

    def setUp(self):
        super().setUp()
        self.hosts = Hosts(len(PODS))
        self.addCleanup(self.hosts.close)
        self.addCleanup(lambda: [n.end() for n in self.cluster.nodes])

    def start(self, *families):
        """The service's name has the addresses of all pods, as a headless one."""
        key = self.key_file()
        settings = {**manifest_settings(), "security.key_file": key, "admin.token_file": key}
        service, port = settings.pop("cluster.seed").split(":")
        addresses = [family % i for family in families for i in PODS]
        for i in PODS:
            if IPV6 in families:
                self.hosts.give_ipv6_address(i)
            if IPV4 not in families:
                self.hosts.take_address(i)
        for i in PODS:
            settings["node.data_dir"] = self.path(f"data{i}")
            self.cluster.node(i, seeds=[f"{service}:{port}"],
                              launcher=self.hosts.naming(i, service, addresses), **settings).start()

    def check(self, *families):
        self.start(*families)
        agree(self.cluster.nodes, PODS)
        for node in self.cluster.nodes:
            for family in families:
                host = family % node.number
                url = f"http://{f'[{host}]' if ':' in host else host}:7743/"
                for path in ("livez", "readyz"):
                    wait_until(f"{url}{path} succeeds", lambda at=url + path: not subprocess.run(
                        [*self.hosts.launcher(node.number), sys.executable, "-c", PROBE, at],
                        capture_output=True, timeout=LIMIT_S, check=False).returncode)

    def test_one_with_another_key_harms_no_other(self):
        """It has two addresses among the seeds, as many as there are others."""
        self.start(IPV4, IPV6)
        agree(self.cluster.nodes, PODS)
        *others, last = self.cluster.nodes
        last.stop()
        with open(last.settings["security.key_file"] + ".other", "w", encoding="ascii",
                  opener=lambda p, f: os.open(p, f, 0o600)) as f:
            f.write(secrets.token_hex(32))
        last.settings["security.key_file"] = f.name
        last.start()
        wait_until("it is outside", lambda: "other nodes use cluster "
                                            "key" in last.call("health")[1]["reason"])
        end = time.monotonic() + 15
        while time.monotonic() < end:
            for node in others:
                self.assertEqual(node.call("health")[0], 0, node.call("health"))
            time.sleep(0.2)
        self.assertEqual(last.call("health")[0], 1)

    def test_ipv4(self):
        self.check(IPV4)

    def test_ipv6(self):
        self.check(IPV6)

    def test_both(self):
        self.check(IPV4, IPV6)


class WorkerProbe(PostgresTest):
    """The readiness probe of the container `worker`, with the programs of the example."""

    is_release_check = True
    nodes_count = 2
    usual_seconds = 45

    def example(self, name, node, is_broken=False):
        code = pathlib.Path(ROOT, "docs/examples/orders", name).read_text(encoding="utf-8")
        if is_broken:
            code = code.replace("INSERT INTO totals", "INSERT INTO misspelled")
        setting = f"import os; os.environ['DATABASE_URL'] = {self.postgres.url()!r}\n"
        program = Worker(self.cluster.dir, node, setting + code)
        self.addCleanup(program.end)
        self.workers.append(program)
        return program

    def is_ready(self, node, database=None):
        script = textwrap.dedent(re.search(r"- \|\n((?: {18}.*\n)+)", manifest())[1])
        probe = subprocess.run([sys.executable, "-B", "-c", script], env={
            **os.environ, "WEFT_NODE_SOCKET": node.socket,
            "DATABASE_URL": database or self.postgres.url(),
            "PYTHONPATH": os.pathsep.join(PYTHONPATH)},
            capture_output=True, timeout=60, check=False)
        self.assertNotIn(b"Traceback", probe.stderr)
        return probe.returncode == 0

    def expect_ready(self, *expected):
        self.wait_until(f"the probes return {expected}",
                        lambda: tuple(map(self.is_ready, self.nodes)) == expected)

    def test_pod_without_a_worker_is_ready_only_while_the_database_is_down(self):
        self.assertFalse(self.is_ready(self.nodes[0]))
        self.assertFalse(self.is_ready(self.nodes[0], self.postgres.url(password="wrong")))
        self.example("producer.py", self.nodes[0])
        self.example("worker.py", self.nodes[0])
        self.expect_ready(True, False)
        # A wrong address is not an outage, because the other worker reaches the database.
        self.assertFalse(self.is_ready(self.nodes[1], f"host={self.cluster.dir}"))
        self.postgres.stop()
        self.expect_ready(True, True)

    def test_worker_that_keeps_retrying_stays_unready_beside_a_working_one(self):
        self.example("producer.py", self.nodes[0])
        self.example("worker.py", self.nodes[0])
        broken = self.example("worker.py", self.nodes[1], is_broken=True)
        self.expect_log(broken, "misspelled")
        self.expect_ready(True, False)
        # The other worker takes over each failed batch, and an error that does not recur is
        # reported for only ten seconds.
        end = time.monotonic() + 15
        while time.monotonic() < end:
            self.assertFalse(self.is_ready(self.nodes[1]))
            time.sleep(1)
        self.assertIsNone(broken.process.poll())
        self.assertEqual([row["name"] for row in self.stage(stage="orders")["source_rows"]],
                         ["shop"])

    def test_all_workers_are_unready_if_all_are_broken_until_one_is_repaired(self):
        self.example("producer.py", self.nodes[0])
        broken = [self.example("worker.py", node, is_broken=True) for node in self.nodes]
        for worker in broken:
            self.expect_log(worker, "misspelled")
        self.expect_ready(False, False)
        broken[1].kill()
        self.example("worker.py", self.nodes[1])
        self.expect_ready(False, True)
