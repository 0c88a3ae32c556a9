"""The admin HTTP server of real nodes, asked as browsers, probes and Prometheus do."""

import http.client
import json
import os
import re
import resource
import socket
import struct
import subprocess
import time
import urllib.parse

from support import ROOT
from support.admin import METRICS_TOKEN, STREAMS, TOKEN, ask, ask_at, port_of, served, token_file
from support.cluster import (
    CALL,
    LIMIT_S,
    WEFT,
    Cluster,
    ClusterTest,
    SharedClusterTest,
    agree,
    wait_until,
)
from support.machine import needs
from support.metrics import Prometheus, promtool
from support.nginx import Nginx


class Events:
    """An open event stream."""

    def __init__(self, test, port, path="/v1/events"):
        self.connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        self.connection.request("GET", path, headers={"Authorization": f"Bearer {TOKEN}"})
        self.response = self.connection.getresponse()
        test.addCleanup(self.close)
        test.assertEqual(self.response.status, 200)

    def close(self):
        self.response.close()
        self.connection.close()

    def wait_for(self, kind, condition):
        """The first event of that kind for which the condition holds."""
        while True:
            line = self.response.readline()
            if not line:
                raise AssertionError(f"the stream ended before such a {kind}")
            if line.startswith(b"data: "):
                event = json.loads(line[6:])
                if kind in event and condition(event[kind]):
                    return event[kind]


