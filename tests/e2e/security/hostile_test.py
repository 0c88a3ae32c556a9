"""Malformed input: 100,000 random and mutated datagrams and frames, and connections
that send nothing, half a frame, or far too much, to one node of three.

The node keeps running within its memory limits, its peers see it live, its streams
continue, and it counts what it dropped by reason. The seed is printed first, and
WEFT_SEED repeats a run. The mutated messages come from an earlier generation of a node,
so that none is valid for a current one: forged messages need authentication.
"""

import contextlib
import random
import signal
import socket
import struct
import subprocess
import threading
import time

from support.cluster import LIMIT_S, REPEAT, ClusterTest, agree, check_growth, seeded, wait_until
from support.frames import (
    FAKE_PEER,
    HELLO,
    PING,
    SKIPPED,
    UNASSIGNED,
    addr_of,
    frame,
    greet,
    hello,
)
from support.proxy import reset

DATAGRAMS = 24000 * REPEAT
FRAMES = 3000 * REPEAT
LINKS = 96  # at one time: below what one host may have
DONOR = 987654321987654321  # no mutation of its name is the name of a peer

SETTINGS = {
    "gossip.members_max": 256,
    "kv.max_remote": "4MiB",
    "shuffle.max_frame": "4MiB",
    "shuffle.memory_budget": "32MiB",
    "shuffle.connect_timeout": "1s",
}
# What the settings allow: the budget, others' keys, and the 16 MiB in which
# datagrams are decoded.
BOUND_KIB = (32 + 4 + 16 + 12) * 1024
AGAIN_KIB = 8 * 1024  # a second storm of the same kind may add this much

TAGS = [0x02, 0x04, 0x05, 0x10, 0x11, 0x20, 0x21, 0x22, *range(0x30, 0x37), 0x80, 0xFF]


def unread_bytes(udp_port):
    """What waits at a socket of this machine."""
    with open("/proc/net/udp", encoding="ascii") as table:
        for row in table:
            fields = row.split()
            if fields[1].endswith(f":{udp_port:04X}"):
                return int(fields[4].split(":")[1], 16)
    raise AssertionError(f"no socket at port {udp_port}")


class Chance(random.Random):
    def mutated(self, data):
        """One to four small changes."""
        data = bytearray(data)
        for _ in range(self.randint(1, 4)):
            at = self.randrange(len(data) + 1)
            kind = self.randrange(6)
            if kind == 0 and at < len(data):
                data[at] ^= 1 << self.randrange(8)
            elif kind == 1 and at < len(data):
                data[at] = self.choice((0, 1, 0x7F, 0x80, 0xFF, self.randrange(256)))
            elif kind == 2:
                data[at:at] = self.randbytes(self.randint(1, 9))
            elif kind == 3:
                del data[at:at + self.randint(1, 9)]
            elif kind == 4:
                del data[at:]
            else:
                part = data[at:at + self.randint(1, 64)]
                data[at:at] = part
        return bytes(data)

    def datagram(self, valid):
        if self.random() < 0.2:
            return self.randbytes(self.choice((0, 1, 3, 4, 9, 200, 1400, 9000)))
        if self.random() < 0.02:
            return self.choice(valid)
        return self.mutated(self.choice(valid))

    def frame(self):
        """A frame of a known tag with fields that may or may not fit."""
        payload = self.randbytes(self.choice((0, 1, 8, 12, 20, 21, 24, 36, 60, 300)))
        if self.random() < 0.5:
            payload = struct.pack("<I", self.randrange(3)) + payload
        whole = frame(self.choice(TAGS), payload)
        return self.mutated(whole) if self.random() < 0.5 else whole


