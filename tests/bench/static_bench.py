#!/usr/bin/env python3
"""The static executable beside the dynamic one: two nodes of each, which do the same work in turns.

    tests/bench/static_bench.py --weft build/release/weft [--rounds 9] [--json]

The static one is that of `./dev package`. All figures are processor time of nodes and commands
together, or memory, so a ratio above 1 is a cost of the static executable.
"""

import glob
import json
import os
import platform
import shutil
import subprocess
import sys
from typing import Any, Callable

import rows
from node_bench import LINES, children_ms, cpu_ms, rss_mib, text_file

KEYS = 5000
CALLS = 300
LISTS = 30
COMMANDS = 50

Nodes = list[Any]  # of tests/e2e/support/cluster.py, which is imported when the program is known


def send_lines(nodes: Nodes, path: str, *recv_flags: str) -> None:
    recv = nodes[1].spawn("recv", "bench", *recv_flags, stdout=subprocess.DEVNULL)
    sent = nodes[0].run("send", "bench", path, "-o", "json")
    assert json.loads(sent.stdout)["confirmed"] == LINES, sent
    assert recv.wait() == 0


def commit_lines(nodes: Nodes, path: str) -> None:
    directory = f"{path}.files"
    send_lines(nodes, path, "--commit-to", directory)
    shutil.rmtree(directory)


def make_checkpoints(nodes: Nodes, _: str) -> None:
    assert all(nodes[0].call("barrier")[0] == 0 for _ in range(CALLS))


def list_keys(nodes: Nodes, _: str) -> None:
    assert all(len(nodes[0].call("kv_ls", prefix="key")[1]) == KEYS for _ in range(LISTS))


def run_commands(nodes: Nodes, _: str) -> None:
    assert all(nodes[0].run("health").returncode == 0 for _ in range(COMMANDS))


def start(cluster: Any, weft: str, is_encrypted: bool) -> Nodes:
    from support import cluster as e2e

    directory = os.path.join(cluster.dir, str(len(cluster.nodes)))
    settings = {"weft": weft, "admin.bind": "", "gossip.interval": "500ms", "cluster.new": "yes"}
    if is_encrypted:
        settings["security.key_file"] = f"{directory}.key"
        with open(os.open(f"{directory}.key", os.O_WRONLY | os.O_CREAT, 0o600), "wb") as key:
            subprocess.run([weft, "keys", "gen"], stdout=key, check=True)
    nodes: Nodes = []
    for number in (1, 2):
        nodes.append(cluster.node(number, seeds=[node.gossip_addr() for node in nodes], **settings,
                                  **{"node.data_dir": f"{directory}.{number}"}).start())
    e2e.agree(nodes, (1, 2))
    return nodes


def compare(name: str, work: Callable[[Nodes, str], None], pairs: list[Nodes], path: str,
            rounds: int) -> None:
    def spent_ms(nodes: Nodes) -> float:
        return float(sum(cpu_ms(node) for node in nodes) + children_ms())

    found: tuple[list[float], list[float]] = ([], [])
    for turn in range(rounds):
        for side in (turn % 2, 1 - turn % 2):
            before_ms = spent_ms(pairs[side])
            work(pairs[side], path)
            found[side].append(spent_ms(pairs[side]) - before_ms)
    rows.compare(f"static: {name}", "ms", "dynamic", *found)


def bench(cluster: Any, programs: list[str], rounds: int) -> None:
    path = text_file(cluster.dir)
    plain = [start(cluster, weft, False) for weft in programs]
    static, dynamic = (rss_mib(nodes[0]) for nodes in plain)
    rows.compare("static: memory of an idle node", "MiB", "dynamic", [static], [dynamic])
    compare("lines between two nodes", send_lines, plain, path, rounds)
    compare("lines, encrypted", send_lines, [start(cluster, weft, True) for weft in programs],
            path, rounds)
    compare("checkpoints", make_checkpoints, plain, path, rounds)
    compare("lines into committed files", commit_lines, plain, path, rounds)
    compare("short commands", run_commands, plain, path, rounds)
    for nodes in plain:
        for number in range(KEYS):
            nodes[0].set(f"key{number}", "value")
    compare("lists of 5,000 keys", list_keys, plain, path, rounds)


def main() -> None:
    arguments = rows.begin(__doc__.splitlines()[0])
    dynamic = os.path.abspath(arguments.weft)
    found = glob.glob(os.path.join(
        os.path.dirname(dynamic), "..", "package", f"weft-*-linux-{platform.machine()}"))
    if not found:
        sys.exit("there is no static executable: run ./dev package")
    rows.run([lambda cluster: bench(cluster, [found[0], dynamic], arguments.rounds)])


if __name__ == "__main__":
    main()
