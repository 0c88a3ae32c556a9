#!/usr/bin/env python3
"""What it costs to have each record in one file, and how long a failure delays it:
real nodes on loopback, `weft recv --commit-to`.

    tests/bench/commit_bench.py --weft build/release/weft [--rounds 9] [--json]

The same lines go from one node to a sink on another: into committed files, the same behind
`weft pipe` with `cat`, and through a plain `recv` into one file, which is synced at the
end. Two and four sinks share the keys of a node, in turns with one, and two fixed partitions
take turns with two such sinks. Single lines are timed until they are in a file.
Then three sinks take lines at a steady rate, and one of them gets kill -9, or its
node does: the time counts until all lines that were sent by then are in files. At last the leader
of three nodes gets kill -9, until the next checkpoint commits.
"""

import glob
import json
import os
import shutil
import subprocess
import threading
import time

import rows

LINES = 8_000_000
BLOCK = 100_000
LINE_BYTES = 100
VOTERS = 3  # Each commit is stored by a majority, as in the smallest real cluster.
STEADY_S = 0.002  # between two lines
SETTINGS = {"gossip.interval": "500ms"}


def text_file(directory):
    """LINES lines of LINE_BYTES, BLOCK different ones."""
    path = os.path.join(directory, "lines")
    block = "".join(f"{i:0{LINE_BYTES - 1}d}\n" for i in range(BLOCK))
    with open(path, "w", encoding="ascii") as f:
        for _ in range(LINES // BLOCK):
            f.write(block)
        f.flush()
        os.fsync(f.fileno())  # or the disk would write it during a round
    return path


def start(cluster, count):
    from support import cluster as e2e

    nodes = []
    for number in range(1, count + 1):
        data_dir = os.path.join(cluster.dir, f"data{number}")
        nodes.append(cluster.node(number, **{**SETTINGS, "node.data_dir": data_dir}).start())
    e2e.agree(nodes, range(1, count + 1))
    return nodes


def wait_for_sink(node, stage, key):
    """Until `node` knows the sink of node 2, so that the start of the programs is not measured."""
    from support import cluster as e2e

    e2e.wait_until("the sink is known", lambda: stage in json.loads(node.get(key, 2) or "{}"))


def size_of(directory):
    return sum(os.path.getsize(name) for name in glob.glob(os.path.join(directory, "*")))


# --- what it costs ---


def bench_cost(cluster, rounds):
    nodes = start(cluster, VOTERS)
    path = text_file(cluster.dir)

    def through(kind, turn):
        out = os.path.join(cluster.dir, f"{kind}{turn}")
        os.mkdir(out)
        arguments = [] if kind == "plain" else ["--commit-to", out]
        last = f"{kind}{turn}"
        if kind == "piped":
            last += ".out"
            nodes[1].spawn("pipe", f"{kind}{turn}", last, "--dir", out + ".pipe", "-q", "--", "cat")
        with open(os.path.join(out, ".plain"), "wb") as plain:
            recv = nodes[1].spawn("recv", last, *arguments, stdout=plain)
            for stage in {f"{kind}{turn}", last}:
                wait_for_sink(nodes[0], stage, "weft:sinks" if kind == "plain" else "weft:commits")
            begin = time.monotonic()
            with open(path, "rb") as f:
                sent = nodes[0].run("send", f"{kind}{turn}", "-o", "json", stdin=f, timeout=120)
            assert recv.wait() == 0
            os.fsync(plain.fileno())  # committed files are synced as well
            took = time.monotonic() - begin
            assert json.loads(sent.stdout)["confirmed"] == LINES, sent
            assert size_of(out) + plain.tell() == LINES * LINE_BYTES
        for name in os.listdir(out):
            os.unlink(os.path.join(out, name))
        return took

    found = {"committed": [], "piped": [], "plain": []}
    for turn in range(rounds + 1):  # the first one warms up
        for kind in sorted(found, reverse=turn % 2):
            found[kind].append(through(kind, turn))
    rates = {kind: [LINES / 1e6 / s for s in took[1:]] for kind, took in found.items()}
    for kind, what in (("committed", "into committed files"), ("piped", "through weft pipe")):
        rows.compare(f"lines of 100 B {what}", "M/s", "one synced file", rates[kind],
                     rates["plain"])


# --- several sinks of one node ---


def time_sinks(nodes, path, stage, count, is_partitioned=False):
    """Returns the seconds in which `count` sinks of the second node commit the file. A first source
    sends one line, so that neither claims nor the first placement are measured."""
    from support import cluster as e2e

    directories = [os.path.join(os.path.dirname(path), f"{stage}-{n}") for n in range(count)]
    recvs = [nodes[1].spawn("recv", stage, "--commit-to", directory, "--sources", "2",
                            *(["--partition", f"{n}/{count}"] if is_partitioned else []))
             for n, directory in enumerate(directories)]
    e2e.wait_until("the sinks are attached", lambda: any(
        (s["name"], s["sinks"]) == (stage, count) for s in nodes[1].info()["stages"]), every=0.01)
    assert nodes[0].run("send", stage, input=b"0" * (LINE_BYTES - 1) + b"\n").returncode == 0
    begin = time.monotonic()
    with open(path, "rb") as f:
        sent = nodes[0].run("send", stage, "-o", "json", stdin=f, timeout=120)
    assert [recv.wait() for recv in recvs] == [0] * count
    took = time.monotonic() - begin
    assert json.loads(sent.stdout)["confirmed"] == LINES, sent
    sizes = [size_of(d) for d in directories]
    assert sum(sizes) == (LINES + 1) * LINE_BYTES and min(sizes) > 0
    for directory in directories:
        shutil.rmtree(directory)
    return took


def bench_shared(cluster, rounds):
    """Sinks that share the keys of a node, in turns with a single one."""
    nodes = start(cluster, 2)
    path = text_file(cluster.dir)
    found = {1: [], 2: [], 4: []}
    for turn in range(rounds + 1):  # the first one warms up
        for count in sorted(found, reverse=turn % 2):
            found[count].append(time_sinks(nodes, path, f"shared{count}-{turn}", count))
    one, *others = ([LINES / 1e6 / s for s in took[1:]] for took in found.values())
    for count, rates in zip((2, 4), others):
        rows.compare(f"lines of 100 B into files of {count} sinks of a node", "M/s", "one sink",
                     rates, one)


def bench_partitions(cluster, rounds):
    """Two fixed partitions on one node, in turns with two sinks that have none."""
    nodes = start(cluster, VOTERS)
    path = text_file(cluster.dir)
    found = {"fixed": [], "moving": []}
    for turn in range(rounds + 1):  # the first one warms up
        for kind in sorted(found, reverse=turn % 2):
            found[kind].append(time_sinks(nodes, path, f"{kind}{turn}", 2, kind == "fixed"))
    fixed, moving = ([LINES / 1e6 / s for s in took[1:]] for took in found.values())
    rows.compare("lines of 100 B into files of 2 fixed partitions", "M/s", "no partitions",
                 fixed, moving)


# --- a record that comes alone ---


def tell_quantiles(what, took):
    took.sort()
    for quantile, at in (("p50", len(took) // 2), ("p99", -1)):
        rows.tell(f"{what}, {quantile}", took[at], "ms")


def bench_alone(cluster, rounds):
    """Each line comes after a pause, at another moment of the epochs' interval."""
    from support import cluster as e2e

    nodes = start(cluster, VOTERS)
    directory = os.path.join(cluster.dir, "alone")
    nodes[1].spawn("recv", "alone", "--commit-to", directory, "-q")
    send = nodes[0].spawn("send", "alone", "-q", stdin=subprocess.PIPE)
    took = []
    for turn in range(rounds + 1):  # the first one waits for the placement
        time.sleep(2 + turn / (rounds + 1))
        begin = time.monotonic()
        send.stdin.write(b"%d\n" % turn)
        send.stdin.flush()
        e2e.wait_until("the line is in a file", lambda: b"%d" % turn in committed([directory]),
                       every=0.001)
        took.append((time.monotonic() - begin) * 1e3)
    tell_quantiles("a single line until it is in a file", took[1:])


# --- what a failure takes ---


class Lines:
    """Numbered lines at a steady rate, from one node."""

    def __init__(self, node):
        self.count = 0
        self.send = node.spawn("send", "steady", "--sinks", "3", "-q", stdin=subprocess.PIPE)
        self.thread = threading.Thread(target=self.feed, daemon=True)
        self.thread.start()

    def feed(self):
        try:
            while True:
                self.send.stdin.write(b"%d\n" % self.count)
                self.send.stdin.flush()
                self.count += 1
                time.sleep(STEADY_S)
        except (BrokenPipeError, ValueError):
            pass


def committed(directories):
    lines = set()
    for directory in directories:
        for name in glob.glob(os.path.join(directory, "*")):
            with open(name, "rb") as f:
                lines.update(f.read().split())
    return lines


def bench_failures(cluster, rounds, what):
    nodes = start(cluster, 4)
    directories = [os.path.join(cluster.dir, f"files{n}") for n in range(3)]
    sinks = [node.spawn("recv", "steady", "--commit-to", directory, "-q")
             for node, directory in zip(nodes, directories)]
    lines = Lines(nodes[3])
    took = []
    for turn in range(rounds):
        at = 1 + turn % 2  # the first node leads
        time.sleep(3)
        sinks[at].kill() if what == "sink" else nodes[at].kill()
        begin, count = time.monotonic(), lines.count
        while len(committed(directories)) < count:
            time.sleep(0.01)
        took.append((time.monotonic() - begin) * 1e3)
        sinks[at].wait()
        if what == "node":
            nodes[at].seeds = cluster.seeds()
            nodes[at].start()
        sinks[at] = nodes[at].spawn("recv", "steady", "--commit-to", directories[at], "-q")
    lines.send.kill()
    tell_quantiles(f"kill -9 of a {what} until its lines are in files", took)


def bench_leader(cluster, rounds):
    from support import cluster as e2e

    nodes = start(cluster, 3)
    took = []
    for _ in range(rounds):
        assert nodes[1].call("barrier")[0] == 0
        time.sleep(3)
        nodes[0].kill()
        begin = time.monotonic()
        while nodes[1].call("barrier")[0] != 0:
            time.sleep(0.01)
        took.append((time.monotonic() - begin) * 1e3)
        nodes[0].seeds = cluster.seeds()
        nodes[0].start()
        e2e.agree(nodes, (1, 2, 3))
    tell_quantiles("kill -9 of the leader until the next checkpoint", took)


def main():
    arguments = rows.begin(__doc__.splitlines()[0])
    rows.run((lambda c: bench_cost(c, arguments.rounds),
              lambda c: bench_shared(c, arguments.rounds),
              lambda c: bench_partitions(c, arguments.rounds),
              lambda c: bench_alone(c, arguments.rounds),
              lambda c: bench_failures(c, arguments.rounds, "sink"),
              lambda c: bench_failures(c, arguments.rounds, "node"),
              lambda c: bench_leader(c, arguments.rounds)))


if __name__ == "__main__":
    main()
