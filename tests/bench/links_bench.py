#!/usr/bin/env python3
"""Hosts with links of a limited rate, which an all-to-all load fills.

    tests/bench/links_bench.py --weft build/release/weft [--rounds 9] [--json] [GROUP...]

The baseline is the same load on bare TCP connections, which leaves only the network's own queues
in the way of other work. The hosts are network namespaces, so this benchmark needs root.
"""

import concurrent.futures
import contextlib
import ctypes
import itertools
import os
import pathlib
import secrets
import socket
import statistics
import subprocess
import sys
import threading
import time

import rows

HOSTS = 1, 2, 3
PAIRS = list(itertools.permutations(HOSTS, 2))
RECORD = bytes(64 << 10)
WARM_UP_S, MEASURE_S, FILE_S = 2, 4, 12
LIMIT_S = 60
THREADS = concurrent.futures.ThreadPoolExecutor(32)


class Network(contextlib.ExitStack):
    """The hosts, each with a node."""

    def __init__(self, cluster, mbit, is_encrypted=False, count=3, queue_ms=20, **settings):
        import weft
        from support.cluster import agree
        from support.hosts import Hosts

        super().__init__()
        self.dir = pathlib.Path(cluster.dir)
        self.bytes_per_s = mbit * 125_000
        self.hosts = self.enter_context(contextlib.closing(Hosts(count)))
        self.hosts.limit(mbit, queue_ms)
        key = self.dir / "key"
        key.touch(0o600)
        key.write_text(secrets.token_hex(32))
        settings |= {"security.key_file": key} if is_encrypted else {"security.insecure": "yes"}
        self.nodes = {i: cluster.node(i, launcher=self.hosts.launcher(i), **settings, **{
            "gossip.bind": f"{self.hosts.address(i)}:7741", "gossip.interval": "500ms",
            "shuffle.bind": f"{self.hosts.address(i)}:7742", "checkpoint.expect": count,
            "node.data_dir": self.dir / f"data{i}"}).start() for i in self.hosts.names}
        agree(self.nodes.values(), list(self.nodes))
        self.clients = {i: weft.connect(node.socket) for i, node in self.nodes.items()}

    def lengthen(self, host, round_trip_ms):
        """Puts a delay between the host and the hub."""
        from support.hosts import ip_batch

        ip_batch(self.hosts.hub, "link add far type bridge", "link set far up",
                 f"link set port{host} master far",
                 *(line for tap, bridge in (("near-end", "bridge"), ("far-end", "far"))
                   for line in (f"tuntap add {tap} mode tap",
                                f"link set {tap} master {bridge} txqueuelen 10000 up")))
        self.enter_context(subprocess.Popen(
            ["ip", "netns", "exec", self.hosts.hub, sys.executable,
             pathlib.Path(__file__).with_name("long_cable.py"), "near-end", "far-end",
             str(round_trip_ms / 2)], stdin=subprocess.PIPE))

    def spawn(self, host, *arguments):
        process = self.nodes[host].spawn(*map(str, arguments), stderr=None)
        self.callback(process.end)
        return process

    def open_socket(self, host):
        def enter_and_open():
            with open(f"/run/netns/{self.hosts.names[host]}", "rb") as namespace:
                assert ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0
            return self.enter_context(socket.socket())

        with concurrent.futures.ThreadPoolExecutor(1) as thread:
            return thread.submit(enter_and_open).result()

    def open_peers(self, stage, pace=False):
        peers = {i: self.enter_context(self.clients[i].peers(stage, LIMIT_S, pace=pace))
                 for i in HOSTS}
        for handle in peers.values():
            handle.list(wait=len(HOSTS))
        return peers


# --- loads ---


class Load:
    """In each pair, the first host sends to the second during a `with` block. Afterwards, `share`
    is the payload that has arrived after the warm-up, as a percentage of the senders' links."""

    def __init__(self, network, pairs=PAIRS, warm_up_s=WARM_UP_S):
        self.network, self.pairs, self.warm_up_s = network, pairs, warm_up_s
        self.ending = threading.Event()
        self.sent, self.received = [], []

    def __enter__(self):
        self.threads = self.start()
        time.sleep(self.warm_up_s)
        self.began = time.monotonic(), sum(self.received)
        return self

    def __exit__(self, *error):
        senders = {sender for sender, _ in self.pairs}
        capacity = (time.monotonic() - self.began[0]) * self.network.bytes_per_s * len(senders)
        self.share = 100 * (sum(self.received) - self.began[1]) / capacity
        self.ending.set()
        for thread in self.threads:
            thread.result(LIMIT_S)
        assert sum(self.received) == sum(self.sent) > 0


