"""How PostgreSQL workers set up their database, and how they survive its errors."""

import hashlib
import json
import os
import pathlib
import re
import signal
import subprocess
import time

from support import ROOT
from support.cluster import LIMIT_S
from support.machine import search_path
from support.postgres import PASSWORD, PYTHONPATH, PgBouncer
from support.postgres_workers import GRANT, SharedPostgresTest, python
from support.process import freeze


class DatabaseSetup(SharedPostgresTest):
    def test_only_the_module_postgres_needs_psycopg(self):
        result = python("-S", "-c", "import weft, weft.aio; print('ok'); import weft.postgres",
                        path=PYTHONPATH[:1])
        self.assertEqual(result.stdout, "ok\n")
        self.assertIn("ImportError: weft.postgres needs psycopg 3; install it with", result.stderr)

    def test_documented_command_fails_if_the_script_fails(self):
        manual = "".join(page.read_text("utf-8") for page in pathlib.Path(ROOT).glob("docs/*/*.md"))
        (command,) = set(re.findall(r"python3 -m weft.postgres \| (psql [^`\n]*)", manual))
        for read_only, code in (("on", 3), ("off", 0)):
            result = subprocess.run(
                command, shell=True, input=python("-m", "weft.postgres").stdout, text=True,
                capture_output=True, timeout=LIMIT_S, check=False,
                env={"PATH": search_path(), "DATABASE_URL": self.postgres.url(),
                     "PGOPTIONS": f"-c default_transaction_read_only={read_only}"})
            self.assertEqual(result.returncode, code, result.stderr)
        self.assertEqual(self.count("weft_format"), 1)

    def test_many_workers_create_the_tables_at_once(self):
        worker = self.worker("""
            def connect():
                connection = psycopg.connect(database)
                barrier.wait()
                return connection
            barrier = threading.Barrier(8, action=lambda: setattr(barrier, "wait", lambda: 0))
            for _ in range(8):
                threading.Thread(target=weft.postgres.process, args=(stage, connect, store)).start()
            """)
        self.expect_sinks(9)
        self.send(range(100))
        self.wait_until("all are stored", lambda: self.count("lines") == 100)
        self.assertEqual(self.count("weft_format"), 1)
        self.assertNotRegex(worker.log(), "cannot|Traceback")

    def test_user_who_may_not_create_tables_needs_only_the_documented_grant(self):
        self.postgres.query("CREATE USER app PASSWORD 'other-word'; "
                            "GRANT ALL ON lines, lines_id_seq TO app")
        url = self.postgres.url(user="app", password="other-word")
        self.expect_exit(self.worker(database=url), "cannot create Weft's tables in .*: permission "
                         "denied .* run the SQL that `python3 -m weft.postgres` prints")
        self.postgres.query(python("-m", "weft.postgres").stdout)
        self.expect_exit(self.worker(database=url), "permission denied for table weft_format")
        self.postgres.query(GRANT.format("app"))
        self.worker("""
            def function(batch, db):
                store(batch, db)
                if not os.path.exists(stage):
                    open(stage, "w").close()
                    db.execute("SELECT pg_sleep(600)")
                assert b"bad" not in batch""", "max_failed=1, batch_timeout=2", database=url)
        self.send(["a", "bad"])
        self.expect_lines(["a"])
        self.assertEqual(self.count("weft_failed"), 1)

    def test_script_changes_only_with_its_revision(self):
        from weft.postgres._database import REVISION
        script = python("-m", "weft.postgres").stdout
        pinned = pathlib.Path(__file__).with_name("schema_revisions.txt")
        self.assertEqual(pinned.read_text("ascii").splitlines()[-1],
                         f"{REVISION} {hashlib.sha256(script.encode()).hexdigest()}",
                         f"follow the instructions in {pinned}")
        self.postgres.query(script)
        self.assertEqual(self.postgres.query("SELECT revision FROM weft_upgrade"), [(REVISION,)])

    def test_worker_replaces_the_functions_of_a_lower_revision_only(self):
        from weft.postgres._database import REVISION
        for revision in (REVISION - 1, REVISION, REVISION + 1):
            self.new_stage()
            self.postgres.query(python("-m", "weft.postgres").stdout)
            self.postgres.query(f"UPDATE weft_upgrade SET revision = {revision}; "
                                "DROP FUNCTION weft_resume")
            worker = self.worker()
            self.expect_sinks(1)
            worker.kill()
            self.assertEqual(
                self.postgres.query("SELECT revision, to_regproc('weft_resume') FROM weft_upgrade"),
                [(max(revision, REVISION), "weft_resume" if revision < REVISION else None)])

    def test_worker_completes_tables_that_were_copied_without_their_rows(self):
        self.postgres.query(python("-m", "weft.postgres").stdout)
        self.postgres.query("TRUNCATE weft_format, weft_upgrade")
        self.worker(options="key=bytes")
        self.send(["a"])
        self.expect_lines(["a"])

    def test_unknown_format_is_refused(self):
        self.postgres.query("CREATE TABLE weft_format AS SELECT 2 AS version")
        self.expect_exit(self.worker(), "have format 2, but this library supports only format 1")

    def test_connection_without_an_encoding_is_refused(self):
        self.expect_exit(self.worker(database=f"{self.postgres.url()}?client_encoding=SQL_ASCII"),
                         "has the encoding SQL_ASCII; add client_encoding=UTF8")

    def test_wrong_password_or_database_is_an_immediate_error(self):
        for url, text in (
                (self.postgres.url(password=f"{PASSWORD}2"), "password authentication failed"),
                (self.postgres.url(database="none"), 'database "none" does not exist')):
            self.new_stage()
            worker = self.worker(database=url)
            self.expect_exit(worker, f"WeftError: cannot use postgresql://127.0.0.1:.*{text}")
            self.expect_report(text)
            self.assertNotIn("retrying", worker.log())
            self.assertNotIn(PASSWORD, worker.log() + json.dumps(self.stage()))

    def test_error_of_the_resolver_names_the_host(self):
        self.worker("import psycopg\n"
                    "def fail(**parameters):\n"
                    "    raise psycopg.OperationalError('[Errno -2] Name or service not known')\n"
                    "psycopg.connect = fail")
        self.expect_report("failed to resolve host '127.0.0.1': [Errno -2] Name or service")

    def test_password_is_not_revealed_by_a_malformed_address_or_an_exception(self):
        # However libpq reads these addresses, their host and port are those of the test's server.
        port = self.postgres.port
        for password in (f"x@127.0.0.1:{port}/{PASSWORD}", f"{port}/{PASSWORD}", f"%{PASSWORD}"):
            worker = self.worker(database=self.postgres.url(user="127.0.0.1", password=password))
            self.expect_exit(worker, "ValueError: database is not a valid connection string")
            self.assertNotIn(PASSWORD, worker.log())
        self.worker("def function(batch, db): raise ValueError(database)")
        self.send(["a"])
        self.expect_report("ValueError: postgresql://weft:***@127.0.0.1")
        self.assertNotIn(PASSWORD, json.dumps([self.stage(), self.nodes[0].info()])
                         + self.metrics() + self.nodes[0].log())

    def expect_takeover(self, code="", **options):
        """Two workers process the batch of a killed worker, and then their own batches."""
        self.holder(["a"], **options).kill()
        for _ in range(2):
            self.worker(code, "max_failed=1", **options)
        self.expect_sinks(2)
        for first in range(0, 200, 20):
            self.send(range(first, first + 20))
        self.wait_until("all are stored", lambda: self.count("weft_batches") == 0)
        self.assertCountEqual(self.lines(), ["a", *map(str, range(200))])
        self.assertNotRegex(self.logs(), "cannot|Traceback")

    def test_workers_run_behind_pgbouncer_in_transaction_mode(self):
        pool = PgBouncer(self.cluster.dir, self.postgres, default_pool_size=3)
        self.addCleanup(pool.close)
        self.expect_takeover(database=pool.start().url())

    def test_stricter_default_isolation_level_is_refused_unless_the_connection_overrides_it(self):
        url = f"{self.postgres.url()}?options=-cdefault_transaction_isolation%3Dserializable"
        self.expect_exit(self.worker(database=url), "isolation level SERIALIZABLE, but")
        self.worker("""
            def database(url=database):
                db = psycopg.connect(url)
                db.isolation_level = psycopg.IsolationLevel.READ_COMMITTED
                return db

            def function(batch, db):
                assert db.execute("SHOW transaction_isolation").fetchone() == ("read committed",)
                store(batch, db)""", database=url)
        self.send("ab")
        self.expect_lines("ab")

    def test_connection_function_chooses_the_factories_of_the_function_only(self):
        self.expect_takeover("""
            def database(url=database):
                db = psycopg.connect(url, row_factory=psycopg.rows.dict_row,
                                     cursor_factory=psycopg.ClientCursor)
                db.execute("SET application_name = 'mine'")
                return db
            def function(batch, db):
                assert db.execute("SHOW application_name").fetchone()["application_name"] == "mine"
                store(batch, db)""")
        self.wait_until("the reports name the database", lambda: {
            row["directory"] for row in self.stage()["sink_rows"]} == {
                f"postgresql://127.0.0.1:{self.postgres.port}/shop"})

    def test_idle_worker_makes_few_queries(self):
        self.worker(database=f"{self.postgres.url()}?options=-clog_statement%3Dall")
        self.send(["a"])
        self.expect_lines(["a"])
        time.sleep(1)
        began, offset = time.monotonic(), len(self.postgres.log())
        time.sleep(2)
        queries = len(re.findall("LOG:  (statement|execute)", self.postgres.log()[offset:]))
        print(f"    {queries} queries in 2 s")
        self.assertLessEqual(queries, 4 * (time.monotonic() - began))

    def test_survey_of_a_backlog_takes_one_statement(self):
        offset = len(self.postgres.log())
        self.worker(database=f"{self.postgres.url()}?options=-clog_statement%3Dall", code="""
            def function(batch, db):
                time.sleep(2)
                store(batch, db)""")
        self.send(["a"])
        self.expect_lines(["a"])
        statements = self.postgres.log()[offset:].split("LOG:  ")[:-1]
        found = {tuple(part in text for part in ("survey_from($1", "survey_queues($", "agg(substr"))
                 for text in statements if text.startswith("execute")}
        self.assertEqual(found, {(True, True, True), (False, False, False)})


