"""mesh.c in Python. The first argument is the system, "peers" or "zeromq"."""

import contextlib
import os
import struct
import sys
import time

import weft
import zmq

SELF, BYTES, RECORDS, ROUNDS, NODE_PID = map(int, sys.argv[2:])
OTHERS = [n for n in (1, 2, 3) if n != SELF]
STAMP = struct.Struct("=QQ")
BODY = (bytes(range(251)) * (BYTES // 251 + 1))[:BYTES - STAMP.size]
record = bytearray(STAMP.size) + BODY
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
        self.peers = weft.connect().peers(os.environ["STAGE"])
        self.peers.list(wait=3)
        self.send, self.close = self.peers.send_to, self.peers.flush

    def send_barrier(self, to):
        self.peers.fan_out_barrier([to], sent[to])

    def receive(self, may_wait):
        for kind, sender, data, barrier in [self.peers.recv()] if may_wait else self.peers.drain():
            if kind == "record":
                on_message(data)
            elif kind != "reset":
                on_message(STAMP.pack(sender, barrier.checkpoint))


class OverZeroMQ:
    def __init__(self):
        self.context, self.at_once = zmq.Context(), int(zmq.DONTWAIT)
        self.input, self.close = self.open(zmq.PULL), self.context.destroy
        self.input.bind(f"tcp://127.0.0.1:{os.environ[f'LISTEN_{SELF}']}")
        self.outputs = {n: self.open(zmq.PUSH) for n in OTHERS}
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


def send_record(to):
    STAMP.pack_into(record, 0, SELF, sent[to])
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


def run(rounds):
    """Returns the time and the processor time afterwards."""
    for _ in range(rounds):
        (shuffle if RECORDS else make_round_trip)()
    meet()
    node_clock = (~NODE_PID << 3) | 2  # This is what clock_getcpuclockid returns on Linux.
    return time.monotonic(), time.process_time() + (NODE_PID and time.clock_gettime(node_clock))


transport = {"peers": OverPeers, "zeromq": OverZeroMQ}[sys.argv[1]]()
before, after = run(ROUNDS // 3), run(ROUNDS)
print(after[0] - before[0], after[1] - before[1])
transport.close()
