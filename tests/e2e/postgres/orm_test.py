"""Workers that use SQLAlchemy or Django, including careless ones, with and without `key`."""

import re
import textwrap

from support.machine import needs, release_check
from support.pages import saved_file
from support.postgres_workers import SharedPostgresTest

ENDED, IGNORED = "has ended the transaction", "has ignored an SQL error"
KEY = "key=lambda record: 'all', threads=2, "
COMMON = """
from contextlib import suppress

def is_first(seen=[]):
    seen.append(None)
    return len(seen) == 1
"""
# Both applications use autocommit, and have a pool of one connection.
SQLALCHEMY = """
import sqlalchemy as sa, sqlalchemy.orm, weft.sqlalchemy as orm

class Line(sa.orm.declarative_base()):
    __tablename__ = "lines"
    id, line = sa.Column(sa.Integer, primary_key=True), sa.Column(sa.Text)

engine = sa.create_engine(database.replace("://", "+psycopg://"), pool_size=1, max_overflow=0)
target = {"engine": engine.execution_options(isolation_level="AUTOCOMMIT")}

def function(batch, current):
    global session
    session = current
    session.add_all(Line(line=line) for line in batch.text())
    return then(list(batch.text()))

def sql(statement):
    session.flush()
    session.execute(sa.text(statement))

def save(line):
    session.add(Line(line=line))
    session.flush()

nested = lambda: session.begin_nested()
on_commit = lambda hook: sa.event.listen(session, "after_commit", lambda _: hook())
raw = lambda: session.connection().connection.driver_connection
"""
DJANGO = """
import django, weft.django as orm
from django.conf import settings
from django.db import close_old_connections, connection, connections, models, transaction

options = dict(psycopg.conninfo.conninfo_to_dict(database), pool={"min_size": 1, "max_size": 1})
settings.configure(INSTALLED_APPS=["django.contrib.postgres"], DATABASES={
    "default": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "OPTIONS": options},
    "other": {"ENGINE": "django.db.backends.postgresql", "NAME": "shop", "CONN_MAX_AGE": None,
              "CONN_HEALTH_CHECKS": True, "OPTIONS": dict(options, pool=False)},
    "small": {"ENGINE": "django.db.backends.sqlite3"}})
django.setup()
target = {}

class Line(models.Model):
    line = models.TextField()

    class Meta:
        app_label, db_table = "shop", "lines"

def function(batch):
    for line in batch.text():
        save(line)
    return then(list(batch.text()))

sql = lambda statement: connection.cursor().execute(statement)
save = lambda line: Line.objects.create(line=line)
nested, on_commit = transaction.atomic, transaction.on_commit
raw = lambda: connection.connection
"""
SLOW_HOOK = """
def hook(line):
    time.sleep({seconds} if line == "a" else 0)
    with psycopg.connect(database) as db:
        db.execute("INSERT INTO lines (line) VALUES (%s)", (line.upper(),))
"""
MISTAKES = {
    "sql('COMMIT')": ENDED,
    "with suppress(Exception): save('bad')": IGNORED,
}
RARER_MISTAKES = {
    "sql('ROLLBACK')": ENDED,
    "sql('ROLLBACK'); save('late')": ENDED,
    "with suppress(Exception): sql('SELECT 1 / 0')": IGNORED,
    "with suppress(Exception): save('bad')\nsave('late')": IGNORED,
    "async def later(): pass\nreturn later()": "cannot be a coroutine",
}