class HttpAnswers(SharedClusterTest):
    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.nodes = cls.cluster.start(3, **served(cls.cluster))
        cls.node = cls.nodes[0]

    def test_probes_of_an_active_node_need_no_token(self):
        for path in ("/livez", "/readyz"):
            answer = ask(self.node, "GET", path, token=None, Host="weft-0.weft")
            self.assertEqual(answer.status, 200)

    def test_resources_have_the_json_of_the_commands(self):
        for path, cmd in (("info", "info"), ("members", "members"), ("kv", "kv_ls"),
                          ("stages", "stages"), ("checkpoints", "checkpoints")):
            answer = ask(self.node, "GET", f"/v1/{path}")
            self.assertEqual(answer.headers["Content-Type"], "application/json")
            expected = self.node.call(cmd, all=True)[1]
            if isinstance(expected, dict):
                self.assertEqual(answer.json().keys(), expected.keys())
            else:
                self.assertEqual(len(answer.json()), len(expected))

    def test_node_tells_about_another(self):
        self.assertEqual(ask(self.node, "GET", "/v1/info?node=2").json()["name"], "n2")
        self.assertEqual(self.node.json("info", "--node", "3")["id"], "3")
        answer = ask(self.node, "GET", "/v1/info?node=9")
        self.assertIn("node 9 is not a known member", answer.json()["error"])

    def test_every_json_field_is_documented(self):
        def fields(value):
            for row in value if isinstance(value, list) else [value]:
                if isinstance(row, dict):
                    for name, part in row.items():
                        yield name
                        yield from () if name == "dropped" else fields(part)

        self.node.call("barrier")
        with open(os.path.join(ROOT, "docs/internals/requests.md"), encoding="utf-8") as f:
            documented = set(re.findall(r"`(\w+)`", f.read()))
        for path in ("info", "members", "checkpoints"):
            found = set(fields(ask(self.node, "GET", f"/v1/{path}").json()))
            self.assertEqual(found - documented, set(), path)

    def test_key_is_written_read_and_deleted_as_it_is(self):
        for key in ("colour", "a/b c", "<script>alert(1)</script>", "färbe", "100%"):
            path = "/v1/kv/" + urllib.parse.quote(key)
            value = f'"{key}"\n'
            self.assertEqual(
                ask(self.node, "PUT", path, value.encode(), TOKEN).json()["value"], value)
            self.assertEqual(self.node.get(key), value)
            self.assertEqual(ask(self.node, "GET", path).json()["value"], value)
            wait_until("another node has the key",
                       lambda key=key: self.nodes[1].get(key, 1) is not None)
            self.assertEqual(ask(self.nodes[1], "GET", path + "?node=1").json()["value"], value)
            self.assertEqual(ask(self.node, "DELETE", path, token=TOKEN).status, 200)
            self.assertEqual(ask(self.node, "GET", path).status, 404)

    def test_ttl_and_keep_accept_numbers_and_are_checked_only_when_a_value_is_written(self):
        refusal = ask(self.node, "PUT", "/v1/kv/flags?ttl=1&keep=1", b"x")
        self.assertIn("cannot have both", refusal.json()["error"])
        for query in ("ttl=1&keep=0", "ttl=0"):
            self.assertEqual(ask(self.node, "PUT", f"/v1/kv/flags?{query}", b"x").status, 200)
        for method in ("GET", "DELETE"):
            answer = ask(self.node, method, "/v1/kv/flags?keep&ttl=60")
            self.assertEqual(answer.status, 200)

    def test_bad_request_gets_a_status_and_a_sentence(self):
        for status, method, path, body in (
                (404, "GET", "/v2", None),
                (404, "GET", "/v1/kv/%00x", None),
                (405, "POST", "/v1/info", None),
                (400, "PUT", "/v1/kv/node:state", b"x"),
                (400, "PUT", "/v1/kv/x", b"\xff"),
                (400, "PUT", "/v1/kv/x?keep=2", b"x"),
                (400, "PUT", "/v1/kv/x?keep", b"x"),
                (400, "PUT", "/v1/kv/x?ttl=60", b"x"),
                (400, "PUT", "/v1/kv/x?ttl=true&ttl=false", b"x"),
                (400, "PUT", "/v1/kv/x?ttl=true&keep=true", b"x"),
                (400, "PUT", "/v1/kv/x?keep=True", b"x"),  # this node has no data_dir
                (400, "PUT", "/v1/kv/%ff", b"x"),
                (400, "PUT", "/v1/kv/x", b"x" * 40000),
                (413, "PUT", "/v1/kv/x", b"x" * 100000),
                (400, "GET", "/v1/kv/x?node=none", None),
                (400, "GET", "/v1/kv?node=", None),
                (400, "GET", "/v1/kv?prefix=%ff", None),
                (400, "GET", "/v1/info?node=0", None),
                (404, "GET", "/v1/info?node=99", None),
                (404, "GET", "/v1/kv?node=99", None),
                (404, "GET", "/v1/kv/x?node=99", None),
                (400, "PUT", "/v1/kv/x?node=2", b"x"),
                (400, "DELETE", "/v1/kv/x?node=2", None),
                (400, "POST", "/v1/leave?node=2", None)):
            with self.subTest(path=path, status=status):
                answer = ask(self.node, method, path, body, TOKEN)
                self.assertEqual(answer.status, status, answer.text)
                self.assertIn("error", answer.json())

    def test_405_names_the_methods_that_the_resource_has(self):
        for method, path, allowed in (("POST", "/v1/info", "GET, HEAD"),
                                      ("GET", "/v1/leave", "POST"),
                                      ("PATCH", "/v1/kv/x", "GET, HEAD, PUT, DELETE")):
            answer = ask(self.node, method, path)
            self.assertEqual((answer.status, answer.headers["Allow"]), (405, allowed))

    def test_refused_client_gets_the_answer_while_it_still_sends(self):
        for status, token, method, path in ((401, None, "PUT", "/v1/kv/x"),
                                            (401, None, "POST", "/v1/leave"),
                                            (404, TOKEN, "PUT", "/v2"),
                                            (405, TOKEN, "POST", "/v1/info"),
                                            (413, TOKEN, "PUT", "/v1/kv/x")):
            for body in (b"x" * (1 << 25), (b"x" * 50000 for _ in range(20))):
                self.assertEqual(ask(self.node, method, path, body, token).status, status)

    def test_refused_client_may_send_slowly(self):
        def body():
            for _ in range(4):
                yield b"x" * 10000
                time.sleep(0.5)
        self.assertEqual(ask(self.node, "PUT", "/v1/kv/x", body(), None).status, 401)

    def test_change_needs_the_token(self):
        for method, path in (("PUT", "/v1/kv/x"), ("DELETE", "/v1/kv/x"),
                             ("POST", "/v1/checkpoints"), ("POST", "/v1/leave")):
            for token in (None, "", TOKEN + "0", TOKEN[:-1], TOKEN.upper()):
                self.assertEqual(ask(self.node, method, path, b"x", token).status, 401)
        self.assertEqual(self.node.info()["state"], "active")

    def test_data_need_the_token_if_there_is_one(self):
        for path in ("/v1/info", "/v1/events", "/v1/kv/x"):
            self.assertEqual(ask(self.node, "GET", path, token=None).status, 401)
        self.assertEqual(ask(self.node, "GET", "/v1/info", Host="evil.example").status, 200)

    def test_metrics_need_one_of_the_two_tokens(self):
        for headers in ({}, {"Via": "1.1 a"}):
            for token, status in ((None, 401), ("", 401), (METRICS_TOKEN[:-1], 401),
                                  (METRICS_TOKEN, 200), (TOKEN, 200)):
                answer = ask(self.node, "GET", "/metrics", token=token, **headers)
                self.assertEqual(answer.status, status)
                self.assertEqual("weft_node_info" in answer.text, status == 200)

    def test_metrics_token_of_the_manual_can_read_only_the_metrics(self):
        with open(os.path.join(ROOT, "docs/reference/http.md"), encoding="utf-8") as f:
            command = re.search(r"^    (printf .*) > metrics.token$", f.read(), re.M)[1]
        token = subprocess.check_output(command.replace("admin.token", ""), shell=True, text=True,
                                        input=TOKEN + "\n").strip()
        self.assertEqual(ask(self.node, "GET", "/metrics", token=token).status, 200)
        for method, path in (("GET", "/v1/info"), ("GET", "/v1/events"), ("GET", "/v1/kv"),
                             ("PUT", "/v1/kv/x"), ("POST", "/v1/leave")):
            self.assertEqual(ask(self.node, method, path, token=token).status, 401)

    def test_checkpoint_is_requested_and_reported(self):
        events = Events(self, port_of(self.node))
        answer = ask(self.node, "POST", "/v1/checkpoints", token=TOKEN)
        self.assertEqual((answer.status, answer.json()["outcome"]), (200, "committed"))
        epoch = answer.json()["epoch"]
        entry = events.wait_for("checkpoint", lambda c: c["epoch"] == epoch)
        self.assertEqual(entry["outcome"], "committed")
        self.assertIn(epoch, [c["epoch"] for c in ask(self.node, "GET", "/v1/checkpoints").json()])

    @needs("prometheus")
    def test_metrics_pass_the_check_of_prometheus(self):
        answer = ask(self.node, "GET", "/metrics")
        self.assertTrue(answer.headers["Content-Type"].startswith("text/plain; version=0.0.4"))
        promtool("check", "metrics", text=answer.text)
        self.assertIn('weft_members{state="active"} 3\n', answer.text)
        started = float(re.search(r"^process_start_time_seconds (\S+)", answer.text, re.M)[1])
        self.assertLess(abs(time.time() - started), 300)
        self.assertRegex(answer.text, r"\nprocess_resident_memory_bytes [1-9]\d{5}")
        self.assertRegex(answer.text, r"\nprocess_open_fds [1-9]")

    def test_large_answer_is_compressed_if_the_client_takes_that(self):
        for i in range(100):
            self.node.set(f"large/{i}", f"{i * i} " * 50)
        packed = {"Accept-Encoding": "gzip, deflate"}
        large = "/v1/kv?node=1&prefix=large/"
        plain = ask(self.node, "GET", large)
        answer = ask(self.node, "GET", large, **packed)
        self.assertEqual(len(answer.json()), 100)
        self.assertEqual(answer.text, plain.text)
        self.assertTrue(answer.is_packed)
        self.assertLess(len(answer.body) * 5, len(plain.body))
        self.assertFalse(plain.is_packed)
        self.assertTrue(ask(self.node, "GET", "/metrics", **packed).is_packed)
        self.assertFalse(ask(self.node, "GET", "/v1/kv/large/1", **packed).is_packed)
        self.assertEqual(ask(self.node, "HEAD", large, **packed).body, b"")


