"""The alerts of conf/ on metrics of real nodes, each with its cause.

Time is compressed: a second or so of the nodes is a minute of Prometheus. Their /metrics
are read all the time, and promtool evaluates the rules on these samples as if they had
been scraped every 15 s, and every minute.
"""

import json
import multiprocessing
import os
import pathlib
import re
import signal
import socket
import struct
import subprocess
import sys
import tempfile
import textwrap
import threading
import time
import unittest

from support import ROOT
from support.admin import ask, served
from support.cluster import CALL, LIMIT_S, ClusterTest, agree, wait_until
from support.disks import slow_syncs
from support.machine import needs
from support.metrics import promtool
from support.pages import saved_file
from support.process import freeze
from support.programs import Stories

RULES = os.path.join(ROOT, "conf", "alerts.yml")
MANUAL = "docs/operate/alerts.md"
INTERVALS = (15, 60)  # of scrapes, in seconds of Prometheus
# An alert has ended after this many minutes: one until the next scrape, one until the next
# evaluation, and one to spare, because a scrape may have been under way.
RESOLVED = 3
CLIENTS = 4  # of a node whose loop is busy
MEASURED_TIME = re.compile(r"_seconds_total$|_last_\w+_seconds$")  # These are compressed too.


class Recording:
    """All that Prometheus would get of a cluster's nodes."""

    def __init__(self, cluster, minute=1.0, ignored=("weft_stage_state", "weft_stage_failing"),
                 rules=RULES):
        """The nodes sample the states of stages only every five seconds, and keep the error of a
        source for a minute. Both would be many minutes here, so these metrics are ignored unless a
        test asks for them."""
        self.cluster = cluster
        self.minute = minute  # its length in seconds
        self.rules = rules
        with open(rules, encoding="utf-8") as f:
            self.names = set(re.findall(r"\bweft_\w+", f.read())) - set(ignored)
        self.undiscovered = set()  # the numbers of the nodes that are no longer targets
        self.start = time.monotonic()
        self.scrapes = []  # (second, {instance: samples, or None if it does not answer})
        self.expected = []  # (second, names of the alerts that fire)
        self.ended = threading.Event()
        self.paused = threading.Lock()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def now(self):
        """In seconds of Prometheus."""
        return int((time.monotonic() - self.start) * 60 / self.minute)

    def scrape(self, node):
        """The values of the metrics that the rules use, by name and labels."""
        if "admin HTTP at" not in node.log():
            return None
        try:
            text = ask(node, "GET", "/metrics").text
        except OSError:
            return None
        return {(name, labels):
                float(value) * (60 / self.minute if MEASURED_TIME.search(name) else 1)
                for name, labels, value in re.findall(r"^(\w+)(?:\{(.*)\})? (\S+)$", text, re.M)
                if name in self.names}

    def run(self):
        while not self.ended.wait(self.minute / 8):
            with self.paused:
                nodes = {node.number: node for node in self.cluster.nodes if node.process}
                samples = {f"n{n}": self.scrape(nodes[n]) for n in nodes.keys() - self.undiscovered}
                self.scrapes.append((self.now(), samples))

    def expect(self, after, *alerts):
        """These alerts fire, and no other, when things have been as they are for so many
        minutes."""
        time.sleep(after * self.minute)
        self.expected.append((self.now(), alerts))
        # Times are whole seconds, so a scrape of the test's next step must not share this one.
        time.sleep(self.minute / 60)

    def end(self):
        self.ended.set()
        self.thread.join()

    def samples(self, interval):
        """What scrapes at that interval would find: {series: {second: value}}."""
        series, before, due = {}, set(), 0
        for at, scrape in self.scrapes:
            if at < due:
                continue
            due = at - at % interval + interval
            found = {}
            for instance, samples in scrape.items():
                samples = {("up", ""): 0 if samples is None else 1, **(samples or {})}
                for (name, labels), value in samples.items():
                    labels = ",".join(filter(None, [labels, f'instance="{instance}",job="weft"']))
                    found[f"{name}{{{labels}}}"] = repr(value)
            for name in before - found.keys():
                series[name][at] = "stale"
            for name, value in found.items():
                series.setdefault(name, {})[at] = value
            before = found.keys()
        return series

    def test(self, interval):
        """A test for promtool, as JSON."""
        seconds = range(self.scrapes[-1][0] + 1)
        return {
            "interval": "1s",
            "input_series": [{
                "series": name, "values": " ".join(row.get(second, "_") for second in seconds),
            } for name, row in self.samples(interval).items()],
            "promql_expr_test": [{
                "expr": 'group by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{at}s",
                "exp_samples": [{"labels": f'{{alertname="{a}"}}', "value": 1} for a in alerts],
            } for at, alerts in self.expected]}

    def check(self):
        self.end()
        for interval in INTERVALS:
            path = os.path.join(self.cluster.dir, f"rules-{interval}.json")
            with open(path, "w", encoding="utf-8") as f:
                json.dump({"rule_files": [self.rules], "evaluation_interval": f"{interval}s",
                           "tests": [self.test(interval)]}, f)
            promtool("test", "rules", path)