class EitherOrm:
    process_call = "orm.process(stage, function=function, **target, {})"
    key = ""

    def setUp(self):
        super().setUp()
        self.postgres.query("ALTER TABLE lines ADD CONSTRAINT good CHECK (line <> 'bad')")

    def start(self, then="pass", options="", first="", **arguments):
        """Starts a worker whose function stores its `lines`, and continues with the code `then`."""
        body = textwrap.indent(textwrap.dedent(then), "    ")
        return self.worker(f"{COMMON}{self.application}\ndef then(lines):\n{body}\n{first}",
                           self.key + options, **arguments)

    def check_mistakes(self, mistakes):
        for code, message in mistakes.items():
            with self.subTest(code):
                self.new_stage()
                worker = self.start(code, "max_failed=5")
                self.start_sending(["a"])
                self.assertEqual(worker.wait(), 1, worker.log())
                self.assertRegex(worker.log(), f"(Weft|Type)Error: the function .*{message}")
                self.assertEqual((self.lines(), self.count("weft_failed")), ([], 0))
        self.start()
        self.wait_until("the record of the last stage is stored", lambda: self.lines() == ["a"])

    def test_mistakes_consume_nothing_and_blame_no_record(self):
        self.check_mistakes({**MISTAKES, **self.mistakes})

    @release_check
    def test_rarer_mistakes_consume_nothing_and_blame_no_record(self):
        self.check_mistakes({**RARER_MISTAKES, **self.rarer_mistakes})

    def create_tenant(self):
        self.postgres.query("""DROP SCHEMA IF EXISTS tenant CASCADE; CREATE SCHEMA tenant;
                               CREATE TABLE tenant.lines (id serial, line text)""")

    def test_search_path_ends_with_its_call(self):
        self.create_tenant()
        self.start("sql('SET search_path = tenant, public'); save('tenant')", "max_records=1")
        self.send("abc")
        self.expect_lines("abc")
        self.assertEqual(self.count("tenant.lines"), 3)

    def test_nested_block_recovers_from_an_error(self):
        self.start("with suppress(Exception), nested(): save('undone'); save('bad')")
        self.send("ab")
        self.expect_lines("ab")

    def test_bad_record_is_set_aside_and_retried(self):
        self.start(options="max_failed=1")
        self.send(["a", "bad", "c"])
        self.expect_lines("ac")
        retry = "failed = orm.retry_failed(stage, function=function, **target)\n"
        self.assertEqual(self.start(first=retry + "sys.exit(10 + failed)").wait(), 11, self.logs())
        self.postgres.query("ALTER TABLE lines DROP CONSTRAINT good")
        last = self.start(first=retry + "orm.wait(stage, **target); sys.exit(failed)")
        self.assertEqual(last.wait(), 0, last.log())
        self.expect_lines(["a", "c", "bad"])

    def test_lost_connection_is_temporary_even_if_it_is_ignored(self):
        self.start("""
            if is_first():
                with suppress(Exception): sql("SELECT pg_terminate_backend(pg_backend_pid())")""")
        self.send("ab")
        self.expect_lines("ab")

    def test_batch_timeout_interrupts_a_query(self):
        worker = self.start("if is_first(): sql('SELECT pg_sleep(600)')", "batch_timeout=1")
        self.send("ab")
        self.expect_lines("ab")
        self.assertIsNone(worker.process.poll(), worker.log())

    def test_connection_has_keepalives_and_is_not_from_the_pool(self):
        worker = self.start("""
            import socket
            with socket.socket(fileno=os.dup(raw().fileno())) as copy:
                print("idle:", copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE))""",
                            first=self.exhaust_pool)
        self.send("ab")
        self.expect_lines("ab")
        self.assertIn("idle: 5\n", worker.log())

    def test_stricter_isolation_level_is_refused_except_for_waiting(self):
        self.start()
        self.send("a")
        for code in self.use_serializable:
            with self.subTest(code):
                worker = self.start(first=f"{code}\norm.wait(stage, **target); print('waited')")
                self.expect_exit(worker, "WeftError: .* isolation level SERIALIZABLE, but")
                self.assertIn("waited\n", worker.log())

    def test_key_waits_for_its_hooks_in_all_workers(self):
        self.key = KEY
        for _ in range(2):
            self.start("on_commit(lambda: hook(*lines))", first=SLOW_HOOK.format(seconds=2))
        self.expect_sinks(2)
        for line in "abc":
            self.send(line)
        self.wait_until("the hooks have run", lambda: self.count("lines") == 6, timeout=20)
        self.assertEqual(self.lines(), list("aAbBcC"))
        self.wait_until("the key is deleted", lambda: self.count("weft_keys") == 0, timeout=20)

    def test_hook_that_hangs_holds_its_key_until_the_deadline(self):
        self.key = KEY
        self.start("on_commit(lambda: hook(*lines))", first=SLOW_HOOK.format(seconds=600)
                   + "weft.postgres._key_calls.HOOKS_S = 1")
        self.send("ab")
        self.expect_lines("abB")

    def test_wrong_password_and_other_database_are_explained(self):
        self.expect_exit(self.start(database=self.postgres.url(password="wrong")),
                         "WeftError: cannot use .*authentication failed")
        self.expect_exit(self.start(first=self.use_sqlite), "ValueError: .*psycopg 3.*; use ")


