"""`weft send --listen` with real nodes, sinks and HTTP clients."""

import concurrent.futures
import contextlib
import gzip
import http.client
import json
import re
import signal
import socket
import time

from support.cluster import (
    LIMIT_S,
    ClusterTest,
    allow_files,
    check_growth,
    memory_kib,
    wait_until,
)
from support.files import lines_in
from support.process import freeze

MIB = 1 << 20
LINES = {"Content-Type": "application/x-ndjson; charset=utf-8"}
TOKEN = "0123456789abcdef"


class Listening(ClusterTest):
    def setUp(self):
        super().setUp()
        self.node = self.start_node(1)
        self.pool = concurrent.futures.ThreadPoolExecutor(8)
        self.addCleanup(self.pool.shutdown, wait=False)

    def start_sink(self, *flags, folder="out", interval="5ms"):
        return self.spawn(self.node, "recv", "orders", "--commit-to", self.path(folder),
                          "--commit-interval", interval, *(flags or ["--follow"]))

    def listen(self, *flags):
        self.listener = self.spawn_logged(
            self.node, "send", "orders", "--listen", "127.0.0.1:0", *flags)
        found = wait_until("it listens",
                           lambda: re.search(r"http://.*:(\d+)\n", self.listener.said()))
        self.port = int(found[1])

    def start(self, *flags):
        self.sink = self.start_sink()
        self.listen(*flags)
        self.await_ready()

    def await_ready(self):
        wait_until("it is ready", lambda: self.ask("GET", "/readyz")[0] == 200)

    def connect(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=LIMIT_S)
        self.addCleanup(connection.close)
        return connection

    def ask(self, method, path, body=None, headers=None, connection=None):
        with contextlib.closing(self.connect()) as fresh:
            connection = connection or fresh
            connection.request(method, path, body, headers or {})
            response = connection.getresponse()
            return response.status, json.loads(response.read())

    def post(self, body, headers=None, path="/", connection=None):
        return self.ask("POST", path, body, headers, connection)

    def begin(self, length, body=b"", more=""):
        """Sends the header of a request and a part of its body."""
        client = socket.create_connection(("127.0.0.1", self.port), LIMIT_S)
        self.addCleanup(client.close)
        head = f"POST / HTTP/1.1\r\nHost: localhost\r\nContent-Length: {length}\r\n{more}\r\n"
        client.sendall(head.encode() + body)
        return client

    def read_answer(self, client):
        with http.client.HTTPResponse(client) as response:
            response.begin()
            return response.status, json.loads(response.read())

    def await_read(self):
        """Waits until the listener has read and handled all that clients have sent."""
        def queues():
            with open("/proc/net/tcp", encoding="ascii") as table:
                return {row.split()[4] for row in table if f":{self.port:04X} " in row}
        wait_until("it has read everything", lambda: queues() == {"00000000:00000000"})
        self.ask("GET", "/readyz")

    def assert_refused(self, answer, status, text):
        self.assertEqual(answer[0], status, answer)
        self.assertIn(text, answer[1]["error"])

    def assert_stored(self, *records):
        wait_until("the records are stored",
                   lambda: len(lines_in(self.path("out"))) >= len(records))
        self.assertEqual(sorted(lines_in(self.path("out"))), sorted(records))


