#!/usr/bin/env python3
"""A service on three nodes: the cost of neighbours and lost nodes, and what a record waits for.

Every node has a batch worker of the stage `events`. Each row of the group `neighbours` compares
that stage with itself, in turns with and without its neighbours. The group `waits` delays all
connections or all syncs, and divides the added latency by the delay. It also measures PostgreSQL
workers, whose database has the same delays. The group `gaps` measures for how long the loss of one
node interrupts the commits of the others. It needs root, to give each node a network of its own."""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import statistics
import subprocess
import sys
import threading
import time

import rows

QUIET_SOURCES, IDLE_STAGES = 300, 99
COMMITS = 300
JOB_LINES = 2_000_000
ROUND_TRIP_S, SYNC_S, SLOW_SYNC_S = 0.06, 0.04, 0.1
FAULT_S = 8  # This includes the moment at which a silent node is declared dead.

# A record is the time at which it was sent. The sync stands for the worker's transaction, which
# also stores the batch's number. A worker without that number would wait for further syncs.
WORKER = """
import os, sys, time, weft
socket, stage, directory = sys.argv[1:]
stored = 0
with open(directory + ".latencies", "a", buffering=1) as latencies:
    for batch in weft.connect(socket).batches(stage, directory, lambda: stored, sources=0):
        os.fsync(latencies.fileno())
        stored = batch.number
        latencies.write("".join(f"{time.monotonic() - float(sent)}\\n" for sent in batch))
"""

PRODUCER = """
import sys, time, weft
with weft.connect(sys.argv[1]).source("events", timeout=60) as source:
    while True:
        source.send(str(time.monotonic()))
        source.flush()
        time.sleep(0.01)
"""

DATABASE_WORKER = """
import sys, weft.postgres
socket, stage, url = sys.argv[1:]
def store(batch, db):
    db.execute("INSERT INTO results SELECT unnest(%s::float8[])", [list(map(float, batch))])
weft.postgres.process(stage, url, store, node=weft.connect(socket))
"""