@needs("orms")
class SqlAlchemy(EitherOrm, SharedPostgresTest):
    application = SQLALCHEMY
    exhaust_pool = "held = engine.connect()"
    use_sqlite = "target['engine'] = sa.create_engine('sqlite://')"
    use_serializable = (
        "target['engine'] = engine.execution_options(isolation_level='SERIALIZABLE')",
        "target['engine'] = engine; sa.event.listen(engine, 'begin', lambda connection: "
        "connection.exec_driver_sql('SET TRANSACTION ISOLATION LEVEL SERIALIZABLE'))")
    mistakes = {"session.connection().commit()": ENDED, "session.rollback()": ENDED}
    rarer_mistakes = {
        "session.connection().rollback()": ENDED, "session.close()": ENDED,
        "try: save('bad')\nexcept Exception: session.rollback()": ENDED,
        "session.commit()\nwith suppress(Exception), session.begin(): save('bad')": ENDED,
        "session.bind = engine.connect(); session.bind.begin()": "there uncommitted"}

    def test_options_and_listeners_end_with_their_call_even_if_it_fails(self):
        self.create_tenant()
        self.start("""
            session.flush()
            connection = session.bind
            assert connection.get_execution_options()["origin"] == "engine"
            assert not sa.event.contains(connection, "before_execute", reject)
            connection.execution_options(schema_translate_map={None: "tenant"}, origin="call")
            save("tenant")
            sa.event.listen(connection, "before_execute", reject)
            if is_first():
                raise OSError""", "max_records=1, temporary=(OSError,)", first="""
sa.event.listen(engine, "engine_connect", lambda new: new.execution_options(origin="engine"))

def reject(connection, statement, multiparams, params, options):
    assert not isinstance(statement, sa.Insert)
""")
        self.send("abc")
        self.expect_lines("abc")
        self.assertEqual(self.count("tenant.lines"), 3)

    def test_options_end_with_a_commit_unless_they_belong_to_the_bind(self):
        self.create_tenant()
        self.start("""
            tenant = {"schema_translate_map": {None: "tenant"}}
            session.commit()
            session.connection(execution_options=tenant)
            save("tenant")
            session.commit()
            save("-")
            session.commit()
            sql("SELECT 1")
            session.bind = session.get_bind().execution_options(**tenant)
            save("tenant")
            session.commit()
            save("tenant")""", "max_records=1")
        self.send("abc")
        self.expect_lines("a-b-c-")
        self.assertEqual(self.count("tenant.lines"), 9)

    def test_results_can_be_streamed(self):
        self.start("""
            for options in {"stream_results": True}, {"yield_per": 1}:
                session.commit()
                rows = session.connection(execution_options=options).execute(sa.select(Line.line))
                assert isinstance(rows.cursor, psycopg.ServerCursor)
                assert lines[0] in rows.scalars().all()""", "max_records=1")
        self.send("abc")
        self.expect_lines("abc")

    def test_session_uses_connections_of_the_application_and_leaves_them_open(self):
        self.start("""
            session.execute(sa.select(1), bind_arguments={"bind": reader})
            with writer.begin():
                session.connection({"bind": writer}).execute(sa.insert(Line).values(line="joined"))
                session.commit()
            session.bind_mapper(Line, writer)
            session.add(Line(line="own"))""", "max_records=1", first="""
reader, writer = sa.create_engine(engine.url).connect(), engine.connect()
reader.begin()
""")
        self.send("ab")
        self.wait_until("all are stored", lambda: self.count("lines") >= 6)
        self.assertCountEqual(self.lines(), ["a", "b", *2 * ["joined", "own"]])

    def test_filter_of_the_recipe_hides_our_tables_from_alembic(self):
        self.start()
        self.send("a")
        env_py = saved_file("docs/sources-and-sinks/orms-and-testing.md", "env.py")
        check = self.start(first=env_py + """
from alembic import autogenerate, migration
context = migration.MigrationContext.configure(engine.connect(),
                                               opts={"include_name": include_name})
sys.exit(str([table.name for _, table in autogenerate.compare_metadata(context, sa.MetaData())]))
""")
        self.expect_exit(check, r"^\['lines'\]$")

    def test_commit_only_releases_a_savepoint_and_leaves_nothing_to_roll_back(self):
        self.start("""
            session.commit()
            session.rollback()
            session.close()
            if is_first():
                raise ValueError""", "on_error='retry'")
        self.send("ab")
        self.expect_lines("ab")

    def test_function_that_rolls_back_and_raises_has_found_a_bad_record(self):
        self.start("""
            try:
                session.flush()
            except Exception:
                session.rollback()
                raise""", "max_failed=1")
        self.send(["a", "bad", "c"])
        self.expect_lines("ac")
        self.assertEqual(self.count("weft_failed"), 1)

    def test_begin_listener_applies_to_every_call_and_its_errors_blame_no_record(self):
        self.create_tenant()
        self.postgres.query("""
            CREATE OR REPLACE FUNCTION tenant.copy() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
                INSERT INTO public.lines (line) SELECT line FROM lines WHERE id = NEW.id;
                RETURN NULL;
            END $$;
            CREATE CONSTRAINT TRIGGER copy AFTER INSERT ON tenant.lines INITIALLY DEFERRED
                FOR EACH ROW EXECUTE FUNCTION tenant.copy()""")
        worker = self.start("session.commit(); session.rollback()",
                            "max_records=1, max_failed=5, on_error='retry', temporary=(OSError,)",
                            first="""
target["engine"], errors = engine, [KeyError("wrong"), OSError("passing")]

@sa.event.listens_for(engine, "begin")
def on_begin(connection):
    connection.exec_driver_sql("SET LOCAL search_path = tenant")
    if errors and connection.scalar(sa.text("SELECT current_setting('weft.role', true)")):
        raise errors.pop()
""")
        self.send("abc")
        self.expect_lines("abc")
        self.assertEqual((self.count("tenant.lines"), self.count("weft_failed")), (3, 0))
        self.assertRegex(worker.log(), "a begin listener .*KeyError")

    def test_listeners_of_a_sessionmaker_surround_the_real_commit(self):
        self.postgres.query("ALTER TABLE lines ADD UNIQUE (line) INITIALLY DEFERRED")
        worker = self.start(options="max_records=1, max_failed=1", first="""
maker = target["engine"] = sa.orm.sessionmaker(engine, info={"suffix": "!"})
added = []

def function(batch, session):
    (line,) = batch.text()
    with session.begin() if line == "block" else suppress():
        added.append(Line(line=line))
        session.add(added[-1])
        session.info["note"] = line
    if line == "own":
        session.commit()

@sa.event.listens_for(maker, "before_commit")
def note(session):
    if "note" in session.info:
        session.add(Line(line=session.info.pop("note") + session.info["suffix"]))

@sa.event.listens_for(maker, "after_commit")
def announce(session):
    with engine.connect() as other:
        line = added.pop().line
        count = other.scalar(sa.select(sa.func.count()).where(Line.line.startswith(line)))
    print("announced", line, count, len(added), flush=True)

sa.event.listen(maker, "after_rollback", lambda session: added.clear())
""")
        self.send(["plain", "own", "own", "block"])
        self.wait_until("the last line is announced", lambda: "announced block" in worker.log())
        self.assertEqual(re.findall("announced (.*)", worker.log()),
                         ["plain 2 0", "own 2 0", "block 2 0"])
        self.assertEqual(self.count("weft_failed"), 1)

    def test_session_commits_its_changes_in_another_engine(self):
        self.start("""
            other = {"bind": engine}
            session.execute(sa.insert(Line).values(line="first"), bind_arguments=other)
            session.commit()
            session.connection(other).execute(sa.insert(Line).values(line="second"))""")
        self.send("a")
        self.wait_until("all are stored", lambda: sorted(self.lines()) == ["a", "first", "second"])

    def test_first_connection_is_complete_before_the_second_begins(self):
        worker = self.start(first="""
import time
steps = []
sa.event.listen(engine, "do_connect", lambda *_: (steps.append("begun"), time.sleep(0.2))[1])
sa.event.listen(engine, "connect", lambda *_: (steps.append("complete"), print(steps, flush=True)))
""")
        self.send("a")
        self.expect_lines("a")
        self.assertIn("['begun', 'complete']", worker.log())

    def test_sessionmaker_with_two_phases_is_refused(self):
        worker = self.start(first="target['engine'] = sa.orm.sessionmaker(engine, twophase=True)")
        self.expect_exit(worker, "ValueError: the sessionmaker sets twophase")


