"""Gives the C and the Python handle of a peer the same seeded histories of calls and frames.

Both must return the same results, and write the same messages, credit and acknowledgements. The
argument is the program of replay.c. WEFT_SEED and WEFT_REPEAT select other or more histories."""

import collections
import contextlib
import math
import operator
import os
import pathlib
import random
import socket
import struct
import subprocess
import sys
import unittest
from unittest import mock

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[4] / "clients/python/src"))

os.environ["PYWEFT_ENGINE"] = "pure"

import weft
from weft._peer_messages import LOST_ENVELOPE, encode_barrier, encode_record
from weft._peers.flow import Facts, count_postponed_loans, make_plan, plan_visit_loan
from weft._peers.protocol import PeerCore
from weft._peers.siblings import Visit
from weft._protocol import wire
from weft._streams.link import Link

PROGRAM = sys.argv.pop(1)
SEED, REPEAT = int(os.environ.get("WEFT_SEED", "1")), int(os.environ.get("WEFT_REPEAT", "1"))
NODES = 1, 2, 3, 4
KINDS = None, "record", "barrier", "lost", "reset", "joined", "left"
RESULTS = {0: "ok", 1: "end", 2: "again", -1: "absent", -2: "invalid", -3: "down", -4: "loss"}
ERRORS = {weft.EndOfMessagesError: "end", TimeoutError: "again", weft.AbsentPeerError: "absent",
          weft.PausedSendersError: "invalid", weft.NodeStoppingError: "down",
          weft.LostMessagesError: "loss", weft.SendTimeoutError: "again"}
STARTED = wire.frame(wire.STATE, b"\0")


def listing(sinks):
    roster = b"".join(struct.pack("<3Q", node, 1, sinks[node]) for node in sorted(sinks))
    ids = struct.pack(f"<{1 + len(sinks)}Q", 1, *sorted(sinks))
    return wire.frame(wire.ROSTER, roster) + wire.frame(wire.PEERS, ids)


def reason(code):
    return wire.frame(wire.REASON, struct.pack("<BQ", code, 0))


def failure(taken, code):
    return wire.frame(wire.FAIL, struct.pack("<IQB", 0, taken, code) + b"gone")


def meaning(output):
    """Returns the frames, regardless of how they divide records and of superseded grants."""
    frames, credits, grants = [], [], []
    while output:
        end = 4 + int.from_bytes(output[:4], "big")
        tag, payload, output = output[4], output[5:end], output[end:]
        if tag == wire.DATA:
            frames += [(tag, record) for record in wire.split_data(payload)]
        elif tag == wire.CREDIT:
            credits.append((tag, payload))
        elif tag == wire.GRANT:
            grants = [(tag, payload[4:12])]
        elif tag != wire.AREA:
            frames.append((tag, b""))
    return frames + sorted(credits) + grants


class InC:
    def __init__(self, stack):
        self.process = stack.enter_context(
            subprocess.Popen([PROGRAM], stdin=subprocess.PIPE, stdout=subprocess.PIPE))

    def ask(self, letter, argument=0, data=b""):
        self.process.stdin.write(struct.pack("=3Q", ord(letter), argument, len(data)) + data)
        self.process.stdin.flush()
        result, size = struct.unpack("=2q", self.process.stdout.read(16))
        return result, self.process.stdout.read(size)

    def perform(self, letter, argument, data):
        result, answer = self.ask(letter, argument, data)
        if letter == "r" and result == 0:
            kind, sender, checkpoint = struct.unpack_from("=3Q", answer)
            return KINDS[kind], sender, checkpoint, answer[24:]
        return meaning(answer) if letter == ">" else RESULTS[result]


