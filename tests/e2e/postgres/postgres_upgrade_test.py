"""The workers of release 0.16 beside today's workers."""

import signal
import threading

from support.machine import needs
from support.postgres import PYTHONPATH
from support.postgres_workers import GRANT, SharedPostgresTest, python
from support.released import V0_15, V0_16, released_python

PICKY = """
weft.postgres._inbox.PART_BYTES = 1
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


@needs(V0_16)
class FromV0_16(SharedPostgresTest):
    """Begins with the tables of 0.15, with which workers that may not upgrade them still work."""

    def setUp(self):
        super().setUp()
        self.library = released_python(V0_16, self.path("released"))
        self.former_script = released_python(V0_15, self.path("former"))
        self.assertTrue(self.run_script(self.former_script))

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

    def user_who_may_not_alter(self):
        self.postgres.query("CREATE USER app PASSWORD 'word'; GRANT ALL ON lines, lines_id_seq, "
                            "weft_queue, weft_keys, weft_queue_sizes TO app;" + GRANT.format("app"))
        self.addCleanup(self.postgres.query, "DROP OWNED BY app; DROP USER app")
        return self.postgres.url(user="app", password="word")

    def run_script(self, *library):
        """Returns False if the script has not got its locks."""
        from psycopg import errors
        try:
            self.postgres.query(python("-m", "weft.postgres", path=[*library, *PYTHONPATH]).stdout)
        except (errors.LockNotAvailable, errors.DeadlockDetected):
            return False
        return True

    def revision(self):
        return self.postgres.value("SELECT revision FROM weft_upgrade")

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

    def upgrade_under_load(self, **options):
        """Follows docs/operate/upgrading.md, but also runs the former script after the new one.
        Workers of both releases keep running while the functions are replaced."""
        from weft.postgres._database import REVISION
        url, finish = self.user_who_may_not_alter(), self.start_load()
        old = self.working(self.worker(**options, library=self.library, database=url))
        new = self.working(self.worker(**options, database=url))
        self.expect_log(new, "cannot upgrade Weft's tables")
        for library, revision in (((), REVISION), ((self.former_script,), 2)):
            self.wait_until("the script gets its locks", lambda x=library: self.run_script(*x))
            self.assertEqual(self.revision(), revision)
            self.working(old)
            self.working(new)

        self.wait_until("a worker of the owner gets the locks for its upgrade", lambda:
                        self.working(self.worker(**options)) and self.revision() == REVISION)
        self.stop(self.working(old))
        self.working(self.worker(**options, library=self.library)).kill()
        self.assertEqual(self.revision(), REVISION)
        self.working(new)
        return finish

    def test_upgrade_under_load(self):
        self.upgrade_under_load(code=PICKY, options="max_failed=9999, max_records=4")()

    def test_queued_records_survive_an_upgrade_under_load(self):
        """Until the last step, the calls for one key fail, so that every worker meets records that
        a worker of the other release has queued."""
        finish = self.upgrade_under_load(code=HOLDING_ONE_KEY, options=KEYED)
        self.assertEqual(self.count("lines WHERE line LIKE '%0'"), 0)
        self.release()
        # The worker's own next attempt may come first.
        python("-m", "weft.postgres", "keys", self.name, self.postgres.url(), "0", "--retry")
        finish()

    def test_released_worker_survives_an_upgrade_during_its_claim(self):
        """The claim waits for a lock while the script replaces the functions that it is running."""
        script = python("-m", "weft.postgres").stdout
        self.holder("ab", library=self.library).kill()
        with self.postgres.connect() as connection:
            connection.execute("BEGIN; LOCK TABLE weft_failed IN SHARE MODE")
            old = self.worker(library=self.library)
            self.wait_until("a claim waits for the lock", lambda: self.count(
                "pg_stat_activity WHERE wait_event = 'relation' AND query ~ 'weft_claim'"))
            connection.execute(script)
        self.expect_lines("ab")
        self.stop(old)

    def test_workers_resume_the_batches_of_the_other_release(self):
        options = "max_records=1, commit_interval=60"
        killed = self.worker(SIGNALLING.format("SIGKILL"), options)
        self.send("abcd")
        killed.wait()
        self.assertEqual(self.lines(), ["a"])
        old = self.worker(SIGNALLING.format("SIGTERM"), options, library=self.library)
        self.assertEqual(old.wait(), 0, old.log())
        self.assertEqual(self.lines(), ["a", "b"])
        self.worker()
        self.expect_lines("abcd")
