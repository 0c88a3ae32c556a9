"""The processes of a story: Weft nodes and the foreign programs beside them.

Everything listens on loopback at ports the system chose, which are read back;
nothing sleeps for a fixed time, `eventually` waits for a state."""

import contextlib
import json
import os
import pathlib
import select
import shutil
import signal
import struct
import subprocess
import tempfile
import time

PATIENCE = 20.0  # seconds: about ten times what the slowest wait should take
INTERVAL_MS = 100  # of every node's gossip, ours and theirs


class Failure(Exception):
    """An expectation of the story does not hold."""


def eventually(claim, probe, patience=PATIENCE):
    """Asks `probe` until it answers something true, and returns that."""
    deadline = time.monotonic() + patience
    while True:
        seen = probe()
        if seen:
            return seen
        if time.monotonic() > deadline:
            raise Failure(f"not within {patience:.0f} s: {claim}")
        time.sleep(0.05)


def reads(reader, node_id, key, value):
    """Waits until a node sees that value of a key; None means no such key."""
    claim = f"{reader} reads {key} of node {node_id} as {str(value)[:30]}"
    eventually(claim, lambda: reader.get(node_id, key) == value)


def expect(claim, found, wanted):
    if found != wanted:
        raise Failure(f"{claim}: found {found!r}, wanted {wanted!r}")


def check(claim, holds):
    if not holds:
        raise Failure(f"not so: {claim}")


def read_some(stream, deadline, reader):
    """What the pipe holds, at least a byte; an end or a silence is a failure."""
    wait = max(0.0, deadline - time.monotonic())
    if not select.select([stream], [], [], wait)[0]:
        raise Failure(f"{reader} is silent")
    chunk = os.read(stream.fileno(), 1 << 16)
    if not chunk:
        raise Failure(f"{reader} has ended")
    return chunk


def write_all(pipe, data):
    """All of it, also when the process is suspended meanwhile, which cuts a write short."""
    unwritten = memoryview(data)
    while unwritten:
        unwritten = unwritten[pipe.write(unwritten):]


class Process:
    """A child process, which the subclass starts and stores in `process`."""

    def pause(self):
        self.process.send_signal(signal.SIGSTOP)
        if self.process.poll() is not None:
            raise Failure(f"{self} exited with {self.process.returncode} before it was paused")

    def resume(self):
        self.process.send_signal(signal.SIGCONT)

    def kill(self):
        self.process.kill()
        if self.process.wait() != -signal.SIGKILL:
            raise Failure(f"{self} exited with {self.process.returncode} before it was killed")

    def close(self):
        self.process.kill()
        self.process.wait()
        for pipe in (self.process.stdin, self.process.stdout, self.process.stderr):
            if pipe is not None:
                pipe.close()