class HttpOfChangingNodes(ClusterTest):
    def test_event_stream_reports_a_dead_node_and_a_changed_key(self):
        nodes = self.cluster.start(3, **served(self.cluster))
        events = Events(self, port_of(nodes[0]))
        nodes[1].set("colour", "madder")
        key = events.wait_for("key", lambda k: k["key"] == "colour")
        self.assertEqual((key["node"], key["value"]), ("2", "madder"))
        nodes[2].kill()
        events.wait_for("member", lambda m: m["id"] == "3" and not m["live"])
        agree(nodes[:2], (1, 2))
        self.assertRegex(ask(nodes[0], "GET", "/metrics").text,
                         r'weft_members\{state="dead"\} 1\n')

    def test_node_that_leaves_answers_first(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        wait_until("the node is ready", lambda: ask(node, "GET", "/readyz").status == 200)
        answer = ask(node, "POST", "/v1/leave", token=TOKEN)
        self.assertEqual((answer.status, answer.json()["state"]), (200, "left"))
        self.assertEqual(node.process.wait(LIMIT_S), 0)

    def test_node_is_alive_and_not_ready_while_it_joins(self):
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as silent:
            silent.bind(("127.0.0.1", 0))
            seed = f"127.0.0.1:{silent.getsockname()[1]}"
            node = self.cluster.node(1, seeds=[seed], **served(self.cluster)).start()
            self.assertEqual(ask(node, "GET", "/livez").status, 200)
            self.assertEqual(ask(node, "GET", "/readyz").status, 503)
            self.assertEqual(
                ask(node, "GET", "/readyz", token=None).text, "not ready\n")


@needs("nginx")
class HttpBehindNginx(ClusterTest):
    def serve(self, lines="", **settings):
        """A node, and the port of its proxy."""
        node = self.cluster.node(1, **{"admin.bind": "127.0.0.1:0", **settings}).start()
        nginx = Nginx(self.cluster.dir, port_of(node), lines)
        self.addCleanup(nginx.close)
        return node, nginx.port

    def test_events_arrive_at_once(self):
        node, port = self.serve()
        events = Events(self, port, "/weft/v1/events")
        for value in ("madder", "woad"):
            node.set("colour", value)
            self.assertEqual(events.wait_for("key", lambda k: k["key"] == "colour")["value"], value)

    def test_data_need_the_token_if_nginx_says_for_whom_it_asks(self):
        node, port = self.serve("proxy_set_header X-Real-IP $remote_addr;")
        self.assertEqual(ask_at(port, "GET", "/weft/v1/info", token=None).status, 403)
        self.assertEqual(ask(node, "GET", "/v1/info", token=None).status, 200)

    def test_refused_client_gets_the_answer_of_the_node(self):
        _, port = self.serve(**{"admin.token_file": token_file(self.cluster.dir)})
        for size in (10, 1000000):
            answer = ask_at(port, "PUT", "/weft/v1/kv/x", b"x" * size, token=None)
            self.assertEqual(answer.status, 401)
            self.assertIn("admin.token_file", answer.text)

    def test_metrics_need_a_token_although_nginx_looks_like_a_direct_client(self):
        _, port = self.serve(**{"admin.token_file": token_file(self.cluster.dir)})
        self.assertEqual(ask_at(port, "GET", "/weft/metrics", token=None).status, 401)
        self.assertEqual(ask_at(port, "GET", "/weft/metrics", token=METRICS_TOKEN).status, 200)


@needs("prometheus")
class HttpMetrics(ClusterTest):
    """The queries of conf/, in a real Prometheus that scrapes two clusters in one job."""

    def panels(self):
        with open(os.path.join(ROOT, "conf", "grafana.json"), encoding="utf-8") as f:
            return [[(target["expr"].replace("$__rate_interval", "1m"), target["legendFormat"])
                     for target in panel["targets"]] for panel in json.load(f)["panels"]]

    def lines(self, panel):
        """The value of each line of a panel, by its name in the legend."""
        found = [(re.sub(r"\{\{(\w+)\}\}", lambda m, row=row: row["metric"][m[1]], legend),
                  float(row["value"][1]))
                 for query, legend in panel for row in self.prometheus.query(query)]
        self.assertEqual(len(found), len(dict(found)), f"names repeat in {panel}")
        return dict(found)

    def test_queries_find_their_series_and_a_killed_node_raises_an_alert(self):
        nodes = self.cluster.start(3, **served(self.cluster))
        other = self.cluster.node(
            4, seeds=[], **served(self.cluster, **{"cluster.name": "other"})).start()
        self.spawn(nodes[1], "recv", "words", "--follow")
        sent = nodes[0].run("send", "words", input=b"weft\n" * 1000)
        self.assertEqual(sent.returncode, 0, sent.stderr)
        self.assertEqual(nodes[1].call("status", key="words", directory="/w", batches=1)[0], 0)
        worker = self.enterContext(socket.socket(socket.AF_UNIX))  # Its report ends when it closes.
        worker.connect(nodes[1].socket)
        call = json.dumps({"cmd": "status", "key": "clicks", "kind": "postgres", "batches": 1,
                           "directory": "postgresql://db/shop", "bytes": 9, "oldest_ms": 0,
                           "waiting_records": 1, "failing_keys": 0, "delay_ms": 0,
                           "processed_per_minute": 60})
        worker.sendall(struct.pack(">IBI", 5 + len(call), CALL, 1) + call.encode())
        self.prometheus = Prometheus(
            self.cluster.dir, [f"127.0.0.1:{port_of(n)}" for n in (*nodes, other)])
        self.addCleanup(self.prometheus.close)
        wait_until("two scrapes of each node", lambda: len(
            self.prometheus.query('count_over_time(up{job="weft"}[1m]) > 1') or []) == 4)
        wait_until("the stages are sampled", lambda: self.prometheus.query("weft_stage_state"))

        panels = self.panels()
        self.assertGreater(len(panels), 10)
        for panel in panels:
            self.lines([(query.replace("> 0", ""), legend) for query, legend in panel])
            for query, _ in panel:
                for series in re.findall(r"\b(?:weft_\w+|up\b)(?:\{[^}]*\})?", query):
                    self.assertNotEqual(self.prometheus.query(series), [], f"{series} in {query}")
        members = self.lines(panels[0])
        self.assertEqual((members["default active"], members["other active"]), (3, 1))

        nodes[2].kill()
        wait_until("an alert names the dead member", lambda: "Node 3 (n3) died" in str(
            self.prometheus.get("alerts")))


class HttpSettings(ClusterTest):
    def refusal(self, *words, **settings):
        node = self.cluster.node(1, **settings).start(wait=False)
        self.assertEqual(node.process.wait(30), 1)
        for word in words:
            self.assertIn(word, node.log())

    def test_taken_port_matters_only_if_it_was_set(self):
        first = self.cluster.node(1, **served(self.cluster)).start()
        self.refusal("admin.bind", "in use", **{"admin.bind": f"127.0.0.1:{port_of(first)}"})
        both = []
        for number in (2, 3):  # one of them, or another node of this host, has the default
            node = self.cluster.node(number)
            del node.settings["admin.bind"]
            both.append(node.start())
        self.assertIn("HTTP API are off, because 127.0.0.1:7743 is in use", both[1].log())

    def test_node_without_libmicrohttpd_runs_and_names_it(self):
        if b"\nmusl " in subprocess.check_output([WEFT, "version", "--verbose"]):
            self.skipTest("the static executable has libmicrohttpd in it")
        with open(self.path("libmicrohttpd.so.12"), "wb"):
            pass  # an empty file hides the library
        node = self.cluster.node(1, launcher=["env", f"LD_LIBRARY_PATH={self.cluster.dir}"],
                                 **{"admin.bind": "127.0.0.1:0"}).start()
        for _ in range(2):
            with self.assertRaises(ConnectionError):
                ask(node, "GET", "/livez")
        self.assertRegex(node.log(), "the console and HTTP API are off: .*libmicrohttpd")
        self.assertEqual(node.info()["id"], "1")

    def test_server_starts_after_a_shortage_of_descriptors(self):
        """The node can accept the first connections, but has no descriptor left for the server."""
        node = self.cluster.node(1, **{"admin.bind": "127.0.0.1:0"}).start()
        pid = node.process.pid
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)

        def has_only_its_listening_socket():
            with open(f"/proc/{pid}/net/unix") as sockets:
                return sum(line.endswith(f" {node.socket}\n") for line in sockets) == 1

        # The end of the connection on which the node has just answered frees another descriptor.
        wait_until("the node closes its local connection", has_only_its_listening_socket)

        def fails_with_one_free_descriptor():
            used = {int(name) for name in os.listdir(f"/proc/{pid}/fd")}
            lowest_free = min(set(range(len(used) + 1)) - used)
            resource.prlimit(pid, resource.RLIMIT_NOFILE, (lowest_free + 1, limits[1]))
            with self.assertRaises(ConnectionError):
                ask(node, "GET", "/livez", token=None)

        for _ in range(2):
            fails_with_one_free_descriptor()
        self.assertEqual(node.log().count("the console and HTTP API are off"), 1)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        self.assertEqual(ask(node, "GET", "/livez", token=None).status, 200)

    def test_token_file_as_people_save_it(self):
        for text, encoding in ((TOKEN, "utf-8"), (TOKEN + "\r\n", "utf-8-sig")):
            path = token_file(self.cluster.dir, text, encoding=encoding)
            node = self.cluster.node(
                1, **{"admin.bind": "127.0.0.1:0", "admin.token_file": path}).start()
            self.assertEqual(ask(node, "PUT", "/v1/kv/x", b"y", TOKEN).status, 200)
            node.end()

    def test_bad_token_file_is_named(self):
        for text, mode, word in (("", 0o600, "not contain a token"),
                                 ("short\n", 0o600, "not contain a token"),
                                 (TOKEN, 0o644, "chmod o-r")):
            path = token_file(self.cluster.dir, text, mode)
            self.refusal("admin.token_file", path, word, **{"admin.token_file": path})
        path = token_file(self.cluster.dir, TOKEN, encoding="utf-16")
        self.refusal("admin.token_file", "UTF-16", **{"admin.token_file": path})

    def test_without_a_token_local_clients_can_read_and_nobody_can_write(self):
        node = self.cluster.node(1, **{"admin.bind": "127.0.0.1:0"}).start()
        answer = ask(node, "PUT", "/v1/kv/x", b"y", "")
        self.assertEqual(answer.status, 403)
        self.assertIn("admin.token_file", answer.text)
        for host in ("localhost:7743", "127.0.0.1", "[::1]:80"):
            self.assertEqual(ask(node, "GET", "/v1/info", token=None, Host=host).status, 200)
        for headers in ({"Host": "evil.example:7743"}, {"Forwarded": "for=192.0.2.1"},
                        {"Via": "1.1 proxy"}, {"X-Real-IP": "192.0.2.1"},
                        {"x-forwarded-for": "192.0.2.1"}, {"X-Forwarded-Proto": ""}):
            for path in ("/metrics", "/v1/info", "/v1/events"):
                self.assertEqual(ask(node, "GET", path, token=None, **headers).status, 403)
            self.assertEqual(ask(node, "GET", "/readyz", token=None, **headers).status, 200)