class TcpLoad(Load):
    def start(self):
        threads = []
        for sender, receiver in self.pairs:
            client, listener = map(self.network.open_socket, (sender, receiver))
            listener.bind((self.network.hosts.address(receiver), 0))
            listener.listen()
            client.connect(listener.getsockname())
            threads += THREADS.submit(self.send, client), THREADS.submit(self.receive, listener)
        return threads

    def send(self, connection):
        with connection:
            while not self.ending.is_set():
                connection.sendall(RECORD)
                self.sent.append(len(RECORD))

    def receive(self, listener):
        with listener.accept()[0] as connection:
            while data := connection.recv(len(RECORD), socket.MSG_WAITALL):
                self.received.append(len(data))


class PeerLoad(Load):
    """Each sender ends with a barrier, and `barriers_s` lists how long those have taken."""

    pace = False

    def start(self):
        self.barriers_s = []
        peers = self.network.open_peers("bulk-" + secrets.token_hex(4), self.pace)
        return [*(THREADS.submit(self.send, peers[sender], to) for sender, to in self.pairs),
                *(THREADS.submit(self.receive, handle) for handle in peers.values())]

    def send(self, handle, receiver):
        while not self.ending.is_set():
            handle.send_to(receiver, RECORD)
            self.sent.append(len(RECORD))
        handle.fan_out_barrier([receiver], checkpoint=time.monotonic_ns())

    def receive(self, handle):
        for _ in (pair for pair in self.pairs if pair[1] == handle.id):
            while (message := handle.recv()).kind != "barrier":
                self.received.append(len(message.record))
            self.barriers_s.append((time.monotonic_ns() - message.barrier.checkpoint) / 1e9)


class PacedLoad(PeerLoad):
    pace = True


# --- light work beside the load ---


def prepare_light_work(network):
    """Returns the operations by their names."""
    import weft

    peers = network.open_peers("calls")
    members = list(THREADS.map(lambda client: network.enter_context(client.group("rounds", 3)),
                               network.clients.values()))
    network.callback(lambda: list(THREADS.map(lambda member: member.finish(), members)))
    network.spawn(2, "recv", "orders", "-q", "--follow", "--commit-interval", "7ms",
                  "--commit-to", network.dir / "orders")
    producer = weft.Producer("orders", path=network.nodes[1].socket)
    network.callback(producer.close)

    def request():
        peers[1].send_to(2, b"ping")
        peers[2].send_to(1, peers[2].recv().record)
        assert peers[1].recv().record == b"ping"

    def group_round():
        assert set(THREADS.map(lambda member: member.allreduce(1), members)) == {len(HOSTS)}

    def checkpoint():
        assert network.clients[1].checkpoint()["outcome"] == "committed"

    return {"a request": request, "a group's round": group_round,
            "a commit": lambda: producer.send(b"order"), "a checkpoint": checkpoint}


def median_ms(operation):
    times, end = [], time.monotonic() + MEASURE_S
    while (start := time.monotonic()) < end:
        operation()
        times.append(1000 * (time.monotonic() - start))
        time.sleep(0.1)
    return statistics.median(times)


def bench_neighbours(cluster, rounds, is_encrypted):
    results = {PeerLoad: [], TcpLoad: []}
    with Network(cluster, 50, is_encrypted) as network:
        work = prepare_light_work(network)
        for operation in work.values():
            operation()
        for _, kind in itertools.product(range(rounds), results):
            with kind(network) as load:
                times = dict(zip(work, THREADS.map(median_ms, work.values())))
            results[kind].append({**times, "the load": load.share})
    for name in results[PeerLoad][0]:
        rows.compare(f"{name} on a full link{', encrypted' if is_encrypted else ''}",
                     "ms" if name in work else "%", "TCP load",
                     *([result[name] for result in each] for each in results.values()))


