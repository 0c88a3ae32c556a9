#!/usr/bin/env python3
"""How fast Weft and chitchat spread a write and detect a dead node, and the traffic.

    compare.py [--nodes 10 20 40 100] [--loss 0 30 50] [--version 0] [--seed N]

Both are measured in virtual time on the same network, by two
programs that describe their measurements: model/model.c and virtual/model.rs.
Their JSON lines are printed as they come, then a table of them: detection at every
observer, convergence of a write on all nodes, false deaths, and kB sent per node and
second beside the bound of chitchat's own performance tests."""

import argparse
import json
import pathlib
import subprocess
import sys
import time

import peers
import twins

ROOT = pathlib.Path(__file__).resolve().parent.parent.parent
REFERENCES = {0: ["interop-model-0-10", "interop-model-0-13"], 1: ["interop-model-0-13"]}
BYTES_BOUND_KB = {10: 15, 20: 25, 40: 50, 100: 120}


def main():
    options = parse_arguments()
    peers.build(options.target_dir)
    print(f"seed {options.seed}", flush=True)
    rows = []
    for nodes in options.nodes:
        for loss in options.loss:
            for program in programs(options):
                rows += measured(program, nodes, loss, options)
    print_table(rows)


def programs(options):
    references = options.target_dir / "release"
    return [
        options.tools / "interop_model",
        *(references / name for name in REFERENCES[options.version]),
    ]


def measured(program, nodes, loss, options):
    words = [nodes, loss, options.seed, options.version]
    done = subprocess.run([program, *map(str, words)], stdout=subprocess.PIPE, check=True)
    lines = [line for line in done.stdout.decode().splitlines() if line.startswith("{")]
    print("\n".join(lines), flush=True)
    return [json.loads(line) for line in lines]


def print_table(rows):
    found = {}
    for row in rows:
        key = row["nodes"], row["loss"], row["who"]
        found.setdefault(key, {})[row["what"]] = row
    print(
        "\n| nodes | loss | | kB/s | bound | messages/s | a write everywhere, ms:"
        " p50, p99 | a death, ms: p50, p99, max | false deaths |\n"
        "|--:|--:|---|--:|--:|--:|--:|--:|--:|"
    )
    for (nodes, loss, who), what in found.items():
        cells = [
            nodes,
            f"{loss} %",
            who,
            f"{what['bytes']['p50'] / 1000:.1f}",
            BYTES_BOUND_KB.get(nodes, "") if loss == 0 else "",
            f"{what['messages']['p50']:.0f}",
            spread(what["convergence"], "p50", "p99"),
            spread(what["detection"], "p50", "p99", "max"),
            f"{what['false deaths']['max']:.0f}",
        ]
        print(f"| {' | '.join(map(str, cells))} |")


def spread(row, *shares):
    return ", ".join(f"{row[share]:.0f}" for share in shares)


def parse_arguments():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    twins.add_places(parser)
    parser.add_argument("--nodes", type=int, nargs="+", default=[10, 20, 40, 100])
    parser.add_argument("--loss", type=int, nargs="+", default=[0, 30, 50],
                        metavar="PERCENT")
    parser.add_argument("--version", type=int, choices=[0, 1], default=0,
                        help="in which exchanges are opened")
    parser.add_argument("--seed", type=int, default=time.time_ns() % 10**9)
    return parser.parse_args()


if __name__ == "__main__":
    sys.exit(main())