class Requests(Listening):
    def test_json_records_are_committed_and_invalid_requests_send_nothing(self):
        self.start("--json", "k")
        kept = self.connect()
        for body, headers, text in [
            (b'{"k": 1}\n{"k": 2,}\n', LINES, "line 2 has invalid JSON"),
            (b'{"k": 1}\n{"j": 2}\n', LINES, 'line 2 lacks the key field "k"'),
            (b'{"k": 1}\n{"k": 2}\n', {}, "application/x-ndjson"),
            (b'{"k": "a\nb"}', {}, "control character"),
            (b'{"k": [1]}', {}, "invalid key"),
            (b'{"k": 1, "n": "\xe9"}', {}, "UTF-8"),
            ('{"k": 1}'.encode("utf-16"), LINES, "is UTF-16"),
            (b'[{"k": 1}]', {}, "is a JSON array"),
            (b"k=1", {}, "no JSON object"),
            (b"", {}, "no record"),
        ]:
            self.assert_refused(self.post(body, headers, connection=kept), 400, text)
        for headers in {"Content-Encoding": "gzip"}, {}:
            self.assert_refused(self.post(gzip.compress(b'{"k": 1}'), headers), 415, "compressed")
        self.assert_refused(self.post(b'{"k": 1}', path="/?keys=1"), 400, "key=KEY")
        self.assert_refused(self.post(b'{"k": 1}', path="/orders"), 404, "post records to /")
        self.assert_refused(self.ask("GET", "/"), 405, "POST")
        address = kept.sock.getsockname()
        for body, headers, count in [
            (b'\xef\xbb\xbf{\r\n"k": 3}\r\n', {}, 1),
            (b'{"k": 4}\r\n\r\n{"k": 5}', {"Content-Type": "Application/JSONL"}, 2),
            (iter([b'{"k"', b": 6}\n"]), {}, 1),
        ]:
            self.assertEqual(self.post(body, headers, connection=kept), (200, {"committed": count}))
        self.assertEqual(kept.sock.getsockname(), address)
        self.assert_stored(b'{  "k": 3}', b'{"k": 4}', b'{"k": 5}', b'{"k": 6}')

    def test_record_never_becomes_two(self):
        self.start("--csv", "--key-field", "2")
        self.assert_refused(self.post(b"a,b\nc,d"), 400, "line feed")
        self.assert_refused(self.post(b'a,b,"c'), 400, "quoted field")
        self.assert_refused(self.post(b"a;b"), 400, "another delimiter")
        # The number of columns of one request does not bind the next one.
        self.assertEqual(self.post(b"a,b\n")[0], 200)
        self.assertEqual(self.post(b'a,"b,c",d')[0], 200)
        self.assert_stored(b"a,b", b'a,"b,c",d')

    def test_keys_reach_the_partitions_that_own_them(self):
        for i in range(4):
            self.start_sink("--follow", "--partition", f"{i}/4", folder=f"out{i}")
        self.listen("--json", "k")
        expected = [[] for _ in range(4)]
        for key in (f"é {n}" for n in range(12)):
            by_flag, by_query = json.dumps({"k": key}).encode(), json.dumps({"j": key}).encode()
            self.assertEqual(self.post(by_flag)[0], 200)
            self.assertEqual(self.post(by_query, path=f"/?key=%C3%A9+{key[2:]}")[0], 200)
            expected[self.node.json("owner", "orders", key)["partition"]] += [by_flag, by_query]
        wait_until("each partition has its keys",
                   lambda: [lines_in(self.path(f"out{i}")) for i in range(4)] == expected)

    def test_only_local_programs_may_send_without_a_token(self):
        self.start()
        for headers in {"Origin": "null"}, {"Host": "example.test"}, {"X-Forwarded-For": "::1"}:
            self.assert_refused(self.post(b"no", headers), 403, "--token-file")
        local = {"Host": "LocalHost"}
        self.assert_refused(self.post(b"no", local, "http://example.test/"), 403, "--token-file")
        for url in "/", "HTTP://localhost", f"http://127.0.0.1:{self.port}/?key=a":
            self.assertEqual(self.post(b"yes", local, url)[0], 200)
        self.assert_stored(b"yes", b"yes", b"yes")
        wait_until("a refusal is logged", lambda: "status 403: without" in self.listener.said())

    def test_refusals_in_quick_succession_share_a_line_of_the_log(self):
        self.listen()
        for _ in range(20):
            self.assert_refused(self.post(b"a", path="/other"), 404, "no such resource")
        wait_until("the refusals are counted",
                   lambda: "requests failed, the latest with status 404" in self.listener.said())

    def test_binary_lines_are_refused(self):
        self.start()
        self.assert_refused(self.post(bytes(range(256)), LINES), 400, "only with --binary")
        for encoding in "UTF-16LE", "UTF-16BE":
            body = "北京市海淀区\n".encode(encoding) * 3
            self.assert_refused(self.post(body, LINES), 400, f"iconv -f {encoding}")

    def test_binary_lines_are_sent_on_request(self):
        self.start("--binary")
        self.assertEqual(self.post(bytes(range(256)), LINES), (200, {"committed": 2}))

    def test_record_that_the_sink_would_split_invalidates_its_request(self):
        self.start("--null")
        self.assert_refused(self.post(b"a\nb"), 400, "run the sinks with --null")
        self.assertEqual(self.post(b"whole")[0], 200)
        self.assert_stored(b"whole")

    def test_late_request_does_not_await_the_commit_interval(self):
        self.start_sink(interval="1h")
        self.listen("--timeout", "2s")
        self.await_ready()
        for _ in range(3):
            wait_until("a request is confirmed", lambda: self.post(b"late")[0] == 200)
        self.assertEqual(self.listener.said().count("early commit"), 1)

    def test_token_is_required_once_it_is_set(self):
        self.start("--token-file", self.path("token", TOKEN + "\r\n"))
        for headers in {}, {"Authorization": f"Bearer {TOKEN}0"}:
            self.assert_refused(self.post(b"no" * MIB, headers), 401, "Bearer")
        proxied = {"Authorization": f"Bearer {TOKEN}", "Via": "1.1 proxy"}
        self.assertEqual(self.post(b"yes", proxied)[0], 200)
        self.assert_stored(b"yes")

    def test_wrong_flags_are_refused(self):
        self.listen()
        for flags, code, text in [
            (["0.0.0.0:0"], 2, "--token-file"),
            (["8080"], 2, "such as 127.0.0.1:8080"),
            (["127.0.0.1:0", "file"], 2, "FILE"),
            (["127.0.0.1:0", "--name", "a"], 2, "--name"),
            (["127.0.0.1:0", "--csv", "--key-field", "city"], 2, "must be a number"),
            (["127.0.0.1:0", "--token-file", self.path("short", "abc")], 1, "16 to 256"),
            ([f"localhost:{self.port}"], 1, "in use"),
        ]:
            result = self.node.run("send", "orders", "--listen", *flags)
            self.assertEqual(result.returncode, code, result)
            self.assertIn(text, result.stderr.decode())


