"""Workers with `key`: a record waits only for earlier records of its key, and for a free thread."""

import json
import signal
import textwrap
import unittest

from support.machine import needs
from support.postgres import PgBouncer
from support.postgres_workers import GRANT, HOLDING, SharedPostgresTest, python

BY_LETTER = "key=lambda record: record[:1], "
RETRYING = BY_LETTER + "on_error='retry', "


def unless_released(statement, record="a1"):
    """Returns a function that runs the statement for one record, until the test releases it."""
    return ("def function(batch, db):\n    store(batch, db)\n"
            f"    if b'{record}' in batch and not os.path.exists(stage + '.released'):\n"
            f"        print('trying')\n{textwrap.indent(statement, ' ' * 8)}\n")


class KeysTest(SharedPostgresTest):
    def send(self, lines, *arguments):
        """The sources use the same key as the workers, unless the test chooses one."""
        import weft
        if arguments:
            return super().send(lines, *arguments)
        with weft.connect(self.nodes[0].socket).source(self.name, key=lambda r: r[:1]) as source:
            source.send_many(list(lines))
            source.wait_for_commit(60)

    def expect_stored(self, lines):
        """Compares the order within each key."""
        self.wait_until("the results are stored", lambda: self.count("lines") >= len(lines))
        self.assertEqual(*(sorted(each, key=lambda r: r[0]) for each in (self.lines(), lines)))

    def command(self, name, *arguments, code=0):
        result = python("-m", "weft.postgres", name, self.name, self.postgres.url(), *arguments)
        self.assertEqual(result.returncode, code, result.stderr)
        return result.stdout + result.stderr

    def hurry_until(self, what, condition):
        """Skips the pauses between attempts."""
        def is_met():
            self.postgres.query("UPDATE weft_keys SET due = now() WHERE state = 'failed'")
            return condition()
        self.wait_until(what, is_met)


