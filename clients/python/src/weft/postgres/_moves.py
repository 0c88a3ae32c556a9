"""Moves the records of committed batches into the queues of their keys (schema/queues.sql).

With `key`, this takes the place of _calls.py in the worker's loop. The batches are claimed in the
same order, and consumed in the same transaction that queues their records.

A record whose key cannot be read waits in a queue of its own, where later records of its key
overtake it. A temporary error therefore stops the move, and a worker that starts reads the waiting
records again before it moves any others, because its `key` may have been corrected."""

from __future__ import annotations

import collections
import math
import time
from typing import Callable, Optional, Sequence, Union

from .._native import skip_records, split_records
from ._calls import Result
from ._claim import Claim, Claims, Found
from ._database import Session, fetch_all, is_temporary_in_call
from ._failed import describe
from ._inbox import Inbox
from ._record_key import KeyReader, show_key
from ._transaction import BEGIN, Misuse, Rules, Temporary, execute, literals

RECORDS_MAX = 2000  # A transaction takes this many records of a batch, or more from small batches.
BATCHES_MAX = 200
READING_S = 0.25  # A slow key function gets fewer records, because other workers are waiting.
RECENT_RECORDS = 100  # The stage is failing if most of this many records have no readable key.
COMPARING_SHARE = 0.02  # The share of its time for which a worker compares the batches of an epoch.
COMPARING_CREDIT_S = 100.0  # A worker saves up its share of this much time for a burst of batches.
# The transaction does not wait for the disk. If a crash undoes it, the batch is moved again.
# Without weft.trims_keys, revision 2 of weft_enqueue would change the keys.
_BEGIN = ("SET LOCAL weft.is_moving = on; SET LOCAL weft.trims_keys = on; "
          "SET LOCAL enable_seqscan = off; SELECT weft_begin_write(false);")
_NEXT_RECORDS = """
    SELECT n, header, record FROM unnest(%b::bytea[]) n JOIN weft_keys k ON key = weft_key(%s, n),
        LATERAL (SELECT * FROM weft_queue WHERE key = k.key AND id > done ORDER BY id LIMIT 1) q"""
_OTHER_BATCHES = """
    SELECT header, substr(records, 1, 65536) FROM weft_batches
    WHERE (stage, epoch, cut, part) = (%s, %s, %s, 0) AND attachment <> %s LIMIT 2"""


def read_again(session: Session, key: str, read_key: KeyReader, rules: Rules, count: int) -> bool:
    """Reads up to `count` of the oldest records in the queue `key`, which holds those without a
    readable key. If any of them has a key now, it moves them to their queues, commits the open
    transaction, and returns True."""
    ids, names, deadline = [], [], time.monotonic() + READING_S
    for number, header, record in fetch_all(
            session.connection, "SELECT * FROM weft_peek(%s::uuid, %s)", (key, count), True):
        name = _try_reading(read_key, rules, header, record)
        if isinstance(name, bytes):
            ids.append(number)
            names.append(name)
        if time.monotonic() >= deadline:
            break
    if ids:
        execute(session.connection, f"SELECT weft_requeue('{key}', ARRAY{ids}, {_array(names)}); "
                                    "COMMIT")
    return bool(ids)


def _try_reading(read_key: KeyReader, rules: Rules, header: bytes,
                 record: bytes) -> Union[bytes, Exception]:
    """Returns a record's key, or the reason why it has none. Raises `Temporary`."""
    try:
        return read_key(header, record)
    except Exception as error:
        if is_temporary_in_call(error, rules.temporary):
            raise Temporary(error) from error
        return error


def _whole_records(start: bytes) -> list[bytes]:
    """Decodes the start of a batch, which may end inside a record."""
    end, count = skip_records(start, 0, len(start), len(start))
    if end > len(start):
        end, _ = skip_records(start, 0, count - 1, len(start))
    return split_records(start[:end])


def _array(values: Sequence[Optional[bytes]]) -> str:
    """Returns an SQL array of hexadecimal texts."""
    elements = ",".join("NULL" if value is None else f'"{value.hex()}"' for value in values)
    return f"'{{{elements}}}'"


