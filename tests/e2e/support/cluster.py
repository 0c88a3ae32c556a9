"""Real nodes for end-to-end tests: started, asked, hurt, and ended.

Every node runs on loopback with new ports at each start, in a directory of
its own. Tests wait for a state, with a generous limit, and
print how long it took; only the simulator asserts durations. A wait that times out
prints the state of each node and the signals that it has received.
Whatever a test starts, `Cluster` ends, also when the test fails.
"""

import collections
import contextlib
import json
import os
import pathlib
import random
import resource
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
import unittest

from support import BUILD, PYTHON_LIBRARY
from support.messages import check_no_error
from support.ports import free_port
from support.process import AlreadyExited, Process, freeze

WEFT = os.environ.get("WEFT", f"{BUILD}/weft")
LIMIT_S = 60  # How long a test waits for something that should happen within seconds.
INTERVAL_MS = 100
# A node is declared dead after this many intervals of silence. A busy machine can pause a process
# for longer than Weft's default allows, so only tests of silent nodes use that default.
DEFAULT_PHI, TOLERANT_PHI = 8, 60
CALL = 0x40  # the tag of its frame: docs/internals/local.md
# These are for the tests: a node warns about unknown WEFT_ variables, or refuses to start.
SEED = os.environ.pop("WEFT_SEED", None)
REPEAT = int(os.environ.pop("WEFT_REPEAT", "1"))  # as in tests/repeat.h
VERBOSE = True  # say how long each wait took