class Failures(Listening):
    def test_request_that_finds_no_sink_is_never_sent(self):
        self.listen("--timeout", "500ms")
        wait_until("it names the cause", lambda: "sink" in self.ask("GET", "/readyz")[1]["error"])
        self.assert_refused(self.post(b"early"), 503, "sink")
        self.start_sink()
        self.await_ready()
        self.post(b"late")
        self.assert_stored(b"late")

    def test_at_most_once_sink_receives_nothing(self):
        sink = self.spawn(self.node, "recv", "orders")
        self.listen()
        self.assert_refused(self.post(b"no"), 503, "at-most-once")
        output, _ = sink.communicate(timeout=LIMIT_S)
        self.assertEqual((sink.returncode, output), (1, b""))
        self.start_sink()
        self.await_ready()
        self.assertEqual(self.post(b"yes")[0], 200)
        self.assert_stored(b"yes")

    def test_lost_sink_gives_504_until_the_stall_is_known_and_then_503(self):
        self.start("--timeout", "1s")
        self.sink.kill()
        self.assert_refused(self.post(b"unknown"), 504, "may or may not")
        wait_until("it is not ready", lambda: self.ask("GET", "/readyz")[0] == 503)
        self.assert_refused(self.post(b"never"), 503, "sink")
        self.start_sink()
        self.await_ready()
        self.post(b"later")
        self.assert_stored(b"unknown", b"later")

    def test_listener_outlives_its_node(self):
        self.start("--timeout", "1m")
        self.node.freeze()
        unknown = self.begin(7, b"unknown")
        self.await_read()
        self.node.kill()
        self.assertIn(b" 504 ", unknown.recv(4096))
        waiting = self.pool.submit(self.post, b"waiting")
        self.sink.end()
        self.node.start()
        self.start_sink()
        self.assertEqual(waiting.result(LIMIT_S)[0], 200)
        self.assert_stored(b"waiting")

    def test_loss_of_the_node_casts_no_doubt_on_confirmed_records(self):
        self.start()
        self.assertEqual(self.post(b"confirmed")[0], 200)
        self.node.kill()
        wait_until("it logs the loss", lambda: "closed the connection" in self.listener.said())
        self.assertNotIn("before confirming", self.listener.said())

    def test_sigterm_finishes_the_requests_that_have_begun_and_then_the_source(self):
        sink = self.start_sink("--sources", "1")
        self.listen("--timeout", "1m")
        idle = self.connect()
        self.assertEqual(self.post(b"first", connection=idle)[0], 200)
        slow = self.begin(6, more="Expect: 100-continue\r\n")
        self.assertIn(b" 100 ", slow.recv(4096))
        self.listener.send_signal(signal.SIGTERM)
        wait_until("it stops", lambda: self.ask("GET", "/readyz", connection=idle)[0] == 503)
        slow.sendall(b"second")
        self.assertIn(b" 200 ", slow.recv(4096))
        self.assertEqual((self.listener.wait(LIMIT_S), sink.wait(LIMIT_S)), (0, 0))
        self.assert_stored(b"first", b"second")

    def test_repeated_signal_is_one_request_and_a_later_one_ends_the_process(self):
        self.start("--timeout", "1m")
        idle = self.connect()
        self.assertEqual(self.post(b"first", connection=idle)[0], 200)
        slow = self.begin(6, more="Expect: 100-continue\r\n")
        self.assertIn(b" 100 ", slow.recv(4096))
        for number in signal.SIGSTOP, signal.SIGINT, signal.SIGTERM, signal.SIGCONT:
            self.listener.send_signal(number)
        wait_until("it stops", lambda: self.ask("GET", "/readyz", connection=idle)[0] == 503)
        wait_until("it exits",
                   lambda: self.listener.send_signal(signal.SIGINT) or self.listener.poll())
        self.assertEqual(self.listener.returncode, -signal.SIGINT)

    def test_exit_code_is_1_if_records_remain_uncommitted(self):
        self.start("--timeout", "200ms")
        freeze(self.sink)
        self.assertEqual(self.post(b"unknown")[0], 504)
        self.listener.send_signal(signal.SIGINT)
        self.assertEqual(self.listener.wait(LIMIT_S), 1)
        self.assertIn("not known to be committed", self.listener.said())


