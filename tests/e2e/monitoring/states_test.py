"""`weft stages`, the console, the metrics and the alerts agree about each situation of a stage.

The table SITUATIONS has the expected state of each situation. Each one has a stage of its own, and
is set up by the method of the same name. The method of a fault returns a function that repairs it.
"""

import collections
import json
import os
import re
import signal
import subprocess
import sys

from support import ROOT
from support.admin import ask, port_of
from support.browser import Browser
from support.cluster import ClusterTest, wait_until
from support.machine import needs
from support.metrics import promtool
from support.programs import Program, Stories

HEALTHY = "ok|idle"  # Which of the two applies depends on the time since the last record.
# `state` is a pattern for all four views, and `shown` is one for the output of `weft stages STAGE`.
Situation = collections.namedtuple("Situation", "stage state alert shown")
SITUATIONS = [Situation(*row) for row in [
    ("running", HEALTHY, None, r"^shop .* running"),
    ("finished", HEALTHY, None, r"^shop .* ended"),
    ("stopped_source", HEALTHY, None, r"^shop .* stopped"),
    ("standby_source", HEALTHY, None, r"^shop .* standby"),
    ("standby_sink", HEALTHY, None, r"^ *2 \(n2\) .* standby"),
    ("crashed_source", "failing", "WeftStageFailing", r"shop has crashed.*\n.*\n  Node: n1"),
    ("malformed_input", "failing", "WeftStageFailing", r"JSON.*\n.* shop\n  Node: n1"),
    ("set_aside", "failing", "WeftStageFailing", r"set aside in \S+/failed\n.*\n  Node: n2"),
    ("failing_pipe", "failing", "WeftStageFailing", r" 7.*\n.*keeps trying.*\n  Node: n2"),
    ("worker_exception", "stalled", "WeftStageStalled", r": ZeroDivisionError.*\n.*\n  Node: n2"),
    ("missing_partition", "stalled", "WeftStageStalled", r"partition 1/2 has no worker"),
    ("no_sink", "stalled", "WeftStageStalled", r"waiting for a sink.*\n.*\n  Node: n1"),
    ("slow_pipe", "behind", "WeftBacklogGrowing", r"not keeping up.*\n.*\n  Node: n2"),
]]
WORKER = """
import sys, weft
for batch in weft.connect(sys.argv[1]).batches(sys.argv[2], sys.argv[3], after=0, sources=0):
    1 / int(sys.argv[4])
"""


class Situations(ClusterTest, Stories):
    """Sets up the situations, with sources on node 1 and sinks on node 2."""

    def setUp(self):
        super().setUp()
        settings = {"checkpoint.expect": 2, "admin.bind": "127.0.0.1:0"}
        self.nodes = self.one, self.two = self.start_nodes(2, **settings)
        self.sink("results")

    def sink(self, stage, *args, directory=None, node=None):
        return self.recv(node or self.two, "--follow", "--commit-to", self.path(directory or stage),
                         *args, stage=stage)

    def pipe(self, stage, script, *args):
        return Program(self, self.two, "pipe", stage, "results", "--follow", "--dir",
                       self.path(stage), *args, "--", "sh", "-c", script)

    def worker(self, stage, divisor):
        return self.start_process([sys.executable, "-c", WORKER, self.two.socket, stage,
                                   self.path(stage), str(divisor)], stderr=subprocess.DEVNULL)

    def shop(self, stage, node=None):
        """Starts the named source `shop`, which sends one record and keeps running."""
        source = self.source(node or self.one, "--name", "shop", "--json", "user", stage=stage)
        source.write([b'{"user": 1}'])
        return source

    def send_one(self, stage):
        source = self.source(self.one, stage=stage)
        source.write([b"order"])
        source.stdin.close()

    def running(self, stage):
        self.sink(stage)
        self.shop(stage)

    def committed_shop(self, stage):
        self.sink(stage)
        source = self.shop(stage)
        wait_until(f"the record of {stage} is committed", lambda: any(
            row["records"] == 1 and row["state"] == "running"
            for answer in self.one.call("pipeline", stage=stage)[1].get("stages", [])
            for row in answer["source_rows"]), timeout=60, every=0.2)
        return source

    def finished(self, stage):
        self.sink(stage)
        self.shop(stage).stdin.close()

    def stopped_source(self, stage):
        self.committed_shop(stage).process.send_signal(signal.SIGTERM)

    def standby_source(self, stage):
        self.committed_shop(stage)
        self.shop(stage, self.two)

    def standby_sink(self, stage):
        self.sink(stage, "--partition", "0/1", node=self.one)
        self.assertEqual(self.send(self.one, b"order\n", stage=stage).returncode, 0)
        self.sink(stage, "--partition", "0/1", directory=f"{stage}2")

    def crashed_source(self, stage):
        self.committed_shop(stage).end()
        return lambda: self.shop(stage)

    def malformed_input(self, stage):
        self.committed_shop(stage).write([b'{"user": 2'])
        return lambda: self.shop(stage)

    def set_aside(self, stage):
        def repair():
            for name in os.listdir(self.path(f"{stage}/failed")):
                os.remove(self.path(f"{stage}/failed/{name}"))

        self.pipe(stage, "exit 7", "--max-failures", "1")
        self.send_one(stage)
        return repair

    def failing_pipe(self, stage):
        self.pipe(stage, f"test -e {self.path('repaired')} || exit 7; cat")
        self.send_one(stage)
        return lambda: self.path("repaired", "")

    def worker_exception(self, stage):
        self.worker(stage, 0)
        self.send_one(stage)
        return lambda: self.worker(stage, 1)

    def missing_partition(self, stage):
        self.sink(stage, "--partition", "0/2")
        self.send_one(stage)
        return lambda: self.sink(stage, "--partition", "1/2", directory=f"{stage}2")

    def no_sink(self, stage):
        self.send_one(stage)
        return lambda: self.sink(stage)

    def slow_pipe(self, stage):
        self.pipe(stage, f"until test -e {self.path('fast')}; do kill -0 $PPID || exit; sleep 1; "
                         "done; cat")
        self.send_one(stage)
        return lambda: self.path("fast", "")


