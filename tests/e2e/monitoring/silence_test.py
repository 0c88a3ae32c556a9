"""What a cluster says of itself while something waits, or somebody is refused."""

import os
import re
import secrets
import signal
import socket

from support.cluster import LIMIT_S, ClusterTest, wait_until
from support.frames import addr_of
from support.process import freeze
from support.programs import DONE

STRANGERS = 20


class LongWaits(ClusterTest):
    """After ten seconds the logs and the waiting command name stage, node and cause, once,
    and again when it is over."""

    def test_a_sink_that_takes_nothing(self):
        a, b = self.cluster.start(2)
        sink = self.spawn(b, "recv", "orders", "--follow")
        wait_until("the sink is known", lambda: a.get("weft:sinks", 2))
        freeze(sink)
        lines = b"madder\n" * 1000  # less than anybody has credit for
        source = self.spawn(a, "send", "orders", self.path("lines", lines))
        cause = ("waiting for the sink of stage orders on node 2 (n2), "
                 "which is not reading its records")
        for node in (a, b):
            wait_until("the log says so", lambda n=node: cause in n.log())
            self.assertIn(f"orders {cause}".replace(" (n2)", ""), node.run("info").stdout.decode())
        sink.send_signal(signal.SIGCONT)
        self.assertEqual(source.wait(30), DONE)
        self.assertEqual(source.stderr.read().decode().splitlines(),
                         [f"weft: {cause}", "weft: stage orders is no longer waiting"])
        for node in (a, b):
            wait_until("its end, too", lambda n=node: "stage orders is no longer "
                                                      "waiting" in n.log())
            self.assertEqual(node.log().count(cause), 1)

    def test_a_rotation_that_waits_for_a_disk(self):
        nodes = self.start_keyed(2)
        a, b = nodes
        b.json("info", "--node", "1")  # A later first contact would interrupt the repeated error.
        os.mkdir(f"{self.cluster.dir}/data2/keys.new")  # where the next keys are written
        rotation = self.spawn(a, "keys", "rotate", "--timeout", "60s")
        cause = "cannot save the cluster keys in node.data_dir: Is a directory"
        self.assertEqual(rotation.stderr.readline().decode(), f"weft: node 2 (n2) {cause}\n")
        wait_until("the log says so", lambda: "been blocked for 10 s: node 2 (n2) "
                                              f"{cause}" in a.log())
        self.assertEqual(b.log().count(cause), 1, b.log())
        os.rmdir(f"{self.cluster.dir}/data2/keys.new")
        self.assertEqual(rotation.wait(30), DONE)
        wait_until("its end, too", lambda: "the cluster key change is no longer blocked" in a.log())
        self.assertIn("keys are now stored in node.data_dir", b.log())

        key = a.call("keys")[1][0]["fingerprint"]
        wait_until("the new key is logged",
                   lambda: all(f"now encrypting with cluster key {key}" in n.log() for n in nodes))
        self.assertIn(f"as requested by node 1 (n1) at {a.gossip_addr()}", b.log())


class Strangers(ClusterTest):
    def test_each_is_logged_once_with_its_address_and_key(self):
        file = self.key_file()
        a, b = self.cluster.start(2, **{"security.key_file": file})
        key = secrets.token_hex(8)
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as udp:
            udp.bind(("127.0.0.1", 0))
            for _ in range(STRANGERS):
                udp.sendto(b"WF\1" + bytes.fromhex(key) + bytes(100), addr_of(a.gossip_addr()))
            at = "127.0.0.1:%d" % udp.getsockname()[1]
            refused = (f"refused gossip from {at}: it uses a cluster key that this node does not "
                       f"have (key {key})")
            wait_until("it is logged", lambda: refused in a.log())
        key = secrets.token_hex(8)
        for _ in range(STRANGERS):
            with socket.create_connection(addr_of(a.info()["shuffle"]["addr"])) as s:
                s.sendall(b"WEFT\1" + bytes.fromhex(key) + bytes(100))
                s.settimeout(LIMIT_S)
                s.recv(1)
        wait_until("the connection, too", lambda: re.search(
            r"refused a connection from 127.0.0.1:\d+: it uses a cluster key that this node does "
            rf"not have .key {key}",
            a.log()))
        self.assertEqual(a.log().count("warn  refused "), 2, a.log())
        self.assertNotIn("refused", b.log())
        info = a.run("info").stdout.decode()
        self.assertEqual(info.count(f"{STRANGERS} unknown_key"), 2, info)
