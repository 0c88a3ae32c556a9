"""The tables and the workers of releases 0.5 to 0.7 beside today's workers."""

import signal
import threading

from support.postgres import PYTHONPATH
from support.postgres_workers import GRANT, SharedPostgresTest, python
from support.released import V0_5, V0_6, V0_7, released_python

PICKY = """
weft.postgres._inbox.PART_BYTES = 1
weft.postgres._database.UPGRADE_AGAIN_S = 1
def function(batch, db):
    store(batch, db)
    assert b"bad" not in batch
"""
HOLDING_ONE_KEY = PICKY + """
    if next(iter(batch)).endswith(b"0") and not os.path.exists(f"{stage}.released"):
        raise TimeoutError
def key_of(record):
    if record == b"bad":
        raise ValueError
    return record[-1:]
"""
KEYED = "key=key_of, threads=4, max_records=4, max_failed=9999, temporary=(TimeoutError,)"
SIGNALLING = """
def function(batch, db):
    store(batch, db)
    if b"b" in batch:
        os.kill(os.getpid(), signal.{})
"""


class UpgradeTest(SharedPostgresTest):
    """Begins with the tables of `release`."""

    release = None

    def setUp(self):
        super().setUp()
        self.library = released_python(self.release, self.path("released"))
        self.postgres.query(python("-m", "weft.postgres", path=[self.library, *PYTHONPATH]).stdout)

    def keep_sending(self, sent, stop):
        import weft
        with weft.connect(self.nodes[0].socket).source(self.name, key=lambda r: r[-1:]) as source:
            while not stop.wait(0.1):
                lines = [str(len(sent) + number) for number in range(20)]
                source.send_many([*lines[:7], "bad", *lines[7:]])
                source.wait_for_commit(60)
                sent += lines

    def working(self, worker):
        mine = f"lines WHERE pid = {worker.process.pid}"
        before = self.count(mine)
        self.wait_until("the worker stores records", lambda: self.count(mine) > before + 30)
        return worker

    def stop(self, worker):
        worker.signal(signal.SIGTERM)
        self.assertEqual(worker.wait(), 0, worker.log())

    def user_with_the_released_grant(self):
        self.postgres.query("CREATE USER app PASSWORD 'word'; "
                            f"GRANT ALL ON lines, lines_id_seq TO app; {GRANT.format('app')}")
        return self.postgres.url(user="app", password="word")

    def upgrade_tables(self):
        from psycopg import errors
        try:
            self.postgres.query(python("-m", "weft.postgres").stdout)
        except (errors.LockNotAvailable, errors.DeadlockDetected):
            return False
        return True

    def start_load(self):
        """Returns a function that ends the load, and checks that each record was processed once
        and in the order of its key."""
        sent, stop = [], threading.Event()
        source = threading.Thread(target=self.keep_sending, args=(sent, stop), daemon=True)
        source.start()
        self.addCleanup(stop.set)

        def finish():
            stop.set()
            source.join()
            total = len(sent) + len(sent) // 20
            self.wait_until("all are processed", lambda: self.count("weft_batches") == 0
                            and self.count("lines") + self.count("weft_failed") >= total)
            self.assertEqual(*(sorted(each, key=lambda r: r[-1]) for each in (self.lines(), sent)))
            self.assertEqual(self.count("weft_failed"), len(sent) / 20)

        return finish


class FromV0_7(UpgradeTest):
    release = V0_7

    def revision(self):
        return self.postgres.value("SELECT to_jsonb(u) -> 'revision' FROM weft_upgrade u")

    def test_queued_records_survive_an_upgrade_and_a_rollback_under_load(self):
        """Follows docs/operate/upgrading.md. Until the last step, the calls for one key fail, so
        that every worker meets records that a worker of the other release has queued."""
        from weft.postgres._database import REVISION
        url = self.user_with_the_released_grant()
        self.postgres.query("GRANT ALL ON weft_queue, weft_keys, weft_queue_sizes TO app")
        options = dict(code=HOLDING_ONE_KEY, options=KEYED)
        finish = self.start_load()
        old = self.working(self.worker(**options, library=self.library))
        new = self.working(self.worker(**options, database=url))
        self.expect_log(new, "cannot upgrade Weft's tables")
        self.assertIsNone(self.revision())
        self.assertIn("0\n", python("-m", "weft.postgres", "waiting", self.name, url).stdout)

        owner = self.working(self.worker(**options))
        self.wait_until("the tables are upgraded", lambda: self.revision() == REVISION)
        self.working(old).kill()
        self.working(new)

        old = self.working(self.worker(**options, library=self.library))
        self.stop(new)
        owner.kill()
        self.working(old)
        self.assertEqual(self.revision(), REVISION)
        self.assertEqual(self.count("lines WHERE line LIKE '%0'"), 0)
        retry = ("-m", "weft.postgres", "keys", self.name, url, "0", "--retry")
        path = [self.library, *PYTHONPATH]
        self.wait_until("the key can be retried", lambda: python(*retry, path=path).stderr == "")
        self.path(f"{self.name}.released", "")
        python(*retry, path=path)  # The worker's own next attempt may have come first.
        finish()

    def test_worker_repeats_the_upgrade_after_the_released_script_was_run(self):
        self.upgrade_tables()
        self.postgres.query(python("-m", "weft.postgres", path=[self.library, *PYTHONPATH]).stdout)
        self.assertEqual(self.revision(), 1)
        self.worker()
        self.wait_until("the tables are upgraded", lambda: self.revision() > 1)