@needs("browser", "prometheus")
class AllViews(Situations):
    usual_seconds = 70

    def check_command(self, rows):
        for row in rows:
            text = self.two.run("stages", row.stage).stdout.decode()
            self.assertRegex(text, rf"(?m)^{row.stage} +({row.state}) ")
            self.assertRegex(text, f"(?m){row.shown}")

    def check_console(self, rows):
        """The page draws the first stages, and lists the others with "running" for `ok`."""
        states = dict(self.page.run("""return [
            ...[...document.querySelectorAll('.stage')].map((e) => [e.title, e.dataset.state]),
            ...[...document.querySelectorAll('#others tbody tr')].map(({cells}) => [
                cells[0].textContent, cells[1].textContent.replace('running', 'ok')])]"""))
        banner = self.page.text("#verdict")
        for row in rows:
            self.assertRegex(states.get(row.stage, ""), row.state, row.stage)
            if not row.alert:
                self.assertNotRegex(banner, f"Stage {row.stage} is (?!{HEALTHY})")
        tone = self.page.run("return document.getElementById('verdict').className")
        self.assertEqual(tone == "good", not any(row.alert for row in rows), banner)

    def check_metrics(self, rows):
        self.scrapes = [ask(node, "GET", "/metrics").text for node in self.nodes]
        for text in self.scrapes:
            states = dict(re.findall(
                r'(?m)^weft_stage_state\{.*stage="(\w+)",state="(\w+)"\} 1$', text))
            for row in rows:
                self.assertRegex(states.get(row.stage, ""), row.state, row.stage)

    def check_alerts(self, rows):
        """Evaluates the rules as if the last scrapes had stayed the same for 15 minutes, and
        each second of a batch's age were a minute. A healthy stage must have no alert of any
        kind."""
        series = [{
            "series": f'{name}{{{labels},job="weft",instance="n{i}"}}',
            "values": f"{float(value) * (60 if name.endswith('_age_seconds') else 1)}x15",
        } for i, text in enumerate(self.scrapes)
            for name, labels, value in re.findall(r'(?m)^(\w+)\{(.*stage=.*)\} (\S+)$', text)]
        faults = [row for row in rows if row.alert]
        healthy = "|".join(row.stage for row in rows if not row.alert)
        queries = [(f'ALERTS{{stage=~"{healthy}"}}', [])] if healthy else []
        queries += [(f'ALERTS{{stage="{row.stage}",alertname="{row.alert}",alertstate="firing"}}',
                     [{"labels": "{}", "value": 1}]) for row in faults]
        promtool("test", "rules", self.path("rules.json", json.dumps({
            "rule_files": [os.path.join(ROOT, "conf", "alerts.yml")],
            "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [
                {"expr": f"group({query})", "eval_time": "15m", "exp_samples": samples}
                for query, samples in queries]}]})))

    def expect(self, what, rows):
        """Waits until all views show the states of the rows."""
        errors = []

        def views_agree():
            for check in (self.check_metrics, self.check_console, self.check_alerts,
                          self.check_command):
                try:
                    check(rows)
                except AssertionError as error:
                    errors.append(f"{check.__name__}: {error}")
                    return False
            return True

        try:
            wait_until(what, views_agree, timeout=150, every=1)
        except AssertionError:
            self.fail(f"not all views show that {what}: {errors[-1]}")

    def test_each_fault_is_shown_until_it_is_repaired_and_nothing_else_is_a_fault(self):
        healthy = [row for row in SITUATIONS if not row.alert]
        faults = [row for row in SITUATIONS if row.alert]
        self.page = Browser()
        self.addCleanup(self.page.close)
        self.page.open(f"http://127.0.0.1:{port_of(self.one)}/")
        for row in healthy:
            getattr(self, row.stage)(row.stage)
        self.expect("there is no fault", healthy)

        repairs = [getattr(self, row.stage)(row.stage) for row in faults]
        self.expect("each fault has its cause", SITUATIONS)

        for repair in repairs:
            repair()
        self.expect("the faults have ended", [
            row._replace(state=HEALTHY, alert=None, shown="") for row in SITUATIONS])

        self.page.open(f"http://127.0.0.1:{port_of(self.two)}/")
        for row in faults:  # An operator who arrives later still learns of each fault.
            self.page.wait_for(row.stage, "#changes")
