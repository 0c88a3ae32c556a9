#!/usr/bin/env python3
"""Membership of 100 real nodes compared with Serf, and the cost of a commit among them.

    tests/bench/large_bench.py --weft build/release/weft [--rounds 9] [--json] [SIZE…]

Both systems run in turns, with encryption and their default timing. The benchmark has its own
network namespace, so the loopback device counts exactly their traffic, including packet headers.
All files are in memory, because a hundred nodes would otherwise wait for the same disk.
"""

import concurrent.futures
import contextlib
import os
import pathlib
import random
import re
import shutil
import signal
import statistics
import subprocess
import sys
import time

import rows

ROOT = pathlib.Path(__file__).resolve().parents[2]
SERF = shutil.which("serf") or ROOT / "build/serf/usr/bin/serf"
SEEDS, BUSY = 3, 3
START_S = 8  # The traffic of the start is counted until this long after all members have met.
SETTLE_S, IDLE_S = 30, 10  # The traffic then needs a while to fall to its idle level.
LIMIT_S = 180  # Serf may need several of its periodic exchanges to repair lost messages.
RECORDS, RECORD_PAUSE_S = 200, 0.05
NAMES, NAMES_AT_ONCE = 1024, 32  # These fill the table of source names.
# This launcher stops before it runs its command, so that all members can start at the same moment.
GATE = ["sh", "-c", 'kill -STOP $$; exec "$@"', "gate"]


def host(number):
    return f"127.0.1.{number}"


def loopback_kb():
    return int(re.search(r"lo: *(\d+)", pathlib.Path("/proc/net/dev").read_text())[1]) / 1e3


def processor_ms(processes):
    return sum(int(path.read_text().split()[0]) for process in processes
               for path in pathlib.Path(f"/proc/{process.pid}").glob("task/*/schedstat")) / 1e6


class Members(contextlib.ExitStack):
    """The processes of one cluster by number, each with a log of what it has noticed."""

    def __init__(self, cluster, size):
        super().__init__()
        self.cluster, self.size, self.processes, self.logs = cluster, size, {}, {}
        self.numbers = range(1, size + 1)

    def spawn(self, number, command):
        path = self.logs.setdefault(number, pathlib.Path(self.cluster.dir, f"log{number}"))
        with path.open("ab") as log:
            process = subprocess.Popen(command, stdout=log, stderr=log)
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def time_until_logged(self, action, numbers, pattern, count=1):
        """Returns the seconds from the action until each log has that many different matches."""
        def matches(number):
            return len(set(re.findall(pattern, self.logs[number].read_text())))

        assert not any(map(matches, numbers)), f"{pattern} was logged before its cause"
        began = time.monotonic()
        action()
        for number in numbers:
            while matches(number) < count:
                assert time.monotonic() < began + LIMIT_S, f"member {number} lacks {pattern}"
                time.sleep(0.01)
        return time.monotonic() - began

    def meet(self):
        """Starts all members at once, and returns the seconds until they know each other."""
        def open_gates():
            for process in self.processes.values():
                process.send_signal(signal.SIGCONT)

        for number in self.numbers:
            self.processes[number] = self.start(number)
            os.waitid(os.P_PID, self.processes[number].pid, os.WSTOPPED | os.WNOWAIT)
        return self.time_until_logged(open_gates, self.numbers, *self.joined())

    def time_death(self, victim, fault):
        return self.time_until_logged(lambda: self.processes[victim].send_signal(fault),
                                      range(1, victim), self.died(victim))


class Weft(Members):
    def start(self, number):
        key = pathlib.Path(self.cluster.dir, "key")
        if number == 1:
            key.touch(0o600)
            key.write_text(os.urandom(32).hex())
        # Real ids are random, and so compress badly. The first node has the lowest id, and leads.
        node = self.cluster.node(number, launcher=GATE, **{
            "seeds": [f"{host(seed)}:7741" for seed in range(1, SEEDS + 1)],
            "node.id": number << 56 | random.getrandbits(56),
            "node.data_dir": f"{self.cluster.dir}/data{number}", "security.key_file": key,
            "gossip.bind": f"{host(number)}:7741", "shuffle.bind": f"{host(number)}:7742",
            "gossip.interval": "500ms", "checkpoint.expect": self.size}).start(wait=False)
        self.logs[number] = pathlib.Path(node.log_path)
        return node.process

    def joined(self):
        return r"at (\S+) is live", self.size - 1

    def died(self, number):
        return f"{host(number)}:7741 is dead"

    def watch(self):
        """Makes each node log the entries that `announce` writes."""
        for node in self.cluster.nodes:
            self.spawn(node.number, node.command("kv", "watch", "news"))
        self.time_until_logged(lambda: self.cluster.nodes[0].set("news0", "1"),
                               self.numbers, "news0")

    def announce(self, number):
        return self.cluster.nodes[number - 1].command("kv", "set", f"news{number}", "1"), \
            f'"news{number}"'


