"""Advice that helps: each test gets a piece of advice from the program, does literally what it
says, and must then have what it wanted."""

import glob
import gzip
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import time
import zipfile

from support import ROOT
from support.admin import ask
from support.cluster import (
    LIMIT_S,
    WEFT,
    ClusterTest,
    agree,
    allow_files,
    wait_until,
    with_growing_timeout,
)
from support.machine import needs
from support.ports import free_port
from support.process import Process
from support.users import as_user, public_weft

DONE, NO, USAGE, NO_NODE, CONFIG = 0, 1, 2, 3, 78
RIGHT = "the configuration is valid"
OWNER, DYNAMIC = 45671, 61999  # a user without a name, and one as systemd makes for a service

# A settings file, a part of the advice that it gets, and the file after following it.
SETTINGS = (
    ("[node]\nid = 1\nid = 2\n", "remove one of the two lines", "[node]\nid = 2\n"),
    ("[node]\ndata_dir = ~/x\n", "write the full path", "[node]\ndata_dir = /tmp/x\n"),
    ("[node]\nname = a\1b\n", "; remove it", "[node]\nname = ab\n"),
    ("id = 1\n", "add a section header such as [node] above it", "[node]\nid = 1\n"),
    ('[node]\nname = "a" b\n', "the whole value; remove them", "[node]\nname = a b\n"),
    ("[shuffle]\nmemory_budget = 256MB\n", "write one of these instead",
     "[shuffle]\nmemory_budget = 256MiB\n"),
    ("[shuffle]\nmemory_budget = 256MB\n", "or 256000000 bytes",
     "[shuffle]\nmemory_budget = 256000000\n"),
    ("[node]\nname = a ; b\n", "put comments on their own line", "[node]\n; b\nname = a\n"),
    ("[gossip]\nintervall = 1s\n", "the nearest is gossip.interval", "[gossip]\ninterval = 1s\n"),
    ("[gossip]\ninterval = 1\n", "as in 1s", "[gossip]\ninterval = 1s\n"),
    ("[node]\ndata_dir = {dir}/a/b\n", "create the parent first", "[node]\ndata_dir = {dir}/b\n"),
    ("[node]\ndata_dir = {dir}/a/c/\n", '/a" does not exist', "[node]\ndata_dir = {dir}/c/\n"),
    ("[node]\ndata_dir = /dev/null\n", "Not a directory", "[node]\ndata_dir = {dir}\n"),
    ("[shuffle]\nbind = 127.0.0.1:7743\n", "give each a different port",
     "[shuffle]\nbind = 127.0.0.1:7743\n[admin]\nbind = 127.0.0.1:7744\n"),
    ("[node]\nsocket_group = no-such\n", "use a group number", "[node]\nsocket_group = 1\n"),
    ("[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n",
     "allow unencrypted traffic with security.insecure = yes",
     "[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n[security]\ninsecure = yes\n"),
    ("[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n",
     '"weft keys gen > FILE"',
     "[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n"
     "[security]\nkey_file = {key}\n"),
    ("[gossip]\nbind = 0.0.0.0:7741\n[security]\ninsecure = yes\n", "bind to 0.0.0.0:7742",
     "[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n[security]\ninsecure = yes\n"),
)


def weft(*args, env=None, **kwargs):
    """(exit code, all that it says)"""
    environment = {k: v for k, v in os.environ.items() if not k.startswith("WEFT")}
    kwargs.setdefault("stdin", subprocess.DEVNULL)
    result = subprocess.run([WEFT, *args], stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                            timeout=60, check=False, env={**environment, **(env or {})}, **kwargs)
    return result.returncode, result.stdout.decode(errors="replace")


def shell(command):
    subprocess.run(["sh", "-euc", command], check=True, env={**os.environ, "weft": WEFT})


class Advice(ClusterTest):
    def fails_to_start(self, node, advice):
        """The node ends, and its last words contain the advice."""
        node.start(wait=False)
        self.assertNotEqual(node.process.wait(30), DONE)
        self.assertIn(advice, node.log())
        return node.log()

    def refused(self, node, advice, *args, **kwargs):
        result = node.run(*args, **kwargs)
        said = result.stderr.decode()
        self.assertNotEqual(result.returncode, DONE, said)
        self.assertIn(advice, said)
        return said

    def works(self, node, *args, **kwargs):
        result = node.run(*args, **kwargs)
        self.assertEqual(result.returncode, DONE, result.stderr.decode())
        return result.stdout.decode()