@needs("orms")
class Django(EitherOrm, SharedPostgresTest):
    application = DJANGO
    exhaust_pool = "connection.pool.open(); held = connection.pool.getconn()"
    use_sqlite = "target['using'] = 'small'"
    use_serializable = ("options['isolation_level'] = 4",
                        "options['options'] = '-cdefault_transaction_isolation=serializable'")
    mistakes = {"transaction.commit()": ENDED, "transaction.set_rollback(True)": IGNORED}
    rarer_mistakes = {"connection.close()": ENDED}

    def test_hooks_run_only_for_committed_calls(self):
        worker = self.start("""
            close_old_connections()
            transaction.on_commit(lambda: 1 / 0)
            with suppress(ValueError), nested():
                transaction.on_commit(lambda: save("hook of a savepoint"))
                raise ValueError
            for line in lines:
                transaction.on_commit(lambda line=line: save(Line.objects.get(line=line).line * 2))
            assert "b" not in lines""", "max_failed=1")
        self.send("abcd")
        self.wait_until("the hooks have run", lambda: {"aa", "cc", "dd"} <= set(self.lines()))
        self.assertCountEqual(self.lines(), ["a", "aa", "c", "cc", "d", "dd"])
        self.assertIn("ZeroDivisionError", worker.log())
        self.assertNotIn("DoesNotExist", worker.log())

    def test_lost_connection_of_another_alias_is_replaced_for_calls_and_hooks(self):
        worker = self.start("""
            def use_and_break():
                with connections["other"].cursor() as cursor:
                    pid = cursor.execute("SELECT pg_backend_pid()").fetchone()[0]
                sql(f"SELECT pg_terminate_backend({pid}, 10000)")
            use_and_break()
            if lines == ["b"]:
                transaction.on_commit(lambda: (use_and_break(), save("hook")))""", "max_records=1")
        self.send("ab")
        self.wait_until("the hook has run", lambda: "hook" in self.lines())
        self.assertNotIn("terminating", worker.log())


class SqlAlchemyWithKey(SqlAlchemy):
    is_release_check = True
    key = KEY


class DjangoWithKey(Django):
    is_release_check = True  # The two tests of hooks always have a key.
    key = KEY
