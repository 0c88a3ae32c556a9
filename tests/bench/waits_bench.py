#!/usr/bin/env python3
"""Short operations that a user waits for: KV entries, bursts of records, small jobs and a stop.

    tests/bench/waits_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

The programs in C are in waits.c. libweft must be beside the program.
"""

import contextlib
import functools
import os
import pathlib
import random
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import rows
from group_bench import MPIRUN
from node_bench import children_ms, cpu_ms, seconds, weft

HERE = pathlib.Path(__file__).resolve().parent
SETTINGS = {"gossip.interval": "500ms", "kv.max_node_state": "8MiB"}
TIMEOUT_S = 120
ENTRIES, GETS = 10_000, 20_000
JOB_PEERS = 8
MPI_PROGRAM = """#include <mpi.h>
#include <stdlib.h>
int main(void) { return MPI_Init(NULL, NULL) || system("date +%s.%N") || MPI_Finalize(); }
"""


def wait_for(condition: Callable[[], object]) -> None:
    """Polls often enough to time a wait of a millisecond."""
    deadline = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.0001)


def output_of(*command: object, **env: str) -> str:
    return subprocess.run(list(map(str, command)), env={**os.environ, **env}, check=True, text=True,
                          stdout=subprocess.PIPE, timeout=TIMEOUT_S).stdout


def in_turns(rounds: int, *measures: Callable[[], float]) -> Iterator[tuple[float, ...]]:
    """Returns the results of each measure."""
    return zip(*([measure() for measure in measures] for _ in range(rounds)))


class Redis:
    """A server, and a connection for commands whose answers have one line or one value."""

    def __init__(self, stack: contextlib.ExitStack, path: str, *options: object) -> None:
        self.socket = path
        # Debian's redis-server is a link to this program, whose own package starts no service.
        self.process = stack.enter_context(subprocess.Popen(
            ["redis-server", "--unixsocket", path, "--save", "", "--bind", "127.0.0.1",
             *map(str, options)],
            executable="redis-check-rdb", cwd=os.path.dirname(path), stdout=subprocess.DEVNULL))
        stack.callback(self.process.kill)
        self._link = stack.enter_context(socket.socket(socket.AF_UNIX))
        wait_for(lambda: self._link.connect_ex(path) == 0)

    def call(self, command: str) -> str:
        self._link.sendall(f"{command}\r\n".encode())
        return self._link.recv(4096).decode().split()[-1]


def bench_reads(program: str, rounds: int, cluster) -> None:
    node = cluster.start(3, **SETTINGS)[0]
    with contextlib.ExitStack() as stack:
        redis, kv = Redis(stack, f"{cluster.dir}/redis", "--port", 0), weft.connect(node.socket).kv
        for i in range(ENTRIES):
            kv.set(f"user:{i}", f"value-{i}")
            redis.call(f"HSET entries user:{i} value-{i}")
        wait_for(lambda: all(other.get(f"user:{ENTRIES - 1}", 1) for other in cluster.nodes))

        def cost_ms(server, values: int, *command: object) -> float:
            before_ms = cpu_ms(server) + children_ms()
            output = output_of(*command, WEFT_NODE_SOCKET=node.socket, REDIS_SOCKET=redis.socket)
            assert output.count("value-") == values
            return cpu_ms(server) + children_ms() - before_ms

        rows.compare("KV get among 10,000 entries, processor time", "µs", "Redis", *in_turns(
            rounds, lambda: cost_ms(node, 0, program, "get", GETS) * 1e3 / GETS,
            lambda: cost_ms(redis, 0, program, "redis", GETS) * 1e3 / GETS))
        rows.compare("weft kv ls of 10,000 entries, processor time", "ms", "redis-cli", *in_turns(
            rounds, lambda: cost_ms(node, ENTRIES, node.weft, "kv", "ls", "user:"),
            lambda: cost_ms(redis, ENTRIES, "redis-cli", "-s", redis.socket, "hgetall", "entries")))


def bench_spread(_program: str, rounds: int, cluster) -> None:
    from support.cluster import free_port

    def spread_ms(write: Callable[[str], object], read: Callable[[], object]) -> float:
        time.sleep(random.uniform(0.1, 0.6))  # The write falls anywhere between two regular rounds.
        value = str(time.monotonic_ns())
        return 1e3 * seconds(lambda: (write(value), wait_for(lambda: read() == value)))

    here, _, there = cluster.start(3, **SETTINGS)
    with contextlib.ExitStack() as stack:
        port = free_port()
        primary = Redis(stack, f"{cluster.dir}/1", "--port", port, "--repl-diskless-sync-delay", 0)
        replica = Redis(stack, f"{cluster.dir}/2", "--port", 0, "--replicaof", "127.0.0.1", port)
        wait_for(lambda: primary.call("SET news first") and primary.call("WAIT 1 100") == ":1")
        rows.compare("a KV entry until another node has it", "ms", "a replica", *in_turns(
            rounds,
            lambda: spread_ms(lambda value: here.set("news", value), lambda: there.get("news", 1)),
            lambda: spread_ms(lambda value: primary.call(f"SET news {value}"),
                              lambda: replica.call("GET news"))))


