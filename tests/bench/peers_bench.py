#!/usr/bin/env python3
"""An all-to-all shuffle among three or eight peers, compared with ZeroMQ and bare TCP.

    tests/bench/peers_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

All systems run peers/mesh.c or peers/mesh.py on loopback, in turns. libweft and the directory
python must be beside the program. The groups are the kinds of connection, and ZeroMQ uses CURVE
where Weft encrypts. The group "eight" is an unencrypted mesh of eight peers, and all other groups
have three. The group "unencrypted" also draws its rates in peers.svg, beside the program. The
group "service" runs peers/service.py instead, on weft.aio and on zmq.asyncio. The rows "embedded"
run the same programs with a node inside each, and the rows "lending" also lend and keep their
large records.
"""

import contextlib
import functools
import os
import pathlib
import secrets
import signal
import statistics
import subprocess
import sys
import time
from typing import NamedTuple

import rows
from peers_chart import Chart

SOURCES = pathlib.Path(__file__).resolve().parent / "peers"
ROOT = SOURCES.parents[2]
TIMEOUT_S = 60
CIPHERS = {"unencrypted": "none", "ChaCha": "chacha20poly1305", "AEGIS": "aegis128l",
           "delayed": "none", "eight": "none", "service": "none"}
# With these thresholds, glibc keeps the pages of ZeroMQ's large messages.
TUNED = {"MALLOC_MMAP_THRESHOLD_": str(32 << 20), "MALLOC_TRIM_THRESHOLD_": str(1 << 30),
         "MALLOC_TOP_PAD_": str(64 << 20)}
SYSTEMS = {"Weft": ("peers", {}), "ZeroMQ": ("zeromq", {}),
           "bare TCP": ("tcp", {}), "tuned ZeroMQ": ("zeromq", TUNED),
           "embedded": ("embedded", {}), "receiving thread": ("peers", {"RECEIVING_THREAD": "1"}),
           "lending": ("embedded", {"LENDING": "1"})}


class Load(NamedTuple):
    language: str
    name: str
    record_bytes: int
    records: int  # So many go to each peer in a round. 0 stands for a round trip.
    rounds: int


LOADS = [
    Load("C", "64 B", 64, 16384, 9),
    Load("Python", "64 B", 64, 2048, 9),
    *(Load(language, *load) for language in ("C", "Python") for load in (
        ("4 KiB", 4 << 10, 1024, 9), ("64 KiB", 64 << 10, 64, 15), ("1 MiB", 1 << 20, 4, 15),
        ("round trip", 64, 0, 1500))),
]
# These sizes fill the gaps of the chart. Weft stops packing records into frames at 16 KiB.
LOADS_OF_CHART = [Load(language, *load) for language in ("C", "Python") for load in (
    ("512 B", 512, 4096, 9), ("16 KiB", 16 << 10, 256, 9))]
WORD_COUNT = Load("Python", "word count", 8, 10_000, 9)
# A round among eight peers moves nine times as much as a round among three.
LOADS_OF_EIGHT = [Load("C", "64 KiB", 64 << 10, 64, 6), Load("C", "1 MiB", 1 << 20, 4, 6)]


class ServiceLoad(NamedTuple):
    name: str
    clients: int = 96
    padding_bytes: int = 0  # So many are added to each message between the copies.
    front: str = "asyncio"  # What serves HTTP.


SERVICE_LOADS = [
    ServiceLoad("96 clients"), ServiceLoad("3 clients", clients=3),
    ServiceLoad("16 KiB", padding_bytes=16 << 10), ServiceLoad("FastAPI", front="fastapi"),
]


def start(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(list(map(str, command)), **options))
    stack.callback(process.kill)
    return process


