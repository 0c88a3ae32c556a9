"""Frames that tests write at connections themselves: docs/internals/wire.md, "Frames"."""

import struct

HELLO = 0x04


def addr_of(text):
    host, port = text.rsplit(":", 1)
    return host, int(port)


def frame(tag, payload=b""):
    return struct.pack(">IB", 1 + len(payload), tag) + payload


def hello(node_id):
    return frame(HELLO, struct.pack("<Q", node_id))
