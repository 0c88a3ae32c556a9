"""Frames that tests write at connections themselves: docs/internals/transport.md, "Frames"."""

import struct

HELLO = 0x04
FAKE_PEER = 700000
GREET, PING, UNASSIGNED, SKIPPED = 0x10, 0x21, 0x60, 0x80


def addr_of(text):
    host, port = text.rsplit(":", 1)
    return host, int(port)


def frame(tag, payload=b""):
    return struct.pack(">IB", 1 + len(payload), tag) + payload


def hello(node_id):
    return frame(HELLO, struct.pack("<Q", node_id))


def greet(node_id, peer_id):
    return frame(GREET, struct.pack("<HHQQQQHI", 1, 1, node_id, 5, peer_id, 0, 1, 256)
                 + bytes([7]) + b"default")
