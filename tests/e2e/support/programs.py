"""Programs at nodes, for end-to-end tests: `weft send` and `weft recv` as people
run them, what they say of losses, and what stories about them have in common."""

import collections
import json
import os
import re
import subprocess

from support.cluster import WEFT, SharedClusterTest, everything, wait_until
from support.messages import check_no_error
from support.process import AlreadyExited

DONE, NO, TIMED_OUT = 0, 1, 5
FAST = {"shuffle.connect_timeout": "1s", "shuffle.reconnect_max": "1s"}
NOT_CONFIRMED = re.compile(r"([\d,]+) of ([\d,]+) records of \S+ not confirmed|"
                           r"([\d,]+) of ([\d,]+) records not confirmed")
LOST = re.compile(r"source (\d+) of node (\d+) was lost after ([\d,]+) records?")


def number(text):
    return int(text.replace(",", ""))


def lines_of(data):
    return data.split(b"\n")[:-1]


def words(count, keys=997):
    """Lines with many repeated keys."""
    return [b"word-%d" % (i * 7919 % keys) for i in range(count)]


def joined(lines):
    return b"".join(line + b"\n" for line in lines)


def check_lines(found, expected):
    """Compares long lists, for whose difference assertEqual would need minutes."""
    if found != expected:
        found, expected = collections.Counter(found), collections.Counter(expected)
        raise AssertionError(f"the lines or their order differ: {(expected - found).total()} are "
                             f"missing, and {(found - expected).total()} are repeated or wrong")


class Program:
    """A `weft recv` or `weft send` that goes on, its output kept in files."""

    def __init__(self, test, node, *args, stdin=subprocess.DEVNULL, stdout=None,
                 stderr=None):
        name = os.path.join(test.cluster.dir, f"p{test.programs()}")
        self.out_path, self.err_path = name + ".out", name + ".err"
        with open(self.out_path, "wb") as out, open(self.err_path, "wb") as err:
            self.process = node.spawn(*args, stdin=stdin, stdout=stdout or out,
                                      stderr=stderr or err)
        self.stdin = self.process.stdin
        test.addCleanup(self.end)

    def write(self, lines):
        self.stdin.write(joined(lines))
        self.stdin.flush()

    def out(self):
        with open(self.out_path, "rb") as f:
            return f.read()

    def out_bytes(self):
        return os.path.getsize(self.out_path)

    def lines(self):
        return lines_of(self.out())

    def said(self):
        with open(self.err_path, encoding="utf-8") as f:
            return f.read()

    def wait(self, timeout=60):
        """Returns the exit code. Fails if it is 0 although the command has printed an error."""
        try:
            code = self.process.wait(timeout)
        except subprocess.TimeoutExpired as goes_on:
            raise AssertionError(f"{goes_on}\n{self.said()}\n{everything()}") from None
        if code == DONE and self.process.args[0] == WEFT:
            with open(self.err_path, "rb") as f:
                check_no_error(self.process.args, f.read())
        return code

    def stop(self):
        """Sends SIGTERM, and returns the exit code."""
        self.process.terminate()
        return self.wait()

    def kill(self):
        try:
            self.process.kill()
        except AlreadyExited as error:
            raise AlreadyExited(f"{error}:\n{self.said()}") from None

    def end(self):
        self.process.end()
        if self.stdin is not None:
            try:
                self.stdin.close()
            except BrokenPipeError:
                pass
        for word in ("Sanitizer", "runtime error", "Assertion"):
            if word in self.said():
                raise AssertionError(self.said())


class Stories:
    """What tests with a cluster of their own and a shared one have in common."""

    def programs(self):
        self.count = getattr(self, "count", 0) + 1
        return f"{self.id().split('.')[-1]}-{self.count}"

    def stage(self):
        return self.id().split(".")[-1].replace("test_", "")[:48]

    def recv(self, node, *args, stage=None, **kwargs):
        return Program(self, node, "recv", stage or self.stage(), *args, **kwargs)

    def source(self, node, *args, stage=None, **kwargs):
        """A `weft send` that the test writes to."""
        kwargs.setdefault("stdin", subprocess.PIPE)
        return Program(self, node, "send", stage or self.stage(), *args, **kwargs)

    def send(self, node, data, *args, stage=None, timeout=120):
        return node.run("send", stage or self.stage(), *args, input=data, timeout=timeout)

    def send_well(self, *args, **kwargs):
        """Like `send`, but the command must succeed."""
        result = self.send(*args, **kwargs)
        self.assertEqual(result.returncode, DONE, result.stderr)
        return result

    def fails_with(self, program, message):
        self.assertEqual(program.wait(), NO, program.said())
        self.assertIn(message, program.said())

    def end_input(self, source, *sinks):
        """Closes the input of the source. It must then succeed, and so must the sinks."""
        source.stdin.close()
        self.end_well(source, *sinks)

    def end_well(self, *programs):
        """They end by themselves, in this order, with success."""
        for program in programs:
            self.assertEqual(program.wait(), DONE, program.said())

    def sinks_on(self, node, on, stage=None, key="weft:sinks"):
        """`node` knows a sink of the stage on each of the nodes `on`."""
        stage = stage or self.stage()

        def is_listed(other):
            code, entries = node.call("kv_ls", prefix=key, node=str(other.number))
            return code == 0 and any(stage in json.loads(entry["value"]) for entry in entries)

        wait_until(f"sinks known on {[n.number for n in on]}", lambda: all(map(is_listed, on)))

    def confirmed(self, node):
        wait_until(
            "all that was sent is confirmed",
            lambda: sum(p["unconfirmed_records"] for p in node.info()["shuffle"]["peers"]) == 0,
        )

    def counts(self, text):
        """(not confirmed, sent) of a source's last sentence."""
        found = NOT_CONFIRMED.search(text)
        self.assertIsNotNone(found, text)
        return tuple(number(g) for g in found.groups() if g is not None)

    def lost(self, text):
        """(node, records) of each source that a sink says was lost."""
        return [(int(f[1]), number(f[2])) for f in LOST.findall(text)]

    def check_lost(self, sinks, count):
        """Each sink reports how many of the `count` records of node 1's lost source it has."""
        for sink in sinks:
            self.assertEqual(sink.wait(), NO)
            self.assertEqual(self.lost(sink.said()), [(1, len(sink.lines()))])
        self.assertEqual(sum(len(sink.lines()) for sink in sinks), count)


class Shared(SharedClusterTest, Stories):
    """Stories in a shared cluster."""

    settings = FAST