class Limits(Listening):
    def test_largest_body_is_committed_and_a_larger_one_is_discarded(self):
        self.start("--timeout", "1m")
        before_kib = memory_kib(self.listener)
        self.assert_refused(self.post(b"x" * (16 * MIB + 1)), 413, "16 MiB")
        self.assert_refused(self.post(b"x" * MIB for _ in range(200)), 413, "16 MiB")
        check_growth(memory_kib(self.listener) - before_kib, 48 * 1024)
        self.assertIn(b" 413 ", self.begin(17 * MIB, more="Expect: 100-continue\r\n").recv(4096))
        self.assertEqual(self.post(b"y" * 16 * MIB)[0], 200)
        self.assertEqual(self.post(b"0123456789abcde\n" * MIB, LINES), (200, {"committed": MIB}))
        self.assert_stored(b"y" * 16 * MIB, *[b"0123456789abcde"] * MIB)

    def test_stalled_uploads_block_only_large_requests(self):
        self.start("--timeout", "1m")
        uploads = [self.begin(16 * MIB, b"x" * (16 * MIB - 1)) for _ in range(4)]
        invalid = b"a\n" * MIB
        self.await_read()
        self.assert_refused(self.post(invalid), 503, "64 MiB")
        self.assertEqual(self.post(b"small")[0], 200)
        for upload in uploads:
            upload.close()
        wait_until("the memory is free", lambda: self.post(invalid)[0] == 400)
        self.assert_stored(b"small")

    def test_slow_upload_is_answered_and_never_sent(self):
        self.start("--timeout", "300ms")
        stalled, slow, large = self.begin(10, b"part"), self.begin(8 * MIB), self.begin(17 * MIB)
        self.assert_refused(self.read_answer(stalled), 408, "--timeout")
        self.assertEqual(stalled.recv(1), b"")
        self.assert_refused(self.read_answer(large), 413, "16 MiB")
        # Many clients send their whole body before they read the answer.
        slow.recv(1, socket.MSG_PEEK)
        slow.sendall(b"x" * 8 * MIB)
        self.assert_refused(self.read_answer(slow), 408, "nothing was sent")
        self.post(b"whole")
        self.assert_stored(b"whole")
        self.listener.terminate()
        self.assertEqual(self.listener.wait(LIMIT_S), 0)

    def test_incomplete_header_times_out_but_an_idle_connection_does_not(self):
        self.start("--timeout", "300ms")
        idle, used, fresh = self.connect(), self.connect(), self.connect()
        for connection in idle, used:
            self.ask("GET", "/readyz", connection=connection)
        used.send(b"POST / HTTP/1.1\r\nHost: local")
        fresh.send(b"PO")
        for connection in used, fresh:
            self.assert_refused(self.read_answer(connection.sock), 408, "--timeout")
        used.send(b"host\r\nContent-Length: 4\r\n\r\nlate")
        self.post(b"whole", connection=idle)
        self.assert_stored(b"whole")

    def test_clients_that_have_closed_their_sending_side_are_answered(self):
        self.listen("--timeout", "10m")
        self.ask("GET", "/readyz", connection=self.connect())  # This connection stays open.
        clients = [self.begin(4, b"half") for _ in range(3)]
        self.await_read()
        for client in clients:
            client.shutdown(socket.SHUT_WR)
        self.start_sink()
        for client in clients:
            self.assertEqual(self.read_answer(client), (200, {"committed": 1}))
        self.assert_stored(*[b"half"] * 3)

    def test_clients_that_have_hung_up_make_room_and_lose_their_records(self):
        allow_files(self, 2048)
        self.listen("--timeout", "10m")
        patient, half_closed = self.begin(7, b"patient"), self.begin(4, b"half")
        departed = [self.begin(4, b"gone") for _ in range(509)]
        self.await_read()
        half_closed.shutdown(socket.SHUT_WR)
        for client in departed:
            client.close()
        last = self.begin(4, b"last")
        self.assertEqual(self.ask("GET", "/readyz")[0], 503)
        self.assert_refused(self.read_answer(half_closed), 503, "hung up")
        self.start_sink()
        for client in patient, last:
            self.assertEqual(self.read_answer(client)[0], 200)
        self.assert_stored(b"patient", b"last")

    def test_silent_connections_make_room_for_a_new_client(self):
        allow_files(self, 2048)
        self.start("--timeout", "10m")
        for n in range(600):
            if n % 2:
                self.begin(10, b"part")
            else:
                self.connect().connect()
        self.assertEqual(self.post(b"new")[0], 200)
        self.assert_stored(b"new")

    def test_excess_connections_wait_and_are_all_served(self):
        allow_files(self, 2048)
        self.listen("--timeout", "1m")
        clients = [self.begin(3, b"%03d" % n) for n in range(600)]
        time.sleep(5.5)  # A client that awaits its answer for this long is still not evicted.
        self.start_sink()
        for client in clients:
            self.assertIn(b" 200 ", client.recv(4096))
        self.assert_stored(*(b"%03d" % n for n in range(600)))
