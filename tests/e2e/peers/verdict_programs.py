"""The Python peers of verdicts_test.py, which mostly sleep.

usage: verdict_programs.py FUNCTION [NUMBER...]

The variable PEERS is the number of peers, which run on the nodes from 1 on.
"""

import contextlib
import itertools
import os
import signal
import sys
import threading
import time

import weft

NODES = list(range(1, int(os.environ["PEERS"]) + 1))
LIFETIME_S = 900


def join(stage="count", **options):
    peers = weft.connect().peers(stage, **options)
    peers.list(len(NODES))
    print("the peer has joined", flush=True)
    return peers


def align(peers, record_s=0):
    """Sends a barrier, and receives until it has those of all nodes."""
    peers.fan_out_barrier(NODES, 1)
    awaited = set(NODES)
    while awaited:
        message = peers.recv()
        if message.kind == "barrier":
            awaited.remove(message.sender)
        else:
            time.sleep(record_s)


def read(record_s=0):
    with join() as peers:
        signal.signal(signal.SIGTERM, lambda *_: peers.leave())
        for _ in peers:
            time.sleep(record_s)


def flood():
    """Sends up to 400 kB/s to node 2, and tries again after any failure."""
    peers = join()
    while True:
        with contextlib.suppress(weft.PeerError, TimeoutError):
            peers.send_to(2, bytes(40_000))
        peers.drain()
        time.sleep(0.1)


def trickle(node):
    """Sends too little to be held back, and never receives. The first thousand messages come
    quickly, to fill the socket of a receiver that does not read."""
    peers = join()
    for sent in itertools.count():
        peers.send_to(int(node), b"row")
        time.sleep(0.01 if sent < 1000 else 0.2)


def rounds(record_s=0, compute_s=0.2):
    peers = join(align=True)
    while True:
        for node in 10 * NODES:
            peers.send_to(node, b"row")
        align(peers, record_s)
        peers.resume()
        print("a round has ended", flush=True)
        time.sleep(compute_s)


def end_input():
    peers = join(align=True)
    peers.fan_out_barrier([1], 1)
    for _ in peers:
        pass


def collect():
    """Waits for the first barrier of a peer that has not sent anything yet."""
    peers = join(align=True)
    peers.fan_out_barrier([1], 1)
    for _ in NODES:
        peers.recv()


def two_shuffles(hot_records):
    first, second = join("first", align=True), join(align=True)
    for records in 0, int(hot_records):
        for _ in range(records):
            first.send_to(2, b"row")
        for peers in first, second:
            align(peers, 0.1)
            peers.resume()


def omit_barrier():
    """Takes part in one round, and then only receives."""
    with join(align=True) as peers:
        signal.signal(signal.SIGTERM, lambda *_: peers.leave())
        align(peers)
        peers.resume()
        for message in peers:
            if message.kind == "barrier":
                print("the barrier is overdue", flush=True)
            peers.resume()


def omit_resume():
    peers = join(align=True)
    while True:
        align(peers)


def hang_before_barrier():
    peers = join(align=True)
    align(peers)
    peers.resume()
    time.sleep(LIFETIME_S)


def hang_before_resume():
    peers = join(align=True)
    align(peers)
    time.sleep(LIFETIME_S)


def send_heartbeats():
    peers = weft.connect().peers("heartbeats")
    while True:
        for node in peers.list(len(NODES)):
            peers.send_to(node, b"alive")
        peers.flush()
        peers.drain()
        time.sleep(1)


def with_heartbeats(hangs):
    threading.Thread(target=send_heartbeats, daemon=True).start()
    if hangs:
        hang_before_barrier()
    else:
        rounds()


def transfer(delays_barrier):
    """Keeps sending in a second stage. A peer that delays its barrier still reads all messages."""
    threading.Thread(target=send_heartbeats, daemon=True).start()
    if delays_barrier:
        omit_barrier()
    else:
        rounds()


def hang_with_unread_message():
    with join() as peers:
        peers.send_to(peers.id, b"row")
        time.sleep(LIFETIME_S)


def group_member(fails):
    with weft.connect().group("count", len(NODES)) as group:
        if fails:
            os._exit(1)
        group.barrier(1)


def hang():
    with join():
        time.sleep(LIFETIME_S)


def fail():
    join().close()
    sys.exit(1)


if __name__ == "__main__":
    signal.alarm(LIFETIME_S)
    globals()[sys.argv[1]](*map(float, sys.argv[2:]))
