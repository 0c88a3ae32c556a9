"""Abuses a Python peer on a lone node, and exits with 0 if nothing is lost, leaked or broken.

usage: engine_stress.py FUNCTION [COUNT]

If the variable EMBEDS_NODE is set, that node is in this process.
"""

import asyncio
import contextlib
import gc
import itertools
import os
import random
import resource
import signal
import subprocess
import sys
import threading
import time
import warnings

import weft
import weft.aio

warnings.simplefilter("ignore")
if "EMBEDS_NODE" in os.environ:
    node = weft.start(settings={"node.id": 1, "gossip.bind": "127.0.0.1:0",
                                "shuffle.bind": "127.0.0.1:0", "log.level": "error"})
else:
    node = weft.connect()
stages = (f"stress.{os.getpid()}.{n}" for n in itertools.count())
chance = random.Random(1)


class Alarms:
    """Raises KeyboardInterrupt every 0.3 ms, but only while it is armed."""

    is_armed, count = False, 0

    def __init__(self):
        signal.signal(signal.SIGALRM, self.ring)
        signal.setitimer(signal.ITIMER_REAL, 0.0003, 0.0003)

    def ring(self, *_):
        if self.is_armed:
            self.is_armed, self.count = False, self.count + 1
            raise KeyboardInterrupt


def receive_all(peers, alarms, drains):
    received = []
    while True:
        messages = None
        try:
            try:
                # An older Python runs handlers between any call and the assignment of its result.
                alarms.is_armed = sys.version_info >= (3, 11)
                messages = peers.drain() if drains else [peers.recv(0)]
            finally:
                alarms.is_armed = False
        except KeyboardInterrupt:
            pass
        except TimeoutError:
            return received
        if messages == []:
            return received
        received += [int(message.record) for message in messages or ()]


def interrupts(count):
    peers, alarms = node.peers(next(stages), 30), Alarms()
    while alarms.count < count:
        sent, size = [], chance.choice([8, 3000, 4000])
        for number in range(100):
            with contextlib.suppress(KeyboardInterrupt):
                alarms.is_armed = True
                peers.send_to(peers.id, b"%-*d" % (size, number))
                alarms.is_armed = False
                sent.append(number)
        peers.flush()
        received = receive_all(peers, alarms, chance.random() < 0.5)
        assert received == sorted(set(received)) and {*sent} <= {*received}, (sent, received)
    signal.setitimer(signal.ITIMER_REAL, 0)
    peers.close()


def descriptors():
    gc.collect()
    return len(os.listdir("/proc/self/fd"))


def busy_threads(peers, errors):
    def repeat(call):
        try:
            while True:
                call()
        except weft.WeftError as error:
            errors.append(str(error))

    calls = [peers.recv, peers.flush, lambda: peers.list(9), lambda: peers.fan_out_barrier([1], 1),
             *[lambda: peers.send_to(1, bytearray(300_000))] * 3]
    threads = [threading.Thread(target=repeat, args=[call], daemon=True) for call in calls]
    for thread in threads:
        thread.start()
    time.sleep(chance.random() / 30)
    return threads


def closes(count):
    """Forks, and closes the handle, while seven threads are in its calls."""
    before = descriptors()
    for _ in range(count):
        peers, errors = node.peers(next(stages)), []
        threads = busy_threads(peers, errors)
        if (child := os.fork()) == 0:
            peers.close()
            os._exit(descriptors() > before)
        peers.close()
        for thread in threads:
            thread.join(30)
        assert errors == ["the handle is closed"] * 7, errors
        assert os.waitpid(child, 0)[1] == 0, "the child has kept descriptors"
    assert descriptors() == before


def exit_now(_):
    busy_threads(node.peers(next(stages)), [])


def exits(count):
    for _ in range(count):
        subprocess.run([sys.executable, __file__, "exit_now", "0"], check=True, timeout=30)


def use_and_misuse(peers, record, rounds):
    wrong_calls = [
        lambda: peers.send_to(0, record), lambda: peers.send_to(1, [record, 7]),
        lambda: peers.send_to(1, "\ud800"), lambda: peers.recv("soon"), lambda: peers.recv(0),
        lambda: peers.owner([], record), lambda: peers.owner([1], None), lambda: peers.list(9, 0),
        lambda: peers.fan_out_barrier([1], -1), lambda: peers.flush(record)]
    for number in range(rounds):
        for _ in range(33):
            for value in record, "text", [memoryview(record), record]:
                peers.send_to(peers.owner([1], record), value)
        peers.fan_out_barrier(peers.list(), number)
        while peers.recv().kind != "barrier":
            pass
        for call in wrong_calls * 10:
            try:
                call()
            except (TypeError, ValueError, TimeoutError):
                continue
            raise AssertionError("a wrong call has succeeded")


def leaks(count):
    """Sends that many messages, and makes as many calls with wrong arguments."""
    def usage():
        gc.collect()
        return (sys.getallocatedblocks(), *map(sys.getrefcount, (record, weft.Message, None)),
                resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 8)

    record = bytes(range(40))
    with node.peers(next(stages), 30) as peers:
        use_and_misuse(peers, record, 100)
        before = usage()
        use_and_misuse(peers, record, count // 100)
        growth = [now - then for now, then in zip(usage(), before)]
    assert max(map(abs, growth)) < 300, growth


def reopens(count):
    """Opens that many handles of each kind, all from one thread and one task."""
    async def reopen(times):
        for _ in range(times):
            with node.peers(stage, 30) as peers:
                peers.send_to(1, "x")
                peers.recv()
            async with weft.aio.Node(node.path, 30).peers(stage, 30) as peers:
                await peers.send_to(1, "x")
                await peers.recv()
        return descriptors(), sys.getallocatedblocks(), resource.getrusage(0).ru_maxrss // 8

    async def main():
        before = await reopen(50)
        return [now - then for now, then in zip(await reopen(count), before)]

    stage = next(stages)
    growth = asyncio.run(main())
    assert growth[0] == 0 and max(growth) < 150 + count // 20, growth


globals()[sys.argv[1]](int(sys.argv[2]))