class Mesh:
    """The nodes, and the ports of the baselines, for one group."""

    def __init__(self, stack, cluster, library, group):
        self.stack, self.folder, self.group = stack, pathlib.Path(cluster.dir), group
        self.size = 8 if group == "eight" else 3
        self.chart = Chart()
        if group != "service":
            self.compile_programs(library)
        self.env = {**os.environ,
                    "PYTHONPATH": f"{library}/python:{ROOT}/build/pyzmq:{ROOT}/build/asyncio"}
        for name in "RECEIVING_THREAD", "LENDING":
            self.env.pop(name, None)
        settings, self.nodes = {"gossip.interval": "500ms", **self.encryption()}, []
        self.security = [f"{k}={v}" for k, v in settings.items() if k.startswith("security.")]
        self.launcher = settings.get("launcher", [])
        for n in range(1, self.size + 1):
            self.env[f"LISTEN_{n}"], self.env[f"CONNECT_{n}"] = self.ports()
            addresses = {f"shuffle.{name}": f"127.0.0.1:{port}"
                         for name, port in zip(("bind", "advertise"), self.ports())}
            self.nodes.append(cluster.node(n, **settings, **addresses).start())

    def compile_programs(self, library):
        self.compile("delay", "delay.c")
        if self.group == "unencrypted":
            self.compile("tcp", "mesh.c", "over_tcp.c")
        self.compile("zeromq", "mesh.c", "over_zeromq.c", "-lzmq")
        self.compile("peers", "mesh.c", "over_peers.c", f"-L{library}", "-lweft",
                     f"-Wl,-rpath,{library}")
        # Only the bare archive uses the libsodium that LD_PRELOAD names.
        flags = pathlib.Path(library, "libweft-embedded-bare.flags").read_text(encoding="utf-8")
        self.compile("embedded", "mesh.c", "over_peers.c", ROOT / "tests/e2e/embedded/embed.c",
                     f"{library}/libweft-embedded-bare.a", *flags.split())

    def compile(self, name, *arguments):
        subprocess.run(["cc", "-O2", "-flto", "-pthread", f"-I{ROOT}", f"-DPROGRAMS={self.size}",
                        "-o", self.folder / name, *arguments], cwd=SOURCES, check=True)

    def encryption(self):
        from support.ciphers import WITH_AEGIS  # The package reads WEFT when it is imported.

        if CIPHERS[self.group] == "none":
            return {}
        key = self.folder / "key"
        key.touch(0o600)
        key.write_text(secrets.token_hex(32))
        self.env["CURVE_KEY"] = secrets.token_hex(20)
        cipher = WITH_AEGIS if self.group == "AEGIS" else {"security.aegis": "no"}
        return {"security.key_file": key, **cipher}

    def ports(self):
        """Returns a port to listen on, and the port through which the others reach it."""
        from support.ports import free_port

        inner = outer = str(free_port())
        if self.group == "delayed":
            outer = str(free_port())
            start(self.stack, [self.folder / "delay", outer, inner])
        return inner, outer

    def new_embedded_cluster(self):
        """Returns the environment with which each program starts a node of its own."""
        ports = [self.ports()[0] for _ in self.nodes]
        seeds = ",".join(f"127.0.0.1:{port}" for port in ports)
        common = ["shuffle.bind=127.0.0.1:0", "log.level=error", f"cluster.seed={seeds}"]
        return [{"WEFT_NODE_SOCKET": f"{node.socket}.embedded", "EMBED_1": " ".join(
            [f"node.id={node.number}", f"node.socket={node.socket}.embedded",
             f"gossip.bind=127.0.0.1:{port}", *common, *self.security])}
                for node, port in zip(self.nodes, ports)]

    def measure(self, system, load):
        """Returns MB/s and processor seconds per GB, or microseconds of both for a round trip. For
        the word count, it returns thousands of words a second, and microseconds for a word."""
        name, tuning = SYSTEMS[system]
        command = [self.folder / name]
        if load.language == "Python":
            command = [sys.executable, SOURCES / "mesh.py", name.replace("embedded", "peers"),
                       "words" if load is WORD_COUNT else "records"]
        env = {**self.env, **tuning, "STAGE": secrets.token_hex(8)}
        places = [{"WEFT_NODE_SOCKET": node.socket} for node in self.nodes]
        if name == "embedded":
            command, places = [*self.launcher, *command], self.new_embedded_cluster()
        nodes_began = self.node_seconds()
        with contextlib.ExitStack() as stack:
            programs = [
                start(stack, [*command, node.number, *load[2:],
                              node.process.pid if name == "peers" else 0],
                      env={**env, **place}, stdout=subprocess.PIPE)
                for node, place in zip(self.nodes, places)]
            assert not any(program.wait(TIMEOUT_S) for program in programs), f"{system} has failed"
            elapsed, used, *counts = zip(*(map(float, p.stdout.read().split()) for p in programs))
        if load.language == "C":
            self.check_counts(system, load, *counts)
        if load.language == "C" and load.records > 0 and system == "Weft":
            gigabytes = sum(counts[0]) * load.record_bytes / 1e9  # These include the warm-up.
            self.node_costs.append((self.node_seconds() - nodes_began) / gigabytes)
        if load.records == 0:
            return max(elapsed) / load.rounds * 1e6, sum(used) / load.rounds * 1e6
        if load is WORD_COUNT:
            words = self.size * load.records * load.rounds
            return words / max(elapsed) / 1e3, sum(used) / words * 1e6
        total = self.size * (self.size - 1) * load.record_bytes * load.records * load.rounds
        return total / max(elapsed) / 1e6, sum(used) / total * 1e9

    def node_seconds(self):
        """Returns the processor time of the threads that run the nodes' event loops."""
        return sum(int(pathlib.Path(f"/proc/{node.process.pid}/schedstat").read_text().split()[0])
                   for node in self.nodes) / 1e9

    def check_counts(self, system, load, received, on_thread):
        """Checks how many records each program has received, and on which thread."""
        rounds = load.rounds + load.rounds // 3
        wanted = (rounds, rounds, 0)
        if load.records > 0:
            wanted = ((self.size - 1) * load.records * rounds,) * self.size
        assert received == wanted, f"{system} has delivered {received} records, not {wanted}"
        replies = rounds if system == "receiving thread" else 0
        assert sum(on_thread) == replies, f"second threads have received {on_thread} records"

    def compare(self, load, turns):
        systems = ["Weft", "ZeroMQ"]
        if self.group == "unencrypted" and load.language == "C":
            systems += ["bare TCP"] + ["tuned ZeroMQ"] * (load.record_bytes >= 64 << 10)
            if load.records == 0:
                systems.append("receiving thread")
        # Python's extension contains its own libsodium, so its cipher may not be that of the group.
        if self.group == "unencrypted" or (self.group != "delayed" and load.language == "C"):
            systems += ["embedded"] + ["lending"] * (load.record_bytes >= 16 << 10)
        self.node_costs = []  # The seconds in which a node sends a gigabyte and receives another.
        results = [[self.measure(system, load) for system in systems] for _ in range(turns)]
        (rates, costs), *baselines = (tuple(zip(*column)) for column in zip(*results))
        name = f"{load.language} peers, {self.group}, {load.name}"
        units = ("MB/s", "s/GB") if load.records else ("us", "us")
        if load is WORD_COUNT:
            units = "kwords/s", "us"
        if units[0] == "MB/s":
            for system, column in zip(systems, zip(*results)):
                self.chart.add(load.language, system, load.record_bytes,
                               [rate for rate, _ in column])
        rows.compare(name, units[0], "ZeroMQ", rates, baselines[0][0])
        rows.compare(f"{name}, processor", units[1], "ZeroMQ", costs, baselines[0][1])
        if self.node_costs:
            limit = 8 / statistics.median(self.node_costs)
            rows.tell(f"{name}, limit of one node", limit, "Gbit/s")
        for system, (others, other_costs) in zip(systems[2:], baselines[1:]):
            if system == "embedded" and load.language == "C":
                rows.compare(f"{name}, embedded", units[0], "separate node", others, rates)
                rows.compare(f"{name}, embedded, processor", units[1], "separate node", other_costs,
                             costs)
            elif system in ("embedded", "lending"):
                rows.compare(f"{name}, {system}", units[0], "ZeroMQ", others, baselines[0][0])
                rows.compare(f"{name}, {system}, processor", units[1], "ZeroMQ", other_costs,
                             baselines[0][1])
            elif system == "receiving thread":
                rows.compare(f"{name}, {system}", units[0], "one thread", others, rates)
            else:
                rows.compare(f"{name}, {system}", units[0], system, rates, others)

    def check_nodes(self):
        for node in self.nodes:
            connections = node.info()["shuffle"]["peers"]
            assert len({peer["id"] for peer in connections}) == self.size - 1, connections
            assert {peer["cipher"] for peer in connections} == {CIPHERS[self.group]}, connections
        time.sleep(3)
        statuses = [pathlib.Path(f"/proc/{n.process.pid}/status").read_text() for n in self.nodes]
        for name, field in ("busy", "VmHWM:"), ("idle", "VmRSS:"):
            most_kib = max(int(status.split(field)[1].split()[0]) for status in statuses)
            rows.tell(f"peers, {self.group}, node when {name}", most_kib / 1024, "MiB")