class Keys(KeysTest):
    def test_failing_key_holds_up_only_itself_and_can_be_released(self):
        self.worker(unless_released("db.execute('SELECT 1 / 0')"), RETRYING + "threads=3")
        self.send(["a1", "b1", "a2", "c1", "b2"])
        self.expect_stored(["b1", "b2", "c1"])
        self.expect_report("1 key is failing: a, with DivisionByZero", "cause")
        self.expect_metric("database_backlog_bytes", 12)
        self.assertRegex(self.command("keys"), r"\na +\w+ +2 +\d+ s +\d+ +DivisionByZero")
        self.assertEqual(self.command("waiting"), "a1\na2\n")
        self.assertIn("not processed", self.command("wait", "--timeout", "0", code=1))
        self.assertIn("no failing key b", self.command("keys", "b", "--set-aside", code=1))
        with self.assertRaisesRegex(Exception, "still has committed"):
            self.postgres.query(f"SELECT weft_reset('{self.name}')")
        self.command("keys", "a", "--set-aside")
        self.expect_stored(["b1", "b2", "c1", "a2"])
        self.assertIn("a1", self.command("failed"))
        self.wait_until("the empty keys are deleted", lambda: self.count("weft_keys") == 0)
        self.expect_metric("database_backlog_bytes", 0)

    def test_slow_call_delays_neither_moving_nor_other_keys_nor_retry_failed(self):
        import weft.postgres
        worker = self.worker("""
            def function(batch, db):
                store(batch, db)
                assert b"c1" not in batch
                while b"a1" in batch and not os.path.exists(f"{stage}.released"):
                    time.sleep(0.02)""", BY_LETTER + "threads=2, max_failed=1")
        self.send(["a1", "c1"])
        self.hurry_until("c1 is set aside", lambda: self.count("weft_failed") == 1)
        self.send(["a2", "b1"])
        self.expect_stored(["b1"])
        self.assertEqual(weft.postgres.retry_failed(self.name, self.postgres.url(), print), 0)
        worker.signal(signal.SIGTERM)
        self.release()
        self.assertEqual(worker.wait(), 0, worker.log())
        self.assertEqual(self.lines()[:2], ["a1", "b1"])

    def test_second_signal_rolls_the_calls_back(self):
        worker = self.holder(["a1"], options=BY_LETTER)
        worker.signal(signal.SIGTERM)
        worker.signal(signal.SIGINT)
        self.assertEqual((worker.wait(), self.lines()), (0, []), worker.log())
        self.worker(options=BY_LETTER)
        self.expect_stored(["a1"])

    def test_second_signal_counts_if_it_interrupts_the_handler_of_the_first(self):
        worker = self.worker(HOLDING + textwrap.dedent("""
            def interrupt(frame, event, argument):
                if event == "call" and frame.f_back.f_code.co_name == "_on_signal":
                    sys.setprofile(None)
                    print("interrupting")
                    signal.raise_signal(signal.SIGINT)
            sys.setprofile(interrupt)"""), BY_LETTER)
        self.send(["a1"])
        self.expect_log(worker, "holding")
        worker.signal(signal.SIGTERM)
        self.expect_log(worker, "interrupting")
        self.assertEqual((worker.wait(), self.lines()), (0, []), worker.log())

    def test_call_gets_several_records_of_one_key_and_one_after_a_failure(self):
        worker = self.worker("""
            errors = [ValueError()]
            def function(batch, db):
                print("call", *batch.text())
                if errors:
                    raise errors.pop()
                store(batch, db)""", RETRYING + "max_records=3")
        self.send(lines := ["a1", "a2", "a3", "a4", "a5"])
        self.expect_stored(lines)
        self.assertEqual([line for line in worker.log().splitlines() if line.startswith("call")],
                         ["call a1 a2 a3", "call a1", "call a2 a3 a4", "call a5"])

    def test_key_whose_large_calls_fail_continues_with_smaller_ones(self):
        worker = self.worker("""
            def function(batch, db):
                print("call", len(list(batch)))
                assert len(list(batch)) < 20
                store(batch, db)""", RETRYING + "max_records=20")
        self.send(lines := [f"a{number}" for number in range(32)])
        self.expect_stored(lines)
        self.assertEqual(worker.log().count("call 20\n"), 2)

    def test_forked_child_exits_when_it_leaves_the_function_with_and_without_key(self):
        for options in (RETRYING, "on_error='retry'"):
            self.new_stage()
            worker = self.worker("""
                def function(batch, db):
                    codes = []
                    for leave in (lambda: sys.exit(7), lambda: sys.exit("why"), [].pop, list):
                        if os.fork() == 0:
                            return leave()
                        codes.append(os.waitstatus_to_exitcode(os.wait()[1]))
                    print("codes", codes)""", options)
            self.send(["a1"])
            self.expect_log(worker, "codes")
            self.assertRegex(worker.log(), r"(?s)why.*IndexError.*codes \[7, 1, 1, 0\]")

    def test_named_keys_may_be_long_and_records_without_one_fail_without_a_call(self):
        self.worker(options="key='user.id', on_error='retry'")
        good = [json.dumps({"user": {"id": key}}) for key in (7, "\0'" * 9000)]
        self.send(["{}", *good, "not JSON", ""])
        self.send(["n;user.id", '1;"x;y"'], "--csv", "--key-field", "user.id", "--delimiter", ";")
        self.expect_stored([*good, '1;"x;y"'])
        self.assertRegex(self.command("keys"), r"\(unreadable\) +\w+ +3 .* no field 'user.id'")
        self.assertIn("Moved 3 records", self.command("keys", "(unreadable)", "--set-aside"))

    def test_full_pool_and_lack_of_connections_cost_no_attempts(self):
        pool = PgBouncer(self.cluster.dir, self.postgres, default_pool_size=2, max_client_conn=7)
        self.addCleanup(pool.close)
        self.worker("function = lambda batch, db: (time.sleep(0.2), store(batch, db))",
                    BY_LETTER + "threads=12, max_failed=9", database=pool.start().url())
        lines = [f"{key}{number}" for number in range(2) for key in "abcdefghijkl"]
        self.send(lines[:12])
        self.send(lines[12:])
        self.expect_stored(lines)


