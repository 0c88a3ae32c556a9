#!/usr/bin/env python3
"""What `weft send --follow` costs, on one node with `weft recv --commit-to`.

    tests/bench/follow_bench.py --weft build/release/weft [--rounds 9] [--json]

A backlog of 800 MB is followed, and is sent by a plain `weft send` as the baseline. Both times end
when the node has received the last line. Single lines are then appended to the quiet file.
"""

import os
import pathlib
import random
import shutil
import statistics
import time

import rows
from commit_bench import LINES, start, text_file

IDLE_S = 10
SINGLE_LINES = 30


def wait_for_records(node, stage, count):
    """Returns the time at which the node had received this many records of the stage."""
    until = time.monotonic() + 120
    while not any(row["name"] == stage and row["records_in"] >= count
                  for row in node.call("stages")[1]):
        if time.monotonic() > until:
            raise TimeoutError(f"the node has not received {count} records")
        time.sleep(0.002)
    return time.monotonic()


def cpu_seconds(process):
    return int(pathlib.Path(f"/proc/{process.pid}/schedstat").read_text().split()[0]) / 1e9


def measure_quiet_file(node, stage, path, follower):
    before = cpu_seconds(follower)
    time.sleep(IDLE_S)
    rows.tell("processor time of an idle follower",
              100 * (cpu_seconds(follower) - before) / IDLE_S, "%")
    delays_ms = []
    with open(path, "ab", buffering=0) as file:
        for count in range(1, SINGLE_LINES + 1):
            time.sleep(random.uniform(0.2, 0.3))
            file.write(b"line\n")
            began = time.monotonic()
            delays_ms.append(1000 * (wait_for_records(node, stage, LINES + count) - began))
    rows.tell("a line of a followed file until the node has it, worst", max(delays_ms), "ms")


def bench_follow(cluster, rounds):
    (node,) = start(cluster, 1)
    path = text_file(cluster.dir)

    def send(stage, flags, is_last):
        out = os.path.join(cluster.dir, stage)
        programs = [node.spawn("recv", stage, "--follow", "--commit-to", out)]
        try:
            assert node.run("send", stage, input=b"").returncode == 0  # The sink is now placed.
            began = time.monotonic()
            programs.append(node.spawn("send", stage, path, *flags))
            rate = LINES / 1e6 / (wait_for_records(node, stage, LINES) - began)
            if is_last:
                measure_quiet_file(node, stage, path, programs[-1])
            return rate
        finally:
            for program in programs:
                program.kill()
                program.communicate()
            shutil.rmtree(out)

    plain, followed = [], []
    for turn in range(rounds):
        plain.append(send(f"plain{turn}", [], False))
        followed.append(send(f"followed{turn}", ["--follow", "--name", "log"], turn == rounds - 1))
    rows.tell("backlog of a followed file", statistics.median(followed), "M/s", "weft send",
              statistics.median(plain), statistics.median(f / p for f, p in zip(followed, plain)))


def main():
    arguments = rows.begin(__doc__.splitlines()[0])
    rows.run([lambda cluster: bench_follow(cluster, arguments.rounds)])


if __name__ == "__main__":
    main()