class Configurations(Advice):
    def test_settings(self):
        names = {"dir": self.cluster.dir, "key": self.path("made.key")}
        shell(f"$weft keys gen > {names['key']}")
        for before, advice, after in SETTINGS:
            with self.subTest(advice):
                code, said = weft("check-config", self.path("w.ini", before.format(**names)))
                self.assertEqual(code, CONFIG)
                self.assertIn(advice, said)
                code, said = weft("check-config", self.path("w.ini", after.format(**names)))
                self.assertEqual((code, RIGHT in said), (DONE, True), said)

    def test_a_variable_and_its_file(self):
        both = {"WEFT_NODE_NAME": "a", "WEFT_NODE_NAME_FILE": self.path("name", "b\n")}
        self.assertIn("unset one of the two variables", weft("check-config", env=both)[1])
        for name in both:
            self.assertIn(RIGHT, weft("check-config", env={name: both[name]})[1])

    def test_text_in_another_encoding(self):
        path = self.path("w.ini")
        for encoding, advice in (("latin-1", "save the file as UTF-8"),
                                 ("utf-16", "save it as UTF-8"), ("utf-8", RIGHT)):
            with open(path, "w", encoding=encoding) as f:
                f.write("[node]\nname = Zürich\n")
            self.assertIn(advice, weft("check-config", path)[1])
        name = b"node.name=Z\xfcrich"
        self.assertIn("is not valid UTF-8", weft("check-config", "-s", name)[1])
        name = name.decode("latin-1").encode()
        self.assertIn(RIGHT, weft("check-config", "-s", name)[1])

    def test_flags_that_exclude_each_other(self):
        seed = ["sim", self.path("s.ini", "[scenario]\nnodes = 2\nduration = 1s\n"), "--seed"]
        for before, advice, after in (
                (["check-config", "--show", "-o", "json"], "does not support --output json",
                 ["check-config", "--show"]),
                ([*seed, str(2**64 - 1), "--runs", "2"], "use a smaller --seed",
                 [*seed, str(2**64 - 9), "--runs", "2"])):
            code, said = weft(*before)
            self.assertEqual((code, advice in said), (USAGE, True), said)
            self.assertEqual(weft(*after)[0], DONE)

    def test_more_settings_than_flags(self):
        many = ["-s", "node.id=1"] * 65
        said = weft("check-config", *many)[1]
        self.assertIn("put the other settings in a configuration file", said)
        path = self.path("w.ini", "[node]\nid = 1\n")
        self.assertIn(RIGHT, weft("check-config", path, *many[:128])[1])

    def test_secrets_that_a_node_does_not_take(self):
        key, token = self.path("weft.key", ""), self.path("admin.token", "short\n")
        settings = ["-s", f"security.key_file={key}", "-s", f"admin.token_file={token}"]
        said = weft("check-config", *settings)[1]
        self.assertIn('create one with "weft keys gen"', said)
        self.assertIn('create one with "openssl rand -hex 32"', said)
        shell(f"$weft keys gen > {key}; openssl rand -hex 32 > {token}; chmod 644 {key} {token}")
        said = weft("check-config", *settings)[1]
        commands = re.findall(r'"([^"]+)" can be read by every user; run (chmod \S+) on it', said)
        self.assertEqual([file for file, _ in commands], [key, token])
        for file, command in commands:
            shell(f"{command} {file}")
            self.assertEqual(os.stat(file).st_mode & 0o777, 0o640)  # its group may be a service's
        self.assertIn(RIGHT, weft("check-config", *settings)[1])
        shell(f"$weft keys gen > {key}")
        self.assertEqual(os.stat(key).st_mode & 0o777, 0o640)
        self.path("weft.key", "loom\n")
        self.assertIn('make one with "weft keys gen"', weft("check-config", *settings)[1])

    def test_scenarios(self):
        nodes, whole = "[scenario]\n", "[scenario]\nnodes = 2\nduration = 1m\n"
        for before, advice, after in (
                (nodes, "write the number of nodes, as in nodes = 3", whole),
                ("[scenario]\nnodes = 2\n", "write the virtual time of a run", whole),
                (whole + "[node]\nid = 1\n", "no effect in a simulation: remove it", whole),
                (whole + "[events]\nat = 61s kill 2\n", "make scenario.duration longer",
                 whole.replace("1m", "62s") + "[events]\nat = 61s kill 2\n"),
                (whole + "[load]\nstage = a 1 2 100000/s 100\n", "make the rates smaller",
                 whole + "[load]\nstage = a 1 2 10/s 100\n"),
                (whole + "[load]\nkeys = 9999\nevery = 50ms\n", "make load.every longer",
                 whole + "[load]\nkeys = 1\nevery = 5m\n")):
            with self.subTest(advice):
                code, said = weft("sim", self.path("s.ini", before))
                self.assertNotEqual(code, DONE, said)
                self.assertIn(advice, said)
                self.assertEqual(weft("sim", self.path("s.ini", after))[0], DONE)