class CrowdedThreads(KeysTest):
    def expect_advice(self, text):
        """Skips the time after which the stage is behind."""
        self.wait_until("records are queued", lambda: self.count("weft_queue"))
        self.postgres.query("""
            UPDATE weft_queue SET committed = now() - interval '1 minute'
            WHERE id IN (SELECT id FROM weft_queue FOR UPDATE SKIP LOCKED)""")
        self.expect_report(text)

    def test_short_waits_for_a_shared_row_are_reported(self):
        self.postgres.query("CREATE TABLE counter AS SELECT 0 AS n")
        self.worker("""
            def function(batch, db):
                db.execute("UPDATE counter SET n = n + 1")
                time.sleep(0.1)""", "key=bytes, threads=4")
        self.send(map(str, range(1000)))
        self.expect_advice("waiting for locks, so more threads would not help")

    def test_calls_leave_a_connection_of_the_pool_for_storing(self):
        pool = PgBouncer(self.cluster.dir, self.postgres, default_pool_size=4)
        self.addCleanup(pool.close)
        worker = self.worker(HOLDING, "key=bytes, threads=16", database=pool.start().url())
        self.send(lines := list("abcdefghijklmnopqrst"))
        self.wait_until("three calls are running", lambda: worker.log().count("holding") >= 3)
        self.worker(HOLDING, "key=bytes, threads=16", database=pool.url())
        self.expect_sinks(2)
        self.send(["z"])
        self.expect_advice("pool has no room for all 16 threads")
        self.assertEqual(self.logs().count("holding"), 3)
        self.release()
        self.expect_stored([*lines, "z"])

    def test_pool_with_one_connection_serves_one_call_at_a_time(self):
        pool = PgBouncer(self.cluster.dir, self.postgres, default_pool_size=1)
        self.addCleanup(pool.close)
        self.worker(options="key=bytes, threads=4", database=pool.start().url())
        self.send(lines := list("abcdefghijklmnopqrst"))
        self.expect_stored(lines)


