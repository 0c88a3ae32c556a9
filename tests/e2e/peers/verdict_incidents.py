"""The incidents of verdicts_test.py. Each is a function that acts on a Job.

Node 1 runs a correct program and serves the reports. The incident happens on node 2. In a job of
more than two peers, the further nodes run the same program as node 1.
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import time

from support import PYTHON_LIBRARY
from support.admin import ask
from support.cluster import LIMIT_S, Cluster, wait_until
from support.process import children

PROGRAMS = pathlib.Path(__file__).with_name("verdict_programs.py")
GOSSIP_PORT, SHUFFLE_PORT = 7741, 7742


def run(command):
    return subprocess.check_output(command.split(), text=True, timeout=LIMIT_S)


def processes_of(pid):
    """Returns a process and all of its descendants."""
    found = [pid]
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for child in children(pid):
            found += processes_of(child)
    return found


def signal_container(node, number):
    for pid in processes_of(node.process.pid):
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def signal_program(node, number):
    os.kill(int(re.search(r"the program is process (\d+)", node.log())[1]), number)


def await_output(node, text):
    wait_until(f"node {node.number} prints {text!r}", lambda: text in node.log(), every=0.3,
               quiet=True)


def metrics(job):
    return ask(job.nodes[0], "GET", "/metrics").text


class Job:
    """A cluster in a subnet of its own. As in containers, each node is `weft run -- PROGRAM`,
    unless the programs run beside long-lived nodes."""

    def __init__(self, number, count_program, size):
        self.size = size
        self.processes = []
        self.number = number
        self.subnet = f"127.0.{number}"
        self.count_program = count_program
        self.cluster = Cluster(phi=20)
        self.nodes = self.cluster.nodes

    def command(self, program):
        """A program is the C example `count`, `false`, or a function of verdict_programs.py."""
        if program == "count":
            return [self.count_program, str(self.size)]
        if program == "false":
            return ["false"]
        return ["env", f"PYTHONPATH={PYTHON_LIBRARY}", f"PEERS={self.size}", sys.executable,
                PROGRAMS, *program.split()]

    def start(self, program, name="n2"):
        """Starts a node with a new id and a new address. `program` may be None."""
        number = len(self.nodes) + 1
        shell = ["sh", "-c", 'echo "the program is process $$"; exec "$@"', "sh"]
        return self.cluster.node(number, **{
            "program": [*shell, *self.command(program)] if program else [],
            "seeds": [f"{self.subnet}.1:{GOSSIP_PORT}"],
            "node.name": name,
            "cluster.name": f"job{self.number}",
            "admin.bind": "127.0.0.1:0",
            "gossip.bind": f"{self.subnet}.{number}:{GOSSIP_PORT}",
            "gossip.interval": "500ms",
            "shuffle.bind": f"{self.subnet}.{number}:{SHUFFLE_PORT}",
            "shuffle.window": "256KiB",
        }).start(wait=number == 1 or not program)

    def start_working(self, program, name="n2"):
        node = self.start(program, name)
        await_output(node, "barrier " if program == "count" else "the peer has joined")
        return node

    def start_pair(self, first, second):
        """Returns node 2."""
        self.start(first, "n1")
        return self.start_working(second)

    def start_nodes(self):
        for number in range(1, self.size + 1):
            self.start(None, f"n{number}")

    def start_process(self, node, command, **options):
        with open(node.log_path, "ab") as log:
            self.processes.append(subprocess.Popen(
                command, env={**os.environ, "WEFT_NODE_SOCKET": node.socket, "WEFT_JOB": "test"},
                stdout=log, stderr=log, **options))
        return self.processes[-1]

    def start_beside(self, first, second, launcher=()):
        """Starts a program beside each node, and returns the processes."""
        return [self.start_process(
            node, [*launcher, *self.command(second if node.number == 2 else first)])
            for node in self.nodes]

    def suspect(self):
        """Returns node 2, or its latest replacement."""
        return self.nodes[1] if len(self.nodes) == self.size else self.nodes[-1]

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()
        for node in self.nodes:
            if node.process.poll() is None:
                signal_container(node, signal.SIGKILL)
        self.cluster.close()


# --- programs and containers ---

def programs(first, second):
    return lambda job: job.start_pair(first, second)


def rollout(job):
    old = job.start_pair("count", "count")
    for name in "n3", "n4", "n5":
        new = job.start_working("count", name)
        assert old.stop() == 0, old.log()
        old = new


def good_run_after_crash(job):
    assert job.start_pair("read", "fail").process.wait(LIMIT_S) == 1
    job.start_working("read")


def frozen_program(job):
    node = job.start_pair("flood", "count")
    await_output(node, "barrier 13:")  # A round takes a second, and a peer is new for ten.
    signal_program(node, signal.SIGSTOP)


def awaited_peer_leaves(job):
    node = job.start_pair("rounds", "omit_barrier")
    await_output(node, "the barrier is overdue")
    assert node.stop() == 0, node.log()


def awaited_peer_dies(job):
    node = job.start_pair("rounds", "omit_barrier")
    await_output(node, "the barrier is overdue")
    signal_container(node, signal.SIGKILL)


def frozen_container(job):
    node = job.start_pair("rounds", "rounds")
    await_output(node, "a round has ended")
    signal_container(node, signal.SIGSTOP)


def repeated_exits(program):
    def incident(job):
        job.start("read", "n1")
        for _ in range(3):
            assert job.start(program).process.wait(LIMIT_S) == 1
    return incident


def renamed_crash_loop(job):
    for number in range(1, job.size):
        job.start("read", f"n{number}")
    for name in "task1", "task2", "task3":
        assert job.start("fail", name).process.wait(LIMIT_S) == 1


def repeated_kills(send_signal):
    """The end of a whole container counts only when it returns, so there are four runs."""
    def incident(job):
        job.start("read", "n1")
        for _ in range(4):
            node = job.start_working("count")
            send_signal(node, signal.SIGKILL)
            assert node.process.wait(LIMIT_S) in (-signal.SIGKILL, 128 + signal.SIGKILL)
    return incident


# --- programs beside long-lived nodes ---

def beside(first, second):
    def incident(job):
        job.start_nodes()
        job.start_beside(first, second)
    return incident


def kill_second_peer(job, program):
    """Returns the processes of all peers."""
    job.start_nodes()
    processes = job.start_beside(program, program)
    for node in job.nodes:
        await_output(node, "barrier 3:" if program == "count" else "a round has ended")
    processes[1].kill()
    wait_until("the crash is known", lambda: "weft_stage_peer_crashes{" in metrics(job),
               every=0.5, quiet=True)
    return processes


def dead_job(job):
    for process in kill_second_peer(job, "rounds"):
        process.kill()


def tolerated_kill(job):
    kill_second_peer(job, "count")
    time.sleep(60)  # The survivors need this long to prove that they can do without the peer.


def failed_runs(node):
    return sum(group.get("crashes") or 0 for group in node.call("pipeline")[1]["groups"])


def failing_group(job):
    """A node whose member has not started yet learns of a failed run only through gossip. Until
    then, it would continue the count from a lower number."""
    job.start_nodes()
    for runs in 1, 2, 3:
        for process in job.start_beside("group_member 0", "group_member 1"):
            assert process.wait(LIMIT_S) == 1
        wait_until(f"all nodes have counted {runs} failed runs",
                   lambda runs=runs: all(failed_runs(node) == runs for node in job.nodes),
                   every=0.3, quiet=True)


def hang_beside_busy_neighbour(job):
    """Both programs on each node are process 1, as in two containers of a pod."""
    container = ["unshare", "--pid", "--fork", "--kill-child"]
    job.start_nodes()
    job.start_beside("send_heartbeats", "send_heartbeats", container)
    job.start_beside("rounds", "hang_before_barrier", container)


def await_older_stall(job, seconds):
    """Waits until the stall has aged by that much, and checks that its age never falls."""
    ages = []

    def has_aged():
        found = re.search(r'stuck_seconds{.*stage="count"} (\S+)', metrics(job))
        ages.append(float(found[1]) if found else 0)
        assert ages == sorted(ages), ages
        return ages[-1] >= ages[0] + seconds

    wait_until("the stall has aged", has_aged, every=0.5, quiet=True)


def changing_senders(job):
    """One sender after another waits for a peer that already hangs."""
    def start_sender(node):
        sender = job.start_process(node, [node.weft, "send", "count", "--to", "2"],
                                   stdin=subprocess.PIPE)
        with sender.stdin:
            sender.stdin.write(b"row\n")
        return sender

    beside("read", "hang_with_unread_message")(job)
    await_older_stall(job, 5)
    first = start_sender(job.nodes[0])
    await_older_stall(job, 9)
    start_sender(job.nodes[1])
    await_older_stall(job, 9)
    first.kill()
    await_older_stall(job, 9)


# --- links ---

def full_link(job):
    run("tc qdisc add dev lo root handle 1: htb")
    run("tc class add dev lo parent 1: classid 1:1 htb rate 800kbit")
    run("tc qdisc add dev lo parent 1:1 bfifo limit 30k")
    for address, port in ("src", "sport"), ("dst", "dport"):
        run(f"tc filter add dev lo parent 1: protocol ip u32 match ip {address} {job.subnet}.0/24 "
            f"match ip {port} {SHUFFLE_PORT} 0xffff flowid 1:1")
    job.start_pair("flood", "read")
    wait_until("the link delays packets", lambda: re.search(
        "overlimits [1-9]", run("tc -s class show dev lo")), every=0.5, quiet=True)


def dropped_packets(above_bytes):
    def incident(job):
        job.start_pair("flood", "read")
        wait_until("records flow", lambda: job.nodes[0].info()["shuffle"]["peers"], quiet=True)
        table = f"ip job{job.number}"
        run(f"nft add table {table}")
        run(f"nft add chain {table} input {{ type filter hook input priority 0 ; }}")
        for address in "saddr", "daddr":
            run(f"nft add rule {table} input ip {address} {job.subnet}.0/24 ip protocol tcp "
                f"ip length > {above_bytes} counter drop")
        wait_until("packets are dropped", lambda: re.search(
            "packets [1-9]", run(f"nft list table {table}")), every=0.5, quiet=True)
    return incident