class Serf(Members):
    def start(self, number):
        return self.spawn(number, [
            *GATE, SERF, "agent", f"-node=n{number}", f"-bind={host(number)}:7946",
            f"-rpc-addr={host(number)}:7373", f"-encrypt={'A' * 43}=", "-retry-interval=1s",
            *(f"-retry-join={host(seed)}:7946" for seed in range(1, SEEDS + 1))])

    def joined(self):
        return r"EventMemberJoin: (\S+)", self.size

    def watch(self):
        """Serf logs every change of a tag anyway."""

    def announce(self, number):
        return [SERF, "tags", f"-rpc-addr={host(number)}:7373", "-set", "news=1"], \
            f"EventMemberUpdate: n{number}\n"


def measure_membership(members):
    """Returns the value of each row, by its name and unit."""
    from support.cluster import memory_kib

    size, before_kb = members.size, loopback_kb()
    found = {("all know each other after a start at once", "s"): members.meet()}
    processes = members.processes.values()
    time.sleep(START_S)
    found["sent by a node during that start", "kB"] = (loopback_kb() - before_kb) / size
    time.sleep(SETTLE_S)
    settled_kb, settled_ms = loopback_kb(), processor_ms(processes)
    time.sleep(IDLE_S)
    idle_ms = processor_ms(processes) - settled_ms
    found["an idle node, processor", "ms/s"] = idle_ms / IDLE_S / size
    found["an idle node, traffic", "kB/s"] = (loopback_kb() - settled_kb) / IDLE_S / size
    found["an idle node, memory", "MiB"] = statistics.mean(map(memory_kib, processes)) / 1024
    members.watch()
    spreads = []
    for number in members.numbers[-3:]:
        time.sleep(1 + random.random())
        command, pattern = members.announce(number)
        spreads.append(members.time_until_logged(
            lambda n=number, c=command: members.spawn(n, c), members.numbers, pattern))
    found["a KV entry or tag is everywhere", "s"] = statistics.median(spreads)
    assert all(process.poll() is None for process in processes)
    if isinstance(members, Serf):
        return found  # The time until a death would only compare the default timeouts.
    found["a frozen node is dead everywhere", "s"] = members.time_death(size, signal.SIGSTOP)
    found["a killed node is dead everywhere", "s"] = members.time_death(size - 1, signal.SIGKILL)
    return found


def fill_table_of_names(members):
    """Runs as many named sources as the cluster can remember."""
    def send(number):
        subprocess.run(node.command("send", "old", "-q", "--name", f"export-{number:04}.csv"),
                       input=b"record\n", check=True, timeout=LIMIT_S)

    node = members.cluster.nodes[0]
    sink = members.spawn(node.number, node.command(
        "recv", "old", "--follow", "--commit-interval", "7ms",
        "--commit-to", f"{members.cluster.dir}/old"))
    with concurrent.futures.ThreadPoolExecutor(NAMES_AT_ONCE) as pool:
        list(pool.map(send, range(NAMES)))
    sink.terminate()
    sink.wait(LIMIT_S)
    assert len(node.info()["commits"]["names"]) == NAMES


