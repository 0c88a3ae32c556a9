"""The operator's commands: waits for the batches of a stage, reads its records, and lists the keys
that are held up. Only `retry_key` and `set_aside`, which release a key, change the database."""

from __future__ import annotations

import contextlib
import math
import os
import threading
import time
import uuid
from typing import Any, Callable, Iterator, NamedTuple, Optional

import psycopg
from psycopg import errors
from psycopg.rows import tuple_row

from .._native import split_records
from .._protocol import WeftError
from ._database import Address, Database, Session, fetch_all
from ._inbox import stopped_error
from ._progress import Countdown, poll_pause
from ._record_key import show_key

GRACE_S = 2.0  # The database may take this long to answer the last question before a timeout.

# One snapshot must show the batches, the queues and the failed records, because records move.
# A row below the bound whose commit is not recorded is the late insert of an aborted cut.
_STATE = """
    SELECT is_stopped, (SELECT count(*) FROM weft_failed WHERE stage = s.stage),
        least((SELECT min(epoch) FROM weft_queue WHERE stage = s.stage),
        (SELECT epoch FROM weft_batches b WHERE stage = s.stage
         AND (epoch >= (SELECT weft_oldest(s.stage))
              OR cut = (SELECT cut FROM weft_commits WHERE stage = s.stage AND epoch = b.epoch))
         ORDER BY epoch LIMIT 1)),
        greatest((SELECT max(epoch) FROM weft_queue WHERE stage = s.stage),
                 (SELECT max(epoch) FROM weft_batches WHERE stage = s.stage))
    FROM weft_stages s WHERE stage = %s"""
_QUEUED = "SELECT header, record FROM weft_queue WHERE stage = %s ORDER BY id"
_WAITING = """
    SELECT part, next_part, next_byte, header, records FROM weft_batches b WHERE stage = %s
    AND cut = (SELECT cut FROM weft_commits WHERE stage = b.stage AND epoch = b.epoch)
    ORDER BY epoch, cut, attachment, part"""

_HEADINGS = ("KEY", "STATE", "WAITING", "AGE", "ATTEMPTS", "ERROR")
_STATES = {"ready": "waiting", "empty": "waiting", "picked": "running", "failed": "failing",
           "lost": "failing", "parked": "parked"}
# The keys that have been failing longest, and the keys of the oldest records.
_HELD_UP = """
    (SELECT key FROM weft_keys WHERE stage = %s AND failing_since IS NOT NULL
     ORDER BY failing_since LIMIT 50) UNION
    (SELECT key FROM (SELECT key, id FROM weft_queue WHERE stage = %s ORDER BY epoch LIMIT 100000) q
     GROUP BY key ORDER BY min(id) LIMIT 10)"""
_DESCRIBE = """
    SELECT key, name, state, waiting, extract(epoch FROM now() - oldest), attempts, error
    FROM weft_keys k, LATERAL (SELECT count(*) AS waiting, min(committed) AS oldest
                               FROM weft_queue WHERE key = k.key) q
    WHERE key IN ({}) AND waiting > 0 ORDER BY error IS NULL, oldest, name"""
_NAME_BYTES = 200  # weft_keys stores only this much of a key.


class Record(NamedTuple):
    header: bytes
    data: bytes
    error: str = ""


@contextlib.contextmanager
def reading(address: Address) -> Iterator[Session]:
    database = Database(address, may_alter=False)
    with contextlib.closing(Session(database, lambda connection: None)) as session:
        try:
            yield session
        except psycopg.Error as error:
            raise database.failure(error) from error


def state_of(session: Session, stage: str) -> tuple[Any, ...]:
    row = session.fetch(_STATE, (stage,))
    if not row:
        raise WeftError(f"{session.database.name} does not know stage {stage}, because no worker "
                        "has stored a batch of it there; check both names")
    return row


def wait(stage: str, address: Address, timeout: Optional[float],
         show: Optional[Callable[[str], None]] = None) -> None:
    """`show` receives a line about the progress from time to time."""
    if timeout is not None and not timeout >= 0:
        raise ValueError(f"timeout is {timeout}, and must be None or at least 0 seconds")
    timeout_s = math.inf if timeout is None else timeout
    deadline = time.monotonic() + timeout_s
    with reading(address) as session:
        timer = threading.Timer(min(timeout_s + GRACE_S, threading.TIMEOUT_MAX), session.abort)
        timer.daemon = True
        timer.start()
        try:
            if _wait(session, stage, deadline, Countdown(session, stage, show) if show else None):
                return
        except psycopg.OperationalError:
            if time.monotonic() < deadline + GRACE_S:
                raise
        finally:
            timer.cancel()
    raise TimeoutError(f"the records of stage {stage} were not processed within {timeout_s:g} s; "
                       f"`weft stages {stage}` shows the cause")