class Starts(Advice):
    """A node that does not start does so after its advice."""

    usual_seconds = 55

    def test_a_taken_port(self):
        taken = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(taken.close)
        for key in ("shuffle.bind", "gossip.bind"):
            kind = socket.SOCK_STREAM if key == "shuffle.bind" else socket.SOCK_DGRAM
            with socket.socket(socket.AF_INET, kind) as s:
                s.bind(("127.0.0.1", 0))
                if kind == socket.SOCK_STREAM:
                    s.listen()
                node = self.cluster.node(1, **{key: "127.0.0.1:%d" % s.getsockname()[1]})
                self.fails_to_start(node, "stop the program that uses this port, or set another "
                                          "port")
            node.start()  # that has ended
            node.end()
            node.settings[key] = f"127.0.0.1:{free_port()}"
            node.start()
            node.end()

    def test_a_taken_port_of_the_console(self):
        first = self.cluster.node(1)
        del first.settings["admin.bind"]
        first.start()
        second = self.cluster.node(2)
        del second.settings["admin.bind"]  # at least the second finds 7743 taken
        second.start()
        self.assertIn("set admin.bind to another port, or to an empty value", second.log())
        for value in ("127.0.0.1:0", ""):
            node = self.cluster.node(3, **{"admin.bind": value}).start()
            self.assertNotIn("is in use", node.log())
            self.assertEqual("admin HTTP at" in node.log(), value != "")
            node.end()

    def test_a_taken_path(self):
        first = self.cluster.node(1).start()
        directory = self.path("a-directory")
        os.mkdir(directory)
        for path in (first.socket, self.path("a-file", ""), directory):
            node = self.cluster.node(2, **{"node.socket": path})
            self.fails_to_start(node, "set node.socket to another path")
            node.settings["node.socket"] = node.socket
            node.start().end()

    def test_a_directory_in_use_and_damaged_files(self):
        data = self.path("data")
        first = self.cluster.node(1, **{"node.data_dir": data}).start()
        second = self.cluster.node(2, **{"node.data_dir": data})
        self.fails_to_start(second, "give each node a directory of its own")
        second.settings["node.data_dir"] = self.path("other")
        second.start()
        agree([first, second], [1, 2])
        first.stop()
        second.stop()
        for name in ("identity", "decisions", "promise", "commits"):
            with open(os.path.join(data, name), "w", encoding="ascii") as f:
                f.write("junk")
            self.fails_to_start(first, "move it away to start")
            os.rename(os.path.join(data, name), self.path(name))
            first.start()
            self.works(first, "health")
            first.stop()
            os.unlink(first.log_path)

    def test_an_id_and_a_cluster_name(self):
        first = self.cluster.node(1, **{"cluster.name": "loom"}).start()
        second = self.cluster.node(1, **{"cluster.name": "loom"})
        self.fails_to_start(second, "the node at " + first.gossip_addr() +
                            "; set node.id to an unused number")
        second.settings["node.id"] = 2
        second.start()
        agree([first, second], [1, 2])
        lonely = self.cluster.node(1, seeds=[], **{"cluster.name": "loom"}).start()
        seeds = [node.gossip_addr() for node in (first, second, lonely)]  # more than live nodes
        self.cluster.node(4, seeds=seeds, **{"cluster.name": "loom"}).start()
        wait_until("it is told", lambda: "set node.id of one of them" in lonely.log())
        lonely.end()
        lonely.settings["node.id"], lonely.seeds = 5, [first.gossip_addr()]
        lonely.start()
        agree([first, second, lonely], [1, 2, 4, 5])
        third = self.cluster.node(3).start()
        wait_until("it is told", lambda: "set cluster.name" in third.log())
        third.stop()
        third.settings["cluster.name"] = "loom"
        third.start()
        agree([first, second, third], [1, 2, 3, 4, 5])

    def test_an_address_that_leads_nowhere(self):
        first = self.cluster.node(1).start()
        at = f"127.0.0.1:{free_port()}"
        second = self.cluster.node(2, **{"gossip.advertise": at}).start()
        agree([first, second], [1, 2])  # its own datagrams are answered
        wait_until("it is unhealthy", lambda: second.call("health")[0] == NO)
        advice = (f"cannot reach this node at its advertised address {at}; set gossip.advertise to "
                  "an address that they can reach")
        self.assertIn(advice, second.run("info").stdout.decode())
        wait_until("the log says so", lambda: advice in second.log())
        second.stop()
        second.settings.update({"gossip.bind": at, "gossip.advertise": at})
        second.start()
        agree([first, second], [1, 2])
        time.sleep(12)
        self.works(second, "health")

    def test_an_address_for_connections_that_leads_nowhere(self):
        first = self.cluster.node(1).start()
        at = f"127.0.0.1:{free_port()}"
        second = self.cluster.node(2, **{"shuffle.advertise": at}).start()
        agree([first, second], [1, 2])
        wait_until("it is unhealthy", lambda: second.call("health")[0] == NO, timeout=90)
        self.assertIn(f"cannot connect to this node at its advertised address {at}; set "
                      "shuffle.advertise to an address that they can reach", second.log())
        self.works(first, "health")
        second.stop()
        second.settings.update({"shuffle.bind": at, "shuffle.advertise": at})
        second.start()
        agree([first, second], [1, 2])
        wait_until("others have connected", lambda: any(
            peer["direction"] == "in" for peer in second.info()["shuffle"]["peers"]))
        self.works(second, "health")

    def test_settings_are_read_at_the_start(self):
        path = self.path("w.ini", "[log]\nlevel = info\n")
        node = self.cluster.node(1, launcher=["env", f"WEFT_CONFIG={path}"]).start()
        self.path("w.ini", "[log]\nlevel = error\n")
        node.signal(signal.SIGHUP)
        wait_until("it is told", lambda: "restart the node to apply changes" in node.log())
        node.stop()
        os.unlink(node.log_path)
        node.start()
        self.assertEqual(node.log(), "")

    def test_memory_limits_are_logged_without_rounding(self):
        node = self.start_node(1, **{"kv.max_remote": "2047KiB"})
        self.assertIn("128MiB for records in transit, 2047KiB for the KV entries", node.log())


