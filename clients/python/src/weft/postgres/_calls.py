"""Makes one call of the user's function, in a transaction that consumes the records of that call.

With `max_failed`, the shrinking calls (_pace.py) end at a record that fails alone, the first
*suspect*. The following records are then tried one at a time, in calls that are rolled back, until
one of them succeeds. The next transaction sets all suspects aside. If there are too many of them,
the function itself is probably wrong, and they all stay in their batch."""

from __future__ import annotations

import contextlib
import dataclasses
import enum
import logging
import math
import threading
import time
import zlib
from typing import Iterator, Optional

import psycopg

from .._native import skip_records, split_records
from .._protocol import WeftError
from . import _failed
from ._claim import Claim, Claims, Found, Place
from ._database import Database, Session, has_state
from ._inbox import LENGTH, Inbox
from ._pace import SLACK, Pace, Success
from ._progress import estimate_records
from ._transaction import BadBatch, Failure, Rules, Temporary, TimeLimit, Transaction
from ._trouble import Fault, Reporter, Trouble

TIME_LIMIT_S = 300.0  # A record is bad once it has run into time limits for this long.
MERGED_MAX, MERGED_BYTES_MAX = 4096, 15 << 20  # The limits on the further batches of one call.
SMALL_BATCH_BYTES = 1 << 20  # weft_claim_further returns no larger batch.
_DEADLOCK_STATE = "40P01"

Share = tuple[Claim, int]  # A claim, and the offset up to which a call gets its records.

_log = logging.getLogger("weft")

DEATHS_MIN = 2  # One death may have had any cause.
NOTE_S = 2.0  # A full pool must not hold up the call for longer.
_NOTE = ("INSERT INTO weft_inserts SELECT {0}, coalesce(max(number), 0) + 1 FROM weft_inserts "
         "WHERE worker = {0} RETURNING number - 1")


class Result(enum.Enum):
    """What a transaction has done with the batch that it had taken."""

    FINISHED = enum.auto()  # The batch is gone.
    ADVANCED = enum.auto()  # A part of the batch is left.
    SEARCHING = enum.auto()  # The search for bad records continues.
    FAILED = enum.auto()  # The worker has survived an error, and has paused.


@dataclasses.dataclass
class _Suspects:
    """The records from one place on that have failed alone."""

    end: int
    errors: list[str] = dataclasses.field(default_factory=list)
    cause: Optional[BaseException] = None  # The latest error.
    is_complete: bool = False  # The record at `end` is good.
    slow_since: float = math.inf  # Since then, the record at `end` has run into time limits.