class DatabaseOutages(SharedPostgresTest):
    def test_worker_waits_for_a_database_that_is_not_up_yet(self):
        self.postgres.stop()
        try:
            worker, source = self.worker(), self.start_sending(["a"])
            self.expect_log(worker, f"the worker of stage {self.name} is retrying: cannot store")
            self.expect_report("Connection refused", "cause")
            self.expect_report("stalled", "state")  # It is failing until the source has waited.
            self.expect_metric("stage_failing", 1)
        finally:
            self.postgres.start()
        self.assertEqual(source.wait(60), 0)
        self.expect_lines(["a"])
        self.expect_metric("stage_failing", 0)

    def test_restart_of_the_database_fails_no_record(self):
        self.holder(["a"], options="max_failed=5")
        self.postgres.stop()
        try:
            source = self.start_sending(["b"])
            self.release()
            self.expect_report("batches in postgresql://")
            self.assertIsNone(source.poll())
        finally:
            self.postgres.start()
        self.expect_lines("ab")
        self.assertEqual(self.count("weft_failed"), 0)

    def test_worker_waits_for_the_promotion_of_a_replica(self):
        worker = self.holder(["a"])
        self.postgres.stop()
        self.path(os.path.join(self.postgres.data, "standby.signal"), "")
        self.postgres.start()
        try:
            source = self.start_sending(["b"])
            self.release()
            self.expect_log(worker, "read-write mode during recovery")
            self.expect_log(worker, "in a read-only transaction")
            late = self.worker(database=f"{self.postgres.url()}?target_session_attrs=read-write")
            self.wait_until("the new worker waits",
                            lambda: re.search("is retrying: .*read-only", late.log()))
        finally:
            self.postgres.query("SELECT pg_promote()")
        self.assertEqual(source.wait(60), 0, worker.log())
        self.expect_lines("ab")

    def test_deadlock_is_retried_and_fails_no_record(self):
        with self.postgres.connect(autocommit=False) as other:
            other.execute("SET deadlock_timeout = '10min'; SELECT pg_advisory_xact_lock(2)")
            worker = self.worker("""
                def function(batch, db):
                    db.execute("SELECT pg_advisory_xact_lock(1)")
                    print("holding")
                    while not db.execute("SELECT FROM pg_locks WHERE NOT granted").rowcount \\
                            and not os.path.exists(f"{stage}.released"):
                        time.sleep(0.02)
                    db.execute("SELECT pg_advisory_xact_lock(2)")
                    store(batch, db)""", "max_failed=5")
            self.send(["a"])
            self.expect_log(worker, "holding")
            other.execute("SELECT pg_advisory_xact_lock(1)")
            self.expect_log(self.workers[0], "deadlock detected, so the workers take turns")
            self.release()
        self.expect_lines(["a"])
        self.assertEqual(self.count("weft_failed"), 0)

    def test_temporary_error_stays_temporary_inside_another_exception(self):
        with self.postgres.connect(autocommit=False) as migration:
            migration.execute("LOCK lines")
            worker = self.worker("""
                def function(batch, db):
                    db.execute("SET LOCAL lock_timeout = 10")
                    try:
                        store(batch, db)
                    except psycopg.Error:
                        raise RuntimeError("cannot store")""", "max_failed=5")
            self.send(["a"])
            self.expect_log(worker, "is retrying: RuntimeError: cannot store")
        self.expect_lines(["a"])

    def test_worker_waits_for_a_free_connection(self):
        self.postgres.query("CREATE USER limited PASSWORD 'other-word' CONNECTION LIMIT 0; "
                            "GRANT ALL ON SCHEMA public TO limited; "
                            "GRANT ALL ON lines, lines_id_seq TO limited")
        worker = self.worker(database=self.postgres.url(user="limited", password="other-word"))
        self.expect_report("too many connections")
        self.expect_log(worker, "cannot store batches")
        self.expect_log(worker, "cannot process batches")
        self.postgres.query("ALTER USER limited CONNECTION LIMIT 2")
        self.send(["a"])
        self.expect_lines(["a"])

    def test_only_a_rejected_password_ends_a_running_worker(self):
        self.postgres.query("CREATE USER rotated SUPERUSER PASSWORD 'old-word'")
        worker = self.worker("weft.postgres._database.PASSWORD_S = 0",
                             database=self.postgres.url(user="rotated", password="old-word"))
        self.expect_sinks(1)
        self.postgres.query("ALTER USER rotated NOLOGIN")
        self.postgres.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                            "WHERE usename = 'rotated'")
        self.expect_log(worker, "is not permitted to log in")
        # The server checks the password before the right to log in. If that right were restored
        # here, an attempt that is between the two checks would succeed.
        self.postgres.query("ALTER USER rotated PASSWORD 'new-word'")
        self.expect_exit(worker, "password authentication failed")

    def test_frozen_worker_holds_up_its_stage_and_is_reported(self):
        frozen = self.holder(["a"])
        self.worker()
        self.expect_sinks(2)
        freeze(frozen.process)
        self.send(["b"])
        self.expect_metric("database_backlog_batches", 2)
        self.expect_report("or one of them is stuck in its transaction", "cause")
        self.assertEqual(self.lines(), [])
        self.release()
        frozen.signal(signal.SIGCONT)
        self.expect_lines("ab")

    def test_batch_timeout_ends_the_transaction_of_a_frozen_worker(self):
        frozen = self.worker("""
            def function(batch, db):
                store(batch, db)
                print("holding")
                os.kill(os.getpid(), signal.SIGSTOP)""", "batch_timeout=2")
        self.start_sending(["a"])  # The worker may freeze before the source has ended.
        self.expect_log(frozen, "holding")
        other = self.worker(options="batch_timeout=2")
        self.expect_lines(["a"])
        self.expect_log(other, "that had exceeded the batch_timeout")
        frozen.signal(signal.SIGCONT)
        self.expect_log(frozen, "a batch took longer than the batch_timeout of 2 s")
        self.wait_until("the failure is counted", lambda: re.search(
            rf'weft_stage_failures_total{{stage="{self.name}"}} [1-9]', self.metrics()))
        self.assertEqual(self.lines(), ["a"])