class Peer(Process):
    """A foreign program: reads a command per line, answers a JSON object per line."""

    def __init__(self, program, identity, *flags):
        self.name = f"{program.name} {identity}"
        self.id = str(identity).removeprefix("node-")
        self.process = subprocess.Popen(
            [program, "--id", str(identity), *map(str, flags)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            bufsize=0,
        )
        self.unread = b""
        ready = self._answer()
        self.gossip_addr = ready["ready"]
        self.shuffle_addr = ready.get("shuffle")

    def __str__(self):
        return self.name

    def ask(self, command):
        """The answer to `command`; an error answered is a failure."""
        answer = self.try_asking(command)
        if "error" in answer:
            raise Failure(f"{command[:60]}: {answer['error']}")
        return answer

    def try_asking(self, command):
        self.tell(command)
        return self._answer()

    def tell(self, command):
        """Says it, and leaves the answer unread."""
        write_all(self.process.stdin, command.encode() + b"\n")

    def _answer(self):
        deadline = time.monotonic() + PATIENCE
        while b"\n" not in self.unread:
            self.unread += read_some(self.process.stdout, deadline, self.name)
        line, self.unread = self.unread.split(b"\n", 1)
        return json.loads(line)

    def get(self, node_id, key):
        """A key of any node, as this peer knows it; None if it is not there."""
        return self.try_asking(f"get node-{node_id} {key}")["value"]

    def set(self, key, value):
        self.ask(f"set {key} {value}")

    def set_ttl(self, key, value):
        self.ask(f"ttl {key} {value}")

    def delete(self, key):
        self.ask(f"del {key}")

    def copies(self, prefix=""):
        """What it holds of every node, by id, tombstones included."""
        copies = self.ask(f"view {prefix}".strip())["view"]
        return {name.removeprefix("node-"): copy for name, copy in copies.items()}

    def view(self, prefix=""):
        """The keys that a reader sees: {id: {key: (value, version)}}."""
        return {
            node_id: {
                key: (value, version)
                for key, (value, version, status) in copy["keys"].items()
                if status != "deleted"
            }
            for node_id, copy in self.copies(prefix).items()
        }

    def counters(self):
        return self.ask("counters")

    def addresses(self):
        """Of each known node, the newest generation's: {gossip id: address}."""
        return {row["id"]: row["addr"] for row in self.ask("members")["members"]}

    def versions(self):
        """How far it has come with each: {gossip id: max_version}."""
        rows = self.ask("members")["members"]
        return {row["id"]: row["max_version"] for row in rows}

    def live(self):
        """The live nodes, itself included: {gossip id: newest live generation}."""
        rows = self.ask("live")["live"]
        pairs = sorted((row["id"], int(row["generation"])) for row in rows)
        return dict(pairs)

    def live_ids(self):
        return sorted(self.live())

    def live_count(self):
        """Live generations, its own included: one may outlive its node a while."""
        return len(self.ask("live")["live"])

    def describe(self):
        """Its view of the cluster, for the report of a failure."""
        yield f"{self}: {json.dumps(self.counters())}"
        yield from (f"{self}: {row}" for row in self.ask("members")["members"])

    def close(self):
        with contextlib.suppress(OSError):
            self.process.stdin.close()  # the end of the input is a quit
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(timeout=2)
        super().close()


class Weft(Process):
    """A `weft run`, and the commands that speak to it."""

    def __init__(self, program, directory, node_id, cluster, seeds=(), settings=None):
        self.program = program
        self.id = str(node_id)
        self.socket = directory / f"weft-{node_id}.sock"
        self.log = directory / f"weft-{node_id}.log"
        every_setting = {
            "node.id": node_id,
            "node.name": f"weft-{node_id}",
            "node.socket": self.socket,
            "cluster.name": cluster,
            "gossip.bind": "127.0.0.1:0",
            "gossip.interval": f"{INTERVAL_MS}ms",
            "shuffle.bind": "127.0.0.1:0",
            **(settings or {}),
        }
        pairs = [*every_setting.items(), *(("cluster.seed", seed) for seed in seeds)]
        flags = [flag for key, value in pairs for flag in ("-s", f"{key}={value}")]
        environment = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith("WEFT_")
        }
        with open(self.log, "ab") as log:
            self.process = subprocess.Popen(
                [program, "run", *flags], stderr=log, env=environment
            )
        eventually(f"weft {node_id} answers", self._answers)
        info = self.info()
        self.gossip_addr = info["gossip"]["addr"]
        self.shuffle_addr = info["shuffle"]["addr"]

    def __str__(self):
        return f"weft {self.id}"

    def _answers(self):
        if self.process.poll() is not None:
            raise Failure(f"weft {self.id} ended with {self.process.returncode}")
        return self.run("health").returncode in (0, 1)

    def run(self, *arguments, data=b""):
        """A command of ours, to its end."""
        return subprocess.run(
            [self.program, *arguments, "-S", str(self.socket)],
            input=data,
            capture_output=True,
            timeout=PATIENCE,
        )

    def json(self, *arguments):
        done = self.run(*arguments, "-o", "json")
        said = f"exit code of {' '.join(arguments)} at {self} ({done.stderr.decode()})"
        expect(said, done.returncode, 0)
        return json.loads(done.stdout)

    def info(self):
        return self.json("info")

    def members(self):
        return self.json("members")

    def addresses(self):
        """Of each known node: {gossip id: address}."""
        return {row["gossip_id"]: row["gossip_addr"] for row in self.members()}

    def versions(self):
        """How far it has come with each: {gossip id: max_version}."""
        return {row["gossip_id"]: int(row["max_version"]) for row in self.members()}

    def live(self):
        """The live nodes, itself included: {gossip id: newest live generation}."""
        rows = [row for row in self.members() if row["live"]]
        return {row["gossip_id"]: int(row["generation"]) for row in rows}

    def live_ids(self):
        return sorted(self.live())

    def generation(self):
        return int(self.info()["generation"])

    def live_count(self):
        """Live generations, its own included: one may outlive its node a while."""
        return self.info()["gossip"]["live"] + 1

    def is_ready(self):
        return self.run("health").returncode == 0

    def set(self, key, value):
        done = self.run("kv", "set", key, value)
        expect(f"exit code of kv set {key}", done.returncode, 0)

    def set_ttl(self, key, value):
        done = self.run("kv", "set", "--ttl", key, value)
        expect(f"exit code of kv set --ttl {key}", done.returncode, 0)

    def delete(self, key):
        expect(f"exit code of kv del {key}", self.run("kv", "del", key).returncode, 0)

    def view(self, prefix=""):
        """The keys that a reader sees: {id: {key: (value, version)}}."""
        view = {}
        for row in self.json("kv", "ls", prefix, "--all", "--dead"):
            keys = view.setdefault(row["node"], {})
            keys[row["key"]] = row["value"], int(row["version"])
        return view

    def counters(self):
        gossip = self.info()["gossip"]
        return {name: gossip[name] for name in ("resets", "deaths")}

    def get(self, node_id, key):
        """A key of any node, as this node knows it; None if it is not there."""
        done = self.run("kv", "get", key, "--node", str(node_id))
        return done.stdout.decode()[:-1] if done.returncode == 0 else None

    def describe(self):
        """Its view of the cluster, for the report of a failure."""
        if self.process.poll() is not None:
            yield f"{self} has ended with {self.process.returncode}"
            return
        gossip = self.info()["gossip"]
        dropped = {why: count for why, count in gossip["dropped"].items() if count}
        yield f"{self}: {json.dumps({**gossip, 'dropped': dropped})}"
        yield from (f"{self}: {row}" for row in self.members())


