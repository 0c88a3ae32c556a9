"""As many programs as a node accepts, most of them idle."""

import json
import socket
import struct

from support.cluster import ClusterTest, allow_files, check_growth, wait_until

PROGRAMS = 1024  # node/local/local.h
ATTACH, STATE, REASON = 0x42, 0x43, 0x48
SOURCE, SINK = 1, 2
ATTACHED, WAITING, REFUSED = 0, 1, 2
MEMORY_KIB = 64 * 1024  # more than without programs


class Program:
    """Attached, and idle: it only keeps its connection."""

    def __init__(self, test, node, role, stage):
        self.socket = socket.socket(socket.AF_UNIX)
        test.addCleanup(self.socket.close)
        self.socket.settimeout(30)
        self.socket.connect(node.socket)
        name = stage.encode()
        payload = struct.pack("<BBIB", role, 1, 0, len(name)) + name
        self.socket.sendall(struct.pack(">IB", 1 + len(payload), ATTACH) + payload)

    def read_exactly(self, size):
        data = b""
        while len(data) < size:
            more = self.socket.recv(size - len(data))
            if not more:
                raise ConnectionResetError("the node has closed the connection")
            data += more
        return data

    def state(self):
        """(code, text) of the next STATE."""
        size, tag = struct.unpack(">IB", self.read_exactly(5))
        payload = self.read_exactly(size - 1)
        if tag == REASON:
            return self.state()
        if tag != STATE:
            raise AssertionError(f"frame {tag:#x}: {payload}")
        return payload[0], payload[1:].decode()


class ManyPrograms(ClusterTest):
    def setUp(self):
        super().setUp()
        allow_files(self, 2 * PROGRAMS)

    def attach(self, node, role, count):
        programs = [Program(self, node, role, f"idle-{i}") for i in range(count)]
        expected = WAITING if role == SOURCE else ATTACHED
        for program in programs:
            self.assertEqual(program.state()[0], expected)
        return programs

    def pass_lines(self, sender, receiver, stage):
        data = b"".join(b"%d\n" % i for i in range(100_000))
        path = self.path(stage)
        with open(path, "wb") as out:
            sink = receiver.spawn("recv", stage, stdout=out, stderr=None)
            sent = sender.run("send", stage, "-o", "json", input=data, timeout=60)
            self.assertEqual(sent.returncode, 0, sent.stderr)
            self.assertEqual(sink.wait(timeout=60), 0)
        with open(path, "rb") as out:
            self.assertEqual(sorted(out.read().splitlines()), sorted(data.splitlines()))
        self.assertEqual(json.loads(sent.stdout)["confirmed"], 100_000)

    def test_sinks_of_different_stages(self):
        a, b = self.cluster.start(2)
        before_kib = a.memory_kib()
        programs = self.attach(a, SINK, PROGRAMS - 2)
        check_growth(a.memory_kib() - before_kib, MEMORY_KIB)
        self.assertEqual(sum(s["sinks"] for s in a.info()["stages"]), PROGRAMS - 2)
        self.pass_lines(a, a, "busy")

        programs += self.attach_more(a)
        refused = Program(self, a, SINK, "late").state()
        self.assertEqual(refused, (REFUSED, f"this node is at its limit of {PROGRAMS:,} attached "
                                            "programs; stop one first"))

        # The other node knows the sinks of all stages.
        programs.pop(PROGRAMS - 3).socket.close()
        self.pass_lines(b, a, f"idle-{PROGRAMS - 3}")

    def attach_more(self, node):
        more = [Program(self, node, SINK, name) for name in ("last-but-one", "last")]
        for program in more:
            self.assertEqual(program.state()[0], ATTACHED)
        return more

    def test_sources_that_wait(self):
        node = self.cluster.node(1).start()
        before_kib = node.memory_kib()
        self.attach(node, SOURCE, PROGRAMS - 2)
        check_growth(node.memory_kib() - before_kib, MEMORY_KIB)
        self.pass_lines(node, node, "busy")
        wait_until("the node answers others", lambda: node.run("health").returncode == 0)
