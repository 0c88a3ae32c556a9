"""Clients that stop at any byte, or go on by a byte a second, at each port and socket.

There are always more of them than places. Others are served meanwhile, each slow client is
ended in the time that docs/reference/limits.md states, and programs may be idle for any time.
"""

import contextlib
import json
import socket
import struct
import time

from support.admin import CONNECTIONS, READ_SECONDS, TOKEN, ask, port_of, served
from support.cluster import CALL, LIMIT_S, ClusterTest, agree, allow_files, wait_until
from support.frames import FAKE_PEER, addr_of, greet, hello

LINKS = 128  # of one host: shuffle/link/pool.c
LOCAL_CLIENTS, FIRST_FRAME_SECONDS = 1032, 5  # node/local/local.h
PEER_SECONDS = 5  # the setting
DRIBBLES = 4  # bytes, one a second


class SlowClients(ClusterTest):
    usual_seconds = 40

    def setUp(self):
        super().setUp()
        allow_files(self, 4 * LOCAL_CLIENTS)

    def connect(self, address):
        """A connection. The queue for them may be full for a moment."""
        s = socket.socket(socket.AF_UNIX if isinstance(address, str) else socket.AF_INET)
        self.addCleanup(s.close)
        s.settimeout(LIMIT_S)
        deadline = time.monotonic() + LIMIT_S
        while True:
            try:
                s.connect(address)
                s.setblocking(False)
                return s
            except BlockingIOError:
                self.assertLess(time.monotonic(), deadline, "no connection is accepted")
                time.sleep(0.05)

    @staticmethod
    def send(s, data):
        with contextlib.suppress(OSError):  # it has ended
            s.send(data)

    @staticmethod
    def is_over(s):
        try:
            while s.recv(1 << 20):
                pass
        except BlockingIOError:
            return False
        except OSError:
            pass  # a reset
        return True

    def besiege(self, address, whole, places, serve):
        """More clients than places, which together stop at each byte of `whole` and then go
        on slowly, but never to the end. `serve` asks for something else meanwhile."""
        clients = []
        for i in range(places * 2):
            sent = i % (len(whole) - DRIBBLES)
            clients.append((self.connect(address), sent))
            self.send(clients[-1][0], whole[:sent])
        serve()
        for more in range(DRIBBLES):
            time.sleep(1)
            for s, sent in clients:
                self.send(s, whole[sent + more:][:1])
            serve()
        return [s for s, _ in clients]

    def wait_for_their_end(self, clients, seconds):
        wait_until(f"they end, which takes {seconds} s",
                   lambda: all([self.is_over(s) for s in clients]), timeout=seconds + LIMIT_S)

    def test_http_port(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        whole = (f"PUT /v1/kv/x HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {TOKEN}"
                 "\r\nContent-Length: 99\r\n\r\n").encode() + b"x" * 99

        def serve():
            for path in ("/livez", "/metrics"):
                self.assertEqual(ask(node, "GET", path, timeout=3).status, 200)

        clients = self.besiege(("127.0.0.1", port_of(node)), whole, CONNECTIONS, serve)
        self.wait_for_their_end(clients, READ_SECONDS)

    def test_http_clients_that_give_up_half_way(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        for _ in range(CONNECTIONS * 4):
            s = self.connect(("127.0.0.1", port_of(node)))
            self.send(s, b"GET /livez HTTP/1.1\r\n")
            s.close()
        self.assertEqual(ask(node, "GET", "/livez", timeout=3).status, 200)

    def test_http_clients_that_read_nothing(self):
        nodes = self.cluster.start(4, **served(self.cluster))
        for node in nodes:
            for i in range(115):
                node.set(f"key-{i}", "x" * 8000)
        wait_until("an answer is larger than the buffers of a connection",
                   lambda: len(ask(nodes[0], "GET", "/v1/kv").text) > 3_500_000)
        request = f"GET /v1/kv HTTP/1.1\r\nAuthorization: Bearer {TOKEN}\r\n\r\n"
        for _ in range(CONNECTIONS + 4):
            s = socket.socket()
            self.addCleanup(s.close)
            s.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2048)
            s.settimeout(LIMIT_S)
            s.connect(("127.0.0.1", port_of(nodes[0])))
            self.send(s, request.encode())
            with contextlib.suppress(ConnectionError):
                s.recv(1)
        for path in ("/livez", "/v1/kv"):
            wait_until(f"another client gets {path}",
                       lambda path=path: ask(nodes[0], "GET", path).status == 200)

    def test_port_for_other_nodes(self):
        settings = {"shuffle.peer_timeout": f"{PEER_SECONDS}s"}
        node = self.cluster.node(1, **settings).start()
        other = self.cluster.node(2, **settings).start()
        agree([node, other], (1, 2))

        def serve():
            """Another node connects for the first time."""
            newest = self.cluster.node(len(self.cluster.nodes) + 1, **settings).start()
            sink = node.spawn("recv", "lines")
            wait_until("it knows the sink", lambda: newest.get("weft:sinks", 1), quiet=True)
            sent = newest.run("send", "lines", input=b"madder\n", timeout=LIMIT_S)
            self.assertEqual((sent.returncode, sent.stderr), (0, b""))
            self.assertEqual(sink.communicate(timeout=LIMIT_S), (b"madder\n", b""))
            newest.end()

        whole = hello(FAKE_PEER) + greet(FAKE_PEER, 1)
        clients = self.besiege(addr_of(node.info()["shuffle"]["addr"]), whole, LINKS, serve)
        self.wait_for_their_end(clients, 2 * PEER_SECONDS)

    def test_local_socket(self):
        node = self.cluster.node(1).start()
        text = json.dumps({"cmd": "kv_watch", "prefix": "colour"}).encode()
        whole = struct.pack(">IBI", 5 + len(text), CALL, 0) + text
        idle = [node.spawn("recv", "lines", "--follow"),
                node.spawn("kv", "watch", "colour", "--count", "1")]
        for program in idle:
            self.addCleanup(program.communicate)
            self.addCleanup(program.end)
        wait_until("a sink is attached", lambda: node.info()["stages"])

        def serve():
            self.assertEqual(node.run("info", timeout=LIMIT_S).returncode, 0)

        clients = self.besiege(node.socket, whole, LOCAL_CLIENTS, serve)
        self.wait_for_their_end(clients, FIRST_FRAME_SECONDS)
        node.set("colour", "madder")
        self.assertIn(b"madder", idle[1].communicate(timeout=LIMIT_S)[0])
        self.assertIsNone(idle[0].poll())

    def test_pause_of_the_node_does_not_count_against_a_new_client(self):
        node = self.cluster.node(1).start()
        client = self.connect(node.socket)
        node.info()  # The node accepts connections in order, so it has accepted the client.
        wait_until("the node is idle", lambda: node.state() == "S")
        node.freeze()
        text = json.dumps({"cmd": "info"}).encode()
        client.settimeout(30)
        client.sendall(struct.pack(">IBI", 5 + len(text), CALL, 0) + text)
        time.sleep(FIRST_FRAME_SECONDS + 0.1)
        node.thaw()
        self.assertIn(b'"generation"', client.recv(1 << 16))
