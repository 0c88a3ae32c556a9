"""The incidents of verdicts_test.py. Each is a function that acts on a Job.

Node 1 runs a correct program and serves the reports. The incident happens on node 2.
"""

import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys

from support import PYTHON_LIBRARY
from support.cluster import LIMIT_S, Cluster, wait_until

PROGRAMS = pathlib.Path(__file__).with_name("verdict_programs.py")
GOSSIP_PORT, SHUFFLE_PORT = 7741, 7742


def run(command):
    return subprocess.check_output(command.split(), text=True, timeout=LIMIT_S)


def processes_of(pid):
    """Returns a process and all of its descendants."""
    found = [pid]
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text("ascii").split():
            found += processes_of(int(child))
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


class Job:
    """A cluster in a subnet of its own. As in containers, each node is `weft run -- PROGRAM`."""

    def __init__(self, number, count_program):
        self.number = number
        self.subnet = f"127.0.{number}"
        self.count_program = count_program
        self.cluster = Cluster(phi=20)
        self.nodes = self.cluster.nodes

    def command(self, program):
        """A program is the C example `count`, `false`, or a function of verdict_programs.py."""
        if program == "count":
            return [self.count_program, "2"]
        if program == "false":
            return ["false"]
        return ["env", f"PYTHONPATH={PYTHON_LIBRARY}", sys.executable, PROGRAMS, *program.split()]

    def start(self, program, name="n2"):
        """Starts a node with a new id and a new address."""
        number = len(self.nodes) + 1
        return self.cluster.node(number, **{
            "program": ["sh", "-c", 'echo "the program is process $$"; exec "$@"', "sh",
                        *self.command(program)],
            "seeds": [f"{self.subnet}.1:{GOSSIP_PORT}"],
            "node.name": name,
            "cluster.name": f"job{self.number}",
            "admin.bind": "127.0.0.1:0",
            "gossip.bind": f"{self.subnet}.{number}:{GOSSIP_PORT}",
            "gossip.interval": "500ms",
            "shuffle.bind": f"{self.subnet}.{number}:{SHUFFLE_PORT}",
            "shuffle.window": "256KiB",
        }).start(wait=number == 1)

    def start_working(self, program, name="n2"):
        node = self.start(program, name)
        await_output(node, "barrier " if program == "count" else "the peer has joined")
        return node

    def start_pair(self, first, second):
        """Returns node 2."""
        self.start(first, "n1")
        return self.start_working(second)

    def close(self):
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


def repeated_kills(send_signal):
    """The end of a whole container counts only when it returns, so there are four runs."""
    def incident(job):
        job.start("read", "n1")
        for _ in range(4):
            node = job.start_working("count")
            send_signal(node, signal.SIGKILL)
            assert node.process.wait(LIMIT_S) in (-signal.SIGKILL, 128 + signal.SIGKILL)
    return incident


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