@needs("prometheus")
class AlertRules(unittest.TestCase):
    def test_each_is_documented_with_its_severity_and_has_a_test(self):
        rules, manual, tests = (pathlib.Path(ROOT, path).read_text("utf-8")
                                for path in (RULES, MANUAL, __file__))
        severities = dict(re.findall(r"(?s)- alert: (\w+).*?severity: (\w+)", rules))
        self.assertEqual(len(severities), rules.count("- alert:"))
        self.assertEqual(dict(re.findall(r"(?m)^\| `(Weft\w+)` \| (\w+) \|", manual)), severities)
        self.assertEqual([alert for alert in severities if alert not in tests], [])

    def check(self, series, has_other_node=True, **firing):
        """`series` has a value for each minute, and `firing` has the minutes in which each alert
        fires. No other alert may fire."""
        minutes = max(len(values.split()) for values in series.values())
        if has_other_node:
            series = {**series, 'up{job="weft",instance="other"}': f"1x{minutes}"}
        test = {
            "interval": "1m",
            "input_series": [{"series": name, "values": series[name]} for name in series],
            "promql_expr_test": [{
                "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                "eval_time": f"{minute}m",
                "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1}
                                for alert in firing if minute in firing[alert]],
            } for minute in range(minutes)]}
        with tempfile.NamedTemporaryFile("w", encoding="utf-8") as f:
            json.dump({"rule_files": [RULES], "tests": [test]}, f)
            f.flush()
            promtool("test", "rules", f.name)

    def check_states(self, states, **firing):
        """Two nodes report these states of a stage, one for each minute."""
        self.check({
            f'weft_stage_state{{job="weft",instance="{node}",stage="s",state="{state}"}}':
                " ".join(str(int(state == current)) for current in states)
            for node in "ab" for state in set(states)}, **firing)

    def test_lasting_state_fires_one_alert_for_all_nodes(self):
        self.check_states(["ok"] + 5 * ["stalled"] + ["ok"], WeftStageStalled=(4, 5))
        self.check_states(["ok"] + 5 * ["failing"] + ["ok"], WeftStageFailing=(4, 5))

    def test_short_faults_of_a_rolling_restart_fire_nothing(self):
        self.check_states(3 * ["ok", "stalled", "failing", "stalled", "behind"])
        self.check({'up{job="weft",instance="a"}': "1 0 0 1 1 0 stale _ _ _"})

    def test_small_budget_is_reported_when_it_has_no_room_for_another_stream(self):
        for used_kib, minutes in ((4001, (5, 6)), (3000, ())):
            self.check({"weft_record_memory_bytes": 7 * f" {used_kib << 10}",
                        "weft_record_memory_limit_bytes": 7 * f" {5 << 20}"},
                       WeftRecordMemoryFull=minutes)

    def test_critical_zone_is_reported_unless_it_passes(self):
        series = 'weft_zone_critical{job="weft",instance="a",cluster="c"}'
        self.check({series: "0" + 17 * " 1" + " 0"}, WeftZoneCritical=(16, 17))
        self.check({series: 10 * "1 " + "0" + 10 * " 1"})

    def test_lack_of_any_target_is_reported(self):
        """Prometheus does not discover a pod that has no address, so `up` is absent and not 0."""
        up = 'up{job="weft",instance="a"}'
        self.check({up: "1 stale _ _ _ _ 1"}, has_other_node=False, WeftNodesAbsent=(4, 5))
        self.check({up: "1 stale _ 1 1"}, has_other_node=False)
        self.check({'up{job="other"}': "1 1 1 1 1"}, has_other_node=False, WeftNodesAbsent=(3, 4))

    def test_stage_that_alternates_between_failing_and_stalled_is_reported(self):
        self.check_states(3 * ["failing", "stalled"] + ["ok"], WeftStageFailing=(3, 4, 5))

    def test_failing_key_has_its_own_alert_and_hides_no_other_backlog(self):
        for delay, minutes in ((0, ()), (90, (5, 6, 7))):
            values = {"failing_keys": "1 1 1 1 1 1 1 0", "delay_seconds": 8 * f" {delay}",
                      "backlog_age_seconds": 8 * " 900", "backlog_bytes": "1 2 3 4 5 6 7 8"}
            self.check({f'weft_database_{name}{{stage="s",instance="{node}"}}': values[name]
                        for name in values for node in "ab"},
                       WeftKeysFailing=(5, 6), WeftDatabaseBacklogGrowing=minutes)

    def test_peer_is_reported_if_it_stays_stuck_or_keeps_crashing(self):
        self.check({'weft_stage_peer_stuck{id="1"}': "1 stale 1 1 1 1 stale",
                    'weft_stage_peer_crashes{id="2",name="b"}': "1 2 2 stale",
                    'weft_stage_peer_crashes{id="3",name="b"}': "_ _ _ 3 3 3 3",
                    'weft_crash_loop{id="3",name="b"}': "_ _ _ 1 1 1 1"},
                   WeftPeerStuck=(5,), WeftPeerCrashLoop=range(3, 7))

    def check_stalls(self, ages, minutes):
        """A peer has stalled its stage for so many seconds at each scrape."""
        self.check({
            'weft_stage_stuck_seconds{stage="s"}': " ".join(map(str, ages)),
            'weft_stage_state{stage="s",state="stalled"}':
                " ".join("1" if age else "0" for age in ages),
            'weft_stage_peer_stuck{stage="s",id="1"}':
                " ".join("1" if age else "stale" for age in ages),
        }, WeftStageStalled=minutes, WeftPeerStuck=minutes)

    def test_rounds_that_look_stalled_at_every_scrape_fire_nothing(self):
        for round_s in 40, 60, 170:
            self.check_stalls([(7 + 60 * minute) % round_s for minute in range(15)], ())

    def test_one_long_stall_of_peers_is_reported(self):
        self.check_stalls([0, 10, 70, 130, 190, 250, 0], (4, 5))
        self.check_stalls([10, 30, 10, 70, 130, 190, 250, 0], (6,))

    def test_crash_loop_does_not_flap_during_a_back_off_of_five_minutes(self):
        """Either no node can be scraped during the back-off, or the oldest crash expires."""
        for crashes, is_loop in (("3 stale _ _ _ _ ", "1 stale _ _ _ _ "),
                                 ("3 3 3 2 2 2 ", "1 1 1 0 0 0 ")):
            count = {'weft_stage_peer_crashes{name="b"}': (4 * crashes).strip()}
            self.check({**count, 'weft_crash_loop{name="b"}': (4 * is_loop).strip()},
                       WeftPeerCrashLoop=range(24))

    def test_crash_loop_under_new_names_fires_one_alert(self):
        series = {}
        for name in "abc":
            series[f'weft_stage_peer_crashes{{stage="s",name="{name}"}}'] = "1 1 1"
            series[f'weft_crash_loop{{stage="s",name="{name}"}}'] = "0 1 1"
        self.check(series, WeftPeerCrashLoop=(1, 2))

    def test_wait_for_a_processor_counts_as_busy_time(self):
        def counter(share):
            return " ".join(str(60 * share * minute) for minute in range(13))

        for busy, waiting, minutes in ((0.1, 0.85, range(10, 13)), (0.1, 0.5, ()),
                                       (0.95, None, range(10, 13))):
            series = {"weft_loop_busy_seconds_total": counter(busy)}
            if waiting is not None:
                series["weft_processor_pressure_seconds_total"] = counter(waiting)
            self.check(series, WeftLoopBusy=minutes)

    def test_crashes_that_are_no_loop_fire_nothing(self):
        self.check({'weft_stage_peer_crashes{name="b"}': "3 3 3",
                    'weft_crash_loop{name="b"}': "0 0 0"})

    def test_failed_scrape_does_not_repeat_an_old_loss(self):
        self.check({'weft_stage_lost_records_total{stage="s"}': "0 7 7 7 7 7 7 stale" + 8 * " 7"},
                   WeftRecordsLost=range(1, 6))


