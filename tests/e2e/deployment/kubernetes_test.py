"""The pods of conf/kubernetes.yaml, in networks with IPv4, IPv6 and both. (tests/package/kubernetes
compares the manifest with the schemas.)"""

import os
import re
import secrets
import subprocess
import sys
import textwrap
import time

from support import PYTHON_LIBRARY, ROOT
from support.cluster import LIMIT_S, ClusterTest, agree, wait_until
from support.hosts import Hosts
from support.machine import needs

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

    def worker_is_ready(self, node):
        """Runs the readiness probe of the container `worker`."""
        script = textwrap.dedent(re.search(r"- \|\n((?: {18}.*\n)+)", manifest())[1])
        probe = subprocess.run([sys.executable, "-B", "-c", script], env={
            **os.environ, "WEFT_NODE_SOCKET": node.socket,
            "PYTHONPATH": PYTHON_LIBRARY},
            capture_output=True, timeout=60, check=False)
        self.assertNotIn(b"Traceback", probe.stderr)
        return probe.returncode == 0

    def test_pod_without_a_worker_is_unready_only_while_another_pod_has_one(self):
        self.start(IPV4)
        agree(self.cluster.nodes, PODS)
        working, broken, _ = self.cluster.nodes
        self.assertTrue(self.worker_is_ready(broken))
        sink = self.spawn(working, "recv", "orders", "--follow", "--commit-to", self.path("out"))
        wait_until("the pod without a worker is unready", lambda: not self.worker_is_ready(broken))
        wait_until("the pod with a worker is ready", lambda: self.worker_is_ready(working))
        sink.terminate()
        wait_until("no worker is left to protect", lambda: self.worker_is_ready(broken))

    def test_ipv4(self):
        self.check(IPV4)

    def test_ipv6(self):
        self.check(IPV6)

    def test_both(self):
        self.check(IPV4, IPV6)