class InPython:
    """The real handle without its thread. Its sockets lead here, and its clock stands still."""

    def __init__(self, stack, options, greeting):
        self.stack, self.greeting, self.now = stack, greeting, 1
        self.ends = collections.defaultdict(list)
        for name, fake in (("weft._peers.sockets.connect", self.connect),
                           ("time.monotonic", lambda: self.now),
                           ("weft._peers.pure.monotonic", lambda: math.inf),
                           ("threading.Thread", mock.Mock())):
            stack.enter_context(mock.patch(name, fake))
        self.core = PeerCore("mesh", bool(options & 1), bool(options & 2), bool(options & 4))
        self.peers = weft.Peers("", self.core, 0, 0)
        stack.callback(self.peers.close)

    def connect(self, _, output):
        near, far = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        key = next((node for node, s in self.core.streams.items() if s.output is output), 0)
        self.ends[key].append(self.stack.enter_context(far))
        if key == 0:
            far.sendall(self.greeting)
        return Link(near, output)

    def read(self, key):
        output = b""
        for end in self.ends[key][-2:]:
            with contextlib.suppress(BlockingIOError, ConnectionResetError):
                output += end.recv(1 << 18)
        return meaning(output)

    def receive(self):
        kind, sender, record, barrier = self.peers.recv()
        return kind, sender, barrier.checkpoint if barrier else 0, record

    def set_time(self, now_ms):
        self.now = now_ms / 1000
        self.peers.list()

    def perform(self, letter, argument, data):
        peers = self.peers
        action = {"t": lambda: self.set_time(argument), ">": lambda: self.read(argument),
                  "<": lambda: self.ends[argument][-1].sendall(data), "r": self.receive,
                  "s": lambda: peers.send_to(argument, data), "f": peers.flush, "l": peers.leave,
                  "b": lambda: peers.fan_out_barrier([argument], *struct.unpack("<3Q", data)),
                  "v": lambda: peers._engine._steps._visit(
                      Visit(True, False, self.now + argument / 2000)),
                  "u": lambda: peers.resume(argument)}[letter]
        try:
            result = action()
        except tuple(ERRORS) as error:
            return ERRORS[type(error)]
        return "ok" if result is None else result


class History:
    """Plays the program and its node. The node answers what the handles have written."""

    def __init__(self, stack, in_c, seed, seen):
        self.chance, self.seen, self.log = random.Random(seed), seen, [f"seed {seed}"]
        self.now_ms, self.sinks = 1000, dict.fromkeys(NODES, 1)
        self.states, self.counts = {}, collections.Counter()
        greeting = listing(self.sinks) + STARTED
        in_c.ask("o", seed % 8)
        in_c.ask("<", 0, greeting)
        self.handles = in_c, InPython(stack, seed % 8, greeting)

    def both(self, letter, argument=0, data=b""):
        in_c, in_python = (handle.perform(letter, argument, data) for handle in self.handles)
        if in_c:
            self.log.append(f"{letter} {argument} {data[:40]}: {in_c}"[:200])
        if in_c != in_python:
            raise AssertionError("\n".join([*self.log, f"but Python: {in_python}"[:200]]))
        if letter != ">":
            self.seen.add(in_c[0] if isinstance(in_c, tuple) else in_c)
        return in_c

    def settle(self):
        self.both("t", self.now_ms)
        for key in 0, *NODES:
            for tag, _ in self.both(">", key):
                self.seen.add(tag)
                self.counts[key] += tag == wire.DATA
                if tag == wire.ATTACH:
                    self.states[key], self.counts[key] = "attaching", 0
                elif tag == wire.MARK:
                    self.states[key] = "ending" if self.states[key] == "running" else None

    def body(self):
        return self.chance.choice([b"", LOST_ENVELOPE, self.chance.randbytes(9)])

    def deliver(self, node):
        records = [encode_record(self.body()) for _ in range(self.chance.choice([0, 0, 1, 40]))]
        barrier = encode_barrier(self.now_ms, 0, 0) + self.chance.choice([b"", b"a later field"])
        odd = [barrier, LOST_ENVELOPE + b"gap", *[bytes(150_000)] * 3]
        records.insert(self.chance.randint(0, len(records)), self.chance.choice(odd))
        frame = wire.frame(wire.DATA,
                           bytes(12) + b"".join(struct.pack("<I", len(r)) + r for r in records))
        if self.chance.random() < 0.1:
            frame = failure(0, wire.SOURCE_LOST)
        sender = struct.pack("<Q?Q", node, True, self.chance.choice([0, (1 << 20) + 1]))
        self.both("<", 0, wire.frame(wire.SENDER, sender) + frame)

    def flood_during_visits(self, node):
        """Fills the sender's window, while the program waits on another handle."""
        for _ in range(12):
            self.deliver(node)
            self.settle()
        for _ in range(2):
            self.pass_time(node)
            self.settle()
            self.both("v", self.chance.choice([0, 4000, 60_000]))

    def answer(self, node):
        count = self.counts[node]
        breaks = [(failure(0, wire.NODE_LOST), None), (failure(count, wire.NODE_LOST), None),
                  (reason(13) + failure(count, wire.NODE_LOST), None)]
        done = wire.frame(wire.DONE, struct.pack("<IQ", 0, count)), None
        limits = [self.chance.choice(values) for values in
                  ([self.chance.randrange(99), 1 << 20], [0, 0, 9], [0, count + 1, count + 2])]
        pace = wire.frame(wire.CREDIT, wire.PACED_CREDIT_FIELDS.pack(node, *limits)), "running"
        answers = {
            "attaching": [*[(STARTED, "running")] * 3,
                          (reason(34) + wire.frame(wire.STATE, b"\1absent"), "attaching"),
                          (reason(10) + wire.frame(wire.STATE, b"\2refused"), None)],
            "running": [*breaks, (reason(3), "running"), *[(STARTED, "running"), pace] * 2],
            "ending": [*breaks, *[done] * 4, *[(reason(14), "delivered")] * 2],
            "delivered": [*breaks[1:], done, (STARTED, "delivered")]}
        if state := self.states.get(node):
            frames, self.states[node] = self.chance.choice(answers[state])
            self.both("<", node, frames)

    def change_list(self, node):
        self.sinks[node] = len(self.log)
        if node != 1 and self.chance.random() < 0.5:
            del self.sinks[node]
        self.both("<", 0, listing(self.sinks))

    def pass_time(self, _):
        # Python takes a whole turn from its queue at once, and could free that queue earlier.
        while operator.length_hint(self.handles[1].core.inbox.rest):
            self.both("r")
        self.now_ms += self.chance.choice([125, 500, 2000, 6000])  # These are exact as floats.

    def receive(self, _):
        for _ in range(self.chance.choice([1, 5, 50])):
            self.both("r")

    def play(self, count):
        weights = {self.deliver: 6, self.answer: 6, self.change_list: 1, self.pass_time: 1,
                   self.receive: 3, lambda node: self.both("s", node, self.body()): 6,
                   lambda node: self.both("b", node, self.chance.randbytes(24)): 2,
                   lambda node: self.both("u", node % 4): 2, lambda _: self.both("f"): 1,
                   self.flood_during_visits: 0.5}
        for step in self.chance.choices(list(weights), list(weights.values()), k=count):
            self.settle()
            step(self.chance.choice(NODES))
        self.settle()

    def leave(self):
        self.both("l")
        self.play(10)
        self.both("<", 0, wire.frame(wire.MARK, bytes(36)))
        self.settle()
        for _ in range(10_000):
            if (result := self.both("r")) == "end":
                return
            if result == "invalid":
                self.both("u")
        raise AssertionError("the leave does not end")


