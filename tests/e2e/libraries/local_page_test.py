"""Replays the example exchanges of docs/internals/local.md against real nodes, byte for byte."""

import pathlib
import re
import socket

from support import ROOT
from support.cluster import ClusterTest

PAGE = pathlib.Path(ROOT, "docs/internals/local.md")
STATE, REASON, RECORDS, MEET, REFUSED = 0x43, 0x48, 0x4B, 0x4C, 2

# A connection's name, a direction, and bytes that may continue on indented lines.
STEP = re.compile(r"^(\w+) +([<>]) (.*(?:\n +\S.*)*)", re.MULTILINE)
FIELD = re.compile(r"'([^']*)'|#.*|(\S+)")


def exchange(heading):
    """Yields (connection, direction, frame) for each frame of the example in this section."""
    section = PAGE.read_text(encoding="utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    for name, direction, fields in STEP.findall(section):
        yield name, direction, b"".join(
            text.encode() + bytes.fromhex(digits) for text, digits in FIELD.findall(fields))


def next_frame(connection, expected):
    """Returns the next frame, skipping the informational frames that the page leaves out. A
    member that has waited long is also told that its wait is over."""
    while True:
        frame = connection.read(4)
        frame += connection.read(int.from_bytes(frame, "big"))
        if frame[4:] == bytes([STATE, 0]) and expected[4] in (RECORDS, MEET):
            continue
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

    def replay(self, heading, **nodes):
        """`nodes` has the node of each connection of the example."""
        connections = {}
        for name, direction, frame in exchange(heading):
            if name not in connections:
                connections[name] = self.connect(nodes[name])
            if direction == ">":
                connections[name].write(frame)
                connections[name].flush()
            else:
                found = next_frame(connections[name], frame)
                self.assertEqual(found.hex(" "), frame.hex(" "), name)
        self.assertEqual(set(connections), set(nodes))

    def test_nodes_answer_the_exchange_of_a_group_as_printed(self):
        first, second = self.cluster.start(2)
        self.replay("Groups", first=first, second=second)

    def test_node_answers_the_example_exchange_as_printed(self):
        (node,) = self.cluster.start(1)
        self.replay("Example exchange", client=node, source=node, sink=node)
        (stage,) = node.info()["stages"]
        self.assertEqual((stage["name"], stage["records_out"]), ("words", 2))