class Hostile(ClusterTest):
    def setUp(self):
        super().setUp()
        self.chance = seeded(Chance)
        self.nodes = self.cluster.start(3, **SETTINGS)
        self.a, self.b, self.c = self.nodes
        self.gossip = addr_of(self.b.gossip_addr())
        self.shuffle = addr_of(self.b.info()["shuffle"]["addr"])
        self.watching = True
        self.not_alive = []
        self.watcher = threading.Thread(target=self.watch)
        self.watcher.start()
        self.addCleanup(self.end_watch)

    def watch(self):
        """The peers' opinion of the node, all the time."""
        while self.watching:
            for node in (self.a, self.c):
                m = node.members()["2"]
                if not m["live"] or m["state"] != "active":
                    self.not_alive.append((node.number, m))
            time.sleep(0.2)

    def end_watch(self):
        self.watching = False
        self.watcher.join()

    def valid_messages(self):
        """A Syn, a SynAck and an Ack of a node that is not in the cluster."""
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.addCleanup(udp.close)
        udp.bind(("127.0.0.1", 0))
        udp.settimeout(LIMIT_S)
        own = f"127.0.0.1:{udp.getsockname()[1]}"
        donor = self.cluster.node(DONOR, seeds=[own], **SETTINGS).start()
        target = addr_of(donor.gossip_addr())
        messages = {}
        # Each message is sent back, and answered by the next kind. An Ack is sent only if the donor
        # has something that the returned digest lacks, so its entries keep changing.
        for turn in range(300):
            message = udp.recv(65536)
            messages[message[3]] = message
            if len(messages) == 3:
                break
            for i in range(40):
                donor.set(f"key-{i}", f"value {turn} " * 8)
            udp.sendto(message, target)
        donor.end()
        self.assertEqual(sorted(messages), [0, 1, 2])
        return [messages[kind] for kind in range(3)]

    def storm(self, count, valid):
        """Datagrams, no faster than the node reads them."""
        udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        udp.bind(("127.0.0.1", 0))
        udp.setblocking(False)
        sent = 0
        for i in range(count):
            try:
                udp.sendto(self.chance.datagram(valid), self.gossip)
                sent += 1
            except BlockingIOError:
                time.sleep(0.001)
            if i % 48 == 47:
                while unread_bytes(self.gossip[1]) > 0:
                    time.sleep(0.001)
                self.forget_answers(udp)
        udp.close()
        return sent

    @staticmethod
    def forget_answers(udp):
        try:
            while True:
                udp.recv(65536)
        except BlockingIOError:
            pass

    def connect(self):
        s = socket.create_connection(self.shuffle, timeout=LIMIT_S)
        s.settimeout(0.5)
        return s

    def frames(self, count):
        """Frames behind a beginning that is right, or nearly."""
        sent = 0
        while sent < count:
            with self.connect() as s:
                node_id = FAKE_PEER + self.chance.randrange(50)
                begin = self.chance.random()
                try:
                    if begin < 0.85:
                        s.sendall(hello(node_id))
                    if begin < 0.7:
                        s.sendall(greet(node_id, 2 if begin < 0.6 else 3))
                        s.recv(4096)
                    for _ in range(self.chance.randint(1, 12)):
                        s.sendall(self.chance.frame())
                        sent += 1
                except OSError:
                    sent += 1  # it has hung up: so be it
                if self.chance.random() < 0.3:
                    reset(s)
        return sent

    def frames_of_rare_reasons(self):
        """Chance alone leaves these out now and then. A busy node also reads nothing from a
        connection that is closed before it has checked the owner, so these stay open."""
        greeted = hello(FAKE_PEER) + greet(FAKE_PEER, 2)
        for beginning in (greeted + frame(UNASSIGNED), greeted + frame(PING),
                          frame(HELLO, bytes(7)), frame(PING)):
            with self.connect() as s:
                s.settimeout(30)
                s.sendall(beginning)
                with contextlib.suppress(ConnectionResetError):
                    while s.recv(4096):
                        pass

    def silent_ones(self):
        """Connections that say nothing, half of something, or far too much."""
        beginnings = [
            b"",
            b"\0\0",
            hello(FAKE_PEER)[:9],
            hello(FAKE_PEER),
            hello(FAKE_PEER + 1) + greet(FAKE_PEER + 1, 2)[:20],
            struct.pack(">IB", 0xFFFFFFFF, 0x05),
            struct.pack(">IB", 0, 0x05),
            hello(FAKE_PEER + 2) + struct.pack(">IB", 4 * 1024 * 1024, 0x05) + b"\0" * 100,
            hello(FAKE_PEER + 3) + greet(FAKE_PEER + 3, 2) + struct.pack(">IB", 2**20, 0x32),
        ]
        held = []
        for i in range(LINKS - 24):
            s = self.connect()
            self.addCleanup(s.close)
            with contextlib.suppress(OSError):
                s.sendall(beginnings[i % len(beginnings)])
            held.append(s)
        return held

    def dropped(self, part):
        return {k: v for k, v in self.b.info()[part]["dropped"].items() if v > 0}

    def received(self):
        return self.b.info()["gossip"]["received"]["packets"]

    def carry(self, count):
        """Lines through the node while strangers are at it."""
        path = self.path("lines")
        with open(path, "wb") as out:
            sink = self.b.spawn("recv", "lines", stdout=out)
        self.addCleanup(self.end_program, sink)
        lines = b"".join(b"line %d\n" % i for i in range(count))
        result = self.a.run("send", "lines", input=lines, timeout=60)
        self.assertEqual((result.returncode, result.stderr), (0, b""))
        self.assertEqual((sink.wait(60), sink.stderr.read()), (0, b""))
        with open(path, "rb") as out:
            self.assertEqual(out.read(), lines)

    @staticmethod
    def end_program(program):
        program.end()
        program.stderr.close()

    def check_alive(self, rss_before, bound_kib):
        grown = self.b.memory_kib() - rss_before
        print(f"    memory: {rss_before} KiB, and {grown} KiB more", flush=True)
        self.assertIsNone(self.b.process.poll(), self.b.log())
        check_growth(grown, bound_kib)
        self.assertEqual(self.not_alive, [])
        self.assertEqual(self.b.run("health").returncode, 0)
        agree(self.nodes, [1, 2, 3])

    def test_a_storm_of_datagrams_and_frames(self):
        valid = self.valid_messages()
        self.carry(1000)
        rss = self.b.memory_kib()
        before = self.received()
        sent = frames = 0
        self.frames_of_rare_reasons()
        for half in range(2):
            sent += self.storm(DATAGRAMS // 2, valid)
            frames += self.frames(FRAMES // 2)
            self.carry(1000)
            self.check_alive(rss, BOUND_KIB if half == 0 else AGAIN_KIB)
            rss = self.b.memory_kib()
        came = self.received() - before
        print(f"    {sent} datagrams sent, {came} read; {frames} frames", flush=True)
        self.assertGreater(came, DATAGRAMS * 9 // 10)
        gossip, shuffle = self.dropped("gossip"), self.dropped("shuffle")
        print(f"    gossip dropped {gossip}\n    shuffle dropped {shuffle}", flush=True)
        for reason in ("header", "magic", "version", "type", "digest", "foreign_cluster",
                       "block_zstd", "text", "address_family"):
            self.assertIn(reason, gossip)
        for reason in ("cut", "malformed", "tag", "place", "no_hello", "hello", "greet"):
            self.assertIn(reason, shuffle)
        self.assertGreater(sum(gossip.values()), came // 2)

    def test_connections_that_say_nothing_or_too_much(self):
        self.carry(1000)
        rss = self.b.memory_kib()
        held = self.silent_ones()
        self.carry(20000)
        self.check_alive(rss, BOUND_KIB)
        wait_until("the late ones are ended",
                   lambda: "hello_late" in self.dropped("shuffle"))
        wait_until("the unfinished ones are ended",
                   lambda: "unfinished" in self.dropped("shuffle"), timeout=30)
        self.carry(1000)
        for s in held:
            s.close()
        wait_until("all of them are gone",
                   lambda: self.b.info()["shuffle"]["connections"] <= 2, timeout=40)
        shuffle = self.dropped("shuffle")
        print(f"    shuffle dropped {shuffle}", flush=True)
        for reason in ("hello_late", "too_long", "empty", "unfinished"):
            self.assertIn(reason, shuffle)
        wait_until("their memory is given back",
                   lambda: self.b.info()["memory"]["queued_bytes"] <= 24 * 1024 * 1024)

    def flood(self, node_id):
        """A greeted peer that does not stop to say what is skipped."""
        s = self.connect()
        s.sendall(hello(node_id) + greet(node_id, 2))
        s.recv(4096)
        s.settimeout(5)

        def go_on():
            with contextlib.suppress(OSError), s:
                while True:
                    s.sendall(frame(SKIPPED, bytes(60000)))

        thread = threading.Thread(target=go_on)
        thread.start()
        self.addCleanup(thread.join)

    def test_a_second_signal_while_peers_talk(self):
        sink = self.b.spawn("recv", "lines", stdout=subprocess.DEVNULL)
        source = self.a.spawn("send", "lines", stdin=subprocess.PIPE,
                              stdout=subprocess.DEVNULL)
        self.addCleanup(self.end_program, sink)
        self.addCleanup(self.end_program, source)
        self.addCleanup(source.stdin.close)
        wait_until("they are connected", lambda: self.b.info()["shuffle"]["connections"] > 0)
        for i in range(3):
            self.flood(FAKE_PEER + i)
        self.b.signal(signal.SIGTERM)
        wait_until("the node leaves", lambda: "draining" in self.b.log())
        time.sleep(0.25)  # Two signals within 200 ms count as one.
        self.b.signal(signal.SIGTERM)
        self.assertEqual(self.b.process.wait(LIMIT_S), 1, self.b.log())
        self.assertIn("exiting on a second signal, without leaving the cluster "
                      "cleanly", self.b.log())