class Node:
    """One `weft run`, and the commands that a person would give it."""

    def __init__(self, cluster, number, **settings):
        self.cluster = cluster
        self.number = number
        self.dir = os.path.join(cluster.dir, f"n{number}-{len(cluster.nodes)}")
        os.mkdir(self.dir)
        self.socket = os.path.join(self.dir, "s")
        self.log_path = os.path.join(self.dir, "log")
        self.settings = {
            "node.id": number,
            "node.name": f"n{number}",
            "node.socket": self.socket,
            "gossip.bind": "127.0.0.1:0",
            "gossip.interval": f"{INTERVAL_MS}ms",
            "gossip.phi": cluster.phi,
            "shuffle.bind": "127.0.0.1:0",
            "log.format": "text",
        }
        seeds = settings.pop("seeds") if "seeds" in settings else cluster.seeds()
        self.launcher = settings.pop("launcher", [])  # what starts it elsewhere
        self.program = settings.pop("program", [])  # The command after `weft run --`.
        self.weft = settings.pop("weft", WEFT)  # the program
        if self.weft == WEFT:  # The recorders in tests/stored run releases without this setting.
            self.settings["admin.bind"] = ""
        self.settings.update(settings)
        self.seeds = seeds
        self.process = None

    def start(self, wait=True):
        args = [*self.launcher, self.weft, "run"]
        # Most tests need no wait before the first commit. Earlier releases lack the setting.
        defaults = {"cluster.new": "yes"} if self.weft == WEFT else {}
        for key, value in {**defaults, **self.settings}.items():
            if key in ("gossip.bind", "shuffle.bind") and value == "127.0.0.1:0":
                value = f"127.0.0.1:{free_port()}"
            args += ["-s", f"{key}={value}"]
        for seed in self.seeds:
            args += ["-s", f"cluster.seed={seed}"]
        if self.program:
            args += ["--", *self.program]
        with open(self.log_path, "ab") as log:
            self.process = Process(args, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        if wait:
            wait_until(f"node {self.number} answers", self.answers)
        return self

    def answers(self):
        if self.process.poll() is not None:
            raise AssertionError(
                f"node {self.number} ended with {self.process.returncode}:\n{self.log()}"
            )
        try:
            return bool(self.info())
        except (FileNotFoundError, ConnectionRefusedError):
            return False

    def log(self):
        with open(self.log_path, encoding="utf-8", errors="replace") as f:
            return f.read()

    def command(self, *args):
        return [self.weft, "-S", self.socket, *args]

    def run(self, *args, timeout=30, **kwargs):
        """A command at this node; never raises for its exit code, but fails if the command exits
        with 0 and prints an error."""
        result = subprocess.run(
            self.command(*args), capture_output=True, timeout=timeout, check=False, **kwargs
        )
        if result.returncode == 0 and self.weft == WEFT:
            check_no_error(args, result.stderr)
        return result

    def json(self, *args):
        result = self.run(*args, "-o", "json")
        if result.returncode not in (0, 1):
            raise AssertionError(f"{args}: {result.returncode} {result.stderr.decode()}")
        return json.loads(result.stdout)

    def spawn(self, *args, **kwargs):
        """A command that goes on; the caller ends it."""
        kwargs.setdefault("stdin", subprocess.DEVNULL)
        kwargs.setdefault("stdout", subprocess.PIPE)
        kwargs.setdefault("stderr", subprocess.PIPE)
        return Process(self.command(*args), **kwargs)

    def call(self, cmd, timeout=30, **fields):
        """(exit code, answer) of a call at the local socket: what the command prints
        with `-o json`, without a process for it."""
        return self.begin_call(cmd, timeout, **fields)()

    def begin_call(self, cmd, timeout=30, **fields):
        """Sends a call; what is returned waits for its (exit code, answer)."""
        text = json.dumps({"cmd": cmd, **fields}).encode()
        s = socket.socket(socket.AF_UNIX)
        try:
            s.settimeout(timeout)
            s.connect(self.socket)
            s.sendall(struct.pack(">IB", 5 + len(text), CALL) + struct.pack("<I", 1) + text)
        except OSError:
            s.close()
            raise

        def end():
            answer, is_last = b"", False
            with s, s.makefile("rb") as frames:
                while not is_last:
                    head = frames.read(11)
                    if len(head) < 11:
                        raise ConnectionResetError(f"node {self.number} ends during {cmd}")
                    length, _, _, code, is_last = struct.unpack(">IBIBB", head)
                    answer += frames.read(length - 7)
            return code, json.loads(answer)
        return end

    def info(self):
        return self.call("info")[1]

    def checkpoints(self, **kwargs):
        return self.call("checkpoints", **kwargs)[1]

    def members(self):
        return {m["id"]: m for m in self.call("members")[1]}

    def live(self):
        """Ids that are live and active, own one included."""
        return live(self.members())

    def gossip_addr(self):
        return self.info()["gossip"]["addr"]

    def set(self, key, value):
        code, answer = self.call("kv_set", key=key, value=value)
        if code != 0:
            raise AssertionError(f"node {self.number} does not set {key}: {answer}")

    def get(self, key, node=None):
        code, answer = self.call("kv_get", key=key, node=str(node) if node else None)
        return answer["value"] if code == 0 else None

    def state(self):
        """As the kernel has it: R, S, T …; Z when it has ended."""
        with open(f"/proc/{self.process.pid}/stat", encoding="ascii") as f:
            return f.read().rsplit(")", 1)[1].split()[0]

    def memory_kib(self):
        return memory_kib(self.process)

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.process.pid}/fd"))

    def signal(self, number):
        self.process.send_signal(number)

    def kill(self):
        try:
            self.process.kill()
        except AlreadyExited as error:
            raise AlreadyExited(f"{error}:\n{self.log()}") from None
        self.cluster.delivered["killed"] += 1

    def restart(self):
        """Kills the node and starts it again, with the other nodes as its seeds."""
        self.kill()
        self.seeds = self.cluster.seeds()
        self.start()

    def freeze(self):
        freeze(self.process)
        self.cluster.delivered["frozen"] += 1

    def thaw(self):
        self.signal(signal.SIGCONT)
        wait_until(f"node {self.number} goes on", lambda: self.state() != "T", quiet=True)

    def stop(self, timeout=LIMIT_S):
        """SIGTERM, and the exit code."""
        self.signal(signal.SIGTERM)
        code = self.process.wait(timeout)
        self.cluster.delivered["told to leave"] += 1
        return code

    def end(self):
        if self.process is not None:
            self.process.end()

    def account(self):
        """What it says of itself and of checkpoints, and the end of its log."""
        if self.process is None or self.process.poll() is not None:
            code = "has not run" if self.process is None else self.process.returncode
            return f"--- node {self.number}, {self.dir}: does not run ({code})"
        account = [f"--- node {self.number}, {self.dir}, state {self.state()}:"]
        asked = [] if self.state() == "T" else [["info"], ["info", "--checkpoints"], ["members"]]
        for args in asked:
            with contextlib.suppress(subprocess.TimeoutExpired):
                account.append(self.run(*args, timeout=5).stdout.decode())
        return "\n".join([*account, *self.log().splitlines()[-15:]])

    def sanitizer_report(self):
        """What a sanitizer said in the log, or None."""
        text = self.log() if os.path.exists(self.log_path) else ""
        for word in ("AddressSanitizer", "runtime error", "LeakSanitizer", "Assertion"):
            if word in text:
                return text
        return None