class Service(contextlib.ExitStack):
    def __init__(self, cluster, round_trip_s=None, launcher=()):
        from support import cluster as e2e
        from support import ports

        super().__init__()
        self.dir, self.nodes = pathlib.Path(cluster.dir), []
        for number in (1, 2, 3):
            settings = {"gossip.interval": "500ms", "checkpoint.expect": 3, "cluster.new": "yes",
                        "node.data_dir": self.dir / f"data{number}", "launcher": list(launcher)}
            if round_trip_s is not None:
                port = ports.free_port()
                link = self.delay(port, round_trip_s)
                settings |= {"shuffle.bind": f"127.0.0.1:{port}", "shuffle.advertise": link.addr}
            self.nodes.append(self.start_node(cluster, number, settings))
        e2e.agree(self.nodes, (1, 2, 3))
        for node in self.nodes:
            self.start_worker(self, node, "events", launcher)
        self.source = self.open_source(self, 1, "events", sinks=3)

    def start_node(self, cluster, number, settings):
        return cluster.node(number, **settings).start()

    def delay(self, port, round_trip_s):
        from support import proxy

        link = self.enter_context(contextlib.closing(proxy.TcpProxy(port)))
        link.forward.delay = link.back.delay = round_trip_s / 2
        return link

    @staticmethod
    def start(stack, command):
        from support.postgres import PYTHONPATH

        process = subprocess.Popen(command, env={**os.environ, "PYTHONPATH": ":".join(PYTHONPATH)},
                                   stderr=subprocess.DEVNULL)
        stack.callback(process.wait)
        stack.callback(process.kill)

    def start_worker(self, stack, node, stage, launcher):
        directory = self.dir / f"{stage}{node.number}-{time.monotonic_ns()}"
        self.start(stack, [*launcher, sys.executable, "-c", WORKER, node.socket, stage, directory])

    def open_source(self, stack, index, stage, **options):
        import weft

        source = weft.connect(self.nodes[index % 3].socket).source(stage, timeout=60, **options)
        return stack.enter_context(source)

    def processor_s(self):
        return sum(int(path.read_text().split()[0]) for node in self.nodes
                   for path in pathlib.Path(f"/proc/{node.process.pid}").glob("task/*/schedstat")
                   ) / 1e9

    def commit_one_by_one(self):
        """Returns the nodes' processor time for a commit, and its median latency, in ms."""
        waits, before = [], self.processor_s()
        for _ in range(COMMITS):
            time.sleep(0.012)
            began = time.monotonic()
            self.source.send(str(began))
            self.source.wait_for_commit(60)
            waits.append(time.monotonic() - began)
        return (self.processor_s() - before) / COMMITS * 1e3, statistics.median(waits) * 1e3

    def run_job(self):
        """Returns the millions of lines that another stage commits in a second."""
        lines, out = self.dir / "lines", self.dir / "job"
        if not lines.exists():
            lines.write_bytes(b"".join(b"%99d\n" % i for i in range(1000)) * (JOB_LINES // 1000))
        sink = self.nodes[2].spawn("recv", "job", "--commit-to", out, "--sources", "2")
        self.nodes[1].run("send", "job", input=b"%99d\n" % 0).check_returncode()
        began = time.monotonic()
        with lines.open("rb") as file:
            self.nodes[1].run("send", "job", stdin=file, timeout=120).check_returncode()
        took = time.monotonic() - began
        assert sink.wait() == 0
        assert sum(path.stat().st_size for path in out.iterdir()) == 100 * (JOB_LINES + 1)
        for path in out.iterdir():
            path.unlink()
        return JOB_LINES / 1e6 / took

    def steady_latency(self, count=600):
        """Returns the median seconds until a worker has processed one of 100 records a second."""
        from support.cluster import wait_until

        def latencies():
            return [float(word) for path in paths for word in path.read_text().split()]

        paths = list(self.dir.glob("events*.latencies"))
        for path in paths:
            path.write_text("")
        for _ in range(count):
            time.sleep(random.expovariate(100))
            self.source.send(str(time.monotonic()))
            self.source.flush()
        wait_until("all records are processed", lambda: len(latencies()) == count)
        return statistics.median(latencies())


class DatabaseService(Service):
    """A record counts as processed when a connection without a delay can see its row."""

    def __init__(self, cluster, round_trip_s, launcher):
        from support.postgres import Postgres

        self.server = Postgres(cluster.dir, launcher=launcher)
        self.round_trip_s = round_trip_s
        with contextlib.ExitStack() as stack:
            stack.callback(self.server.close)
            self.server.start().query("CREATE TABLE results (sent float8 PRIMARY KEY)")
            super().__init__(cluster, round_trip_s, launcher)
            self.done = threading.Event()
            watcher = threading.Thread(target=self.watch, args=(
                stack.enter_context(open(self.dir / "events.latencies", "a", buffering=1)),))
            watcher.start()
            stack.callback(watcher.join)
            stack.callback(self.done.set)
            self.database = stack.pop_all()

    def __exit__(self, *error):
        with self.database:
            return super().__exit__(*error)

    def start_worker(self, stack, node, stage, launcher):
        port = self.delay(self.server.port, self.round_trip_s).addr.rpartition(":")[2]
        self.start(stack, [sys.executable, "-c", DATABASE_WORKER, node.socket, stage,
                           self.server.url(port=port)])

    def watch(self, latencies):
        seen = set()
        with self.server.connect() as db:
            while not self.done.wait(0.005):
                new = set(db.execute("SELECT sent FROM results").fetchall()) - seen
                seen |= new
                latencies.writelines(f"{time.monotonic() - sent}\n" for sent, in new)


class ServiceOnHosts(Service):
    """Each node has a network namespace, so that its packets can be dropped."""

    def __init__(self, cluster, hosts):
        self.hosts = hosts
        super().__init__(cluster)

    def start_node(self, cluster, number, settings):
        from support.hosts import GOSSIP_PORT, SHUFFLE_PORT

        address = self.hosts.address(number)
        return super().start_node(cluster, number, settings | {
            "launcher": self.hosts.launcher(number), "security.insecure": "yes",
            "gossip.bind": f"{address}:{GOSSIP_PORT}", "shuffle.bind": f"{address}:{SHUFFLE_PORT}"})

    def longest_gap(self, lost, fault):
        """Returns the most seconds between two commits of a source on one of the other nodes."""
        def commit_until_done(source):
            times = [time.monotonic()]
            while not done.wait(0.01):
                source.send(str(time.monotonic()))
                source.wait_for_commit(60)
                times.append(time.monotonic())
            return max(later - earlier for earlier, later in zip(times, times[1:]))

        self.start(self, [sys.executable, "-c", PRODUCER, lost.socket])
        sources = [self.open_source(self, index, "events")
                   for index, node in enumerate(self.nodes) if node is not lost]
        time.sleep(3)
        assert any(path.stat().st_size for path in self.dir.glob("events*.latencies"))
        done = threading.Event()
        with concurrent.futures.ThreadPoolExecutor() as threads:
            gaps = threads.map(commit_until_done, sources)
            try:
                time.sleep(1 + random.random())
                fault(self.hosts, lost)
                time.sleep(FAULT_S)
            finally:
                done.set()
        assert lost.number not in self.nodes[1].live()
        return max(gaps)


def add_quiet_sources(service, stack):
    run = time.monotonic_ns()
    sources = [service.open_source(stack, i, "events", name=f"quiet{i}-{run}" if i % 2 else None)
               for i in range(QUIET_SOURCES)]
    for source in sources:
        source.send(str(time.monotonic()))


def add_idle_stages(service, stack):
    for i in range(IDLE_STAGES):
        service.start(stack, service.nodes[i % 3].command(
            "recv", f"idle{i}", "--follow", "--commit-to", service.dir / f"idle{i}"))
    for i in range(IDLE_STAGES):
        service.open_source(stack, i + 1, f"idle{i}").send("only")


def compare(name, unit, alone, beside):
    rows.compare(name, unit, "alone", beside, alone)


def bench_idle(cluster, rounds, what, add_neighbours):
    alone, beside, grown = [], [], []
    with Service(cluster) as service:
        for _ in range(rounds):
            alone.append((*service.commit_one_by_one(), service.run_job()))
            with contextlib.ExitStack() as stack:
                add_neighbours(service, stack)
                time.sleep(3)
                before = sum(node.memory_kib() for node in service.nodes)
                commit = service.commit_one_by_one()
                grown.append(sum(node.memory_kib() for node in service.nodes) - before)
                beside.append((*commit, service.run_job()))
    for (name, unit), a, b in zip((("processor time of a commit", "ms"),
                                   ("latency of a commit", "ms"), ("job", "M/s")),
                                  zip(*alone), zip(*beside)):
        compare(f"{name} beside {what}", unit, a, b)
    rows.tell(f"memory added by a commit beside {what}", min(grown) * 1024 / COMMITS, "B")


def bench_slow_stage(cluster, rounds):
    from support.disks import slow_syncs

    def feed(source, done):
        while not done.wait(0.02):
            source.send(str(time.monotonic()))

    alone, beside = [], []
    with Service(cluster) as service:
        service.start_worker(service, service.nodes[2], "slow", slow_syncs(SLOW_SYNC_S))
        slow = service.open_source(service, 0, "slow")
        for _ in range(rounds):
            alone.append(service.steady_latency() * 1e3)
            done = threading.Event()
            feeder = threading.Thread(target=feed, args=(slow, done))
            feeder.start()
            beside.append(service.steady_latency() * 1e3)
            done.set()
            feeder.join()
            slow.wait_for_commit(60)
    compare("latency of a record beside a slow stage", "ms", alone, beside)


def bench_waits(rounds, kind, until):
    from support.disks import slow_syncs

    def latency(round_trip_s, sync_s):
        def measure(cluster):
            with kind(cluster, round_trip_s, slow_syncs(sync_s)) as service:
                found.extend(service.steady_latency() for _ in range(rounds))

        found = []
        rows.run([measure])
        return statistics.median(found)

    least_s = 0.002
    usual = latency(least_s, least_s)
    rows.tell(f"round trips until {until}",
              (latency(least_s + ROUND_TRIP_S, least_s) - usual) / ROUND_TRIP_S, "")
    rows.tell(f"syncs until {until}",
              (latency(least_s, least_s + SYNC_S) - usual) / SYNC_S, "")


FAULTS = {
    "killed": lambda hosts, node: node.kill(),
    "frozen": lambda hosts, node: node.freeze(),
    "cut off": lambda hosts, node: hosts.cut(node.number),
}


def bench_gaps(rounds, fault):
    """Each round loses the leader (node 1) of one cluster and a follower of another. The longer of
    the two gaps counts."""
    from support.hosts import Hosts

    def gap(number):
        def measure(cluster):
            with contextlib.closing(Hosts(3)) as hosts, ServiceOnHosts(cluster, hosts) as service:
                found.append(service.longest_gap(service.nodes[number - 1], FAULTS[fault]))

        found = []
        rows.run([measure])
        return found[0]

    rows.tell(f"gap between commits when a node is {fault}",
              statistics.median(max(gap(1), gap(3)) for _ in range(rounds)), "s")


def main():
    arguments = rows.begin(__doc__.splitlines()[0], ("neighbours", "waits", "gaps"))
    rounds = min(arguments.rounds, 5)
    if "neighbours" in arguments.groups:
        rows.run((lambda c: bench_idle(c, rounds, "quiet sources", add_quiet_sources),
                  lambda c: bench_idle(c, rounds, "idle stages", add_idle_stages),
                  lambda c: bench_slow_stage(c, rounds)))
    if "waits" in arguments.groups:
        bench_waits(rounds, Service, "a batch is processed")
        bench_waits(rounds, DatabaseService, "a result is in PostgreSQL")
    if "gaps" in arguments.groups:
        from support import machine

        if not machine.has("hosts"):
            sys.exit("the group `gaps` needs root, iproute2 and nftables")
        for fault in FAULTS:
            bench_gaps(rounds, fault)


if __name__ == "__main__":
    main()