class ServiceMesh(Mesh):
    """The mesh of the group "service"."""

    def measure(self, system, load):
        """Returns the figures of peers/service_clients.py."""
        name, tuning = SYSTEMS[system]
        env = {**self.env, **tuning, "STAGE": secrets.token_hex(8)}
        ports = [self.ports()[0] for _ in self.nodes]
        places = [{"WEFT_NODE_SOCKET": node.socket} for node in self.nodes]
        if name == "embedded":
            places = self.new_embedded_cluster()
        command = [sys.executable, SOURCES / "service.py", name.replace("embedded", "peers")]
        with contextlib.ExitStack() as stack:
            copies = [
                start(stack, [*command, load.front, node.number, load.padding_bytes],
                      stdout=subprocess.PIPE, text=True, env={**env, **place, "HTTP_PORT": port})
                for node, place, port in zip(self.nodes, places, ports)]
            processes = copies + [node.process for node in self.nodes if name == "peers"]
            figures = subprocess.check_output(
                [sys.executable, SOURCES / "service_clients.py", str(load.clients), ",".join(ports),
                 ",".join(str(process.pid) for process in processes)], timeout=TIMEOUT_S)
            # All copies are frozen first, so that none reports the death of another.
            for number in signal.SIGSTOP, signal.SIGKILL:
                for copy in copies:
                    copy.send_signal(number)
            engines, *snapshots = zip(*(copy.stdout.read().splitlines() for copy in copies))
        assert set(engines) == {"zeromq" if name == "zeromq" else "extension"}, engines
        self.check_snapshots(system, snapshots)
        return tuple(map(float, figures.split()))

    @staticmethod
    def check_snapshots(system, snapshots):
        """In a consistent snapshot, the copies have applied all requests that they have asked."""
        asked = ()
        for lines in snapshots:
            asked, applied = zip(*(map(int, line.split()) for line in lines))
            assert sum(asked) == sum(applied), f"{system} has applied {applied} of {asked} requests"
        assert any(asked), f"{system} has taken no snapshot under load"

    def compare(self, load, turns):
        systems = "Weft", "embedded", "ZeroMQ"
        results = [[self.measure(system, load) for system in systems] for _ in range(turns)]
        separate, embedded, zeromq = (tuple(zip(*column)) for column in zip(*results))
        for suffix, columns in ("", separate), (", embedded", embedded):
            name = f"asyncio service, {load.name}{suffix}"
            figures = (name, "req/s"), (f"{name}, p99", "ms"), (f"{name}, processor", "us")
            for (row, unit), values, baselines in zip(figures, columns, zeromq):
                rows.compare(row, unit, "zmq.asyncio", values, baselines)


def loads_of(group):
    if group == "service":
        return SERVICE_LOADS
    if group == "eight":
        return LOADS_OF_EIGHT
    if group == "delayed":
        return [load for load in LOADS if load.language == "C" and load.record_bytes >= 64 << 10]
    loads = [load for load in LOADS if load.records > 0]
    if group == "unencrypted":
        loads = [*LOADS, *LOADS_OF_CHART, WORD_COUNT]
    return sorted(loads, key=lambda load: load.language)


def bench(arguments, group, cluster):
    build = pathlib.Path(arguments.weft).resolve().parent
    with contextlib.ExitStack() as stack:
        mesh = (ServiceMesh if group == "service" else Mesh)(stack, cluster, build, group)
        for load in loads_of(group):
            mesh.compare(load, arguments.rounds)
        mesh.check_nodes()
    if group == "unencrypted":
        mesh.chart.draw(build / "peers.svg")


def main():
    arguments = rows.begin(__doc__.splitlines()[0], tuple(CIPHERS))
    rows.run([functools.partial(bench, arguments, group) for group in arguments.groups])


if __name__ == "__main__":
    main()
