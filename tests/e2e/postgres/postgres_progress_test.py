"""What Weft says about the progress and the faults of PostgreSQL workers."""

import os
import re
import select
import signal
import sys
import time

from support.postgres import PYTHONPATH
from support.postgres_workers import PostgresTest, SharedPostgresTest, Worker

LINES = [f"{number:04}" for number in range(1000)]


class Progress(SharedPostgresTest):
    def expect_shown(self, *texts):
        def is_shown():
            self.shown = self.nodes[0].run("stages", self.name).stdout.decode()
            return all(text in self.shown for text in texts)
        self.wait_until(f"weft stages shows {texts}", is_shown)

    def test_backlog_counts_only_the_rest_of_a_batch(self):
        self.worker("function = lambda batch, db: time.sleep(600 * (b'0070' in batch))",
                    "max_records=1")
        self.send(LINES[:100])
        self.expect_shown(" 30 records (est.)")
        self.expect_metric("database_backlog_records", 30)

    def test_draining_queues_have_an_end_and_more_workers_are_advised(self):
        worker = self.worker("function = lambda batch, db: time.sleep(0.5)", "key=bytes, threads=2")
        self.send(LINES)
        self.expect_shown("0/s arrive", "2 of 2 threads busy; the backlog ends in about",
                          "add workers", str(worker.process.pid))
        self.assertNotIn("(est.)", self.shown)
        self.expect_metric("worker_threads", 2)

    def test_one_failing_key_changes_no_state_but_a_broken_function_does(self):
        self.worker("function = lambda batch, db: 1 / 0", "key=bytes, on_error='retry'")
        self.send(["<b>"])
        self.wait_until("the record is old",
                        lambda: (self.stage()["backlog"] or {}).get("oldest_ms", 0) > 11000)
        self.expect_shown("1 key is failing: <b>, with ZeroDivisionError", " ok ")
        self.expect_metric("database_failing_keys", 1)
        self.send("abc")
        self.expect_shown("4 keys are failing", "Correct the function")
        self.assertEqual(self.stage()["state"], "failing")

    def test_error_whose_retry_succeeds_is_only_counted(self):
        self.worker("""
            errors = [ConnectionError()]
            def function(batch, db):
                if errors:
                    raise errors.pop()""", "temporary=(ConnectionError,)")
        self.send("a")
        self.expect_metric("stage_failures_total", 1)
        self.assertNotIn(f"the program of stage {self.name} in", self.nodes[0].log())

    def test_broken_function_stays_reported_while_another_worker_empties_the_table(self):
        self.worker()
        broken = self.worker("function = lambda batch, db: 1 / 0", "on_error='retry'")

        def is_reported():
            return any(row.get("fault") == "function" for row in self.stage()["sink_rows"])

        def send_until_reported():
            self.send(LINES[:20])
            time.sleep(2.5)  # After its longest pause, the broken worker finds the table empty.
            return is_reported()

        self.wait_until("the error is reported", send_until_reported, timeout=120)
        self.assertIsNone(broken.process.poll())

    def test_errors_of_a_service_appear_once_and_whole_with_their_remedy(self):
        for _ in range(2):
            self.worker("""
                def function(batch, db):
                    raise ConnectionError(f"request {os.getpid()} {'is so long ' * 70}its end")
                """, "temporary=(ConnectionError,)")
        self.send("a")
        self.wait_until("both fail", lambda: sum(
            row.get("fault") == "temporary" for row in self.stage()["sink_rows"]) == 2)
        self.expect_shown("Check what the function calls")
        self.assertEqual(self.shown.count("its end"), 1)

    def test_wait_shows_its_progress_on_a_terminal(self):
        for options, line in (("key=bytes, threads=2", r"\d+"), ("", r"\d+ \(est.\)")):
            self.new_stage()
            self.worker("function = lambda batch, db: [time.sleep(0.2) for _ in batch]", options)
            self.send(LINES)
            screen, terminal = (self.enterContext(open(fd, "r+b", 0)) for fd in os.openpty())
            self.start_process(
                [sys.executable, "-m", "weft.postgres", "wait", self.name, self.postgres.url()],
                stderr=terminal, env={**os.environ, "PYTHONPATH": os.pathsep.join(PYTHONPATH)})
            pattern = rf"records left: {line}, [\d.]+/s, ends in about \d:\d\d:\d\d"
            self.wait_until(pattern, lambda screen=screen, pattern=pattern: select.select(
                [screen], [], [], 1)[0] and re.search(pattern, screen.read(4096).decode()))


class WorkersOnAnotherNode(PostgresTest):
    nodes_count = 2

    def test_timeout_of_a_producer_begins_with_the_error_of_the_database(self):
        self.worker(node=self.nodes[1])
        producer = Worker(self.cluster.dir, self.nodes[0], """if True:
            import weft
            producer = weft.Producer("lines")
            while True:
                try:
                    producer.send("a", timeout=1)
                except TimeoutError as error:
                    print(error)""")
        self.addCleanup(producer.end)
        self.wait_until("a record is processed", self.lines)
        self.postgres.stop()
        self.expect_log(producer, "timed out: the database is unavailable to node 2")
        self.expect_log(producer, "connection")
        events = self.wait_until("the timeline has the fault", lambda: [
            event for event in self.nodes[0].call("timeline")[1]["events"] if event["cause"]])
        self.assertLess(len(events[0]["summary"]), len(events[0]["cause"]))
        self.postgres.start()
        self.wait_until("the error is withdrawn",
                        lambda: not self.nodes[0].get("load:databases", 2))

    def test_forgotten_stage_is_not_listed_until_it_is_used_again(self):
        for lines in ("a", "aa"):
            worker = self.worker(node=self.nodes[1])
            self.send("a")
            self.expect_lines(lines)
            self.assertEqual(self.stage()["records_in"], len(lines))
            worker.signal(signal.SIGTERM)
            worker.wait()
            self.wait_until("the stage is forgotten",
                            lambda: self.nodes[0].run("forget", "stage", "lines").returncode == 0)
            self.wait_until("no node lists it", lambda: not any(
                node.call("pipeline")[1]["stages"] for node in self.nodes))
            self.assertEqual(self.stage()["state"], "idle")  # A script may ask for it by name.