class Commands(Advice):
    def test_words_of_other_programs(self):
        node = self.cluster.node(1).start()
        for wrong, right in ((["kv", "put", "a", "b"], ["kv", "set", "a", "b"]),
                             (["kv", "remove", "a"], ["kv", "del", "a"]),
                             (["infos"], ["info"]), (["info", "--checkpoint"],
                                                     ["info", "--checkpoints"])):
            said = self.refused(node, "the nearest is", *wrong)
            nearest = re.search(r"the nearest is (weft )?([^,\n]+)", said).group(2).split()
            self.assertLessEqual(set(nearest), set(right))
            self.works(node, *right)
        self.refused(node, "add --raw, or choose another stage", "recv", "laminar")
        self.refused(node, "own KV entries; choose another name", "kv", "set", "weft:x", "y")
        self.works(node, "kv", "set", "x", "y")

    def test_second_settings_file_is_refused_and_other_flags_take_their_last_value(self):
        first, last = self.path("first.ini", "[node]\n"), self.path("last.ini", "[node]\n")
        for flags in (("-c", first, "-c", last, "-q"), ("-c", first, last)):
            code, said = weft("check-config", *flags)
            self.assertEqual(code, 2, said)
            self.assertIn("--config", said)
        code, said = weft("check-config", "-c", first, "-c", first, "-o", "json", "-o", "text")
        self.assertEqual((code, said), weft("check-config", "-c", first))

    def test_no_node(self):
        path = self.path("s")
        configuration = self.path("w.ini", f"[node]\nsocket = {path}\n[gossip]\n"
                                  f"bind = 127.0.0.1:{free_port()}\n[shuffle]\n"
                                  f"bind = 127.0.0.1:{free_port()}\n[admin]\nbind =\n")
        for flags in (["-c", configuration], ["-S", path, "-s", "gossip.bind=127.0.0.1:0",
                                              "-s", "shuffle.bind=127.0.0.1:0"]):
            code, said = weft("health", *flags)
            self.assertEqual(code, NO_NODE)
            command = re.search("start one with `weft ([^`]+)`", said).group(1)
            node = Process(["sh", "-c", f"exec {WEFT} {command}"],
                           stderr=subprocess.DEVNULL)
            try:
                self.assertEqual(weft("health", *flags, "--timeout", "20s")[0], DONE)
            finally:
                node.terminate()
                node.wait(LIMIT_S)
        node = Process([WEFT, "run", "-c", configuration], stderr=subprocess.DEVNULL)
        self.addCleanup(node.wait)
        self.addCleanup(node.terminate)
        self.assertEqual(weft("health", "-c", configuration, "--timeout", "20s")[0], DONE)
        self.assertEqual(weft("health", env={"WEFT_CONFIG": configuration})[0], DONE)

    def test_keys_of_other_nodes(self):
        a, b = self.cluster.start(2)
        b.set("colour", "madder")
        wait_until("the key arrives", lambda: a.get("colour", 2))
        said = self.refused(a, "read it with --node", "kv", "get", "colour")
        self.assertEqual(self.works(a, "kv", "get", "colour", *re.findall(r"--node \d+", said)[0]
                                    .split()), "madder\n")
        self.refused(a, "see weft members", "info", "--node", "9")
        self.assertRegex(self.works(a, "members"), r"\n +2 ")
        self.works(a, "info", "--node", "2")
        self.refused(a, "with base64", "kv", "set", "x", "-", input=b"\xff\xfe")
        self.works(a, "kv", "set", "x", "-", input=b"//4=\n")

    def test_as_many_programs_as_a_node_takes(self):
        allow_files(self, 2048)
        node = self.cluster.node(1).start()
        programs = []
        for _ in range(1024):
            s = socket.socket(socket.AF_UNIX)
            self.addCleanup(s.close)
            s.connect(node.socket)
            text = b'{"cmd":"kv_watch","prefix":""}'
            s.sendall((5 + len(text)).to_bytes(4, "big") + b"\x40\1\0\0\0" + text)
            s.recv(1)
            programs.append(s)
        self.refused(node, "stop one first", "recv", "words", "--timeout", "5s")
        for program in programs[:2]:  # for a sink and a source
            program.close()
        sink = self.spawn(node, "recv", "words")
        wait_until("the sink is attached", lambda: node.info()["stages"])
        self.works(node, "send", "words", input=b"loom\n")
        self.assertEqual(sink.wait(30), DONE)

    def test_http(self):
        token = self.path("admin.token", "0123456789abcdef\n")
        node = self.cluster.node(1, **{"admin.bind": "127.0.0.1:0"}).start()
        self.assertIn("set admin.token_file", ask(node, "PUT", "/v1/kv/x", b"y").text)
        node.stop()
        node.settings["admin.token_file"] = token
        os.unlink(node.log_path)
        node.start()
        self.assertEqual(ask(node, "PUT", "/v1/kv/x", b"y", "0123456789abcdef").status, 200)
        self.assertIn("see weft(1)", ask(node, "GET", "/v2/members").text)
        with open(os.path.join(ROOT, "docs", "weft.1.in"), encoding="utf-8") as f:
            for resource in re.findall(r"(/v1/(?:info|members|stages|checkpoints|kv))\b", f.read()):
                self.assertEqual(ask(node, "GET", resource).status, 200)
        answer = ask(node, "POST", "/v1/members", b"")
        self.assertIn("this method is not allowed here; see the Allow header", answer.text)
        for method in answer.headers["Allow"].split(", "):
            self.assertEqual(ask(node, method, "/v1/members").status, 200)

    def test_answer_just_above_the_limit_is_refused_with_its_exact_size(self):
        node = self.start_node(1, **{"kv.max_value": "32KiB", "kv.max_node_state": "8MiB"})
        for i in range(175):  # In JSON, each of these characters takes six bytes.
            self.assertEqual(node.call("kv_set", key=f"k{i}", value="\x01" * 32_000)[0], 0)
        self.assertRegex(node.run("kv", "ls").stderr,
                         rb"would be 336\d{5} bytes, and the limit is 32 MiB")


