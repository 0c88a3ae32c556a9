"""Waiting for results, and looking at the records in the database."""

import concurrent.futures
import unittest

from support.postgres_workers import SharedPostgresTest, python

STORE = """
import weft.postgres
def store(batch, db):
    db.execute("INSERT INTO lines (line) SELECT unnest(%s::text[])", (list(batch.text()),))
"""


class Commands(SharedPostgresTest):
    def command(self, name, *arguments, stage=None):
        result = python("-m", "weft.postgres", name, stage or self.name, self.postgres.url(),
                        *arguments, cwd=self.cluster.dir)
        return result.returncode, result.stdout + result.stderr

    def expect_error(self, text, *arguments, **options):
        code, output = self.command(*arguments, **options)
        self.assertEqual(code, 1, output)
        self.assertRegex(output, f"^weft.postgres: .*{text}")

    def test_wait_includes_unrecorded_commits_and_ignores_later_records(self):
        import weft.postgres
        self.expect_error("does not know any stage", "wait")
        self.assertIsNone(self.postgres.value("SELECT to_regclass('weft_format')"))
        self.holder(["a"]).kill()
        self.expect_error("does not know stage typo", "wait", stage="typo")
        self.postgres.query("DELETE FROM weft_commits")
        self.expect_error("not processed within 0.1 s", "wait", "--timeout", "0.1")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            waiting = pool.submit(weft.postgres.wait, self.name,
                                  f"{self.postgres.url()}?application_name=report", timeout=60)
            self.wait_until("the call has begun", lambda: self.count(
                "pg_stat_activity WHERE application_name = 'report' AND query ~ 'is_stopped'"))
            self.worker("""
                def function(batch, db):
                    while b"b" in batch or not os.path.exists(f"{stage}.released"):
                        time.sleep(0.02)
                    store(batch, db)""")
            self.send(["b"])
            self.assertFalse(waiting.done())
            self.release()
            waiting.result()
        self.assertEqual(self.lines(), ["a"])
        self.postgres.query("UPDATE weft_stages SET is_stopped = true")
        self.expect_error("weft_resume", "wait")

    def test_waiting_and_failed_records_are_printed_and_retried(self):
        worker = self.worker("""
            def function(batch, db):
                assert b"bad,2" not in batch, "no good"
                if b"c,4" in batch:
                    os._exit(3)
                store(batch, db)""", "max_failed=1, max_records=1, commit_interval=60")
        self.send(["k,v", "a,1", "bad,2", "b,3", "c,4", "d,5"], "--csv", "--key-field", "k")
        self.assertEqual(worker.wait(), 3, worker.log())
        self.assertEqual(self.command("waiting"), (0, "k,v\nc,4\nd,5\n"))
        self.assertEqual(self.command("failed"), (0, "k,v\nbad,2\n    AssertionError: no good\n"))
        self.expect_error("1 of its records failed", "wait")
        self.path("careless.py", STORE + "weft.postgres.process('lines', '', store)")
        self.expect_error("would start a worker", "retry", "careless:store")
        self.path("mapped.py", STORE + "import sys; sys.modules['weft.django'] = sys")
        self.expect_error("call weft.django.retry_failed", "retry", "mapped:store")
        self.path("careful.py", STORE)
        self.assertEqual(self.command("retry", "careful:store"), (0, ""))
        self.worker()
        self.assertEqual(self.command("wait"), (0, ""))
        self.assertEqual(self.lines(), ["a,1", "b,3", "bad,2", "c,4", "d,5"])


class BatchForTests(unittest.TestCase):
    def test_every_way_of_reading_works_without_a_node(self):
        import weft
        batch = weft.Batch.of(iter(["é,1", b"b,2"]), header="k,v")
        self.assertEqual(list(batch), ["é,1".encode(), b"b,2"])
        self.assertEqual(list(batch.table()), ["k,v", "é,1", "b,2"])
        self.assertEqual(batch.csv().read().decode(), "k,v\né,1\nb,2\n")
        self.assertEqual(batch.lines().read().decode(), "é,1\nb,2\n")
        self.assertEqual(weft.Batch.of([]).lines().read(), b"")
        for wrong in ("text", [3], [{"user": 1}]):
            self.assertRaises(TypeError, weft.Batch.of, wrong)
