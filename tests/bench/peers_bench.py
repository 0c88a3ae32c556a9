#!/usr/bin/env python3
"""An all-to-all shuffle among three peers, compared with ZeroMQ and bare TCP.

    tests/bench/peers_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

All systems run peers/mesh.c or peers/mesh.py on loopback, in turns. libweft must be beside the
program. The groups are the kinds of connection, and ZeroMQ uses CURVE where Weft encrypts.
"""

import contextlib
import functools
import os
import pathlib
import secrets
import subprocess
import sys
import time
from typing import NamedTuple

import rows

SOURCES = pathlib.Path(__file__).resolve().parent / "peers"
ROOT = SOURCES.parents[2]
TIMEOUT_S = 60
CIPHERS = {"unencrypted": "none", "ChaCha": "chacha20poly1305", "AEGIS": "aegis128l",
           "delayed": "none"}
# With these thresholds, glibc keeps the pages of ZeroMQ's large messages.
TUNED = {"MALLOC_MMAP_THRESHOLD_": str(32 << 20), "MALLOC_TRIM_THRESHOLD_": str(1 << 30),
         "MALLOC_TOP_PAD_": str(64 << 20)}
SYSTEMS = {"Weft": ("peers", {}), "ZeroMQ": ("zeromq", {}), "bare TCP": ("tcp", {}),
           "tuned ZeroMQ": ("zeromq", TUNED)}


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


def start(stack, command, **options):
    process = stack.enter_context(subprocess.Popen(list(map(str, command)), **options))
    stack.callback(process.kill)
    return process


class Mesh:
    """Three nodes, and the ports of the baselines, for one kind of connection."""

    def __init__(self, stack, cluster, library, group):
        self.stack, self.folder, self.group = stack, pathlib.Path(cluster.dir), group
        self.compile("delay", "delay.c")
        self.compile("tcp", "mesh.c", "over_tcp.c")
        self.compile("zeromq", "mesh.c", "over_zeromq.c", "-lzmq")
        self.compile("peers", "mesh.c", "over_peers.c", f"-L{library}", "-lweft",
                     f"-Wl,-rpath,{library}")
        self.env = {**os.environ, "PYTHONPATH": f"{ROOT}/clients/python/src:{ROOT}/build/pyzmq"}
        settings, self.nodes = {"gossip.interval": "500ms", **self.encryption()}, []
        for n in 1, 2, 3:
            self.env[f"LISTEN_{n}"], self.env[f"CONNECT_{n}"] = self.ports()
            addresses = {f"shuffle.{name}": f"127.0.0.1:{port}"
                         for name, port in zip(("bind", "advertise"), self.ports())}
            self.nodes.append(cluster.node(n, **settings, **addresses).start())

    def compile(self, name, *arguments):
        subprocess.run(["cc", "-O2", "-flto", f"-I{ROOT}", "-o", self.folder / name, *arguments],
                       cwd=SOURCES, check=True)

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

    def measure(self, system, load):
        """Returns MB/s and processor seconds per GB, or microseconds of both for a round trip."""
        name, tuning = SYSTEMS[system]
        command = [self.folder / name]
        if load.language == "Python":
            command = [sys.executable, SOURCES / "mesh.py", name]
        env = {**self.env, **tuning, "STAGE": secrets.token_hex(8)}
        with contextlib.ExitStack() as stack:
            programs = [
                start(stack, [*command, node.number, *load[2:],
                              node.process.pid if system == "Weft" else 0],
                      env={**env, "WEFT_NODE_SOCKET": node.socket}, stdout=subprocess.PIPE)
                for node in self.nodes]
            assert not any(program.wait(TIMEOUT_S) for program in programs), f"{system} has failed"
            elapsed, used = zip(*(map(float, p.stdout.read().split()) for p in programs))
        if load.records == 0:
            return max(elapsed) / load.rounds * 1e6, sum(used) / load.rounds * 1e6
        total = 6 * load.record_bytes * load.records * load.rounds
        return total / max(elapsed) / 1e6, sum(used) / total * 1e9

    def compare(self, load, turns):
        systems = ["Weft", "ZeroMQ"]
        if self.group == "unencrypted" and load.language == "C":
            systems += ["bare TCP", "tuned ZeroMQ"] if load.name == "1 MiB" else ["bare TCP"]
        results = [[self.measure(system, load) for system in systems] for _ in range(turns)]
        (rates, costs), *baselines = (tuple(zip(*column)) for column in zip(*results))
        name = f"{load.language} peers, {self.group}, {load.name}"
        units = ("MB/s", "s/GB") if load.records else ("us", "us")
        rows.compare(name, units[0], "ZeroMQ", rates, baselines[0][0])
        rows.compare(f"{name}, processor", units[1], "ZeroMQ", costs, baselines[0][1])
        for system, (others, _) in zip(systems[2:], baselines[1:]):
            rows.compare(f"{name}, {system}", units[0], system, rates, others)

    def check_nodes(self):
        ciphers = {peer["cipher"] for peer in self.nodes[0].info()["shuffle"]["peers"]}
        assert ciphers == {CIPHERS[self.group]}, ciphers
        time.sleep(3)
        statuses = [pathlib.Path(f"/proc/{n.process.pid}/status").read_text() for n in self.nodes]
        for name, field in ("busy", "VmHWM:"), ("idle", "VmRSS:"):
            most_kib = max(int(status.split(field)[1].split()[0]) for status in statuses)
            rows.tell(f"peers, {self.group}, node when {name}", most_kib / 1024, "MiB")


def is_measured(group, load):
    if group == "delayed":
        return load.language == "C" and load.record_bytes >= 64 << 10
    return group == "unencrypted" or load.records > 0


def bench(arguments, group, cluster):
    with contextlib.ExitStack() as stack:
        mesh = Mesh(stack, cluster, pathlib.Path(arguments.weft).resolve().parent, group)
        for load in sorted(LOADS, key=lambda load: load.language):
            if is_measured(group, load):
                mesh.compare(load, arguments.rounds)
        mesh.check_nodes()


def main():
    arguments = rows.begin(__doc__.splitlines()[0], tuple(CIPHERS))
    rows.run([functools.partial(bench, arguments, group) for group in arguments.groups])


if __name__ == "__main__":
    main()