class FailingKeys(KeysTest):
    def test_exception_and_misuse_end_the_worker_and_consume_nothing(self):
        for statement, error in (("raise KeyError('x')", "KeyError"),
                                 ("db.commit()", "has ended the transaction"),
                                 ("db.rollback()", "has ended the transaction")):
            self.new_stage()
            worker = self.worker(unless_released(statement), BY_LETTER)
            self.send(["a1"])
            self.expect_exit(worker, error)
        self.assertEqual((self.lines(), self.count("weft_keys WHERE state = 'failed'")), ([], 3))

    def test_deferred_violation_is_set_aside_after_three_attempts_until_there_is_no_room(self):
        self.postgres.query("CREATE TABLE once (n int UNIQUE INITIALLY DEFERRED)")
        worker = self.worker(unless_released("db.execute('INSERT INTO once VALUES (1), (1)')"),
                             BY_LETTER + "max_failed=1")
        self.send(["a1", "a2", "a1"])
        self.hurry_until("the worker exits", lambda: worker.process.poll() is not None)
        self.expect_exit(worker, "more than 1 records")
        self.assertEqual((worker.log().count("trying\n"), self.lines()), (6, ["a2"]))

    def test_record_that_crashes_its_worker_five_times_is_parked(self):
        crashing = unless_released("os._exit(9)")
        for attempt in range(5):
            worker = self.worker(crashing, BY_LETTER + "threads=4")
            if attempt == 0:
                self.send(["a1", "a2", "b1"])
            self.assertEqual(worker.wait(), 9, worker.log())
            # A clock that was set back must not delay the key.
            self.postgres.query("UPDATE weft_keys SET due = now() + interval '1 day'")
        self.worker(crashing, BY_LETTER)
        self.wait_until("the key is parked", lambda: "parked" in self.command("keys", "a"))
        self.expect_stored(["b1"])
        self.release()
        self.command("keys", "a", "--retry")
        self.expect_stored(["a1", "a2", "b1"])

    def test_batch_timeout_is_an_outcome_and_a_record_that_always_meets_it_is_bad(self):
        self.worker(unless_released("db.execute('SELECT pg_sleep(600)')")
                    + "weft.postgres._calls.TIME_LIMIT_S = 0.01",
                    BY_LETTER + "batch_timeout=2, max_failed=1")
        self.send(["a1", "a2"])
        self.expect_stored(["a2"])
        self.assertIn("longer than the batch_timeout", self.command("failed"))

    def test_lock_wait_is_reported(self):
        with self.postgres.connect(autocommit=False) as migration:
            migration.execute("LOCK lines")
            self.worker(options=BY_LETTER + "threads=2")
            self.send(["a1", "b1"])
            self.expect_report(f"PostgreSQL process {migration.info.backend_pid}")
        self.expect_stored(["a1", "b1"])

    def test_many_failing_keys_are_throttled_and_let_a_later_key_pass(self):
        self.worker("function = lambda batch, db: store(batch, db) if b'good' in batch else 1 / 0",
                    "key=bytes, threads=4, on_error='retry'")
        self.send([*map(str, range(5000)), "good"])
        self.expect_stored(["good"])
        self.assertLess(self.count("weft_keys WHERE attempts > 0"), 1000)

    def test_throttled_worker_finds_good_keys_between_many_failing_ones(self):
        self.worker("""
            def function(batch, db):
                assert next(iter(batch)).startswith(b"good")
                store(batch, db)""", "key=bytes, threads=4, on_error='retry'")
        self.send(f"good{n}" if 2000 <= n < 3000 else str(n) for n in range(5000))
        self.wait_until("a good key is found", self.lines)
        self.assertLess(self.count("weft_keys WHERE attempts > 0"), 1000)