class Cluster:
    here = []  # all that are not closed, for the report of a wait that times out

    def __init__(self, phi=TOLERANT_PHI):
        self.phi = phi
        self.dir = tempfile.mkdtemp(prefix="weft-")
        self.nodes = []
        self.delivered = collections.Counter()  # signals that have done their work
        self.here.append(self)

    def seeds(self):
        return [n.gossip_addr() for n in self.nodes if n.process and n.process.poll() is None][:3]

    def node(self, number, **settings):
        node = Node(self, number, **settings)
        self.nodes.append(node)
        return node

    def start(self, count, **settings):
        """Nodes 1 to `count`, all live and active on each other."""
        nodes = [self.node(i, **settings).start() for i in range(1, count + 1)]
        agree(nodes, range(1, count + 1))
        return nodes

    def account(self):
        return "\n".join([f"delivered: {dict(self.delivered)}",
                          *(node.account() for node in self.nodes)])

    def close(self):
        self.here.remove(self)
        for node in self.nodes:
            node.end()
        reports = [r for r in (n.sanitizer_report() for n in self.nodes) if r]
        shutil.rmtree(self.dir)
        if reports:
            raise AssertionError("\n".join(reports))


def live(members):
    return sorted(int(i) for i, m in members.items() if m["live"] and m["state"] == "active")


def is_sanitized(program=WEFT):
    with open(program, "rb") as f:
        return b"__asan_init" in f.read()


def memory_kib(process):
    """What the process has in memory."""
    with open(f"/proc/{process.pid}/status", encoding="ascii") as f:
        return next(int(line.split()[1]) for line in f if line.startswith("VmRSS:"))


def check_growth(grown_kib, bound_kib, what="the process"):
    """Bounds the growth of a process's memory. A sanitizer keeps freed memory for a while, so the
    bound applies only to other builds; do not list such a test in basic.txt."""
    if grown_kib >= bound_kib and not is_sanitized():
        raise AssertionError(f"{what} has grown by {grown_kib} KiB, and {bound_kib} are too many")


def everything():
    """What all nodes of all clusters say."""
    return "\n".join(cluster.account() for cluster in Cluster.here)