class FromV0_6(UpgradeTest):
    release = V0_6

    def test_upgrade_and_rollback_under_load_with_only_the_documented_grant(self):
        """Follows docs/operate/upgrading.md."""
        options = dict(code=PICKY, options="max_failed=9999, max_records=4",
                       database=self.user_with_the_released_grant())
        finish = self.start_load()
        old = self.working(self.worker(**options, library=self.library))
        new = self.working(self.worker(**options))
        self.expect_log(new, "cannot upgrade Weft's tables")
        self.wait_until("the owner's script gets its locks", self.upgrade_tables)
        self.assertEqual(self.count("weft_upgrade"), 1)
        self.stop(self.working(old))
        self.working(new)
        restarted = self.working(self.worker(**options))
        self.assertNotIn("cannot upgrade", restarted.log())

        old = self.working(self.worker(**options, library=self.library))
        self.stop(new)
        restarted.kill()
        self.working(old)
        finish()

    def test_released_worker_resumes_the_batch_of_a_killed_worker(self):
        killed = self.worker(SIGNALLING.format("SIGKILL"), "max_records=1, commit_interval=60")
        self.send("abcd")
        killed.wait()
        self.assertEqual(self.lines(), ["a"])
        self.worker(library=self.library)
        self.expect_lines("abcd")


class FromV0_5(UpgradeTest):
    release = V0_5

    def test_deployment_upgrade_and_rollback_under_load_with_only_the_documented_grant(self):
        url, finish = self.user_with_the_released_grant(), self.start_load()
        old = self.working(self.worker(PICKY, "max_failed=9999", None, url, library=self.library))
        new = self.working(self.worker(PICKY, "max_failed=9999, max_records=4", None, url))
        self.expect_log(new, "python3 -m weft.postgres | psql")
        owner = self.worker(PICKY, "max_failed=9999, max_records=4")
        self.wait_until("the tables are upgraded",
                        lambda: self.postgres.value("SELECT to_regproc('weft_claim')"))
        for worker in (owner, old, new):
            self.working(worker)
        self.stop(owner)
        self.stop(new)
        self.postgres.query(f"SELECT weft_make_whole('{self.name}')")
        self.working(old)
        finish()

    def leave_half_processed_batch(self):
        """Kills a new worker in a batch, and starts a released worker, which has to wait."""
        killed = self.worker(SIGNALLING.format("SIGKILL"), "max_records=1, commit_interval=60")
        self.send("abcd")
        killed.wait()
        self.worker(library=self.library)
        self.assertEqual(self.postgres.value(f"SELECT state FROM weft_take('{self.name}', 0, 0)"),
                         "locked")

    def test_released_worker_gets_a_half_processed_batch_only_after_a_clean_stop(self):
        self.leave_half_processed_batch()
        self.assertEqual(self.worker(SIGNALLING.format("SIGTERM"), "max_records=1").wait(), 0)
        self.expect_lines("abcd")

    def test_make_whole_completes_a_rollback_after_a_worker_was_killed(self):
        self.leave_half_processed_batch()
        self.postgres.query(f"SELECT weft_make_whole('{self.name}')")
        self.expect_lines("abcd")

    def test_owner_upgrades_the_tables_while_a_released_worker_runs(self):
        self.worker(library=self.library)
        self.send("ab")
        self.expect_lines("ab")
        for _ in range(2):
            self.postgres.query(python("-m", "weft.postgres").stdout)
        self.assertTrue(self.postgres.value("SELECT to_regproc('weft_claim')"))
        self.send("cd")
        self.expect_lines("abcd")
