"""mesh.c in Python. The first argument is the system, "peers" or "zeromq". The second is
"records", or "words" for a word count in which each round sends RECORDS words to their owners.

With LENDING, a peer sends each record as its stamp and a constant body, and receives without a
copy."""

import collections
import contextlib
import os
import random
import struct
import sys
import time
import zlib

import zmq
from local_node import local_node

SELF, BYTES, RECORDS, ROUNDS, NODE_PID = map(int, sys.argv[3:])
COUNTS_WORDS, NODES = sys.argv[2] == "words", (1, 2, 3)
LENDING = "LENDING" in os.environ
OTHERS = [n for n in NODES if n != SELF]
STAMP = struct.Struct("=QQ")
BODY = (bytes(range(251)) * (BYTES // 251 + 1))[:max(BYTES - STAMP.size, 0)]
stamped = bytearray(STAMP.size) + (b"" if LENDING else BODY)
record = [stamped, BODY] if LENDING else stamped
sent, received, barriers = [0] * 4, [0] * 4, [0] * 4


def on_message(message):
    sender, number = STAMP.unpack_from(message)
    assert number == received[sender], "a record is missing"
    if len(message) == STAMP.size:
        barriers[sender] += 1
        return
    assert len(message) == BYTES and BODY.endswith(memoryview(message)[STAMP.size:])
    received[sender] += 1


class OverPeers:
    def __init__(self):
        self.peers = local_node().peers(os.environ["STAGE"], copy=not LENDING)
        self.nodes = self.peers.list(wait=3)
        self.send, self.close = self.peers.send_to, self.peers.flush

    def send_barrier(self, to):
        self.peers.fan_out_barrier([to], sent[to])

    def receive(self, may_wait):
        for kind, sender, data, barrier in [self.peers.recv()] if may_wait else self.peers.drain():
            if kind == "record":
                on_message(data)
            elif kind != "reset":
                on_message(STAMP.pack(sender, barrier.checkpoint))

    def send_words(self, words):
        peers, nodes = self.peers, self.nodes
        for word in words:
            peers.send_to(peers.owner(nodes, word), word)

    def owner(self, word):
        return self.peers.owner(self.nodes, word)

    def receive_words(self, may_wait):
        messages = [self.peers.recv()] if may_wait else self.peers.drain()
        return [message.record for message in messages if message.kind == "record"]


class OverZeroMQ:
    def __init__(self):
        self.context, self.at_once = zmq.Context(), int(zmq.DONTWAIT)
        self.input, self.close = self.open(zmq.PULL), self.context.destroy
        self.input.bind(f"tcp://127.0.0.1:{os.environ[f'LISTEN_{SELF}']}")
        self.outputs = {n: self.open(zmq.PUSH) for n in (NODES if COUNTS_WORDS else OTHERS)}
        for n, output in self.outputs.items():
            output.connect(f"tcp://127.0.0.1:{os.environ[f'CONNECT_{n}']}")

    def open(self, kind):
        socket = self.context.socket(kind)
        socket.hwm = 0
        if secret := os.environb.get(b"CURVE_KEY"):
            socket.curve_secretkey = secret
            if kind == zmq.PULL:
                socket.curve_server = True
            else:
                socket.curve_publickey = socket.curve_serverkey = zmq.curve_public(secret)
        return socket

    def send(self, to, data):
        self.outputs[to].send(data)

    def send_barrier(self, to):
        self.send(to, STAMP.pack(SELF, sent[to]))

    def receive(self, may_wait):
        copy = BYTES < zmq.COPY_THRESHOLD
        if may_wait:
            on_message(self.input.recv(copy=copy))
            return
        with contextlib.suppress(zmq.Again):
            while True:
                on_message(self.input.recv(self.at_once, copy))

    def send_words(self, words):
        outputs = self.outputs
        for word in words:
            outputs[zlib.crc32(word) % 3 + 1].send(word)

    def owner(self, word):
        return zlib.crc32(word) % 3 + 1

    def receive_words(self, may_wait):
        words = [self.input.recv()] if may_wait else []
        with contextlib.suppress(zmq.Again):
            while True:
                words.append(self.input.recv(self.at_once))
        return words


def text_of(node):
    """Returns words from a Zipf distribution over 50,000."""
    ranks = range(1, 50_001)
    chosen = random.Random(node).choices(ranks, [1 / rank for rank in ranks], k=RECORDS)
    return [b"%*x" % (BYTES, rank) for rank in chosen]


def count_words(rounds):
    """A full stop ends a program's words. Returns the clocks before and after the count."""
    text, counts = text_of(SELF), collections.Counter()

    def end_phase(number):
        for node in NODES:
            transport.send(node, b".")
        while counts[b"."] < 3 * number:
            counts.update(transport.receive_words(True))
        return read_clocks()

    began = end_phase(1)
    for _ in range(rounds):
        for at in range(0, RECORDS, 2000):
            transport.send_words(text[at:at + 2000])
            counts.update(transport.receive_words(False))
    ended = end_phase(2)
    own = [word for node in NODES for word in text_of(node) if transport.owner(word) == SELF]
    assert counts == collections.Counter(own * rounds + [b"."] * 6), "a count is wrong"
    return began, ended


def send_record(to):
    STAMP.pack_into(stamped, 0, SELF, sent[to])
    transport.send(to, record)
    sent[to] += 1


def meet():
    barriers[SELF] += 1
    for other in OTHERS:
        transport.send_barrier(other)
    for other in OTHERS:
        while barriers[other] < barriers[SELF]:
            transport.receive(True)


def shuffle():
    burst = min(RECORDS, max(1, (256 << 10) // BYTES))
    for _ in range(RECORDS // burst):
        for other in OTHERS * burst:
            send_record(other)
        transport.receive(False)
    meet()


def make_round_trip():
    if SELF == 1:
        send_record(2)
        while received[2] < sent[2]:
            transport.receive(True)
    elif SELF == 2:
        while received[1] == sent[1]:
            transport.receive(True)
        send_record(1)


def read_clocks():
    """Returns the time and the processor time."""
    node_clock = (~NODE_PID << 3) | 2  # This is what clock_getcpuclockid returns on Linux.
    return time.monotonic(), time.process_time() + (NODE_PID and time.clock_gettime(node_clock))


def run(rounds):
    for _ in range(rounds):
        (shuffle if RECORDS else make_round_trip)()
    meet()
    return read_clocks()


transport = {"peers": OverPeers, "zeromq": OverZeroMQ}[sys.argv[1]]()
before, after = count_words(ROUNDS) if COUNTS_WORDS else (run(ROUNDS // 3), run(ROUNDS))
print(after[0] - before[0], after[1] - before[1])
transport.close()