class Records(Advice):
    def flows(self, node, stage, *args, **kwargs):
        """What a sink of the stage gets from that `weft send`."""
        sink = self.spawn(node, "recv", stage)
        self.works(node, "send", stage, *args, **kwargs)
        return sink.communicate(timeout=30)[0]

    def converted(self, node, path, *flags):
        """Passes a refused file through the command that `weft send` suggests."""
        said = self.refused(node, "; convert it with: ", "send", "words", path, *flags)
        unpack = "gzip -dc" if "is a gzip file whose content" in said else "cat"
        command = f"{unpack} {path} | {said.split('; convert it with: ')[1]}"
        return subprocess.check_output(command, shell=True)

    def test_files_that_are_no_lines(self):
        node = self.cluster.node(1).start()
        self.path("lines", "madder\nindigo\n")
        shell(f"cd {self.cluster.dir}; tar czf lines.tgz lines; xz -k lines; bzip2 -k lines; "
              "iconv -t UTF-16 lines > wide; gzip -k wide; tr '\\n' '\\r' < lines > returns")
        self.refused(node, "extract its files", "send", "words", self.path("lines.tgz"))
        for name in ("lines.xz", "lines.bz2", "wide", "wide.gz", "returns"):
            with self.subTest(name):
                self.assertEqual(self.converted(node, self.path(name)), b"madder\nindigo\n")

    def test_json_arrays(self):
        node = self.cluster.node(1).start()
        rows = [{"id": 2**63 + 1, "city": "Ulm"}, {"id": 3, "city": "Zürich"}]
        path = self.path("rows.json", json.dumps(rows, indent=2))
        lines = self.converted(node, path, "--json", "id")
        said = self.flows(node, "words", "--json", "id", input=lines)
        self.assertEqual([json.loads(line) for line in said.splitlines()], rows)

    def test_data_after_a_compressed_file(self):
        node = self.cluster.node(1).start()
        packed = gzip.compress(b"madder\n")
        sink = self.spawn(node, "recv", "words")
        self.refused(node, "remove that data, or send it as a separate file", "send", "words",
                     self.path("both.gz", packed + b"indigo\n"))
        sink.wait(30)
        files = self.path("first.gz", packed), self.path("rest", "indigo\n")
        self.assertEqual(self.flows(node, "words", *files), b"madder\nindigo\n")

    def test_json_number_with_a_leading_zero(self):
        node = self.cluster.node(1).start()
        self.spawn(node, "recv", "refused", "--follow")
        self.refused(node, "remove it, or write a string", "send", "refused", "--json", "k",
                     input=b'{"k":007}\n')
        corrected = b'{"k":7}\n{"k":"007"}\n'
        self.assertEqual(self.flows(node, "words", "--json", "k", input=corrected), corrected)

    def test_name_is_forgotten_on_a_node_with_a_data_dir(self):
        with_disk = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()
        self.spawn(with_disk, "recv", "words", "--follow", "--commit-to", self.path("out"))
        self.works(with_disk, "send", "words", "--name", "import", input=b"loom\n")
        without = self.cluster.node(2).start()
        agree([with_disk, without], [1, 2])
        self.refused(without, "use a node that has one", "forget", "source", "words", "import")
        self.works(with_disk, "forget", "source", "words", "import")

    def test_spreadsheets(self):
        node, path = self.cluster.node(1).start(), self.path("sales.xlsx")
        with zipfile.ZipFile(path, "w") as f:
            f.writestr("[Content_Types].xml", "<Types/>")
        self.refused(node, "save it as CSV in UTF-8", "send", "words", path)
        table = self.path("sales.csv", "\ufeffid,city\r\n1,Ulm\r\n")
        self.assertEqual(self.flows(node, "words", table, "--csv", "--key-field", "city"),
                         b"\xef\xbb\xbfid,city\r\n1,Ulm\r\n")

    def test_records_for_another_kind_of_node(self):
        node = self.cluster.node(1).start()
        record = bytes(4) + (4).to_bytes(4, "little") + b"loom"
        self.refused(node, "LaminarDB servers; send to another stage", "send", "laminar", "--raw",
                     "--to", "1", input=record)
        self.assertEqual(self.flows(node, "words", input=b"loom\n"), b"loom\n")

    def test_lines_that_do_not_fit(self):
        node = self.cluster.node(1).start()
        long = b"a" * 17_000_000 + b"\nloom\n"
        sink = self.spawn(node, "recv", "words")
        self.refused(node, "use --skip-long to skip such lines", "send", "words", input=long)
        sink.wait(30)
        self.assertEqual(self.flows(node, "words", "--skip-long", input=long), b"loom\n")

    def test_rows_that_do_not_fit_the_header(self):
        node = self.cluster.node(1).start()
        key = ["--csv", "--key-field", "city"]
        for row, advice, flags, after in (
                ('10,5,Ulm', "put quotes around a field that contains "
                             "delimiters", [], '"10,5",Ulm'),
                ('"12 pipe,Ulm\n7" hose,Ulm', "and double any quote inside it", [],
                 '"""12 pipe",Ulm\n"7"" hose",Ulm'),
                (r'"12\" x, y",Ulm', "add --escape '\\'", ["--escape", "\\"], r'"12\" x, y",Ulm')):
            with self.subTest(row):
                table = self.path("t.csv", f"size,city\n{row}\n")
                self.refused(node, advice, "send", "words", table, *key)
                table = self.path("t.csv", f"size,city\n{after}\n")
                self.assertEqual(self.flows(node, "words", table, *key, *flags).decode(),
                                 f"size,city\n{after}\n")

    def test_headers_that_are_not_in_the_first_line(self):
        node = self.cluster.node(1).start()
        for text in ("Sales 2024\n\nid,city\n1,Ulm\n", "id;city\n1;Ulm\n",
                     "sep=;\nid;city\n1;Ulm\n", "# made by x\nid\tcity\n1\tUlm\n"):
            with self.subTest(text):
                table = self.path("t.csv", text)
                said = self.refused(node, "; to read this file, add", "send", "words", table,
                                    "--csv", "--key-field", "city")
                flags = said.split("; to read this file, add ")[1]
                sink = self.spawn(node, "recv", "words")
                shell(f"$weft send words {table} --csv --key-field city -S {node.socket} {flags}")
                self.assertEqual(sink.communicate(timeout=30)[0].decode(),
                                 "".join(text.splitlines(True)[-2:]))

    def test_files_with_other_columns(self):
        node = self.cluster.node(1).start()
        a, b = self.path("a.csv", "id,city\n1,Ulm\n"), self.path("b.csv", "city,id\nUlm,1\n")
        key = ["--csv", "--key-field", "city"]
        self.refused(node, "send it to another stage", "send", "words", a, b, *key)
        number = ["send", "words", a, b, "--csv", "--key-field", "2"]
        sink = self.spawn(node, "recv", "words")
        self.assertIn(b"b.csv begins with the same fields as the first file, in a different order",
                      node.run(*number).stderr)
        sink.wait(30)
        self.refused(node, "send it to another stage", *number, "--header")
        self.flows(node, "words", a, *key)
        self.flows(node, "others", b, *key)

    def test_committed_files(self):
        node, files = self.cluster.node(1).start(), self.path("files")
        self.refused(node, "set node.data_dir", "recv", "words", "--commit-to", files)
        node.stop()
        node.settings["node.data_dir"] = self.path("data")
        node.start()
        sink = self.spawn(node, "recv", "words", "--commit-to", files)
        wait_until("the sink is known", lambda: "words" in (node.get("weft:commits") or ""))
        for epoch in range(1, 20):  # as if another cluster had written here
            self.path(f"files/words-{epoch:012}-1", "madder\n")
        sent = self.spawn(node, "send", "words", self.path("lines", "loom\n"))
        self.assertIn(b"choose another directory", sink.communicate(timeout=60)[1])
        sink = self.spawn(node, "recv", "words", "--commit-to", self.path("others"))
        self.assertEqual((sink.wait(60), sent.wait(60)), (DONE, DONE))
        self.assertEqual([open(path, encoding="utf-8").read()
                          for path in glob.glob(self.path("others/words-*"))], ["loom\n"])

    def test_sinks_that_share_a_node(self):
        node = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()
        recv = ["recv", "words", "--commit-to", self.path("files"), "--sources"]
        first = self.spawn(node, *recv, "2")
        wait_until("it has a sink", lambda: node.info()["stages"])
        self.refused(node, "a different number of sources; use the same for all", *recv, "1")
        second = self.spawn(node, *recv, "2")
        for name in ("one", "two"):
            self.works(node, "send", "words", self.path(name, "loom\n"), "--name", name)
        self.assertEqual((first.wait(60), second.wait(60)), (DONE, DONE))