class Moves:
    def __init__(self, session: Session, stage: str, inbox: Inbox, read_key: KeyReader,
                 rules: Rules, on_move: Callable[[], None]) -> None:
        self._session = session
        self._stage = stage
        self._inbox = inbox
        self._read_key = read_key
        self._rules = rules
        self._on_move = on_move
        self._claims = Claims(session, stage, _BEGIN)
        self._has_read_again = False
        self._were_unreadable: collections.deque[bool] = collections.deque(maxlen=RECENT_RECORDS)
        self._key_error = ""
        self._compare_at = -math.inf

    @property
    def problem(self) -> Optional[str]:
        """All records without a readable key count as one failing key, which is not an error of the
        stage by itself. Any thread may read this property."""
        recent = self._were_unreadable.copy()
        if not self._inbox.queues.failing or sum(recent) <= max(len(recent) // 2, 2):
            return None
        return (f"most records have no readable key ({self._key_error}); correct the argument key "
                "and restart the workers, which then read these records again")

    def lock(self) -> tuple[Found, int]:
        """Begins a transaction. If it has taken a batch, `call` must follow."""
        self._session.require_queue_access()
        if not self._has_read_again:
            rows = execute(self._session.connection, f"{BEGIN}; SELECT weft_key("
                           f"{literals(self._session.connection, self._stage)}, NULL)::text")
            if read_again(self._session, rows[0][0], self._read_key, self._rules, RECORDS_MAX):
                self._on_move()
                return Found.LOCKED, 0
            self._session.connection.rollback()
            self._has_read_again = True
        return self._claims.lock(self._inbox.attachment, True, 500)

    def call(self) -> Result:
        """Ends the transaction."""
        claims, deadline = self._claims, time.monotonic() + READING_S
        first = claims.read()
        statements = [f"SELECT weft_finish('{int(claims.transaction)}')"]
        is_finished = self._move(first, statements, deadline)
        if is_finished and self._inbox.latest[1] > first.place.epoch:
            for claim in claims.following(first, BATCHES_MAX):
                is_finished = self._move(claim, statements, deadline)
                if not is_finished or time.monotonic() >= deadline:
                    break
        execute(self._session.connection, "; ".join([*statements, "COMMIT"]))
        self._on_move()
        return Result.FINISHED if is_finished else Result.ADVANCED

    def _move(self, claim: Claim, statements: list[str], deadline: float) -> bool:
        """Appends the statements for one batch. Returns True if they consume all of it."""
        place, names = claim.place, []
        records = split_records(claim.records[place.offset:claim.skip(place.offset, RECORDS_MAX)])
        for record in records:
            names.append(self._name_of(claim.header, record))
            if time.monotonic() >= deadline:
                break
        end = claim.skip(place.offset, len(names))
        records = records[:len(names)]
        if time.monotonic() >= self._compare_at:
            self._compare_batches(claim, names)
        if claim.header:
            names = self._follow_legacy_names(claim.header, records, names)
        statements += [
            f"SELECT weft_enqueue({literals(self._session.connection, self._stage, place.epoch)}, "
            f"'{claim.header.hex()}', {_array(names)}, {_array(records)})",
            self._claims.consume(claim, end)]
        return claim.ends_at(end)

    def _name_of(self, header: bytes, record: bytes) -> Optional[bytes]:
        """Returns None for an unreadable key, which is logged when the record's turn comes."""
        name = _try_reading(self._read_key, self._rules, header, record)
        self._were_unreadable.append(not isinstance(name, bytes))
        if isinstance(name, bytes):
            return name
        if self.problem is None:  # A reported text stays the same, because each change is logged.
            self._key_error = describe(self._session.database, name)
        return None

    def _follow_legacy_names(self, header: bytes, records: list[bytes],
                             names: list[Optional[bytes]]) -> list[Optional[bytes]]:
        """Returns the name of each record's queue. Release 0.7 may have queued a key under another
        name. A record joins that queue for as long as the queue has records of its key, so that it
        does not overtake them."""
        legacy = [None if name is None else self._read_key.legacy_name(header, record, name)
                  for record, name in zip(records, names)]
        differing = list({old for old, name in zip(legacy, names) if old != name})
        if not differing:
            return names
        rows = fetch_all(self._session.connection, _NEXT_RECORDS, (differing, self._stage), True)
        key_of = {old: _try_reading(self._read_key, self._rules, *first) for old, *first in rows}
        return [old if key_of.get(old) == name else name for old, name in zip(legacy, names)]

    def _compare_batches(self, claim: Claim, names: list[Optional[bytes]]) -> None:
        """The batches of one epoch have no key of their sources in common. Looks for the worker's
        keys at the beginning of other batches, and raises `Misuse` if it finds one."""
        began, own = time.monotonic(), set(names)
        rows = fetch_all(self._session.connection, _OTHER_BATCHES,
                         (self._stage, *claim.place[:3]), True)
        for header, record in ((row[0], each) for row in rows for each in _whole_records(row[1])):
            name = _try_reading(self._read_key, self._rules, header, record)
            if isinstance(name, bytes) and name in own:
                raise Misuse(
                    f"the argument key of stage {self._stage} is not the key of its sources, so "
                    f"two workers have received the key {show_key(name)[:60]} in epoch "
                    f"{claim.place.epoch}, and the order of its records is unknown; give the "
                    "sources the same key, and process the waiting batches with a worker that has "
                    "no key")
            if time.monotonic() >= began + READING_S:
                break
        self._compare_at = (max(self._compare_at, began - COMPARING_CREDIT_S)
                            + (time.monotonic() - began) / COMPARING_SHARE)
