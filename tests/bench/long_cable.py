"""Passes Ethernet frames between two TAP devices, and delays each of them.

usage: long_cable.py DEVICE DEVICE MILLISECONDS

Unlike netem, this needs no module of the kernel. It exits at the end of its standard input.
"""

import collections
import contextlib
import fcntl
import os
import select
import struct
import sys
import time

TUNSETIFF = 0x400454CA
IFF_TAP, IFF_NO_PI = 0x0002, 0x1000


def open_tap(name):
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return descriptor


def relay(first, second, delay_s):
    frames = collections.deque()
    while True:
        timeout_s = max(frames[0][0] - time.monotonic(), 0.0005) if frames else None
        readable = select.select([first, second, sys.stdin], [], [], timeout_s)[0]
        if sys.stdin in readable:
            return
        now = time.monotonic()
        for source in readable:
            target = second if source == first else first
            with contextlib.suppress(BlockingIOError):
                for _ in range(256):
                    frames.append((now + delay_s, target, os.read(source, 2048)))
        while frames and frames[0][0] <= now:
            os.write(*frames.popleft()[1:])


if __name__ == "__main__":
    relay(open_tap(sys.argv[1]), open_tap(sys.argv[2]), float(sys.argv[3]) / 1000)
