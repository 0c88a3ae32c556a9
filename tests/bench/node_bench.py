#!/usr/bin/env python3
"""Whole nodes, as people meet them: lines through both local sockets, what they
cost from node to node, the first contact with a peer, and a node without work.

    tests/bench/node_bench.py --weft build/release/weft [--rounds 9] [--json]

Each figure stands beside a baseline of the same rounds: lines beside `cat` into
the same reader or beside four processes that only copy, a first contact beside a
second one.
"""

import collections
import contextlib
import json
import os
import pathlib
import resource
import socket
import statistics
import subprocess
import time
import urllib.request

import rows
import support  # noqa: F401  It puts the built library on the path.
import weft

LINES = 2_000_000
LINE_BYTES = 100
PEERS = 9
IDLE_S = 10


def seconds(work):
    start = time.monotonic()
    work()
    return time.monotonic() - start


def text_file(directory):
    """LINES lines of LINE_BYTES, a hundred thousand different ones."""
    path = os.path.join(directory, "lines")
    block = "".join(f"{i:0{LINE_BYTES - 1}d}\n" for i in range(100_000))
    with open(path, "w", encoding="ascii") as f:
        for _ in range(LINES // 100_000):
            f.write(block)
    return path


def bench_lines(cluster, rounds):
    """send -> node -> recv on one node, beside cat | cat."""
    node = cluster.node(1, **{"gossip.interval": "500ms"}).start()
    path = text_file(cluster.dir)

    def through_weft():
        recv = node.spawn("recv", "bench", stdout=subprocess.DEVNULL)
        with open(path, "rb") as f:
            sent = node.run("send", "bench", "-o", "json", stdin=f)
        assert json.loads(sent.stdout)["confirmed"] == LINES, sent
        assert recv.wait() == 0

    def through_cat():
        with open(path, "rb") as f:
            cat = subprocess.Popen(["cat"], stdin=f, stdout=subprocess.PIPE)
            subprocess.run(["cat"], stdin=cat.stdout, stdout=subprocess.DEVNULL, check=True)
            assert cat.wait() == 0
            cat.stdout.close()

    ours, cat = [], []
    for _ in range(rounds):
        ours.append(seconds(through_weft))
        cat.append(seconds(through_cat))
    rows.compare(f"lines of {LINE_BYTES} B, send to recv", "M/s", "cat",
                 [LINES / took / 1e6 for took in ours], [LINES / took / 1e6 for took in cat])


def bench_pipe(cluster, rounds, relay):
    """send -> node -> node -> recv -> a pipe: processor time of all four, beside four
    processes that only copy."""
    nodes = cluster.start(2, **{"gossip.interval": "500ms"})
    path = text_file(cluster.dir)

    def through_weft():
        recv = nodes[1].spawn("recv", "bench", stderr=None)
        with open(path, "rb") as f:
            send = nodes[0].spawn("send", "bench", "-q", stdin=f, stderr=None)
        read_all(recv.stdout)
        assert (send.wait(), recv.wait()) == (0, 0)

    def through_relays():
        with subprocess.Popen([relay, path], stdout=subprocess.PIPE) as process:
            read_all(process.stdout)

    def spent_s(work):
        before_ms = sum(cpu_ms(node) for node in nodes) + children_ms()
        work()
        return (sum(cpu_ms(node) for node in nodes) + children_ms() - before_ms) / 1e3

    gigabytes = LINES * LINE_BYTES / 1e9
    ours, relays = [], []
    for _ in range(rounds):
        ours.append(spent_s(through_weft) / gigabytes)
        relays.append(spent_s(through_relays) / gigabytes)
    rows.compare(f"lines of {LINE_BYTES} B into a pipe, two nodes", "s/GB", "copying", ours, relays)


def read_all(pipe):
    arrived = 0
    while piece := os.read(pipe.fileno(), 1 << 20):
        arrived += len(piece)
    assert arrived == LINES * LINE_BYTES, arrived


def bench_python(cluster, rounds):
    """The Python client writes lines in batches, and reads them."""
    node = cluster.node(1, **{"gossip.interval": "500ms"}).start()
    path = text_file(cluster.dir)
    batch = [b"%0*d" % (LINE_BYTES, i) for i in range(LINES // 20)]
    sent, received = [], []

    def send():
        with weft.connect(node.socket).source("bench", sinks=1) as source:
            for _ in range(10):
                source.send_many(batch)

    for _ in range(rounds):
        recv = node.spawn("recv", "bench", stdout=subprocess.DEVNULL)
        sent.append(seconds(send))
        assert recv.wait() == 0
        with open(path, "rb") as f:
            process = node.spawn("send", "bench", "-q", stdin=f)
        received.append(seconds(lambda: collections.deque(
            weft.connect(node.socket).sink("bench", sources=1), maxlen=0)))
        assert process.wait() == 0
    rows.tell(f"Python client, lines of {LINE_BYTES} B sent",
              LINES / 2 / statistics.median(sent) / 1e6, "M/s")
    rows.tell(f"Python client, lines of {LINE_BYTES} B received",
              LINES / statistics.median(received) / 1e6, "M/s")


def children_ms():
    """Processor time of all processes of ours that have ended."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1e3 * (usage.ru_utime + usage.ru_stime)


def bench_contact(cluster):
    """One record to a peer that gossip knows, first and again."""
    a = cluster.node(1).start()
    peers = [cluster.node(i).start() for i in range(2, 2 + PEERS)]
    a.run("members", "--wait", str(1 + PEERS))
    first, again = [], []
    for peer in peers:
        stage = f"s{peer.number}"
        for times in (first, again):
            recv = peer.spawn("recv", stage)
            wait_for_sink(a, peer, stage)
            times.append(seconds(lambda s=stage: a.run("send", s, "-q", input=b"x\n")))
            assert recv.communicate()[0] == b"x\n"
            wait_for_no_sink(a, peer)
    rows.compare("one record, at first contact", "ms", "a second",
                 [1e3 * took for took in first], [1e3 * took for took in again])


def sinks_of(node, peer):
    return node.get("weft:sinks", peer.number)


def wait_for_sink(node, peer, stage):
    while stage not in (sinks_of(node, peer) or ""):
        time.sleep(0.02)


def wait_for_no_sink(node, peer):
    while sinks_of(node, peer) is not None:
        time.sleep(0.02)


def bench_idle(cluster):
    """Memory and processor time of a node in a quiet cluster of three."""
    nodes = [cluster.node(i, **{"gossip.interval": "500ms"}).start() for i in (1, 2, 3)]
    nodes[0].run("members", "--wait", "3")
    before = [cpu_ms(n) for n in nodes]
    time.sleep(IDLE_S)
    spent = [cpu_ms(n) - b for n, b in zip(nodes, before)]
    rss = [rss_mib(n) for n in nodes]
    assert all(n.live() == [1, 2, 3] for n in nodes)
    rows.tell("an idle node of three, memory", statistics.median(rss), "MiB")
    rows.tell("an idle node of three, of a core", statistics.median(spent) / IDLE_S / 10, "%")


def bench_http(cluster):
    """The latest round of gossip: of a node with as many HTTP clients as it takes, which
    ask without end or never finish asking, and of one without."""
    settings = {"gossip.interval": "500ms", "admin.bind": "127.0.0.1:0"}
    asked, quiet = cluster.start(2, **settings)
    port = int(asked.log().split("admin HTTP at http://127.0.0.1:")[1].split()[0])
    slow = [socket.create_connection(("127.0.0.1", port)) for _ in range(40)]
    end = time.monotonic() + IDLE_S
    answers = 0
    while time.monotonic() < end:
        for s in slow:
            with contextlib.suppress(OSError):  # the node ends it after ten seconds
                s.send(b"x")
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
            answers += answer.read().startswith(b"# HELP")
    assert answers > IDLE_S, answers
    late = [node.info()["loop"]["latest_round_ms"] for node in (asked, quiet)]
    rows.compare("latest gossip round, with HTTP clients", "ms", "without", [late[0]],
                 [max(late[1], 1)])


def cpu_ms(node):
    with open(f"/proc/{node.process.pid}/schedstat", encoding="ascii") as f:
        return int(f.read().split()[0]) / 1e6


def rss_mib(node):
    with open(f"/proc/{node.process.pid}/status", encoding="ascii") as f:
        for line in f:
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) / 1024
    raise AssertionError("a process without memory")


def main():
    arguments = rows.begin(__doc__.splitlines()[0])
    relay = pathlib.Path(arguments.weft).parent / "tests/relay_bench"
    rows.run((lambda c: bench_lines(c, arguments.rounds),
              lambda c: bench_pipe(c, arguments.rounds, relay),
              lambda c: bench_python(c, arguments.rounds), bench_contact, bench_idle, bench_http))


if __name__ == "__main__":
    main()