class Keys(Advice):
    def test_sinks_with_another_number_of_workers(self):
        node = self.cluster.start(1)[0]
        first = self.spawn(node, "recv", "words", "--workers", "2")
        wait_until("it has a sink", lambda: node.info()["stages"])
        self.refused(node, "a different number of workers; use the same for all", "recv", "words")
        second = self.spawn(node, "recv", "words", "--workers", "2")
        self.works(node, "send", "words", self.path("words", "loom\n"))
        self.assertEqual((first.wait(30), second.wait(30)), (0, 0))

    def test_a_node_that_missed_rotations(self):
        for missed in (1, 2):  # after the first, data_dir counts more than the key file
            with self.subTest(missed=missed):
                a, b = self.start_keyed(2, self.key_file())
                if missed == 2:
                    self.works(a, "keys", "rotate")
                b.stop()
                self.works(a, "keys", "rotate")
                os.unlink(b.log_path)
                b.start()
                wait_until("it is told", lambda n=b: "and run weft keys add FILE" in n.log())
                self.assertIn("run weft keys add FILE there", a.log())
                shutil.copy(self.path("data1/keys"), self.path("copied"))
                self.works(b, "keys", "add", self.path("copied"))
                agree([a, b], [1, 2])
                key = a.call("keys")[1][0]
                wait_until("it encrypts with it", lambda: a.call("keys")[1][0]["used_by"]
                           == ["1", "2"])
                b.stop()
                b.start()
                agree([a, b], [1, 2])
                self.assertEqual(b.call("keys")[1][0]["fingerprint"], key["fingerprint"])
                for node in (a, b):
                    node.end()
                for directory in glob.glob(self.path("data*")):
                    shutil.rmtree(directory)

    def test_a_node_without_a_directory_for_keys(self):
        file = self.key_file()
        (a,) = self.start_keyed(1, file)
        other = self.key_file("other.key")
        b = self.cluster.node(2, **{"security.key_file": other}).start()
        wait_until("it is told", lambda: "add it to security.key_file, and restart" in b.log())
        plain = self.cluster.node(3).start()
        wait_until("so is one without a key", lambda: "add it to security.key_file" in plain.log())
        self.assertEqual(plain.call("health")[0], NO)
        plain.stop()
        plain.settings["security.key_file"] = file
        plain.start()
        agree([a, plain], [1, 3])
        plain.stop()
        shell(f"cat {file} >> {other}")
        b.stop()
        b.start()
        agree([a, b], [1, 2])
        self.refused(a, "node 2 (n2) has no data directory to store cluster keys in; set "
                        "node.data_dir there",
                     "keys", "rotate")
        b.stop()
        b.settings["node.data_dir"] = self.path("data2")
        b.start()
        agree([a, b], [1, 2])
        self.works(a, "keys", "rotate")

    def test_a_disk_that_takes_no_keys(self):
        a, _ = self.start_keyed(2, self.key_file())
        os.mkdir(self.path("data2/keys.new"))  # where the next keys are written
        with_growing_timeout(lambda ms: self.refused(
            a, "; repeat the command when that is resolved", "keys", "rotate",
            "--timeout", f"{ms}ms"))
        os.rmdir(self.path("data2/keys.new"))
        self.works(a, "keys", "rotate")
        self.assertEqual(len(a.call("keys")[1]), 1)

    def test_steps_in_their_order(self):
        file, new = self.key_file(), self.key_file("new.key")
        plain = self.cluster.node(7, seeds=[]).start()
        self.refused(plain, "set security.key_file", "keys", "add", new)
        plain.stop()
        plain.settings["security.key_file"] = file
        plain.settings["node.data_dir"] = self.path("data7")
        plain.start()
        said = self.works(plain, "keys", "add", new)
        added = re.search("[0-9a-f]{16}", said).group()
        (old,) = [k["fingerprint"] for k in plain.call("keys")[1] if k["fingerprint"] != added]
        self.refused(plain, "see weft keys list", "keys", "use", "madder")
        self.assertIn(added, self.works(plain, "keys", "list"))
        self.refused(plain, "use another key first", "keys", "remove", old)
        self.works(plain, "keys", "use", added)
        self.works(plain, "keys", "remove", old)
        self.refused(plain, "add it first", "keys", "use", old)
        self.works(plain, "keys", "add", file)
        self.works(plain, "keys", "use", old)
        for i in range(6):
            self.works(plain, "keys", "add", self.key_file(f"{i}.key"))
        self.refused(plain, "remove one", "keys", "rotate")
        self.works(plain, "keys", "remove", added)
        self.works(plain, "keys", "rotate")
        self.assertEqual(len(plain.call("keys")[1]), 1)