def allow_files(test, count):
    """Lets the test open so many files and sockets, if the system does."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(count, hard)), hard))
    test.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))


def with_growing_timeout(check):
    """Calls check(milliseconds) with ever longer timeouts until its assertions hold. This is for a
    command that must time out, but can name the cause only if its node has answered by then."""
    for timeout_ms in (200, 1000, 4000):
        with contextlib.suppress(AssertionError):
            return check(timeout_ms)
    return check(15000)


def wait_until(what, condition, timeout=LIMIT_S, every=0.05, quiet=False):
    """Waits until the condition holds, and prints how long that took. Fails after `timeout`, or if
    a command of the condition hangs."""
    start = time.monotonic()
    while True:
        try:
            value = condition()
        except (subprocess.TimeoutExpired, TimeoutError) as hangs:
            raise AssertionError(f"{what}: {hangs}\n{everything()}") from None
        took = time.monotonic() - start
        if value:
            if VERBOSE and not quiet:
                print(f"    {what}: {took:.2f} s", flush=True)
            return value
        if took > timeout:
            raise AssertionError(f"{what}: not within {timeout} s\n{everything()}")
        time.sleep(every)


def seeded(chance=random.Random):
    """All chance of a test, from a seed that is printed: WEFT_SEED, a new one in each run
    of `./dev soak`, or 1."""
    seed = int(SEED or (random.randrange(2**32) if REPEAT > 1 else 1))
    print(f"    WEFT_SEED={seed}", flush=True)
    return chance(seed)


def agree(nodes, ids, timeout=60.0):
    """Every one of `nodes` sees exactly `ids` live and active, and of each other the
    generation that runs, not one before a restart."""
    wanted = sorted(ids)

    def is_so():
        seen = []
        for node in nodes:
            seen.append(node.members())
            if live(seen[-1]) != wanted:
                return False
        running = {i["id"]: i["generation"] for i in (n.info() for n in nodes)}
        return all(
            m["generation"] == running.get(i, m["generation"])
            for members in seen
            for i, m in members.items()
        )

    wait_until(f"{len(nodes)} nodes agree on {wanted}", is_so, timeout)


class ProcessTest(unittest.TestCase):
    """The files and processes of a test. A subclass provides `cluster`."""

    def setUp(self):
        print(f"\n  {self.id().split('.')[-1]}", flush=True)

    def path(self, name, text=None, mode=0o600):
        """A path in the cluster's directory, and a file there if there is a text for it."""
        path = os.path.join(self.cluster.dir, name)
        if text is not None:
            with open(path, "wb", opener=lambda p, f: os.open(p, f, mode)) as f:
                f.write(text if isinstance(text, bytes) else text.encode())
            os.chmod(path, mode)
        return path

    def spawn(self, node, *args, **kwargs):
        """A command that goes on, until the test ends."""
        program = node.spawn(*args, **kwargs)
        self.addCleanup(program.communicate)
        self.addCleanup(program.end)
        return program

    def spawn_logged(self, node, *args, **kwargs):
        """Like `spawn`. The attribute `said` of the result returns its messages so far."""
        path = pathlib.Path(self.path(f"said-{len(os.listdir(self.cluster.dir))}"))
        with path.open("wb") as messages:
            program = self.spawn(node, *args, stderr=messages, **kwargs)
        program.said = lambda: path.read_text(encoding="utf-8")
        return program

    def start_process(self, command, env=None, **kwargs):
        """Starts any program, which can import weft and is killed when the test ends. `env`
        contains additional environment variables."""
        env = {**os.environ, "PYTHONPATH": PYTHON_LIBRARY, **(env or {})}
        process = Process(command, env=env, **kwargs)
        self.addCleanup(process.end)
        return process


class ClusterTest(ProcessTest):
    """A test with a cluster of its own that always ends."""

    phi = TOLERANT_PHI

    def setUp(self):
        super().setUp()
        self.cluster = Cluster(self.phi)
        self.addCleanup(self.cluster.close)

    def data_dir(self, number):
        return self.path(f"data{number}")

    def start_node(self, number, **settings):
        """Starts a node with a data directory, which a later node with this number inherits."""
        settings = {"node.data_dir": self.data_dir(number), **settings}
        return self.cluster.node(number, **settings).start()

    def start_nodes(self, count, **settings):
        """Starts such nodes, and waits until they all see each other as active."""
        nodes = [self.start_node(number, **settings) for number in range(1, count + 1)]
        agree(nodes, range(1, count + 1))
        return nodes

    def key_file(self, name="weft.key", key=None):
        return self.path(name, f"{key or secrets.token_hex(32)}\n")

    def keyed(self, number, key_file, **others):
        """Settings with a data_dir, which a node needs to store changed keys."""
        return {"security.key_file": key_file, "node.data_dir": self.path(f"data{number}"),
                **others}

    def start_keyed(self, count, key_file=None, **others):
        settings = {"security.key_file": key_file or self.key_file(), **others}
        return self.start_nodes(count, **settings)


class SharedClusterTest(ProcessTest):
    """Tests that hurt no node: one cluster of three for all of them."""

    settings = {}
    new_cluster = Cluster

    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.new_cluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.nodes = cls.cluster.start(3, **cls.settings)
