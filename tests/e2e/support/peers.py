"""Python handles of peers, which a test opens in its own process."""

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


class Handles(Stories):
    def open(self, node):
        peers = weft.connect(node.socket).peers(self.stage(), LIMIT_S)
        self.addCleanup(peers.close)
        return peers

    def open_all(self, nodes):
        """Opens a handle on each node, and waits until all of them know each other."""
        handles = [self.open(node) for node in nodes]
        for peers in handles:
            peers.list(len(nodes))
        return handles