@needs("prometheus")
class Alerts(ClusterTest, Stories):
    def record(self, nodes, **kwargs):
        agree(nodes, [node.number for node in nodes])
        recording = Recording(self.cluster, **kwargs)
        self.addCleanup(recording.end)
        return recording

    def start(self, count, **settings):
        return self.cluster.start(count, **served(self.cluster, **settings))

    def hold(self, nodes):
        """A source with records that its sink, which is stopped, does not take."""
        sink, source = self.recv(nodes[1], "--follow"), self.source(nodes[0])
        source.write([b"weft"])
        wait_until("the sink has a record", sink.out_bytes)
        freeze(sink.process)
        source.write([b"weft"] * 1000)
        wait_until("the node has the others", lambda: any(
            peer["unconfirmed_records"] for peer in nodes[0].info()["shuffle"]["peers"]))
        return sink, source


class AlertsOfNodes(Alerts):
    usual_seconds = 35

    def test_dead_member_is_reported_until_it_returns(self):
        nodes = self.start(3, **{"gossip.dead_grace": "2s"})
        recording = self.record(nodes)
        recording.expect(1)
        nodes[2].kill()
        wait_until("the others have removed it", lambda: "3" not in nodes[0].members())
        recording.expect(6, "WeftNodeDown", "WeftMemberDead")
        self.cluster.node(3, **served(self.cluster)).start()
        agree(nodes[:2], (1, 2, 3))
        recording.expect(2)
        nodes[1].stop()
        recording.expect(5, "WeftNodeDown")  # Prometheus still expects it
        recording.undiscovered.add(2)
        recording.expect(3)
        recording.check()

    def test_node_that_is_alone_is_reported(self):
        nodes = self.start(2)
        recording = self.record(nodes)
        recording.expect(1)
        nodes[1].kill()
        agree(nodes[:1], [1])
        recording.expect(8, "WeftNodeDown", "WeftMemberDead", "WeftNodeAlone")
        self.cluster.node(2, **served(self.cluster)).start()
        agree(nodes[:1], (1, 2))
        recording.expect(RESOLVED)
        recording.check()

    def test_node_that_stays_unhealthy_is_reported(self):
        """Two nodes have the same id and find each other when both are active."""
        twins = [self.cluster.node(1, seeds=[], **served(self.cluster)).start() for _ in range(2)]
        for twin in twins:
            wait_until("it is active", lambda twin=twin: twin.info()["state"] == "active")
        recording = Recording(self.cluster)
        self.addCleanup(recording.end)
        recording.expect(1)
        self.cluster.node(2, **served(self.cluster)).start()
        recording.expect(5, "WeftNodeNotActive")
        recording.check()


