"""Checkpoints in end-to-end tests: asked for, and what has come of them."""

import json

from support.cluster import everything, wait_until
from support.flow import Flow
from support.process import freeze
from support.programs import FAST as QUICK
from support.programs import Stories

COMMITTED, ABORTED, UNKNOWN = 0, 1, 5
ALIGN_S = 3
FAST = {**QUICK, "checkpoint.align_timeout": f"{ALIGN_S}s", "shuffle.window": "512KiB"}

# The next checkpoint commits within detection (12 intervals) and 2 s: tests wait
# ten times that.
FAILOVER_S = 10 * (12 * 0.1 + 2)


class Barriers(Stories):
    """What stories about checkpoints say and ask."""

    def barrier(self, node, *args):
        """A checkpoint that must commit."""
        result = node.run("barrier", "-o", "json", *args)
        if result.returncode != COMMITTED:
            self.fail(f"{result}\n{everything()}")
        return json.loads(result.stdout)

    def aborted(self, node):
        result = node.run("barrier", "-o", "json")
        self.assertEqual(result.returncode, ABORTED, result)
        return json.loads(result.stdout)

    def asking(self, node, *args):
        """A `weft barrier` that goes on; `answer` ends it."""
        return self.spawn(node, "barrier", "-o", "json", *args)

    @staticmethod
    def answer(asking, timeout=30):
        out, _ = asking.communicate(timeout=timeout)
        return asking.returncode, json.loads(out) if out else None

    def latest(self, node):
        """The latest attempt that the node knows of, or None."""
        attempts = node.checkpoints()
        return attempts[0] if attempts else None

    def in_the_middle(self, nodes):
        """An attempt runs, and each of `nodes` has a part in it."""
        def runs():
            return all((self.latest(n) or {"outcome": ""})["outcome"] is None for n in nodes)
        wait_until("an attempt is in its middle", runs)

    def commits_again(self, node, what, timeout=FAILOVER_S, quiet=False):
        """Asks until one commits."""
        def asked():
            result = node.run("barrier", "-o", "json")
            return json.loads(result.stdout) if result.returncode == COMMITTED else None
        return wait_until(f"{what}: the next one commits", asked, timeout, quiet=quiet)

    def ends_with_a_reason(self, node, what):
        """Each request is answered in time; an aborted checkpoint has a reason."""
        result = node.run("barrier", "-o", "json")
        answer = json.loads(result.stdout or '{"outcome": "unknown", "reason": null}')
        errors = [line for line in result.stderr.decode().splitlines()
                  if not line.startswith("weft: still waiting:")]
        why = answer["reason"] or " ".join(errors)
        print(f"    {what}: {answer['outcome']} {why}", flush=True)
        codes = {"committed": COMMITTED, "aborted": ABORTED, "unknown": UNKNOWN}
        self.assertEqual(result.returncode, codes[answer["outcome"]], result)
        self.assertEqual(result.returncode == COMMITTED, not why, result)

    def holder(self, node):
        """A sink that is stopped, of a stage of its own: no attempt ends before it
        goes on, or is killed."""
        sink = self.recv(node, "--marks", stage=f"hold-{self.stage()}"[:64])
        wait_until("it is attached", lambda: f"hold-{self.stage()}"[:64] in
                  (node.get("weft:sinks") or ""))
        freeze(sink.process)
        return sink

    def flow(self, node, *args, **kwargs):
        return Flow(self, node, self.stage(), *args, **kwargs)

    def flowing(self, flows, sinks):
        """Lines come to all the sinks."""
        for flow in flows:
            wait_until("lines flow", lambda f=flow: f.written > 0)
        wait_until("lines come", lambda: all(sink.out_bytes() for sink in sinks))