def times_ms(nodes: list, *command: object) -> list[float]:
    """Runs a program beside each node, and returns the times that the last one prints."""
    stage = f"stage-{time.monotonic_ns()}"
    with contextlib.ExitStack() as stack:
        programs = []
        for node in nodes:
            programs.append(stack.enter_context(subprocess.Popen(
                list(map(str, command)), stdout=subprocess.PIPE,
                env={**os.environ, "WEFT_NODE_SOCKET": node.socket, "STAGE": stage})))
            stack.callback(programs[-1].kill)
        outputs = [program.communicate(timeout=TIMEOUT_S)[0] for program in programs]
        assert all(program.returncode == 0 for program in programs)
    return [1e3 * float(word) for word in outputs[-1].split()]


def bench_bursts(program: str, rounds: int, cluster) -> None:
    nodes = cluster.start(2, **SETTINGS)
    rows.compare("the last of three records until it arrives", "ms", "a single one", *in_turns(
        rounds, lambda: statistics.median(times_ms(nodes, program, "bursts", 3)),
        lambda: statistics.median(times_ms(nodes, program, "bursts", 1))))


def bench_jobs(program: str, rounds: int, _cluster) -> None:
    """Each round has a new cluster. The very first job is left out, because it connects."""
    results: list[list[float]] = []
    rows.run([lambda cluster: results.append(
        times_ms(cluster.start(JOB_PEERS, **SETTINGS), program, "jobs", JOB_PEERS))] * rounds)
    rows.compare("a short job of 8 peers after 100 others", "ms", "the first",
                 [statistics.mean(times[100:]) for times in results],
                 [statistics.mean(times[1:4]) for times in results])


def bench_line(_program: str, rounds: int, cluster) -> None:
    from support.cluster import agree

    nodes = [cluster.node(i, **SETTINGS, **{"node.data_dir": f"{cluster.dir}/data-{i}"}).start()
             for i in (1, 2, 3)]
    agree(nodes, (1, 2, 3))

    def job_ms(is_committed: bool) -> float:
        folder = pathlib.Path(cluster.dir, f"stage-{time.monotonic_ns()}")
        began = time.monotonic()
        sink = nodes[1].spawn("recv", folder.name, *["--commit-to", str(folder)] * is_committed)
        assert nodes[0].run("send", folder.name, input=b"line\n").returncode == 0
        output = sink.communicate(timeout=TIMEOUT_S)[0]
        took_ms = 1e3 * (time.monotonic() - began)
        output += b"".join(path.read_bytes() for path in folder.glob("stage-*"))
        assert (sink.returncode, output) == (0, b"line\n")
        return took_ms

    job_ms(True)  # This waits for the election of a leader.
    rows.compare("a job of one line, exactly once", "ms", "at most once",
                 *in_turns(rounds, lambda: job_ms(True), lambda: job_ms(False)))


def bench_stop(_program: str, rounds: int, cluster) -> None:
    def stop_ms(*command: object) -> float:
        times = output_of(*command).split()
        assert len(times) == 3, times
        return 1e3 * (time.time() - max(map(float, times)))

    dev = [os.environ["WEFT"], "dev", "-q", "--dir", f"{cluster.dir}/dev", "-S", f"{cluster.dir}/s"]
    mpi = f"{cluster.dir}/mpi"
    subprocess.run(["mpicc", "-xc", "-", "-o", mpi], input=MPI_PROGRAM, text=True, check=True)
    rows.compare("a clean stop of three nodes", "ms", "mpirun", *in_turns(
        rounds, lambda: stop_ms(*dev, "--", "date", "+%s.%N"), lambda: stop_ms(*MPIRUN, mpi)))


GROUPS = {"reads": bench_reads, "spread": bench_spread, "bursts": bench_bursts, "jobs": bench_jobs,
          "line": bench_line, "stop": bench_stop}


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0], tuple(GROUPS))
    library = pathlib.Path(arguments.weft).resolve().parent
    with tempfile.TemporaryDirectory() as folder:
        program = f"{folder}/waits"
        subprocess.run(["cc", "-O2", f"-I{HERE.parent.parent}", HERE / "waits.c", "-o", program,
                        f"-L{library}", "-lweft", f"-Wl,-rpath,{library}", "-lhiredis"], check=True)
        rows.run(functools.partial(GROUPS[group], program, arguments.rounds)
                 for group in arguments.groups)


if __name__ == "__main__":
    main()