class Calls:
    def __init__(self, session: Session, stage: str, inbox: Inbox, rules: Rules,
                 reporter: Reporter) -> None:
        self._reporter = reporter
        self._has_called = False
        self._session = session
        self._stage = stage
        self._inbox = inbox
        self._rules = rules
        self._claims = Claims(session, stage)
        self._pace = Pace(rules.max_records)
        self._suspects: dict[Place, _Suspects] = {}  # Workers may swap batches between two calls.
        self._is_merging = False
        self._finished_epoch = 0  # The epoch of a small batch that the latest call finished, or 0.
        self.processed = 0  # The number of records, which is estimated for large calls.

    def lock(self) -> tuple[Found, int]:
        """Begins a transaction. If it has taken a batch, `call` must follow."""
        now = time.monotonic()
        survey = self._inbox.survey
        waiting_epoch = max(self._inbox.latest[0], (survey.epoch or 0) if survey.batches > 2 else 0)
        self._is_merging = 0 < self._finished_epoch < waiting_epoch and self._pace.may_merge(now)
        return self._claims.lock(self._inbox.attachment,
                                 self._is_merging or now < self._pace.alone_until,
                                 int(1000 * self._rules.patience_s))

    def call(self) -> Result:
        """Ends the transaction."""
        claim, has_called, self._has_called = self._claims.read(), self._has_called, True
        if has_called or claim.place.attachment == self._inbox.attachment:
            return self._call(claim)
        self._pace.is_cautious = True
        with _counting_deaths(self._session.database, self._reporter, claim.place):
            return self._call(claim)

    def _call(self, claim: Claim) -> Result:
        place, rules = claim.place, self._rules
        transaction = Transaction(self._session.connection, self._claims.transaction, place.epoch,
                                  rules)
        self._suspects = {at: run for at, run in self._suspects.items() if at.epoch == place.epoch}
        suspects = self._suspects.get(place) or _Suspects(place.offset)
        if suspects.errors:
            self._check_room(place, suspects)
            if suspects.is_complete or suspects.end == len(claim.records):
                self._set_aside(transaction, claim, suspects)
                return Result.SEARCHING
        is_watched = suspects.slow_since < math.inf
        limit = 1 if suspects.errors or is_watched else self._pace.records
        rest = len(claim.records) - suspects.end
        size = rest if rest <= SLACK * self._pace.size else self._pace.size
        shares = [(claim, claim.skip(suspects.end, limit, size))]
        began = time.monotonic()
        if self._is_merging and place not in self._suspects and claim.ends_at(shares[0][1]):
            shares += self._merge(claim)
        records = b"".join([claim.records[suspects.end:shares[0][1]],
                            *(each.records[:end] for each, end in shares[1:])])
        try:
            with self._inbox.lock_waits.watching(self._claims.server_pid, is_watched) as watch:
                transaction.call(claim.header, records)
                if suspects.errors:
                    transaction.check_and_roll_back()
                    suspects.is_complete = True
                    return Result.SEARCHING
                self._commit(transaction, shares)
        except (BadBatch, Temporary) as failure:
            if watch.was_blocked:
                suspects.slow_since = math.inf
            if shares[1:] and isinstance(failure, BadBatch):  # Each batch may succeed alone.
                self._pace.fail_merged(time.monotonic(), time.monotonic() - began, len(shares))
                self._session.roll_back()
            else:
                self._fail(failure, time.monotonic() - began, records, place, suspects)
            return Result.SEARCHING
        return self._succeed(shares, records, time.monotonic() - began)

    def _succeed(self, shares: list[Share], records: bytes, took_s: float) -> Result:
        (last, end), size = shares[-1], len(records)
        self.processed += estimate_records(size, [records])
        epochs = len({claim.place.epoch for claim, _ in shares}) if self._is_merging else 0
        self._pace.succeed(time.monotonic(), Success(
            took_s, size, is_single=size == LENGTH.size + LENGTH.unpack_from(records)[0],
            is_full=size >= self._pace.size, merged_epochs=epochs,
            is_capped=len(shares) >= self._pace.batches))
        is_mergeable = shares[1:] or (last.ends_at(end) and end <= SMALL_BATCH_BYTES)
        self._finished_epoch = last.place.epoch if is_mergeable else 0
        if not last.ends_at(end):
            return Result.ADVANCED
        self._claims.unfinished = None
        return Result.FINISHED

    def _merge(self, first: Claim) -> list[Share]:
        """Returns as much of the following batches as fits into the call."""
        rest = first.records[first.place.offset:]
        size, limit = min(self._pace.size, MERGED_BYTES_MAX) - len(rest), self._pace.records
        is_counted = LENGTH.size * limit < self._pace.size + len(rest)
        limit -= _count(rest) if is_counted else 0
        shares: list[Share] = []
        count = min(limit, MERGED_MAX, self._pace.batches - 1)
        for claim in self._claims.following(first, count, size):
            if size <= 0 or limit <= 0:
                break
            end = claim.skip(0, limit, size)
            shares.append((claim, end))
            if end < len(claim.records):
                break
            size -= end
            limit -= _count(claim.records) if is_counted else 0
        return shares

    def _commit(self, transaction: Transaction, shares: list[Share]) -> None:
        transaction.commit(*(self._claims.consume(*share) for share in shares))
        self._suspects.pop(shares[0][0].place, None)

    # --- failures ---

    def _fail(self, failure: Failure, took_s: float, records: bytes, place: Place,
              suspects: _Suspects) -> None:
        """Raises the failure, unless it advances the search for bad records."""
        now, count, error = time.monotonic(), _count(records), failure.error
        self._pace.fail(now, took_s, count)
        if has_state(error, _DEADLOCK_STATE):
            self._pace.deadlock(now)
            error = WeftError(f"{self._session.database.describe(error)}, so the workers take "
                              "turns for a while; update shared rows in sorted order")
        if isinstance(failure, Temporary):
            is_slow = isinstance(failure, TimeLimit) and count == 1
            if not self._is_too_slow(is_slow, place, suspects):
                raise type(failure)(error)
        elif self._rules.max_failed == 0:
            raise failure
        self._session.roll_back()
        if count == 1:
            self._suspects[place] = _Suspects(
                suspects.end + len(records),
                [*suspects.errors, _failed.storable(self._session, error)], error)

    def _is_too_slow(self, is_slow: bool, place: Place, suspects: _Suspects) -> bool:
        """Any other error, and any wait for a lock, restart the record's time."""
        if not is_slow or self._rules.max_failed == 0:
            suspects.slow_since = math.inf
            return False
        suspects.slow_since = min(suspects.slow_since, time.monotonic())
        self._suspects[place] = suspects
        return time.monotonic() >= suspects.slow_since + TIME_LIMIT_S

    def _check_room(self, place: Place, suspects: _Suspects) -> None:
        (failed,) = self._session.fetch("SELECT count(*) FROM weft_failed WHERE stage = %s",
                                        (self._stage,))
        if failed + len(suspects.errors) > self._rules.max_failed:
            del self._suspects[place]
            raise _failed.too_many(self._stage, self._rules, suspects.errors[-1], suspects.cause)

    def _set_aside(self, transaction: Transaction, claim: Claim, suspects: _Suspects) -> None:
        records = split_records(claim.records[claim.place.offset:suspects.end])
        for record, error in zip(records, suspects.errors):
            self._session.fetch("INSERT INTO weft_failed (stage, epoch, header, record, error) "
                                "VALUES (%s, %s, %b, %b, %s)",
                                (self._stage, claim.place.epoch, claim.header, record, error))
        self._commit(transaction, [(claim, suspects.end)])
        _log.warning("moved %d of the records of stage %s to weft_failed, the latest with %s",
                     len(records), self._stage, suspects.errors[-1], exc_info=suspects.cause)


