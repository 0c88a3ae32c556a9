"""Twenty containers on one machine, half of them killed and started again in turn.

tests/docker/twenty starts this; ctest does not. Meanwhile the leader makes a
checkpoint each second, and two streams between nodes that are not killed must arrive
completely. Each killed node has a stream of its own, and both ends must account for its
records. At the end all nodes know each other, a checkpoint includes all of them, and the
surviving nodes use no more descriptors, and hardly more memory, than before: this is the
optimized build.
"""

import concurrent.futures
import json
import os
import shlex
import subprocess
import time
import unittest

from support.checkpoints import COMMITTED
from support.cluster import WEFT, Cluster, Node, everything, wait_until
from support.healing import Healing, Streaming

COMPOSE = shlex.split(os.environ.get("COMPOSE", ""))
COUNT = 20
VICTIMS = COUNT // 2
INTERVAL_S = 0.25  # as twenty.yaml says
# Ten times the promises: detection, healing, and both with a checkpoint.
DETECTION_S = 10 * 12 * INTERVAL_S
HEALING_S = 10 * (10 * INTERVAL_S + 2)
FAILOVER_S = 10 * (12 * INTERVAL_S + 2)
GROWTH_KIB = 4096
LINES_A_SECOND = 500


def docker(*args, timeout=60):
    result = subprocess.run(["docker", *args], capture_output=True, timeout=timeout, check=False)
    if result.returncode != 0:
        raise AssertionError(f"docker {' '.join(args)}: {result.stderr.decode()}")
    return result.stdout.decode().strip()


class Container(Node):
    """A node whose commands are given inside of its container."""

    def __init__(self, cluster, name):
        self.cluster, self.name = cluster, name
        self.weft = WEFT  # The image has the same release.
        self.number = None
        self.kills = 0

    def command(self, *args):
        return ["docker", "exec", "--interactive", self.name, "weft", *args]

    def call(self, cmd, timeout=30, key=None, prefix=None, node=None):
        """As the socket is in the container, a command there asks."""
        words = {"checkpoints": ["info", "--checkpoints"], "kv_get": ["kv", "get", key],
                 "kv_ls": ["kv", "ls", prefix]}
        words = words.get(cmd, [cmd]) + (["--node", node] if node else [])
        result = self.run(*words, "-o", "json", timeout=timeout)
        return result.returncode, json.loads(result.stdout or "null")

    def state(self):
        return docker("inspect", "--format", "{{.State.Status}} {{.State.ExitCode}}", self.name)

    def log(self):
        return subprocess.run(
            ["docker", "logs", "--tail", "15", self.name], timeout=20, check=False,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT).stdout.decode()

    def answers(self):
        """Its id, as soon as it has one to tell."""
        result = self.run("info", "-o", "json")
        if result.returncode == 0:
            self.number = int(json.loads(result.stdout)["id"])
        return self.number if result.returncode == 0 else None

    def kill(self):
        """SIGKILL, of which it has died, and of nothing else."""
        docker("kill", self.name)
        wait_until("it has ended", lambda: self.state() == "exited 137", quiet=True)
        self.cluster.delivered["killed"] += 1

    def start_again(self):
        docker("start", self.name)
        wait_until(f"{self.name} answers", self.answers, HEALING_S, quiet=True)

    def shell(self, script):
        """The image has no shell; another container sees the same processes."""
        return docker("run", "--rm", "--pid", f"container:{self.name}", "--user", "999:999",
                      "debian:bookworm-slim", "sh", "-c", script)

    def descriptors(self):
        return int(self.shell("ls /proc/1/fd | wc -l"))

    def memory_kib(self):
        return int(self.shell(r"sed -n 's/^VmRSS:[^0-9]*\([0-9]*\).*/\1/p' /proc/1/status"))

    def account(self):
        account = [f"--- {self.name}, node {self.number}: {self.state()}"]
        if self.state().startswith("running"):
            for args in (["info"], ["info", "--checkpoints"], ["members"]):
                account.append(self.run(*args, timeout=20).stdout.decode())
        return "\n".join([*account, self.log()])


class Twenty(Cluster):
    """The containers of one compose project, which go away with it."""

    def up(self):
        subprocess.run([*COMPOSE, "up", "--detach", "--no-build", "--scale", f"node={COUNT}"],
                       check=True, capture_output=True, timeout=180)
        names = docker("ps", "--filter", "label=com.docker.compose.project=weft-twenty",
                       "--format", "{{.Names}}").split()
        self.nodes = [Container(self, name) for name in sorted(names)]

    def close(self):
        self.here.remove(self)
        subprocess.run([*COMPOSE, "down", "--volumes", "--timeout", "0"], check=False,
                       capture_output=True, timeout=180)
        subprocess.run(["rm", "-rf", self.dir], check=True)