class AlertsOfRecords(Alerts):
    def test_loss_between_two_scrapes_is_reported(self):
        nodes = self.start(2)
        recording = self.record(nodes)
        recording.expect(2)
        with recording.paused:
            self.lose_records(nodes)
        recording.expect(2, "WeftRecordsLost")
        recording.expect(5)
        with recording.paused:
            self.lose_records(nodes)
        recording.expect(2, "WeftRecordsLost")
        recording.check()

    def lose_records(self, nodes):
        sink, source = self.hold(nodes)
        sink.process.kill()
        self.assertEqual(source.wait(), 1)

    def test_full_memory_is_reported(self):
        nodes = self.start(2, **{"shuffle.memory_budget": "17MiB", "shuffle.max_frame": "1MiB"})
        recording = self.record(nodes)
        recording.expect(1)
        self.hold(nodes)
        for _ in range(16):
            text = self.start_process(["yes", "weft" * 250], stdout=subprocess.PIPE)
            self.source(nodes[0], stdin=text.stdout)
            text.stdout.close()
        recording.expect(8, "WeftRecordMemoryFull")
        recording.check()


class AlertsOfPrograms(Alerts):
    """The test reports in place of a sink, because the age of a real backlog is not compressed."""

    def reporter(self, node):
        client = socket.socket(socket.AF_UNIX)
        self.addCleanup(client.close)
        client.settimeout(LIMIT_S)
        client.connect(node.socket)

        def report(**fields):
            call = json.dumps({"cmd": "status", "key": "words", "directory": "/w", **fields})
            client.sendall(struct.pack(">IBI", 5 + len(call), CALL, 1) + call.encode())
            self.assertIn(b"ended", client.recv(4096))

        return report

    def check_growing_backlog(self, alert, reporting_nodes, **sink):
        nodes = self.start(2)
        recording = self.record(nodes, minute=0.5)
        reporters = list(map(self.reporter, nodes[:reporting_nodes]))

        def report(**backlog):
            for reporter in reporters:
                reporter(**sink, **backlog)

        for size in range(1, 9):
            report(batches=size, bytes=1000 * size, oldest_ms=61000 * size)
            time.sleep(recording.minute)
        recording.expect(0, alert)
        report(batches=1, bytes=500, oldest_ms=600000)
        recording.expect(3)
        recording.check()

    def test_growing_backlog_is_reported_and_a_shrinking_one_is_not(self):
        self.check_growing_backlog("WeftBacklogGrowing", 1)

    def test_growing_backlog_in_a_database_is_reported_and_a_shrinking_one_is_not(self):
        self.check_growing_backlog("WeftDatabaseBacklogGrowing", 2, kind="postgres",
                                   directory="postgresql://db/shop")

    def test_failing_program_is_reported_until_it_recovers(self):
        nodes = self.start(2)
        recording = self.record(nodes, minute=0.5, ignored=["weft_stage_state"])
        report = self.reporter(nodes[0])
        report(error='exit "1"\n', error_kind="program", failures=1)
        recording.expect(1)
        recording.expect(4, "WeftProgramFailing")
        report(failures=1)
        recording.expect(3)
        recording.check()

    def test_stalled_stage_is_reported_until_it_has_a_sink(self):
        nodes = self.start(2)
        recording = self.record(nodes, minute=0.5, ignored=())

        def wait_for(sample):
            wait_until(f"all nodes export {sample}", lambda: all(
                sample in ask(node, "GET", "/metrics").text for node in nodes), timeout=60)

        self.source(nodes[0]).write([b"weft"])
        wait_for('state="stalled"} 1')
        recording.expect(6, "WeftStageStalled")
        self.recv(nodes[1], "--follow")
        wait_for('state="stalled"} 0')
        recording.expect(3)
        recording.check()