class HttpClientsThatMisbehave(ClusterTest):
    def connect(self, node, data):
        s = socket.create_connection(("127.0.0.1", port_of(node)), 30)
        self.addCleanup(s.close)
        s.sendall(data)
        return s

    def test_event_streams_are_limited_and_end_with_their_clients(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        streams = [Events(self, port_of(node)) for _ in range(STREAMS)]
        self.assertEqual(ask(node, "GET", "/v1/events").status, 503)
        self.assertEqual(ask(node, "GET", "/v1/info").status, 200)
        streams[0].close()
        node.set("colour", "madder")  # the event finds the client gone
        wait_until("a stream is free", lambda: self.has_free_stream(node))

    def has_free_stream(self, node):
        connection = http.client.HTTPConnection("127.0.0.1", port_of(node), timeout=30)
        connection.request("GET", "/v1/events", headers={"Authorization": f"Bearer {TOKEN}"})
        status = connection.getresponse().status
        connection.close()
        return status == 200

    def test_event_stream_that_is_not_read_ends(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        unread = self.connect(node, b"GET /v1/events HTTP/1.1\r\nAuthorization: Bearer " +
                              TOKEN.encode() + b"\r\n\r\n")
        wait_until("the stream is open", lambda: b"200 OK" in unread.recv(4096, socket.MSG_PEEK))
        for i in range(2000):  # 16 MB, more than the sockets hold
            node.set("large", f"{i:08000d}")
        received = 0
        while part := unread.recv(1 << 20):
            received += len(part)
        self.assertLess(received, 2000 * 8000)
        self.assertEqual(ask(node, "GET", "/v1/info").status, 200)

    def test_head_that_is_too_long_is_rejected(self):
        node = self.cluster.node(1, **served(self.cluster)).start()
        s = self.connect(node, b"GET / HTTP/1.1\r\nX: " + b"x" * 100000)
        self.assertIn(b" 431 ", s.recv(4096))
        self.assertEqual(ask(node, "GET", "/livez").status, 200)