class CompetingKeys(KeysTest):
    def add_failing_keys(self):
        """Starts a worker that has retries for many minutes, all of which are overdue."""
        self.worker("""
            def function(batch, db):
                if next(iter(batch)).isdigit():
                    time.sleep(0.5 + hash(next(iter(batch))) % 100 / 100)
                    raise ValueError()
                store(batch, db)""", "key=bytes, threads=8, on_error='retry'")
        self.send(map(str, range(3000)))
        self.wait_until("the records are queued", lambda: self.count("weft_keys") == 3000)
        self.postgres.query("""UPDATE weft_keys SET state = 'failed', attempts = 1 WHERE key IN (
            SELECT key FROM weft_keys WHERE state = 'ready' FOR UPDATE SKIP LOCKED)""")
        self.wait_until("all threads are retrying", lambda: self.count(
            "weft_keys WHERE state = 'picked' AND attempts > 1") == 8)

    def test_interrupted_keys_do_not_wait_for_all_failing_keys(self):
        """The test acts as a worker that picks two keys. It finds the connection for one of them
        closed, and dies during the call for the other."""
        self.add_failing_keys()
        records = f"'{{{b'closed'.hex()},{b'died'.hex()}}}'"
        self.postgres.query(f"""
            SELECT weft_enqueue('{self.name}', max(epoch), '', {records}, {records})
                FROM weft_commits;
            UPDATE weft_keys SET state = 'picked', pick = key, attempts = 1
                WHERE name IN ('closed', 'died');
            SELECT weft_fail_key(key, pick, 'untried', 'the connection is closed', 0, 60)
                FROM weft_keys WHERE name = 'closed'""")
        self.expect_stored(["closed", "died"])

    def test_key_that_is_moved_late_does_not_wait_for_another_turn(self):
        """The only thread stops in its ninth call, when all keys have had a second turn."""
        worker = self.worker("""
            def wait_for(name):
                while not os.path.exists(f"{stage}.{name}"):
                    time.sleep(0.02)
            def read_key(record):
                if record == b"z":
                    open(f"{stage}.moving", "w").close()
                    wait_for("ninth")
                return record[:1]
            calls = []
            def function(batch, db):
                wait_for("moving")
                time.sleep(0.2)
                calls.append(store(batch, db))
                if len(calls) == 9:
                    open(f"{stage}.ninth", "w").close()
                    wait_for("released")""", "key=read_key")
        self.send(lines := [f"{key}{number}" for number in range(3) for key in "abcd"])
        self.wait_until("the records are queued", lambda: self.count("weft_queue") == 12)
        self.send(["z"])
        self.wait_until("z is queued", lambda: self.count("weft_keys WHERE name = 'z'"))
        self.release()
        self.expect_stored([*lines, "z"])
        self.assertEqual(self.lines().index("z"), 9, worker.log())

    def test_worker_that_stalls_during_a_move_is_replaced_and_survives(self):
        stalled = self.worker("""
            def read_key(record):
                print("moving")
                while not os.path.exists(f"{stage}.released"):
                    time.sleep(0.02)
                return record[:1]""", "key=read_key")
        self.send(["a1"])
        self.expect_log(stalled, "moving")
        other = self.worker(options=BY_LETTER)
        self.expect_stored(["a1"])
        other.kill()
        self.release()
        self.send(["a2"])
        self.expect_stored(["a1", "a2"])

    def test_threads_that_fail_together_respect_max_failed(self):
        worker = self.worker("function = lambda batch, db: 1 / 0",
                             BY_LETTER + "threads=4, max_failed=1")
        self.expect_sinks(1)
        self.postgres.query("""
            CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS
                'BEGIN PERFORM pg_sleep(1); RETURN NULL; END';
            CREATE TRIGGER delay AFTER INSERT ON weft_failed EXECUTE FUNCTION delay()""")
        self.send(["a1", "b1", "c1", "d1"])
        self.hurry_until("the limit is reached or passed", lambda: self.count("weft_failed") > 1
                         or worker.process.poll() is not None)
        self.assertEqual(self.count("weft_failed"), 1)
        self.expect_exit(worker, "more than 1 records")


class WorkersWithoutKey(KeysTest):
    def test_only_workers_with_key_need_the_grant_for_the_queues(self):
        self.postgres.query(python("-m", "weft.postgres").stdout)
        self.postgres.query(f"CREATE USER app PASSWORD 'word'; {GRANT.format('app')}; "
                            "GRANT ALL ON lines, lines_id_seq TO app")
        url = self.postgres.url(user="app", password="word")
        self.expect_exit(self.worker(options=BY_LETTER, database=url), "GRANT .* TO app")
        self.worker(database=url)
        self.send(["a1"])
        self.expect_stored(["a1"])

    def test_workers_without_key_wait_for_the_queues(self):
        self.holder(["a1"], options=BY_LETTER).kill()
        self.worker()
        self.send(["a2"])
        self.expect_report("this worker has no key")
        self.assertEqual(self.lines(), [])
        self.worker(options=BY_LETTER)
        self.expect_stored(["a1", "a2"])


@needs("postgresql")
class KeyArguments(unittest.TestCase):
    def test_wrong_arguments_are_refused_at_the_start(self):
        import weft.postgres
        for options, text in ((dict(threads=2), "needs the argument key"),
                              (dict(key=1), "key is 1"), (dict(key=""), "key is empty"),
                              (dict(key="k", threads=0), "1 or more"),
                              (dict(key="k", threads="4"), "must be an int"),
                              (dict(key="k", threads=10**6), "at most")):
            with self.assertRaisesRegex((TypeError, ValueError), text):
                weft.postgres.process("s", "dbname=none", print, **options)
