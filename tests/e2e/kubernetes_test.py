"""The pods of conf/kubernetes.yaml, in networks with IPv4, IPv6 and both. (tests/package/kubernetes
compares the manifest with the schemas.)"""

import contextlib
import json
import os
import re
import secrets
import shlex
import sqlite3
import subprocess
import sys
import textwrap
import time

from support import ROOT
from support.cluster import ClusterTest, agree, wait_until
from support.hosts import Hosts, main

sys.path.insert(0, os.path.join(ROOT, "clients", "python", "src"))
import weft

PODS = (1, 2, 3)
IPV4, IPV6 = "10.77.0.%d", "2001:db8::%d"
PROBE = "import sys, urllib.request; urllib.request.urlopen(sys.argv[1], timeout=5)"


def manifest():
    with open(os.path.join(ROOT, "conf", "kubernetes.yaml"), encoding="utf-8") as f:
        return f.read()


def manifest_settings():
    found = re.findall(r'{name: WEFT_([A-Z]+)_([A-Z_]+), value: "?([^"}]*)"?}', manifest())
    return {f"{section}.{key}".lower(): value for section, key, value in found}


class Pods(ClusterTest):
    usual_seconds = 35

    def setUp(self):
        super().setUp()
        self.hosts = Hosts(len(PODS))
        self.addCleanup(self.hosts.close)
        self.addCleanup(lambda: [n.end() for n in self.cluster.nodes])

    def start(self, *families):
        """The service's name has the addresses of all pods, as a headless one."""
        key = os.path.join(self.cluster.dir, "weft.key")
        with open(key, "w", encoding="ascii", opener=lambda p, f: os.open(p, f, 0o600)) as f:
            f.write(secrets.token_hex(32))
        settings = {**manifest_settings(), "security.key_file": key, "admin.token_file": key}
        service, port = settings.pop("cluster.seed").split(":")
        addresses = [family % i for family in families for i in PODS]
        for i in PODS:
            if IPV6 in families:
                self.hosts.give_ipv6_address(i)
            if IPV4 not in families:
                self.hosts.take_address(i)
        for i in PODS:
            settings["node.data_dir"] = os.path.join(self.cluster.dir, f"data{i}")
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
                        capture_output=True, timeout=20, check=False).returncode)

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

    def start_worker(self, node):
        """Runs the command of the container `worker`, and returns the path of its database."""
        script = textwrap.dedent(re.search(r"- \|\n((?: {14}.*\n)+)", manifest())[1])
        script = script.replace("python3 /app", shlex.quote(sys.executable) + ' -B "$APP"')
        pod = f"weft-{node.number - 1}"
        home = os.path.join(self.cluster.dir, pod)
        os.mkdir(home)
        worker = subprocess.Popen(["sh", "-c", script], cwd=home, env={
            **os.environ, "POD_NAME": pod, "WEFT_NODE_SOCKET": node.socket,
            "PARTITIONS": re.search(r'PARTITIONS, value: "(\d+)"', manifest())[1],
            "APP": os.path.join(ROOT, "docs", "examples", "orders"),
            "PYTHONPATH": os.path.join(ROOT, "clients", "python", "src")})
        self.addCleanup(worker.wait)
        self.addCleanup(worker.kill)
        return os.path.join(home, "totals.db")

    def test_worker_holds_the_partition_of_its_ordinal(self):
        self.start(IPV4)
        agree(self.cluster.nodes, PODS)
        databases = [self.start_worker(node) for node in self.cluster.nodes]
        customers = [f"customer-{i}" for i in range(30)]
        orders = "".join(json.dumps({"customer": name, "cents": 5}) + "\n" for name in customers)
        subprocess.run(self.cluster.nodes[0].command("send", "orders", "--json", "customer"),
                       input=orders.encode(), timeout=60, check=True)
        for ordinal, path in enumerate(databases):
            expected = {(name, 1, 5) for name in customers if weft.partition_of(name, 3) == ordinal}
            with contextlib.closing(sqlite3.connect(path)) as db:
                wait_until(f"weft-{ordinal} has stored its partition",
                           lambda: set(db.execute("SELECT * FROM totals")) == expected)

    def test_ipv4(self):
        self.check(IPV4)

    def test_ipv6(self):
        self.check(IPV6)

    def test_both(self):
        self.check(IPV4, IPV6)


if __name__ == "__main__":
    main()
