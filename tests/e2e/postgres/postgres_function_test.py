"""What the function of a PostgreSQL worker receives, and what happens when it fails."""

import textwrap

from support.cluster import memory_kib
from support.postgres_workers import HOLDING, PROLOGUE, SharedPostgresTest, Worker

ENDED = "WeftError: the function has ended the transaction of its batch, so nothing was stored"
SWALLOWED = "WeftError: the function has ignored an SQL error, so nothing was stored"
# The function fails after it has written, so only a rollback can keep the results right.
PICKY = """
def function(batch, db):
    store(batch, db)
    for line in batch.text():
        if line.startswith("bad"):
            raise ValueError(f"{line} is no number")
"""
HELPERS = """
def quietly(action, *arguments):
    try:
        action(*arguments)
    except psycopg.Error:
        pass
"""


class FunctionErrors(SharedPostgresTest):
    def test_exception_is_raised_and_reported_and_skips_no_record(self):
        worker = self.worker(PICKY)
        self.send(["bad"])
        self.expect_exit(worker, "^ValueError: bad is no number$")
        self.assertEqual(self.lines(), [])
        self.expect_report("ValueError: bad is no number")
        self.expect_metric("stage_failing", 1)
        self.assertNotIn("stranded", self.stage()["cause"] or "")
        self.worker()
        self.expect_lines(["bad"])

    def test_exception_with_a_very_long_text_is_reported(self):
        self.worker("def function(batch, db): raise ValueError('\\0é' * 1_000_000)")
        self.send(["a"])
        self.expect_report("ValueError: ")

    def test_function_that_misuses_its_transaction_stores_nothing(self):
        cases = {
            "db.commit()": ENDED,
            "quietly(db.execute, 'COMMIT'); quietly(store, batch, db); quietly(db.commit)": ENDED,
            "db.rollback(); store(batch, db); db.commit()": ENDED,
            "db.rollback(); db.execute('SELECT')": ENDED,
            "db.close()": ENDED,
            "quietly(db.execute, 'SELECT 1 / 0')": SWALLOWED,
            "quietly(db.execute, 'SELECT 1 / 0'); store(batch, db)": SWALLOWED,
            "yield": "TypeError: .* cannot be a coroutine or a generator",
        }
        self.holder(["a"]).kill()
        functions = [f"def function(batch, db):\n    store(batch, db); {body}" for body in cases]
        functions.append("async def function(batch, db):\n    store(batch, db)")
        # One process runs all cases, which also shows that a call leaves nothing behind.
        worker = self.worker(HELPERS + textwrap.dedent(f"""
            for code in {functions!r}:
                exec(code)
                for max_failed in (0, 5):
                    try:
                        weft.postgres.process(stage, database, function, max_failed=max_failed)
                    except Exception as error:
                        print(f"raised {{type(error).__name__}}: {{error}}")
            sys.exit()"""))
        self.assertEqual(worker.wait(120), 0, worker.log())
        errors = [line for line in worker.log().splitlines() if line.startswith("raised")]
        expected = [text for text in [*cases.values(), cases["yield"]] for _ in range(2)]
        self.assertEqual(len(errors), len(expected), worker.log())
        for error, pattern in zip(errors, expected):
            self.assertRegex(error, pattern, worker.log())
        self.assertEqual((self.lines(), self.count("weft_failed")), ([], 0))
        self.worker()
        self.expect_lines(["a"])

    def test_function_may_recover_from_an_error_in_a_nested_transaction(self):
        self.worker("""
            import contextlib
            def function(batch, db):
                with contextlib.suppress(psycopg.DataError), db.transaction():
                    db.execute("SELECT 1 / 0")
                with db.transaction():
                    store(batch, db)""")
        self.send(["a"])
        self.expect_lines(["a"])

    def failed(self):
        return self.postgres.query(
            "SELECT convert_from(record, 'UTF8'), error FROM weft_failed ORDER BY id")

    def retry(self, code=""):
        program = f"{PROLOGUE}{code}\nprint(weft.postgres.retry_failed(stage, database, function))"
        worker = Worker(self.cluster.dir, self.nodes[0], program, self.name, self.postgres.url())
        self.addCleanup(worker.end)
        self.assertEqual(worker.wait(), 0, worker.log())
        failed = int(worker.log().splitlines()[-1])
        self.assertEqual("has failed again\nTraceback" in worker.log(), failed > 0, worker.log())
        return failed

    def test_bad_records_are_set_aside_and_can_be_retried(self):
        self.postgres.query("ALTER TABLE lines ADD CHECK (line <> 'checked'), "
                            "ADD UNIQUE (line) DEFERRABLE INITIALLY DEFERRED")
        worker = self.worker(PICKY, "max_failed=3")
        self.send(["a", "bad", "b", "checked", "c", "a", "d"])
        self.expect_lines("abcd")
        records, errors = zip(*self.failed())
        self.assertEqual(records, ("bad", "checked", "a"))
        self.assertRegex("\n".join(errors), "^ValueError: bad is no number\n"
                                            "CheckViolation: .*\nUniqueViolation: .*$")
        self.expect_log(worker, f"of the records of stage {self.name} to weft_failed")
        self.expect_log(worker, ", in function")
        self.expect_report("3 records are in the table weft_failed", "cause")
        self.expect_metric("database_failed_records", 3)

        self.postgres.query("ALTER TABLE lines DROP CONSTRAINT lines_line_check")
        self.assertEqual(self.retry(PICKY.replace("no number", "still bad")), 2)
        self.assertEqual(self.failed(), [("bad", "ValueError: bad is still bad"), ("a", errors[2])])
        self.postgres.query("DELETE FROM weft_failed WHERE record = 'a'")
        self.assertEqual(self.retry(), 0)
        self.expect_lines([*"abcd", "checked", "bad"])
        self.expect_metric("database_failed_records", 0)

    def test_run_of_bad_records_that_would_exceed_max_failed_stays_in_its_batch(self):
        worker = self.worker(PICKY, "max_failed=2")
        self.send(["bad1"])
        self.send(["a", "bad2", "bad3"])
        self.expect_exit(worker, f"more than 2 records of stage {self.name} have failed, the "
                                 "latest with ValueError: bad3 is no number; .*retry_failed")
        self.expect_report("more than 2 records")
        self.assertEqual((self.lines(), self.count("weft_failed")), (["a"], 1))
        self.assertEqual(self.retry(), 0)
        self.worker(PICKY, "max_failed=2")
        self.expect_lines(["a", "bad1"])
        self.assertEqual([record for record, _ in self.failed()], ["bad2", "bad3"])

    def test_any_record_and_any_error_text_can_be_set_aside(self):
        self.worker("""
            def function(batch, db):
                raise ValueError("\\0\\udcff" + "x" * 5000)""", "max_failed=2")
        self.send(["", "\0"], "--binary")
        self.wait_until("both have failed", lambda: self.count("weft_failed") == 2)
        self.assertEqual([(record, error[:23]) for record, error in self.postgres.query(
            "SELECT record, error FROM weft_failed ORDER BY id")],
            [(record, r"ValueError: \x00\udcffx") for record in (b"", b"\0")])