def measure_commits(members):
    """The first nodes each have a sink, and take turns in sending a record. The cost of the same
    cluster without records is subtracted. Finally the leader is killed."""
    import weft
    from support.cluster import wait_until

    def usage_of(action):
        """Returns the seconds, epochs, kB of frames and processor time that the action takes."""
        def count_traffic():
            infos = [node.info() for node in members.cluster.nodes]
            return (int(infos[0]["commits"]["epoch"]),
                    sum(info["shuffle"]["sent"]["bytes"] for info in infos) / 1e3)

        (epoch, kb), began = count_traffic(), time.monotonic()
        before_ms = processor_ms(members.processes.values())
        action()
        used_ms = processor_ms(members.processes.values()) - before_ms
        seconds, (last_epoch, last_kb) = time.monotonic() - began, count_traffic()
        return seconds, last_epoch - epoch, last_kb - kb, used_ms

    def send(records):
        for record in records:
            began = time.monotonic()
            sources[record % BUSY].send(str(record))
            sources[record % BUSY].wait_for_commit(LIMIT_S)
            waits.append(time.monotonic() - began)
            time.sleep(RECORD_PAUSE_S)

    def received():
        return sorted(int(line) for path in pathlib.Path(members.cluster.dir).glob("out*/[!.]*")
                      for line in path.read_text().split())

    members.meet()
    fill_table_of_names(members)
    busy, waits = members.cluster.nodes[:BUSY], []
    for node in busy:
        members.spawn(node.number, node.command(
            "recv", "s", "--follow", "--commit-interval", "7ms",
            "--commit-to", f"{members.cluster.dir}/out{node.number}"))
    sources = [members.enter_context(weft.connect(node.socket).source("s", sinks=BUSY, timeout=60))
               for node in busy]
    send(range(RECORDS))  # This opens the connections, and gives the cluster time to settle.
    quiet_s, _, quiet_kb, quiet_ms = usage_of(lambda: time.sleep(IDLE_S))
    seconds, epochs, kb, used_ms = usage_of(lambda: send(range(RECORDS, 2 * RECORDS)))
    assert epochs >= RECORDS, epochs
    assert all(len(node.live()) == members.size for node in members.cluster.nodes)
    wait_until("each record is in one file", lambda: received() == list(range(2 * RECORDS)))
    sources[0].close()
    before_kb = loopback_kb()
    members.processes[1].kill()
    send([1])  # The source on the second node sends this record.
    failover_s, failover_kb = waits.pop(), loopback_kb() - before_kb
    name = f"a commit of {BUSY} busy nodes"
    return {(f"{name}, frames", "kB"): (kb - quiet_kb * seconds / quiet_s) / epochs,
            (f"{name}, processor", "ms"): (used_ms - quiet_ms * seconds / quiet_s) / epochs,
            (f"{name}, confirmation", "ms"): 1e3 * statistics.median(waits[RECORDS:]),
            ("the first commit after the leader is killed", "s"): failover_s,
            ("sent by a node until that commit", "kB"): failover_kb / members.size}


def in_new_cluster(measure, system, size):
    def bench(cluster):
        with system(cluster, size) as members:
            found.update(measure(members))

    found = {}
    rows.run([bench])
    return found


def bench_size(size, rounds):
    pairs = [[in_new_cluster(measure_membership, system, size) for system in (Weft, Serf)]
             for _ in range(rounds)]
    for row in pairs[0][0]:
        if row not in pairs[0][1]:
            median = statistics.median(own[row] for own, _ in pairs)
            rows.tell(f"{size} nodes: {row[0]}", median, row[1])
            continue
        rows.compare(f"{size} nodes: {row[0]}", row[1], "Serf", [own[row] for own, _ in pairs],
                     [other[row] for _, other in pairs])
    runs = [in_new_cluster(measure_commits, Weft, size) for _ in range(rounds)]
    for row in runs[0]:
        rows.tell(f"{size} nodes: {row[0]}", statistics.median(run[row] for run in runs), row[1])


def main():
    arguments = rows.begin(__doc__.splitlines()[0], ["100"], by_name=["6", "30"])
    if os.getpid() != 1:
        os.execvp("unshare", ["unshare", "--map-root-user", "--net", "--pid", "--mount-proc",
                              "--kill-child", sys.executable, "-B", *sys.argv])
    subprocess.run("ip link set lo up && mount -t tmpfs none /dev/shm", shell=True, check=True)
    os.environ["TMPDIR"] = "/dev/shm"
    sys.path.insert(0, str(ROOT / "build/release/python"))
    for size in arguments.groups:
        bench_size(int(size), arguments.rounds)


if __name__ == "__main__":
    main()