class Barrier(Process):
    """A running `weft barrier`."""

    def __init__(self, weft):
        with open(weft.socket.parent / f"barrier-at-{weft.id}.log", "ab") as log:
            self.process = subprocess.Popen(
                [weft.program, "barrier", "-o", "json", "-S", str(weft.socket)],
                stdout=subprocess.PIPE,
                stderr=log,
            )

    def has_ended(self):
        return self.process.poll() is not None

    def result(self):
        """Waits for the end; what was printed, with the exit code."""
        printed, _ = self.process.communicate(timeout=PATIENCE)
        code = self.process.returncode
        check(f"weft barrier answers; it ends with {code}", printed)
        return {"exit": code, **json.loads(printed)}


class RawRecv(Process):
    """A running `weft recv laminar --raw --marks`."""

    def __init__(self, weft):
        self.unread = bytearray()
        self.log = weft.socket.parent / f"recv-at-{weft.id}.log"
        words = ["recv", "laminar", "--raw", "--marks"]
        with open(self.log, "wb") as log:
            self.process = subprocess.Popen(
                [weft.program, *words, "-S", str(weft.socket)],
                stdout=subprocess.PIPE,
                stderr=log,
                bufsize=0,
            )

    def has_said(self, sentence):
        """On standard error, as a line of its own."""
        return f"weft: {sentence}" in self.log.read_text().splitlines()

    def record(self):
        """The next record: peer, vnode and the bytes."""
        peer, vnode, length = struct.unpack("<QII", self._take(16))
        return peer, vnode, self._take(length)

    def _take(self, size):
        deadline = time.monotonic() + PATIENCE
        while len(self.unread) < size:
            self.unread += read_some(self.process.stdout, deadline, "weft recv")
        taken = bytes(self.unread[:size])
        del self.unread[:size]
        return taken


class RawSend(Process):
    """A running `weft send laminar --raw` to one node."""

    def __init__(self, weft, node_id):
        to = ["--raw", "--to", str(node_id)]
        self.process = subprocess.Popen(
            [weft.program, "send", "laminar", *to, "-S", str(weft.socket)],
            stdin=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
        )

    def record(self, vnode, data):
        write_all(self.process.stdin, struct.pack("<II", vnode, len(data)) + data)

    def end(self, code=0):
        """Ends its input, and expects that exit code of it."""
        self.process.stdin.close()
        found = self.process.wait(timeout=PATIENCE)
        if found != code:
            raise Failure(f"weft send exited with {found}, not {code}: {self.said()}")

    def said(self):
        """On standard error, to its end."""
        return self.process.stderr.read().decode()


class World:
    """Starts the processes of one story, and ends them when the story ends.

    Each World has its own cluster name. Nodes keep gossiping to the address of a dead
    member, and the system may give that port to a node of another story. With one name,
    the two clusters would merge, and nodes would exit because their ids are in use."""

    def __init__(self, programs, weft):
        self.programs = programs
        self.weft_program = weft
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="weft-interop-"))
        self.cluster = self.directory.name
        self.cleanup = contextlib.ExitStack()
        self.cleanup.callback(shutil.rmtree, self.directory)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.cleanup.close()

    def weft(self, node_id, **options):
        options.setdefault("cluster", self.cluster)
        return self.keep(Weft(self.weft_program, self.directory, node_id, **options))

    def chitchat_0_10(self, node_id, seed=None, **flags):
        return self._peer("interop-chitchat-0-10", f"node-{node_id}", seed, flags)

    def chitchat_0_13(self, node_id, seed=None, **flags):
        return self._peer("interop-chitchat-0-13", f"node-{node_id}", seed, flags)

    def laminar(self, node_id, seed=None, **flags):
        return self._peer("interop-laminar", node_id, seed, flags)

    def barrier(self, weft):
        return self.keep(Barrier(weft))

    def raw_send(self, weft, node_id):
        return self.keep(RawSend(weft, node_id))

    def raw_recv(self, weft):
        return self.keep(RawRecv(weft))

    def _peer(self, program, identity, seed, flags):
        words = ["--interval-ms", INTERVAL_MS]
        if seed is not None:
            words += ["--seed", seed]
        for name, value in {"cluster": self.cluster, **flags}.items():
            words += [f"--{name}", value]
        return self.keep(Peer(self.programs / program, identity, *words))

    def keep(self, process):
        self.cleanup.callback(process.close)
        return process

    def last_words(self, lines=12):
        """The ends of the logs of our nodes, for the report of a failure."""
        for log in sorted(self.directory.glob("*.log")):
            text = log.read_text(errors="replace").splitlines()[-lines:]
            yield from (f"{log.stem}: {line}" for line in text)