def _wait(session: Session, stage: str, deadline: float, countdown: Optional[Countdown]) -> bool:
    """A batch is stored before it is committed, so the first snapshot shows the last epoch."""
    if session.fetch("SELECT pg_is_in_recovery()")[0]:
        raise WeftError(f"{session.database.name} is a replica, which may lack the latest batches; "
                        "connect to the primary")
    began, target = time.monotonic(), math.inf
    while True:
        is_stopped, failed, first, last = state_of(session, stage)
        if is_stopped:
            raise stopped_error(stage, session.database)
        if failed:
            raise WeftError(f"the results of stage {stage} are incomplete, because {failed:,} of "
                            "its records failed; `python3 -m weft.postgres failed` prints them")
        target = last if target == math.inf else target
        if first is None or first > target:
            return True
        if time.monotonic() >= deadline:
            return False
        if countdown is not None:
            countdown.update(first, int(target))
        time.sleep(poll_pause(time.monotonic() - began))


def _rows(session: Session, statement: str, stage: str) -> Iterator[tuple[Any, ...]]:
    """A named cursor bounds the memory, and tolerates a reader that pauses."""
    with session.connection.transaction(), session.connection.cursor(
            "weft", binary=True, row_factory=tuple_row) as cursor:
        cursor.itersize = 4
        yield from cursor.execute(statement.encode(), (stage,))


def waiting(stage: str, address: Address) -> Iterator[Record]:
    with reading(address) as session, session.connection.transaction():
        session.fetch("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ")
        state_of(session, stage)
        if session.fetch("SELECT weft_first_queued(%s)", (stage,))[0] is not None:
            yield from (Record(*row) for row in _rows(session, _QUEUED, stage))
        next_part = next_byte = 0
        for part, *progress, header, records in _rows(session, _WAITING, stage):
            if part == 0:
                next_part, next_byte = progress
            if part >= next_part:
                rest = records[next_byte if part == next_part else 0:]
                yield from (Record(header, record) for record in split_records(rest))


def failed(stage: str, address: Address) -> Iterator[Record]:
    with reading(address) as session:
        state_of(session, stage)
        yield from map(Record._make, _rows(
            session, "SELECT header, record, error FROM weft_failed WHERE stage = %s ORDER BY id",
            stage))


def _find(session: Session, stage: str, text: str) -> Optional[uuid.UUID]:
    """Accepts a key, the name of the unreadable key, or the id that `list_keys` has printed."""
    names = [os.fsencode(text), *([None] if text == show_key(None) else [])]
    ids = [session.fetch("SELECT weft_key(%s, %b)", (stage, name))[0] for name in names]
    with contextlib.suppress(ValueError):
        ids.append(uuid.UUID(text))
    return next((key for key in ids if session.fetch(
        "SELECT 1 FROM weft_queue WHERE key = %s AND stage = %s LIMIT 1", (key, stage))), None)


def _label(key: uuid.UUID, name: Optional[bytes]) -> str:
    """A key that cannot be typed as it is shown is followed by its id."""
    text = show_key(name)
    is_exact = name is None or (text.encode() == name.strip() == name and len(name) < _NAME_BYTES)
    return text if is_exact else f"{text[:40]} (id {key})"


def list_keys(stage: str, address: str, text: Optional[str]) -> str:
    with reading(address) as session:
        state_of(session, stage)
        rows = fetch_all(session.connection, _DESCRIBE.format(_HELD_UP if text is None else "%s"),
                         (stage, stage) if text is None else (_find(session, stage, text),))
    if not rows:
        return f"{'No key' if text is None else 'No such key'} of stage {stage} has queued records."
    table = [_HEADINGS, *((_label(key, name), _STATES[state], f"{waiting:,}", f"{age:,.0f} s",
                           str(attempts), show_key((error or "-").encode()))
                          for key, name, state, waiting, age, attempts, error in rows)]
    widths = [max(map(len, column)) for column in zip(*table)]
    return "\n".join("  ".join(map(str.ljust, row, widths)).rstrip() for row in table)


def _lock(session: Session, stage: str, text: str) -> tuple[uuid.UUID, bool]:
    """Returns the key's id, and whether the key is readable. It waits for a running call."""
    state_of(session, stage)
    session.fetch("SET LOCAL lock_timeout = '30s'")
    try:
        row = session.fetch("SELECT key, name IS NOT NULL FROM weft_keys WHERE key = %s "
                            "AND (error IS NOT NULL OR name IS NULL) FOR NO KEY UPDATE",
                            (_find(session, stage, text),))
    except errors.LockNotAvailable:
        raise WeftError(f"a call for the key {text} is still running; restart its worker, or set a "
                        "batch_timeout") from None
    if not row:
        raise WeftError(f"stage {stage} has no failing key {text}")
    return row[0], row[1]


def retry_key(stage: str, address: str, text: str) -> str:
    with reading(address) as session, session.connection.transaction():
        key, _ = _lock(session, stage, text)
        session.fetch("UPDATE weft_keys SET due = now(), pick = NULL, losses = 0, state = CASE "
                      "losses WHEN 0 THEN 'failed' ELSE 'lost' END WHERE key = %s", (key,))
    return "The key is due now."


def set_aside(stage: str, address: str, text: str) -> str:
    """No record without a readable key can succeed, so all of those are moved at once."""
    with reading(address) as session, session.connection.transaction():
        key, is_readable = _lock(session, stage, text)
        moved = 0
        while not (moved and is_readable) and session.fetch("SELECT weft_set_aside(%s, NULL)",
                                                            (key,))[0]:
            moved += 1
    return f"Moved {moved:,} record{'' if moved == 1 else 's'} to weft_failed."
