#!/usr/bin/env python3
"""The Rust crate's tasks on tokio, compared with its blocking threads.

One peer sends small records to another, with clients/rust/benches/cost.rs. A result is the
processor time of both peers and both nodes, divided by the number of records. libweft must be in
the build directory of the program."""

import functools
import json
import os
import pathlib
import resource
import subprocess

import rows

ROOT = pathlib.Path(__file__).resolve().parents[2]
RECORDS = 16_000_000
SENDERS = {1: "one task", 64: "64 tasks"}


def compile_program() -> str:
    messages = subprocess.check_output(
        ["cargo", "bench", "--quiet", "--locked", "--no-run", "--features=tokio", "--bench", "cost",
         "--message-format", "json-render-diagnostics", "--target-dir", ROOT / "build/rust"],
        cwd=ROOT / "clients/rust", text=True)
    return next(filter(None, (json.loads(line).get("executable")
                              for line in messages.splitlines())))


def processor_s(nodes: list) -> float:
    """Returns the time of the nodes so far, and of the peers that have exited."""
    peers = resource.getrusage(resource.RUSAGE_CHILDREN)
    threads = [path for node in nodes
               for path in pathlib.Path(f"/proc/{node.process.pid}").glob("task/*/schedstat")]
    nodes_ns = sum(int(path.read_text().split()[0]) for path in threads)
    return peers.ru_utime + peers.ru_stime + nodes_ns / 1e9


def cost_ns(command: list[str], nodes: list) -> float:
    before = processor_s(nodes)
    peers = [subprocess.Popen(command, env={**os.environ, "WEFT_NODE_SOCKET": node.socket})
             for node in nodes]
    try:
        assert [peer.wait(120) for peer in peers] == [0, 0]
    finally:
        for peer in peers:
            peer.kill()
    return (processor_s(nodes) - before) / RECORDS * 1e9


def bench(program: str, rounds: int, cluster) -> None:
    from support.cluster import agree

    nodes = [cluster.node(number).start() for number in (1, 2)]
    agree(nodes, (1, 2))
    for senders, name in SENDERS.items():
        costs: dict[str, list[float]] = {"tasks": [], "threads": []}
        for _ in range(rounds):
            for kind, values in costs.items():
                values.append(cost_ns([program, kind, str(senders), str(RECORDS)], nodes))
        rows.compare(f"Rust, {name}, time for a record", "ns", "threads", *costs.values())


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0])
    build = str(pathlib.Path(arguments.weft).absolute().parent)
    os.environ.update(PKG_CONFIG_PATH=build, LD_LIBRARY_PATH=build)
    rows.run([functools.partial(bench, compile_program(), arguments.rounds)])


if __name__ == "__main__":
    main()
