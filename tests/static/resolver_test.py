"""The static executable finds its seeds by the names that glibc would resolve.

tests/static/run starts this as root in network and mount namespaces of its own, with the
executable in $WEFT. The test replaces /etc/resolv.conf and runs a name server on loopback.
"""

import os
import pathlib
import socket
import struct
import subprocess
import tempfile
import threading
import unittest

WEFT = os.environ["WEFT"]
NOERROR, SERVFAIL, NXDOMAIN = 0, 2, 3
SEED, WRONG_HOST = "127.0.0.1", "127.0.0.9"
HOSTS = {
    "seed.lan.test": SEED,
    "seed.rack.lan.test": SEED,
    "no-aaaa.lan.test": SEED,
    "no-aaaa.lan.test.other.test": WRONG_HOST,
    "twice.rack": WRONG_HOST,
    "twice.rack.lan.test": SEED,
}


def reply_to(query):
    labels, end = [], 12
    while size := query[end]:
        labels.append(query[end + 1:end + 1 + size].decode())
        end += 1 + size
    name = ".".join(labels)
    wants_ipv4 = query[end + 1:end + 3] == b"\0\1"

    code, record = NXDOMAIN, b""
    if name.endswith(".servfail.test") or (labels[0] == "no-aaaa" and not wants_ipv4):
        code = SERVFAIL
    elif name in HOSTS and wants_ipv4:
        code = NOERROR
        record = struct.pack("!HHHIH", 0xC00C, 1, 1, 60, 4) + socket.inet_aton(HOSTS[name])
    elif name in HOSTS or name.endswith(".nodata.test"):
        code = NOERROR
    header = query[:2] + struct.pack("!HHHHH", 0x8180 + code, 1, 1 if record else 0, 0, 0)
    return header + query[12:end + 5] + record


def serve(server):
    while True:
        query, client = server.recvfrom(512)
        server.sendto(reply_to(query), client)


class Resolver(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.resolv_conf = cls.folder / "resolv.conf"
        cls.resolv_conf.touch()
        subprocess.run(["mount", "--bind", cls.resolv_conf, "/etc/resolv.conf"], check=True)
        cls.addClassCleanup(subprocess.run, ["umount", "/etc/resolv.conf"], check=True)
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind(("127.0.0.1", 53))
        threading.Thread(target=serve, args=[server], daemon=True).start()

    def start(self, name, port, *settings):
        command = [WEFT, "run"]
        for setting in (f"node.socket={self.folder}/{name}", f"gossip.bind={SEED}:{port}",
                        f"shuffle.bind={SEED}:{port}", f"node.id={port}", "admin.bind=", *settings):
            command += ["--set", setting]
        node = self.enterContext(
            subprocess.Popen(["timeout", "60", *command], stderr=subprocess.PIPE, text=True))
        self.addCleanup(node.terminate)
        return node

    def join(self, seed, search, ndots=1):
        self.resolv_conf.write_text(f"nameserver 127.0.0.1\nsearch {search}\n"
                                    f"options timeout:1 attempts:1 ndots:{ndots}\n")
        return self.start("joiner", 7002, f"cluster.seed={seed}:7001")

    def assert_found(self, seed, search, ndots=1):
        self.start("seed", 7001)
        self.join(seed, search, ndots)
        subprocess.run([WEFT, "members", "--wait", "2", "--timeout", "30s", "--socket",
                        self.folder / "joiner"], stdout=subprocess.DEVNULL, check=True)

    def test_name_with_a_dot_gets_the_search_domains(self):
        self.assert_found("seed.rack", "other.test lan.test.")

    def test_search_continues_after_nodata(self):
        self.assert_found("seed", "nodata.test lan.test")

    def test_search_continues_after_servfail(self):
        self.assert_found("seed", "servfail.test lan.test")

    def test_ipv4_address_is_used_if_the_aaaa_query_fails(self):
        self.assert_found("no-aaaa.lan.test", "other.test")

    def test_search_domains_come_first_below_ndots(self):
        self.assert_found("twice.rack", "nodata.test lan.test", ndots=5)

    def test_first_failure_is_logged_without_advice(self):
        log = self.join("missing", "lan.test").stderr
        warning = next((line for line in log if "does not resolve" in line), "")
        self.assertIn("the node keeps trying", warning)
        self.assertNotIn("cluster.seed", warning)


if __name__ == "__main__":
    unittest.main()
