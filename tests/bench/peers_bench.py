#!/usr/bin/env python3
"""Records and round trips between two peers on two nodes, compared with ZeroMQ over TCP.

    tests/bench/peers_bench.py --weft build/release/weft [--rounds 9] [--json]

Both run peers_pair.c on loopback, in turns and without encryption. A record crosses three sockets
with Weft, and one with ZeroMQ. libweft must be beside the program.
"""

import pathlib
import socket
import subprocess
from typing import NamedTuple

import rows

HERE = pathlib.Path(__file__).resolve().parent
TIMEOUT_S = 60


class Load(NamedTuple):
    name: str
    unit: str
    pattern: str
    record_bytes: int
    records: int


LOADS = [
    Load("records of 64 B", "k/s", "stream", 64, 3_000_000),
    Load("records of 4 KiB", "k/s", "stream", 4 << 10, 100_000),
    Load("records of 1 MiB", "k/s", "stream", 1 << 20, 600),
    Load("round trip of 64 B, p50", "us", "echo", 64, 3000),
]


def compile_programs(folder: str, library: pathlib.Path) -> tuple[str, str]:
    peers, zeromq = f"{folder}/peers", f"{folder}/zeromq"
    command = ["cc", "-O2", f"-I{HERE.parent.parent}", str(HERE / "peers_pair.c")]
    subprocess.run([*command, "-o", peers, f"-L{library}", "-lweft", f"-Wl,-rpath,{library}"],
                   check=True)
    subprocess.run([*command, "-o", zeromq, "-DWITH_ZEROMQ", "-lzmq"], check=True)
    return peers, zeromq


def free_endpoint() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"tcp://127.0.0.1:{listener.getsockname()[1]}"


def measure(program: str, endpoints: list[str], stage: str, load: Load) -> float:
    """Runs a sender and a receiver, and returns the sender's result."""
    arguments = [stage, load.pattern, str(load.record_bytes), str(load.records)]
    with subprocess.Popen([program, "receiver", endpoints[1], *arguments]) as receiver:
        try:
            result = subprocess.check_output([program, "sender", endpoints[0], *arguments],
                                             timeout=TIMEOUT_S)
            assert receiver.wait(TIMEOUT_S) == 0, "the receiver has failed"
        finally:
            receiver.kill()
    return float(result)


def bench_pair(cluster, library: pathlib.Path, turns: int) -> None:
    nodes = cluster.start(2, **{"gossip.interval": "500ms"})
    sockets = [node.socket for node in nodes]
    peers, zeromq = compile_programs(cluster.dir, library)
    for number, load in enumerate(LOADS):
        pairs = [(measure(peers, sockets, f"pair-{number}-{turn}", load),
                  measure(zeromq, [free_endpoint()] * 2, "none", load)) for turn in range(turns)]
        rows.compare(f"peers, {load.name}", load.unit, "ZeroMQ", *zip(*pairs))
    rows.tell("memory of a node after those records",
              max(node.memory_kib() for node in nodes) / 1024, "MiB")


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0])
    library = pathlib.Path(arguments.weft).resolve().parent
    rows.run([lambda cluster: bench_pair(cluster, library, arguments.rounds)])


if __name__ == "__main__":
    main()
