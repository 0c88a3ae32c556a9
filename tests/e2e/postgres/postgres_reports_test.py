"""What a PostgreSQL worker reports about the age of its backlog, and about its crashes."""


from support.postgres_workers import SharedPostgresTest

# With this code, a worker cannot connect to its database until `release`.
LATE = """
def database(url=database):
    if not os.path.exists(f"{stage}.released"):
        raise psycopg.OperationalError("not yet")
    return psycopg.connect(url)
"""


class WorkerReports(SharedPostgresTest):
    def reports(self):
        return [row for row in self.nodes[0].info().get("programs", ())
                if row["stage"] == self.name and row.get("kind") == "postgres"]

    def expect_age(self, least_ms):
        self.wait_until(f"the worker reports an age of {least_ms} ms", lambda: any(
            row.get("oldest_ms", 0) - row["report_age_ms"] >= least_ms for row in self.reports()))

    def test_age_grows_after_the_clock_of_the_server_is_set_back(self):
        self.holder(["a"])
        self.expect_age(1)
        self.postgres.query("UPDATE weft_commits SET recorded = recorded + interval '1 hour'")
        self.expect_age(self.reports()[0]["oldest_ms"] + 1500)

    def test_backlog_of_a_killed_worker_stays_until_it_is_processed(self):
        worker = self.holder(["a"])
        self.expect_age(1)
        worker.kill()
        self.expect_report("is waiting in its database", "cause")
        self.worker()
        self.wait_until("the stage has recovered", lambda: self.stage()["cause"] is None)

    def test_stopped_worker_does_not_report_the_batch_that_it_finished_last(self):
        worker = self.holder(["a"])
        self.expect_age(1)
        worker.process.terminate()
        self.release()
        self.assertEqual(worker.wait(), 0)
        self.wait_until("no backlog is left", lambda: [
            row["batches"] for row in self.reports()] == [0])

    def test_successor_replaces_the_report_of_a_crashed_worker(self):
        """The successor fails before it has connected, and so before it knows the database."""
        crashed = self.worker("def function(batch, db): raise KeyError('bad')", "max_failed=0")
        self.send(["a"])
        self.expect_exit(crashed, "KeyError")
        self.expect_report("KeyError")
        self.worker(LATE)
        self.wait_until("both workers are failing", lambda: len(self.reports()) == 2)
        self.release()
        self.expect_lines(["a"])
        self.wait_until("only the successor is reported", lambda: [
            row["is_stale"] for row in self.reports()] == [False], timeout=45)