class Replay(unittest.TestCase):
    def setUp(self):
        stack = contextlib.ExitStack()
        self.in_c, self.chance = InC(stack), random.Random(SEED)
        self.addCleanup(lambda: self.assertEqual(self.in_c.process.returncode, 0))
        self.addCleanup(stack.close)

    def test_handles_agree_in_every_step(self):
        seen = set()
        for seed in range(SEED, SEED + 16 * REPEAT):
            with contextlib.ExitStack() as stack:
                history = History(stack, self.in_c, seed, seen)
                history.play(200)
                history.leave()
        self.assertEqual({*KINDS[1:], *RESULTS.values(), wire.CREDIT, wire.MARK} - seen, {"down"})

    def test_plans_for_a_wait_are_equal(self):
        sizes = [0, (1 << 20) - 1, 1 << 20, (64 << 20) - 1, 64 << 20]
        for _ in range(5000):
            flags = [self.chance.random() < 0.6 for _ in range(14)]
            times, amounts = self.chance.choices([1, 2, 9], k=4), self.chance.choices(sizes, k=5)
            facts = Facts(*flags[:9], *times, *amounts, *flags[9:])
            *due, ignores_pace, advice = make_plan(facts)
            due.append(plan_visit_loan(facts.blocked_at, facts.lent_at, facts.is_working,
                                       count_postponed_loans(facts.backlog_bytes, facts.moved_at)))
            _, answer = self.in_c.ask("p", 0, struct.pack(
                "=23q", *flags[:9], *[1000 * time for time in times], *amounts, *flags[9:]))
            due_ms = [-1 if time == math.inf else round(1000 * time) for time in due]
            self.assertEqual(answer, struct.pack("=6q", *due_ms, ignores_pace) + advice.encode())

    def test_owners_are_equal_in_any_order_of_the_nodes(self):
        for size in range(300):
            nodes = [self.chance.randrange(1, 1 << 64) for _ in range(1 + size % 9)]
            key = self.chance.randbytes(size)
            owner, _ = self.in_c.ask("k", len(nodes), struct.pack(f"={len(nodes)}Q", *nodes) + key)
            self.assertEqual(owner % (1 << 64), weft.Peers.owner(reversed(nodes), key))

    def test_owners_never_change(self):
        self.assertEqual([weft.Peers.owner([1, 2, 3], f"word-{n}") for n in range(12)],
                         [2, 3, 3, 1, 3, 3, 2, 1, 3, 3, 2, 2])


if __name__ == "__main__":
    unittest.main()
