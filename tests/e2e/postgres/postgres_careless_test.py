"""Functions that are slow, hang, crash or raise odd exceptions, with and without `key`."""

import unittest

from support import ROOT
from support.machine import needs
from support.postgres_workers import SharedPostgresTest

BOTH = ("", "key=bytes, ")


@needs("postgresql")
class CallSizes(unittest.TestCase):
    def settle(self, fixed_s, record_s, available=10**6):
        """Returns the records of each call, for a function with these costs."""
        from weft.postgres._pace import RECORDS_MAX, Pace, Success
        pace, counts = Pace(RECORDS_MAX), []
        for _ in range(30):
            counts.append(count := min(-(-pace.size // 100), available))
            pace.succeed(0, Success(fixed_s + count * record_s, 100 * count, count == 1,
                                    100 * count >= pace.size, 0))
        return counts, pace.size // 100

    def test_calls_grow_from_one_record_until_they_take_a_second(self):
        counts, _ = self.settle(0, 0.05)
        self.assertEqual(counts[:4], [1, 2, 4, 8])
        self.assertIn(max(counts), range(18, 23))

    def test_high_fixed_cost_does_not_keep_calls_small(self):
        self.assertIn(self.settle(3, 0.001)[0][-1], range(2900, 3100))

    def test_only_a_full_call_raises_the_limit(self):
        self.assertEqual(self.settle(0, 0.001, available=5)[1], 8)

    def test_backlog_with_occasional_bad_records_is_still_merged(self):
        """Every 200th batch is bad, and each call takes 0.1 seconds."""
        from weft.postgres._pace import RECORDS_MAX, Pace, Success
        pace, done, calls = Pace(RECORDS_MAX), 0, 0
        while done < 4000:
            calls += 1
            count = min(pace.batches, 4000) if pace.may_merge(calls / 10) else 1
            if count > 1 and done % 200 + count >= 200:
                pace.fail_merged(calls / 10, 0.1, count)
                continue
            pace.succeed(calls / 10, Success(0.1, 100 * count, False, False,
                                             count if count > 1 else 0, count >= pace.batches))
            done += count
        self.assertLess(calls, 1000)


class CarelessFunctions(SharedPostgresTest):
    def expect_count(self, count):
        self.wait_until("the records are stored", lambda: self.count("lines") == count)

    def test_waiting_batches_are_merged_for_a_function_with_a_fixed_cost(self):
        import weft
        self.worker("function = lambda batch, db: (time.sleep(0.5), store(batch, db))")
        lines = [f"{number:04}" for number in range(300)]
        with weft.connect(self.nodes[0].socket).source(self.name) as source:
            for line in lines:
                source.send(line)
                source.wait_for_commit(60)
        self.expect_lines(lines)
        self.assertLess(self.postgres.value("SELECT count(DISTINCT xmin::text) FROM lines"), 200)

    def test_worker_that_keeps_dying_at_one_record_is_reported(self):
        dying = "function = lambda batch, db: os._exit(9) if b'c' in batch else store(batch, db)"
        first = self.worker(dying)
        self.send("abcd")
        first.wait()
        self.wait_until("the deaths are reported", lambda: self.worker(dying).wait() == 9
                        and "in a row have died" in (self.stage().get("error") or ""))
        self.assertEqual(self.lines(), ["a", "b"])
        self.worker()
        self.expect_lines("abcd")
        self.wait_until("the stage has recovered", lambda: self.stage()["state"] in ("ok", "idle"))

    def test_any_exception_but_an_exit_follows_max_failed(self):
        for number, options in enumerate(BOTH, 1):
            self.new_stage()
            self.worker("""
                class Panic(BaseException):
                    __str__ = None
                def function(batch, db):
                    if b"bad" in batch:
                        raise Panic
                    store(batch, db)""", options + "max_failed=1")
            self.send(["bad", "good"])
            self.expect_count(number)
            self.wait_until("it fails", lambda: self.count("weft_failed WHERE error = 'Panic'")
                            == number)

    @needs("http_clients")
    def test_temporary_sees_through_http_libraries_and_groups(self):
        self.worker(f"""
            sys.path.append({ROOT + "/build/http-clients"!r})
            os.environ["no_proxy"] = "*"
            import httpx, requests, socket, urllib.request
            silent, closed = socket.create_server(("127.0.0.1", 0)), socket.socket()
            closed.bind(("127.0.0.1", 0))
            def grouped(url, timeout):
                raise ExceptionGroup("tasks", [ExceptionGroup("more", [TimeoutError()])])
            calls = [(get, "http://%s:%d" % server.getsockname()) for server in (silent, closed)
                     for get in (urllib.request.urlopen, requests.get, httpx.get, grouped)]
            weft.postgres._trouble.PAUSE_MAX_S = 0.1
            def function(batch, db):
                if calls:
                    get, url = calls.pop()
                    get(url, timeout=0.1)
                store(batch, db)""", "temporary=(ConnectionError, TimeoutError)")
        self.send("a")
        self.expect_lines("a")

    def test_connection_that_was_closed_while_idle_is_reopened_silently(self):
        for number, options in enumerate(BOTH):
            self.new_stage()
            worker = self.worker("""
                def function(batch, db):
                    store(batch, db)
                    db.execute("SET application_name = caller")""", options)
            for count in (1, 2):
                self.send("a")
                self.expect_count(2 * number + count)
                self.wait_until("the idle connection is closed", lambda: self.postgres.query(
                    "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE state = 'idle' "
                    "AND application_name = 'caller' AND state_change < now() - interval '1.5s'"))
            self.assertNotIn("cannot process", worker.log())


HANGING = """
calls = []
def function(batch, db):
    calls.append(store(batch, db))
    try:
        while len(calls) == 1:
            time.sleep({})
    except BaseException:
        pass
"""


class HungFunctions(SharedPostgresTest):
    def expect_retry(self, worker):
        self.send("a")
        self.wait_until("the record is stored", lambda: self.lines() == ["a"])
        self.expect_log(worker, "longer than the batch_timeout")

    def test_blocking_call_in_the_main_thread_is_interrupted(self):
        self.expect_retry(self.worker(HANGING.format(600), "batch_timeout=2"))

    def test_loop_in_another_thread_is_interrupted(self):
        self.expect_retry(self.worker(HANGING.format(0.01), "key=bytes, batch_timeout=2"))

    def test_traced_worker_continues_after_an_interruption(self):
        """A debugger or a coverage tool installs such a function."""
        self.expect_retry(self.worker(HANGING.format(600) + "sys.settrace(lambda *_: None)",
                                      "batch_timeout=2"))

    def test_blocked_thread_ends_its_worker(self):
        worker = self.worker(HANGING.format(600), "key=bytes, batch_timeout=2, on_error='retry'")
        self.send("a")
        self.expect_exit(worker, "cannot be interrupted")
        self.expect_report("cannot be interrupted")
        self.worker(options="key=bytes")
        self.expect_lines("a")


@needs("postgresql")
class DatabaseUrls(unittest.TestCase):
    def test_url_of_sqlalchemy_works_and_mistakes_are_named(self):
        from weft.postgres._database import Database
        self.assertEqual(Database("postgresql+psycopg://u:p@db/shop").name, "postgresql://db/shop")
        for url, text in (("postgresql+asyncpg://db", "asyncpg"), ("sqlite:///file", "sqlite"),
                          ("postgres://db?pgbouncer=true", "option pgbouncer"),
                          ("host=db database=shop", "option database")):
            self.assertRaisesRegex(ValueError, text, Database, url)