class AlertsOfJobs(Alerts):
    """The manual's two alerts to adapt, on jobs in which Weft itself can find no fault."""

    usual_seconds = 30

    def run_job(self, ending, *alerts):
        """Three peers align barriers until the first is told to stop. All then run `ending`."""
        nodes = self.start(3)
        code = textwrap.dedent(f"""
            import select, sys, time, weft
            peers = weft.connect().peers("count", align=True)
            nodes = peers.list(3)
            records = []
            while b"stop" not in records:
                time.sleep(0.1)
                record = b"stop" if select.select([0], [], [], 0)[0] else b"work"
                for node in nodes:
                    peers.send_to(node, record)
                peers.fan_out_barrier(nodes, 1)
                records = [peers.recv().record for _ in 2 * nodes]
                peers.resume()
            {ending}""")
        programs = [self.start_process([sys.executable, "-c", code],
                                       {"WEFT_NODE_SOCKET": node.socket}, stdin=subprocess.PIPE)
                    for node in nodes]
        wait_until("all peers have aligned", lambda: all(
            "weft_stage_last_alignment_seconds{" in ask(node, "GET", "/metrics").text
            for node in nodes))
        rules = self.path("job-alerts.yml", saved_file(MANUAL, "job-alerts.yml"))
        recording = self.record(nodes, minute=0.7, rules=rules)
        recording.expect(9)
        programs[0].stdin.close()
        recording.expect(16, *alerts)
        recording.check()
        return [program.poll() for program in programs]

    def test_peers_that_all_block_in_recv_are_reported(self):
        self.assertEqual(self.run_job("peers.recv()", "WeftJobStandsStill"), 3 * [None])

    def test_peers_that_all_close_and_exit_with_an_error_are_reported(self):
        codes = self.run_job("peers.close(); sys.exit(1)",
                             "WeftJobLacksPeers", "WeftJobStandsStill")
        self.assertEqual(codes, 3 * [1])


