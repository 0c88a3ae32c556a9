#!/usr/bin/env python3
"""What `weft send --follow` costs, on one node with `weft recv --commit-to`.

    tests/bench/follow_bench.py --weft build/release/weft [--rounds 9] [--json]

A backlog of 800 MB is followed, and is sent by a plain `weft send` as the baseline. Both times end
when the node has received the last line. Single lines are then appended to the quiet file.
Backlogs of 100 and 1,000 rotated files show how the processor time grows with their number.
"""

import os
import pathlib
import random
import shutil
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
                program.end()
                program.communicate()
            shutil.rmtree(out)

    plain, followed = [], []
    for turn in range(rounds):
        plain.append(send(f"plain{turn}", [], False))
        followed.append(send(f"followed{turn}", ["--follow", "--name", "log"], turn == rounds - 1))
    rows.compare("backlog of a followed file", "M/s", "weft send", followed, plain)


def send_rotated_files(node, directory, count):
    """Returns the processor time in which a follower that resumes sends this many rotated files."""
    from support.cluster import wait_until  # It reads WEFT, which rows.begin sets.

    directory.mkdir()
    stage, log, out = directory.name, directory / "app.log", directory / "out"
    command = ("send", stage, log, "--follow", "--name", "log", "--quiet")
    log.write_text("first\n")
    programs = [node.spawn("recv", stage, "--follow", "--commit-to", out, "--quiet"),
                node.spawn(*command)]
    try:
        wait_until("the first line is committed", lambda: any(out.glob(f"{stage}-*")), quiet=True)
        programs[-1].kill()
        programs[-1].wait()
        for number in range(count, 0, -1):
            log.rename(f"{log}.{number}")
            log.write_text("".join(f"line {line} of file {number}\n" for line in range(10)))
        programs.append(node.spawn(*command))
        wait_for_records(node, stage, 1 + 10 * count)
        return cpu_seconds(programs[-1])
    finally:
        for program in programs:
            program.end()
            program.communicate()


def bench_rotated_files(cluster):
    (node,) = start(cluster, 1)
    few, many = (1000 * send_rotated_files(node, pathlib.Path(cluster.dir, f"files{count}"), count)
                 for count in (100, 1000))
    rows.compare("processor time for 1,000 rotated files", "ms", "100 files", [many], [few])


def main():
    arguments = rows.begin(__doc__.splitlines()[0])
    rows.run([lambda cluster: bench_follow(cluster, arguments.rounds), bench_rotated_files])


if __name__ == "__main__":
    main()
