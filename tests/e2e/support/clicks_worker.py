"""The worker of the service in clicks.py. Its argument is a JSON object with the values for `main`.

The function reads a user's state and writes it back without a lock. It uses the database only
through `query(statement, values)`, which each entry of DRIVERS provides for one client library.

The test controls the worker through files in the working directory:

    hold-call-PID   Stops one call halfway. The worker writes the transaction's id to holding-PID,
                    and continues when the test has removed that file.
    hold-move-PID   Does the same while the worker moves records into the queues.
    run-PID         Contains a statement that one call runs after it has written its results.
    costly          Makes every record slow.

A record is a user, a time and possibly a quirk, which `act_out` explains."""

import functools
import json
import os
import pathlib
import sys
import threading
import time
import zlib

GAP = 1800  # A longer pause between two clicks ends a session.
SLOW_S = 0.15
CRASH_CODE = 9
OVERLAP = "two calls at once for"

# These locks never wait, so they detect a second call for a user without preventing it.
MARK_USERS = """SELECT name FROM unnest(%s::text[]) name
                WHERE NOT pg_try_advisory_xact_lock(1, abs(hashtext(name)))"""
# A transaction keeps its locks for a moment after its end, but not its backend_xid.
FIND_OTHER_CALL = """
    WITH locks AS (SELECT * FROM pg_locks)
    SELECT a.pid FROM locks mark JOIN locks own USING (virtualtransaction)
    JOIN pg_stat_activity a ON a.pid = own.pid AND a.backend_xid = own.transactionid
    WHERE mark.classid = 1 AND mark.objid = abs(hashtext(%s))"""
STORE = """
    WITH called AS (INSERT INTO calls SELECT %s, %s, bool_or(next_byte > 0) FROM weft_batches
                    WHERE xmin = pg_current_xact_id()::xid),
    closed AS (INSERT INTO sessions SELECT s->>0, (s->1)::int, (s->2)::int, (s->3)::int
               FROM jsonb_array_elements(%s) s)
    INSERT INTO users SELECT name, (u->0)::int, (u->1)::bigint, (u->2)::int, (u->3)::int,
        (u->4)::int FROM jsonb_each(%s) AS _ (name, u)
    ON CONFLICT (name) DO UPDATE SET (total, checksum, started, ended, clicks) = (
        excluded.total, excluded.checksum, excluded.started, excluded.ended, excluded.clicks)"""


def run_on(cursor, statement, values=None):
    cursor.execute(statement, values)
    return cursor.fetchall() if cursor.description else None


def use_psycopg(stage, url, function, **options):
    """Runs a worker that calls `function(batch, query)`."""
    import weft.postgres
    weft.postgres.process(
        stage, url, lambda batch, db: function(batch, functools.partial(run_on, db.cursor())),
        **options)


def use_sqlalchemy(stage, url, function, **options):
    """Commits the session after each statement, which must not make anything permanent."""
    import sqlalchemy
    import weft.sqlalchemy

    def query(session, statement, values=None):
        result = session.connection().exec_driver_sql(statement, values and [values])
        rows = result.all() if result.returns_rows else None
        session.commit()
        return rows

    weft.sqlalchemy.process(
        stage, sqlalchemy.create_engine(url.replace("://", "+psycopg://")),
        lambda batch, session: function(batch, functools.partial(query, session)), **options)


def use_django(stage, url, function, **options):
    import psycopg
    import weft.django
    from django.conf import settings
    from django.db import connection, transaction

    @transaction.atomic
    def query(statement, values=None):
        return run_on(connection.cursor(), statement, values)

    parameters = psycopg.conninfo.conninfo_to_dict(url)
    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql",
                                              "NAME": parameters["dbname"], "OPTIONS": parameters}})
    weft.django.process(stage, lambda batch: function(batch, query), **options)


DRIVERS = {"psycopg": use_psycopg, "sqlalchemy": use_sqlalchemy, "django": use_django}


def take_request(word):
    """Returns the test's file to only one thread, and None to the others."""
    try:
        return pathlib.Path(f"{word}-{os.getpid()}").rename(f"taken-{threading.get_native_id()}")
    except FileNotFoundError:
        return None


def hold(request, transaction=""):
    request.write_text(transaction)
    holding = request.rename(f"holding-{os.getpid()}")
    while holding.exists():
        time.sleep(0.02)


def read_key(record):
    if request := take_request("hold-move"):
        hold(request)
    return record.split()[0]


def act_out(record):
    """A record may be slow, fail in its first call, or crash every worker that receives it."""
    if record.endswith(b" slow") or os.path.exists("costly"):
        time.sleep(SLOW_S)
    if record.endswith(b" flaky") and not os.path.exists(record):
        pathlib.Path(record.decode()).touch()
        raise ConnectionError("the remote service has failed")
    if record.endswith(b" crash"):
        os._exit(CRASH_CODE)


def add(batch, query, route):
    clicks = [(record, *record.decode().split()[:2]) for record in batch]
    names = list({name for _, name, _ in clicks})
    for (name,) in query(MARK_USERS, (names,)):
        if query(FIND_OTHER_CALL, (name,)):
            print(OVERLAP, name)
    users = {name: state for name, *state in query(
        "SELECT * FROM users WHERE name = ANY(%s)", (names,))}
    if request := take_request("hold-call"):
        hold(request, query("SELECT pg_current_xact_id()::text")[0][0])
    closed = []
    for record, name, text in clicks:
        at = int(text)
        total, checksum, started, ended, count = users.get(name, (0, 0, at, at, 0))
        if at - ended > GAP:
            closed.append((name, started, ended, count))
            started, count = at, 0
        users[name] = total + 1, zlib.crc32(record, checksum), started, at, count + 1
    query(STORE, (route, len(clicks), json.dumps(closed), json.dumps(users)))
    if request := take_request("run"):
        query(request.read_text())
    for record, _, _ in clicks:
        act_out(record)


def main(stage, url, driver, route, part_bytes, **options):
    """`options` are passed to `process`. A worker with `threads` also gets a `key`."""
    import weft.postgres
    assert weft.postgres._inbox.PART_BYTES
    weft.postgres._inbox.PART_BYTES = part_bytes
    if "threads" in options:
        options["key"] = read_key
    DRIVERS[driver](stage, url, functools.partial(add, route=route), commit_interval=0.2,
                    max_failed=100_000, temporary=(ConnectionError,), **options)


if __name__ == "__main__":
    main(**json.loads(sys.argv[1]))