# --- files and barriers ---


def send_files(network, stage):
    """Sends a file from each host exactly once. Returns the percentage of the links' rate."""
    file = network.dir / "input"
    hosts = len(network.nodes)
    count = FILE_S * network.bytes_per_s * hosts // (hosts - 1) // 1000  # Some lines stay local.
    file.write_bytes(b"".join(b"%0999d\n" % i for i in range(count)))
    sinks = [network.spawn(i, "recv", stage, "-q", "--sources", hosts,
                           "--commit-to", network.dir / f"{stage}.{i}") for i in network.nodes]
    time.sleep(WARM_UP_S)
    began = time.monotonic()
    sources = [network.spawn(i, "send", stage, file, "-q", "--sinks", hosts) for i in network.nodes]
    assert all(program.wait(LIMIT_S) == 0 for program in sources + sinks)
    seconds = time.monotonic() - began
    committed = sum(map(os.path.getsize, network.dir.glob(f"{stage}.*/{stage}-*")))
    assert committed == hosts * os.path.getsize(file)
    return 100 * FILE_S / seconds


def run_alone(load):
    with load:
        time.sleep(MEASURE_S)
    return load


def bench_files(cluster, rounds):
    with Network(cluster, 20) as network:
        shares = [(send_files(network, f"files{i}"), run_alone(TcpLoad(network)).share)
                  for i in range(rounds)]
    rows.compare("files sent exactly once on a full link", "%", "TCP load", *zip(*shares))


def bench_barriers(cluster, rounds, kind):
    with Network(cluster, 20) as network:
        loads = [run_alone(kind(network)) for _ in range(rounds)]
    name = "with pacing" if kind.pace else "without pacing"
    rows.tell(f"a barrier {name}",
              statistics.median(s for load in loads for s in load.barriers_s), "s")
    rows.tell(f"the load {name}", statistics.median(load.share for load in loads), "%")


# --- shared links, many nodes and long distances ---


def bench_foreign(cluster, rounds):
    """Bare TCP fills deep queues. The baseline is a request, which needs one round trip."""
    times = []
    with Network(cluster, 5, queue_ms=500) as network:
        work = prepare_light_work(network)
        work = work["a commit"], work["a request"]
        for operation in work:
            operation()
        for _ in range(rounds):
            with TcpLoad(network, 2 * PAIRS):
                times.append(list(THREADS.map(median_ms, work)))
    rows.compare("a commit beside foreign traffic", "ms", "a request", *zip(*times))


def bench_thirty(cluster, rounds):
    with Network(cluster, 5, count=30, queue_ms=100) as network:
        shares = [send_files(network, f"files{i}") for i in range(rounds)]
    rows.tell("files sent exactly once among 30 nodes", statistics.median(shares), "%")


def bench_far(cluster, rounds):
    with Network(cluster, 100, queue_ms=100) as network:
        network.lengthen(2, 200)
        shares = [[run_alone(kind(network, [(1, 2)], warm_up_s=6)).share
                   for kind in (PeerLoad, TcpLoad)] for _ in range(rounds)]
    rows.compare("a stream with a round trip of 200 ms", "%", "TCP load", *zip(*shares))


def main():
    groups = {"neighbours": [lambda c: bench_neighbours(c, rounds, is_encrypted=False)],
              "encrypted": [lambda c: bench_neighbours(c, rounds, is_encrypted=True)],
              "files": [lambda c: bench_files(c, rounds)],
              "barriers": [lambda c: bench_barriers(c, rounds, PacedLoad),
                           lambda c: bench_barriers(c, rounds, PeerLoad)],
              "foreign": [lambda c: bench_foreign(c, rounds)],
              "thirty": [lambda c: bench_thirty(c, rounds)],
              "far": [lambda c: bench_far(c, rounds)]}
    arguments = rows.begin(__doc__.splitlines()[0], tuple(groups))
    rounds = arguments.rounds
    if os.geteuid() != 0:
        raise SystemExit("the benchmark links creates network namespaces, so it must run as root")
    rows.run(bench for name in arguments.groups for bench in groups[name])


if __name__ == "__main__":
    main()
