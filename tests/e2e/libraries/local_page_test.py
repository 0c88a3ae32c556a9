"""Replays the example exchange of docs/internals/local.md against a real node, byte for byte."""

import pathlib
import re
import socket

from support import ROOT
from support.cluster import ClusterTest

PAGE = pathlib.Path(ROOT, "docs/internals/local.md")
STATE, REASON, REFUSED = 0x43, 0x48, 2

# A connection's name, a direction, and bytes that may continue on indented lines.
STEP = re.compile(r"^(\w+) +([<>]) (.*(?:\n +\S.*)*)", re.MULTILINE)
FIELD = re.compile(r"'([^']*)'|#.*|(\S+)")


def exchange():
    """Yields (connection, direction, frame) for each frame of the example."""
    section = PAGE.read_text(encoding="utf-8").split("\n## Example exchange\n")[1].split("\n## ")[0]
    for name, direction, fields in STEP.findall(section):
        yield name, direction, b"".join(
            text.encode() + bytes.fromhex(digits) for text, digits in FIELD.findall(fields))


def next_frame(connection):
    """Returns the next frame, skipping the informational frames that the page leaves out."""
    while True:
        frame = connection.read(4)
        frame += connection.read(int.from_bytes(frame, "big"))
        if len(frame) <= 6 or frame[4] not in (STATE, REASON) or \
                frame[4:6] == bytes([STATE, REFUSED]):
            return frame


class LocalPage(ClusterTest):
    def connect(self, node):
        with socket.socket(socket.AF_UNIX) as client:
            client.settimeout(30)
            client.connect(node.socket)
            connection = client.makefile("rwb")
        self.addCleanup(connection.close)
        return connection

    def test_node_answers_the_example_exchange_as_printed(self):
        (node,) = self.cluster.start(1)
        connections = {}
        for name, direction, frame in exchange():
            if name not in connections:
                connections[name] = self.connect(node)
            if direction == ">":
                connections[name].write(frame)
                connections[name].flush()
            else:
                self.assertEqual(next_frame(connections[name]).hex(" "), frame.hex(" "), name)
        self.assertEqual(set(connections), {"client", "source", "sink"})
        (stage,) = node.info()["stages"]
        self.assertEqual((stage["name"], stage["records_out"]), ("words", 2))