class AlertsOfCrashes(Alerts):
    usual_seconds = 30

    def test_crashed_stage_is_reported_until_it_is_forgotten(self):
        nodes = self.start(2)
        code = "import os, weft; peers = weft.connect().peers('job'); os._exit(1)"
        self.start_process([sys.executable, "-c", code], {"WEFT_NODE_SOCKET": nodes[0].socket})
        wait_until("the stage is failing", lambda: all(
            'state="failing"} 1' in ask(node, "GET", "/metrics").text for node in nodes))
        recording = self.record(nodes, minute=0.5, ignored=())
        recording.expect(6, "WeftStageFailing")
        nodes[1].json("forget", "stage", "job")
        wait_until("the stage is not failing", lambda: not any(
            'state="failing"} 1' in ask(node, "GET", "/metrics").text for node in nodes))
        recording.expect(3)
        recording.check()


class AlertsOfLoops(Alerts):
    needs_idle_machine = True  # A node has to use a whole core.

    def flood(self, node):
        """Clients that call without a pause. Each has few calls on the way, so that the node
        still answers others soon."""
        call = b'{"cmd":"kv_get","key":"x"}'
        calls = 20000 * (struct.pack(">IBI", 5 + len(call), CALL, 1) + call)

        def send(client):
            while True:
                client.sendall(calls)

        def run():
            with socket.socket(socket.AF_UNIX) as client:
                client.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 16 << 10)
                client.connect(node.socket)
                threading.Thread(target=send, args=(client,), daemon=True).start()
                while client.recv(1 << 20):
                    pass

        clients = [multiprocessing.get_context("fork").Process(target=run, daemon=True)
                   for _ in range(CLIENTS)]
        for client in clients:
            client.start()
            self.addCleanup(client.kill)
        return clients

    def test_busy_loop_is_reported(self):
        nodes = self.start(2)
        node = nodes[0]
        recording = self.record(nodes, minute=2)  # many turns even on a busy machine
        recording.expect(1)
        clients = self.flood(node)
        recording.expect(12, "WeftLoopBusy")
        for client in clients:
            client.kill()
        recording.expect(RESOLVED)
        recording.check()