def at_once(work, nodes):
    """The same of all of them, side by side, as each takes the engine's time."""
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        return list(pool.map(work, nodes))


class HalfOfTwenty(unittest.TestCase, Healing):
    def setUp(self):
        self.cluster = Twenty()
        self.addCleanup(self.cluster.close)
        start = time.monotonic()
        self.cluster.up()
        self.nodes = self.cluster.nodes
        self.assertEqual(len(self.nodes), COUNT)
        at_once(lambda n: wait_until(f"{n.name} answers", n.answers, quiet=True), self.nodes)
        print(f"    {COUNT} containers: {time.monotonic() - start:.2f} s", flush=True)
        self.all_know_all()

    def all_know_all(self):
        ids = sorted(n.number for n in self.nodes)
        wait_until(f"all {COUNT} know all {COUNT}", lambda: all(
            at_once(lambda n: n.live() == ids, self.nodes)), HEALING_S)

    def missed(self, victim, witnesses):
        wait_until("it is missed", lambda: not any(
            victim.number in ids for ids in at_once(Node.live, witnesses)), DETECTION_S)

    def commits(self, node, with_, without=()):
        """A checkpoint that has those in it, and not these."""
        def committed():
            result = node.run("barrier", "-o", "json")
            if result.returncode != COMMITTED:
                return None
            answer = json.loads(result.stdout)
            ids = {int(i) for i in answer["participants"]}
            fits = ids >= {n.number for n in with_} and not ids & {n.number for n in without}
            return answer if fits else None
        return wait_until("a checkpoint commits", committed, FAILOVER_S)

    def stream(self, source_on, sinks_on, name):
        return Streaming(self, source_on, sinks_on, name, rate=LINES_A_SECOND)

    def test_half_of_twenty_are_killed_in_turn(self):
        victims, spared = self.nodes[::2], self.nodes[1::2]
        flowing = [self.stream(spared[0], spared[:5], "first"),
                   self.stream(spared[5], spared[5:], "second")]
        self.commits(spared[0], self.nodes)
        before = at_once(self.measure, spared)
        for i, victim in enumerate(victims):
            self.killed_and_back(victim, spared[i % len(spared)], spared[(i + 1) % len(spared)], i)
            for stream in flowing:
                stream.goes_on()
        self.all_know_all()
        answer = self.commits(spared[0], self.nodes)
        self.assertEqual(len(answer["participants"]), COUNT)
        for stream in flowing:
            stream.check_whole()
        self.keys_of_all()
        self.nothing_has_leaked(spared, before)
        print(f"    {dict(self.cluster.delivered)}, epoch {answer['epoch']}", flush=True)
        self.assertEqual(self.cluster.delivered["killed"], VICTIMS)

    def killed_and_back(self, victim, source_on, other, i):
        start = time.monotonic()
        hurt = self.stream(source_on, [victim, other], f"hurt-{i}")
        victim.kill()
        self.missed(victim, [source_on, other])
        self.commits(source_on, [source_on, other], without=[victim])
        hurt.check_told(killed=[victim.number])
        victim.start_again()
        wait_until("it is back", lambda: all(
            victim.number in ids for ids in at_once(lambda n: n.live(), [source_on, other])),
            HEALING_S)
        print(f"    {victim.name} was killed, and is back: {time.monotonic() - start:.2f} s",
              flush=True)

    def keys_of_all(self):
        """What each writes, all read."""
        at_once(lambda n: n.run("kv", "set", "last", str(n.number)), self.nodes)
        wanted = {str(n.number): str(n.number) for n in self.nodes}
        wait_until("each has the keys of all", lambda: all(
            found == wanted for found in at_once(self.last_of_all, self.nodes)),
            10 * 3 * INTERVAL_S + HEALING_S)

    @staticmethod
    def last_of_all(node):
        return {e["node"]: e["value"] for e in node.json("kv", "ls", "last", "--all")}

    @staticmethod
    def measure(node):
        return node.descriptors(), node.memory_kib()

    def nothing_has_leaked(self, nodes, before):
        """The connections of ended programs and killed nodes are closed."""
        def descriptors_gone():
            return all(n.descriptors() <= was[0] for n, was in zip(nodes, before))
        wait_until("descriptors are given back", descriptors_gone, 60, every=1)
        grown = [n.memory_kib() - was[1] for n, was in zip(nodes, before)]
        print(f"    memory: {max(was[1] for was in before)} KiB, and at most {max(grown)} KiB more",
              flush=True)
        self.assertLess(max(grown), GROWTH_KIB, everything())


if __name__ == "__main__":
    unittest.main(verbosity=0)
