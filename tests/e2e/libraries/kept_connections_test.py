"""The libraries reuse a connection for simple requests, although the node may close it."""

import contextlib
import json
import socket
import struct
import subprocess
import sys
import threading

from support.c_programs import build
from support.cluster import CALL, LIMIT_S, ClusterTest

RESULT = CALL + 1

# Each program reads the names of entries from its input, and prints their values. The name "fork"
# is read by a child, and the name "late" with a short timeout.
C = r"""
    #include <stdio.h>
    #include <string.h>
    #include <sys/wait.h>
    #include <unistd.h>
    #include <weft.h>

    int main(void)
    {
        struct weft_node *node = weft_node_open(NULL);
        struct weft_key entry;
        char key[64];

        while (scanf("%63s", key) == 1) {
            int is_child = strcmp(key, "fork") == 0;
            int rc;

            if (is_child && fork() > 0) {
                wait(NULL);
                continue;
            }
            weft_node_set_timeout(node, strcmp(key, "late") == 0 ? 50 : -1);
            rc = weft_node_get(node, key, 0, &entry);
            puts(rc == WEFT_OK ? entry.value : rc == WEFT_END ? "None" : "failed");
            fflush(stdout);
            if (is_child) {
                weft_node_close(node);
                _exit(0);
            }
        }
        weft_node_close(node);
        return 0;
    }
"""
PYTHON = """
import asyncio, os, sys, weft, weft.aio

path = os.environ["WEFT_NODE_SOCKET"]

async def get_in_task(key, timeout):
    return await asyncio.wait_for(weft.aio.Node(path, 600).kv.get(key), timeout)

for key in map(str.strip, sys.stdin):
    if key == "fork" and os.fork() > 0:
        os.wait()
        continue
    timeout = 0.05 if key == "late" else None
    try:
        print(asyncio.run(get_in_task(key, timeout)) if sys.argv[1] == "tasks"
              else weft.Node(path, 600).kv.get(key, timeout=timeout), flush=True)
    except (weft.WeftError, TimeoutError, asyncio.TimeoutError):
        print("failed", flush=True)
    if key == "fork":
        os._exit(0)
"""
# A program that becomes a daemon closes all descriptors, and its next files get their numbers.
DAEMON = """
import os, socket, weft

node = weft.connect()
for then in ("request", "fork"):
    node.kv.set("colour", "madder")
    os.closerange(3, 64)
    pairs = [socket.socketpair() for _ in range(4)]
    if then == "request":
        assert node.kv.get("colour", timeout=20) == "madder"
    elif os.fork() > 0:
        os._exit(os.wait()[1] != 0)
    for one, other in pairs:
        with one, other:
            one.sendall(b"own")
            assert other.recv(100) == b"own", then
"""


def serve(link, number, closes):
    """Answers with the number of the connection. For the name "close", it closes the connection
    instead, as long as the list `closes` has items."""
    with link, link.makefile("rb") as received, contextlib.suppress(OSError):
        while head := received.read(9):
            request = json.loads(received.read(struct.unpack(">I", head[:4])[0] - 5))
            key = request["prefix"]
            if key == "close" and closes:
                closes.pop()
                return
            if key != "late" and request["exact"]:
                text = json.dumps([{"key": key, "value": str(number)}]).encode()
                link.sendall(struct.pack(">IB", 7 + len(text), RESULT) + head[5:] + b"\0\1" + text)


class KeptConnections(ClusterTest):
    def commands(self):
        return [[build(self.path("program"), C)],
                *([sys.executable, "-W", "error::ResourceWarning", "-c", PYTHON, kind]
                  for kind in ("threads", "tasks"))]

    def start_getter(self, command, path):
        program = self.start_process(command, {"WEFT_NODE_SOCKET": path}, text=True,
                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE)

        def get(key):
            print(key, file=program.stdin, flush=True)
            return program.stdout.readline().strip()

        return get

    def start_fake_node(self, path, closes):
        listener = socket.create_server(path, family=socket.AF_UNIX)
        listener.settimeout(LIMIT_S)
        self.addCleanup(listener.close)

        def accept():
            with contextlib.suppress(OSError):
                for number in range(1, 10):
                    threading.Thread(target=serve, args=(listener.accept()[0], number, closes),
                                     daemon=True).start()

        threading.Thread(target=accept, daemon=True).start()

    def test_connection_is_reused_except_after_a_fork_a_timeout_or_its_end(self):
        for number, command in enumerate(self.commands()):
            path, closes = self.path(f"fake-{number}"), [1]
            self.start_fake_node(path, closes)
            get = self.start_getter(command, path)
            self.assertEqual(list(map(get, ["a", "a", "fork", "a", "close", "a", "late", "a"])),
                             ["1", "1", "2", "1", "3", "3", "failed", "4"], command[-1])
            closes += [1, 2, 3]
            self.assertEqual((get("close"), closes), ("failed", [1]))  # It is repeated only once.

    def test_node_stops_and_restarts_between_requests(self):
        node = self.start_node(1)
        getters = [self.start_getter(command, node.socket) for command in self.commands()]

        def expect(value):
            self.assertEqual([get("colour") for get in getters], [value] * len(getters))

        node.set("colours", "many")
        expect("None")
        node.restart()
        node.set("colour", "madder")
        expect("madder")
        self.assertEqual(node.stop(), 0)
        expect("failed")
        node.start()
        expect("None")

    def test_python_leaves_a_descriptor_alone_that_the_program_has_closed_and_reused(self):
        node = self.start_node(1)
        program = self.start_process([sys.executable, "-c", DAEMON],
                                     {"WEFT_NODE_SOCKET": node.socket})
        self.assertEqual(program.wait(LIMIT_S), 0)