class DatabaseBatches(SharedPostgresTest):
    def test_each_call_has_the_header_of_its_records(self):
        """Batches with different columns are waiting together when the worker starts."""
        code = """
            def function(batch, db):
                db.execute("INSERT INTO lines (line) VALUES (%s)", (batch.csv().read().decode(),))
                assert next(batch.table()).encode() == batch.header"""
        holder = self.worker(HOLDING)
        for name in "ab":
            self.send([f"k,{name}", '1,"x\ny"'], "--csv", "--key-field", "k")
        holder.kill()
        self.worker(code)
        self.send(["k,c", "1,2"], "--csv", "--key-field", "k")
        self.wait_until("all are stored", lambda: len(self.lines()) == 3)
        self.assertEqual(sorted(self.lines()), ['k,a\n1,"x\ny"\n', 'k,b\n1,"x\ny"\n', "k,c\n1,2\n"])

    def test_parts_of_a_batch_are_processed_in_order_in_a_transaction_each(self):
        small_parts = "weft.postgres._inbox.PART_BYTES = 1\n"
        small_parts += "weft.postgres._pace.FIRST_BYTES = 1 << 30\n"
        lines = [f"{number:01000}" for number in range(1000)]
        holder = self.worker(small_parts + HOLDING, "commit_interval=1")
        self.send(lines)
        self.assertGreater(self.postgres.value("SELECT max(parts) FROM weft_batches"), 1)
        parts = self.count("weft_batches")
        holder.kill()
        self.worker(small_parts)
        self.expect_lines(lines)
        self.assertEqual(self.postgres.value("SELECT count(DISTINCT xmin::text) FROM lines"), parts)

    def test_sources_wait_while_the_backlog_exceeds_max_bytes(self):
        self.holder(["a" * 2000], options="max_bytes=1000")
        self.expect_metric("database_backlog_bytes", 2004)
        source = self.start_sending(["b"])
        self.wait_until("the limit is reported", lambda: "have reached the limit of 1,000 bytes"
                        in self.nodes[0].run("info", text=True).stdout)
        self.assertEqual((source.poll(), self.count("weft_batches")), (None, 1))
        self.release()
        self.assertEqual(source.wait(60), 0)
        self.expect_lines(["a" * 2000, "b"])

    def test_memory_does_not_grow_with_the_backlog(self):
        worker = self.worker("""
            def function(batch, db):
                while not os.path.exists(f"{stage}.released"):
                    time.sleep(0.02)
                db.execute("INSERT INTO lines (pid) VALUES (%s)", (len(list(batch)),))""")
        lines = ["x" * 100_000] * 20
        self.send(lines)
        before_kib = memory_kib(worker.process)
        for _ in range(39):
            self.send(lines)
        self.release()
        self.wait_until("all are processed",
                        lambda: self.postgres.value("SELECT sum(pid) FROM lines") == 800)
        with open(f"/proc/{worker.process.pid}/status", encoding="ascii") as status:
            peak_kib = next(int(line.split()[1]) for line in status if line.startswith("VmHWM:"))
        print(f"    a backlog of 80 MB has taken {peak_kib - before_kib} KiB")
        self.assertLess(peak_kib - before_kib, 40_000)