class AlertsOfCheckpoints(Alerts):
    usual_seconds = 45

    def test_repeated_failures_are_reported_and_a_single_one_is_not(self):
        nodes = self.start(3, **{"checkpoint.align_timeout": "200ms", "checkpoint.patience": "0"})
        recording = self.record(nodes)
        sink, _ = self.hold(nodes)
        self.assertEqual(nodes[0].call("barrier")[0], 1)
        recording.expect(3)
        for _ in range(2):
            self.assertEqual(nodes[0].call("barrier")[0], 1)
        recording.expect(5, "WeftCheckpointsFail")
        sink.process.send_signal(signal.SIGCONT)
        wait_until("a checkpoint commits", lambda: nodes[0].call("barrier")[0] == 0)
        recording.expect(RESOLVED)
        recording.check()

    def test_suspended_member_is_reported(self):
        """It is readmitted now and then, and refuses again. Its sources are restarted."""
        nodes = self.start(3, **{"checkpoint.align_timeout": "200ms",
                                 "checkpoint.interval": "300ms"})
        recording = self.record(nodes)
        recording.expect(1)
        sink, source = self.hold(nodes)
        end = time.monotonic() + 9
        while time.monotonic() < end:
            self.assertEqual(source.wait(), 1)
            source = self.source(nodes[0])
            source.write([b"weft"] * 1000)
        recording.expect(0, "WeftMemberSuspended", "WeftRecordsLost")
        sink.process.send_signal(signal.SIGCONT)
        recording.expect(8)
        recording.check()

    def test_stage_without_epochs_is_reported(self):
        """Two of the three voters have died."""
        def start(number):
            return self.start_node(number, **served(self.cluster))

        nodes = [start(number) for number in (1, 2, 3)]
        recording = self.record(nodes)
        # The recording would turn a short stall of this machine's disk into half an hour.
        recording.names = recording.names - {"weft_disk_slow", "weft_stage_sink_slow"}
        files = self.path("files")
        self.recv(nodes[1], "--commit-to", files, "--follow")
        source = self.source(nodes[1])
        source.write([b"weft"])
        wait_until("a file", lambda: os.path.isdir(files) and any(
            not name.startswith(".") for name in os.listdir(files)))
        wait_until("all nodes vote", lambda: len(nodes[1].info()["commits"]["voters"]) == 3)
        recording.expect(1)
        nodes[0].kill()
        nodes[2].kill()
        agree(nodes[1:2], [2])
        source.write([b"weft"])
        recording.expect(9, "WeftNodeDown", "WeftMemberDead", "WeftNodeAlone", "WeftCommitsWait",
                         "WeftCommitTrouble")
        nodes = [start(1), nodes[1], start(3)]
        agree(nodes, (1, 2, 3))
        wait_until("commits resume", lambda: not any(
            node.info()["commits"]["obstacle"] for node in nodes))
        recording.expect(RESOLVED)
        recording.check()

    @needs("strace")
    def test_slow_disk_is_reported(self):
        def start(number, **settings):
            return self.start_node(number, **served(self.cluster), **settings)

        nodes = [start(1), start(2, launcher=slow_syncs(1.2))]
        agree(nodes, (1, 2))
        self.recv(nodes[0], "--commit-to", self.path("files"), "--follow")
        wait_until("the disk is slow", lambda: " slow" in nodes[1].json("health")["reason"])
        wait_until("commits are possible", lambda: not any(
            node.json("health")["commit_trouble"] for node in nodes))
        recording = self.record(nodes)
        recording.expect(7, "WeftDiskSlow")
        recording.check()