def _count(records: bytes) -> int:
    return skip_records(records, 0, len(records), len(records))[1]


@contextlib.contextmanager
def _counting_deaths(database: Database, reporter: Reporter, place: Place) -> Iterator[None]:
    """Crash-loop detection. A worker's first call gets one record. If that record is older than the
    worker, the worker notes the call in the database beforehand, and deletes the notes when the
    call has ended in any way. A later worker therefore learns how many workers have died at the
    same record. The notes are counters in weft_inserts, whose negative ids no worker has."""
    counter = -1 - zlib.crc32(repr((reporter.stage, *place)).encode())
    trouble = Trouble(reporter)
    if (deaths := _run_note(database, _NOTE.format(counter))) >= DEATHS_MIN:
        trouble.show(Fault.CRASH,
                     f"{deaths} workers in a row have died during the call for the same record, "
                     "which is among the first that `python3 -m weft.postgres waiting` prints")
        reporter.flush()
    try:
        yield
    finally:
        trouble.end(is_certain=True)
        _run_note(database, f"DELETE FROM weft_inserts WHERE worker = {counter}")


def _run_note(database: Database, statement: str) -> int:
    """The worker's own connection holds the batch. The notes only inform, so errors are ignored."""
    with contextlib.closing(Session(database, lambda connection: None)) as session:
        timer = threading.Timer(NOTE_S, session.abort)
        timer.start()
        try:
            return int(*session.fetch(statement))
        except psycopg.Error:
            return 0
        finally:
            timer.cancel()
