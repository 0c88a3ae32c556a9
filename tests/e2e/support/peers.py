"""Python handles of peers, which a test opens in its own process."""

import subprocess
import sys
import textwrap

import weft

from support.cluster import LIMIT_S
from support.programs import Stories


def records(peers, count):
    """Returns the next messages, all of which must be records."""
    found = []
    for _ in range(count):
        message = peers.recv()
        if message.kind != "record":
            raise AssertionError(f"{message} has arrived after {len(found)} records")
        found.append(message.record)
    return found


def send_until_held(peers, node, record):
    """Returns how many copies of the record were accepted before a send waited for a second."""
    peers.send_to(node, record)
    for count in range(1, 10_000):
        try:
            peers.send_to(node, record, timeout=1)
        except TimeoutError:
            return count
    raise AssertionError("the sender is never held back")


class Handles(Stories):
    def open(self, node, **options):
        return self.open_in(self.stage(), node, **options)

    def open_in(self, stage, node, **options):
        peers = weft.connect(node.socket).peers(stage, LIMIT_S, **options)
        self.addCleanup(peers.close)
        return peers

    def open_all(self, nodes, **options):
        """Opens a handle on each node, and waits until all of them know each other."""
        handles = [self.open(node, **options) for node in nodes]
        for peers in handles:
            peers.list(len(nodes))
        return handles

    def start_peer(self, node, code, **env):
        """Starts a Python program whose handle is called `peers`, and whose files are pipes."""
        head = f"import os, sys, weft\npeers = weft.connect().peers({self.stage()!r}, {LIMIT_S})\n"
        return self.start_process(
            [sys.executable, "-c", head + textwrap.dedent(code)],
            {"WEFT_NODE_SOCKET": node.socket, **env},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