class Directories(Advice):
    def test_files_of_another_cluster(self):
        node = self.cluster.node(1, **{"node.data_dir": self.path("data")}).start()
        os.mkdir(self.path("old"))
        for epoch in range(1, 200):
            self.path(f"old/words-{epoch:012}-1", "earlier\n")
        sink = self.spawn(node, "recv", "words", "--commit-to", self.path("old"))
        self.assertEqual(sink.wait(30), NO)
        self.assertIn("start again with a new directory", sink.stderr.read().decode())
        self.spawn(node, "recv", "words", "--commit-to", self.path("new"), "--follow")
        self.works(node, "send", "words", self.path("input", "loom\n"))


@needs("users")
class OtherUsers(Advice):
    """Files of root, and a node with a user of its own."""

    def setUp(self):
        super().setUp()
        self.weft = public_weft(self.cluster)

    def service(self, **settings):
        node = self.cluster.node(1, weft=self.weft, launcher=as_user(OWNER), **settings)
        os.chown(node.dir, OWNER, OWNER)
        return node

    def test_secrets_of_root(self):
        key, token = self.key_file(), self.path("admin.token", "0123456789abcdef\n")
        node = self.service(**{"security.key_file": key, "admin.token_file": token})
        for file in (key, token):
            said = self.fails_to_start(node, "as root, run chgrp")
            os.unlink(node.log_path)
            for command in re.search("run (chgrp .*) and (chmod .*) on it", said).groups():
                shell(f"{command} {file}")
        node.start().stop()
        closed = self.path("closed")
        os.mkdir(closed, 0o700)
        node.settings["security.key_file"] = shutil.copy(key, closed)
        self.fails_to_start(node, "move it to another directory")
        node.settings["security.key_file"] = key
        node.start()

    @needs("mounts")
    def test_the_token_of_the_manual(self):
        """On a machine with the package's user."""
        with open(os.path.join(ROOT, "docs/reference/http.md"), encoding="utf-8") as f:
            command = re.search(r"^    (openssl .*) /etc/weft/admin.token$", f.read(), re.M)[1]
        token = self.path("admin.token")
        weft_group = f"mount -t tmpfs etc /etc && echo weft:x:{OWNER}: > /etc/group && "
        subprocess.run(["unshare", "--mount", "sh", "-ec", f"{weft_group}{command} {token}"],
                       check=True)
        node = self.service(**{"admin.bind": "127.0.0.1:0", "admin.token_file": token}).start()
        with open(token, encoding="ascii") as f:
            self.assertEqual(ask(node, "PUT", "/v1/kv/x", b"y", f.read().strip()).status, 200)

    def test_secrets_of_a_service_without_a_fixed_user(self):
        key, credentials = self.key_file(), self.path("credentials")
        node = self.service(**{"security.key_file": key})
        node.launcher = [w.replace(str(OWNER), str(DYNAMIC)) for w in node.launcher]
        os.chown(node.dir, DYNAMIC, DYNAMIC)
        self.fails_to_start(node, "move the file to /etc/credstore/weft.key (for a cluster key) or "
                                  "/etc/credstore/weft.token (for a token), and remove this "
                                  "setting")
        os.mkdir(credentials)  # where systemd puts what is in /etc/credstore
        shutil.move(key, f"{credentials}/weft.key")
        self.path("credentials/weft.token", "0123456789abcdef\n")
        shell(f"chown -R {DYNAMIC} {credentials}")
        del node.settings["security.key_file"]
        node.settings["admin.bind"] = "127.0.0.1:0"
        node.launcher = ["env", f"CREDENTIALS_DIRECTORY={credentials}", *node.launcher]
        node.start()
        self.assertIn("encrypted with key", node.log())
        self.assertEqual(ask(node, "PUT", "/v1/kv/x", b"y", "0123456789abcdef").status, 200)

    @needs("mounts")
    def test_commands_beside_a_service_with_credentials(self):
        """Only the service sees the key that its open ports need."""
        machine = ("mount -t tmpfs run /run && mkdir -p /run/systemd/system && "
                   "mount -t tmpfs etc /etc && mkdir -p /etc/systemd/system /etc/weft && "
                   "touch /etc/systemd/system/weft.service && "
                   "printf '[gossip]\nbind = 0.0.0.0:7741\n[shuffle]\nbind = 0.0.0.0:7742\n' "
                   "> /etc/weft/weft.ini && ")
        credential = (f"mkdir -m 700 /etc/credstore && cp {self.key_file()} /etc/credstore/weft.key"
                      " && chmod 600 /etc/credstore/weft.key && ")
        alice = " ".join(as_user(OWNER))
        for command, code in ((f"{self.weft} check-config", CONFIG),
                              (f"{credential}{self.weft} check-config", DONE),
                              (f"{credential}{self.weft} health", NO_NODE),
                              (f"{credential}{alice} {self.weft} health", NO_NODE)):
            result = subprocess.run(["unshare", "--mount", "sh", "-c", machine + command],
                                    capture_output=True, timeout=60, check=False)
            self.assertEqual(result.returncode, code, result)

    @needs("mounts")
    def test_a_limit_on_memory(self):
        """The files of both versions of control groups say 100 MiB."""
        with open("/proc/self/cgroup", encoding="ascii") as f:
            group = f.read().splitlines()[-1].split(":")[2]
        folder = f"/sys/fs/cgroup/{group}"
        limit = ("mount -t tmpfs groups /sys/fs/cgroup && "
                 f"mkdir -p /sys/fs/cgroup/memory {folder} && "
                 "echo 104857600 | tee /sys/fs/cgroup/memory/memory.limit_in_bytes "
                 f"{folder}/memory.max > {folder}/memory.high && exec \"$@\"")
        node = self.cluster.node(1, launcher=["unshare", "--mount", "sh", "-c", limit, "sh"])
        node.start()
        self.assertIn("limits this node to 100 MiB", node.log())
        node.stop()
        check = subprocess.run([*node.launcher, WEFT, "check-config"], capture_output=True,
                               text=True, timeout=60, check=True)
        self.assertIn("warning: the system limits this node to 100 MiB", check.stderr)
        node.settings.update(re.findall(r"(\S+)=(\d+MiB)", check.stderr))
        node.start()
        self.assertEqual(node.log().count("limits this node"), 1)

    def test_sockets_that_others_cannot_use(self):
        usual = f"/tmp/weft-{OWNER}"
        self.addCleanup(shutil.rmtree, usual, True)
        os.mkdir(usual, 0o755)
        node = self.service(**{"node.socket": ""})
        node.launcher = ["env", "-u", "XDG_RUNTIME_DIR", *node.launcher]
        self.fails_to_start(node, "remove the directory, or set node.socket")
        os.rmdir(usual)
        socket_path, node.socket = node.socket, f"{usual}/weft.sock"
        node.start().stop()
        node.launcher = ["env", "XDG_RUNTIME_DIR=/tmp/" + "a" * 100, *node.launcher[3:]]
        self.fails_to_start(node, "set node.socket to a shorter path")
        node.settings["node.socket"] = node.socket = socket_path
        node.start().stop()

        os.chmod(node.dir, 0o700)
        node.settings["node.socket_group"] = OWNER
        node.start()
        friend = as_user(45672, primary_group=OWNER)
        self.assertIn("give them access, or set node.socket", node.log())
        os.chmod(node.dir, 0o711)
        stranger = as_user(45672)
        said = subprocess.run([*stranger, *node.command("health")], check=False, timeout=30,
                              capture_output=True).stderr.decode()
        self.assertIn("run this as the node's user, as a member of its node.socket_group", said)
        health = subprocess.run([*friend, *node.command("health")], check=False, timeout=30)
        self.assertEqual(health.returncode, DONE)

    def test_a_directory_of_root(self):
        data = self.path("data")
        node = self.service(**{"node.data_dir": data})
        said = self.fails_to_start(node, "as root, run install -d")
        shell(re.search("as root, run (.*)", said).group(1))
        node.start().stop()
        os.unlink(node.log_path)
        shell(f"chown -R root {data}")
        said = self.fails_to_start(node, "as root, run chown -R")
        shell(re.search("as root, run (.*)", said).group(1))
        node.start()

    def test_a_node_that_root_runs_once(self):
        data, files = self.path("data"), self.path("files")
        for directory in (data, files):
            os.mkdir(directory, 0o700)
            os.chown(directory, OWNER, OWNER)
        settings = {"node.data_dir": data, "security.key_file": self.key_file()}
        os.chown(settings["security.key_file"], OWNER, OWNER)
        root = self.cluster.node(1, **settings).start()
        self.works(root, "keys", "rotate")
        self.works(root, "barrier")
        sink = self.spawn(root, "recv", "words", "--commit-to", files, "--follow")
        wait_until("the sink is known", lambda: "words" in (root.get("weft:commits") or ""))
        self.works(root, "send", "words", input=b"loom\n")
        sink.kill()
        root.kill()
        owners = {os.stat(f).st_uid for f in glob.glob(f"{self.cluster.dir}/[df]*/*")}
        self.assertEqual(owners, {OWNER})
        node = self.service(**settings).start()
        self.works(node, "health")

    @needs("mounts")
    def test_a_machine_with_the_service(self):
        """Its files in a mount namespace, where nothing runs it."""
        data, token = self.path("data"), self.path("admin.token", "0123456789abcdef\n")
        os.mkdir(data)
        os.chown(data, OWNER, OWNER)
        machine = ("mount -t tmpfs run /run && mkdir -p /run/systemd/system /run/weft && "
                   "mount -t tmpfs etc /etc && mkdir -p /etc/systemd/system && "
                   "touch /etc/systemd/system/weft.service && ")
        settings = f"-s node.data_dir={data} -s admin.token_file={token}"

        def on_machine(command):
            result = subprocess.run(
                ["unshare", "--mount", "sh", "-c", f"{machine}{command}"], capture_output=True,
                timeout=60, check=False, stdin=subprocess.DEVNULL)
            return result.returncode, (result.stdout + result.stderr).decode()

        code, said = on_machine(f"{self.weft} health")
        self.assertEqual(code, NO_NODE, said)
        self.assertIn("start it with `systemctl start weft`", said)
        code, said = on_machine(f"{self.weft} check-config {settings}")
        self.assertEqual(code, CONFIG, said)
        for command in re.search("run (chgrp .*) and (chmod .*) on it", said).groups():
            shell(f"{command} {token}")
        self.assertEqual(on_machine(f"{self.weft} check-config {settings}")[0], DONE)
        alice = " ".join([*as_user(OWNER), "env", "-u", "XDG_RUNTIME_DIR"])
        start = (f"{self.weft} run -s gossip.bind=127.0.0.1:0 -s shuffle.bind=127.0.0.1:0 "
                 f"-s admin.bind= -s node.socket_group={OWNER} 2>/dev/null & node=$!; "
                 f"{self.weft} health --timeout 20s >/dev/null; ")
        code, said = on_machine(f"{start} {alice} {self.weft} health; kill $node; wait")
        flag = re.search(r"add (-S \S+)", said).group(1)
        code, said = on_machine(
            f"{start} {alice} {self.weft} health {flag}; code=$?; kill $node; wait; exit $code")
        self.assertEqual(code, DONE, said)
