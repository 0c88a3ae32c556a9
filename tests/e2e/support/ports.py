"""Ports that no other test uses.

Nodes keep gossiping to the ports of dead members. If the system gave such a port to a node of
another test, the two clusters would merge. Each test process therefore reserves a range of ports,
below the range from which Linux chooses, and uses them in turn.
"""

import contextlib
import functools
import itertools
import socket

FIRST, END, PER_PROCESS = 10000, 32000, 200


@functools.cache
def reserve():
    """Returns a socket whose abstract address locks a range, and an endless iterator over it."""
    lock = socket.socket(socket.AF_UNIX)
    for first in range(FIRST, END, PER_PROCESS):
        with contextlib.suppress(OSError):
            lock.bind(f"\0weft-test-ports-{first}")
            return lock, itertools.cycle(range(first, first + PER_PROCESS))
    raise AssertionError("other tests have reserved all ranges of ports")


def free_port():
    """Returns a port that is free for both TCP and UDP."""
    for port in itertools.islice(reserve()[1], PER_PROCESS):
        with (contextlib.suppress(OSError), socket.socket() as tcp,
              socket.socket(type=socket.SOCK_DGRAM) as udp):
            tcp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            tcp.bind(("127.0.0.1", port))
            udp.bind(("127.0.0.1", port))
            return port
    raise AssertionError("all ports of this test are in use")
