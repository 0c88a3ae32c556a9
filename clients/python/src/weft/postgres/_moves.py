"""Moves the records of committed batches into the queues of their keys (schema/queues.sql).

With `key`, this takes the place of _calls.py in the worker's loop. The batches are claimed in the
same order, and consumed in the same transaction that queues their records."""

from __future__ import annotations

import time
from typing import Callable

from .._encoded import decode
from ._calls import Result
from ._claim import Claim, Claims, Found
from ._database import Session
from ._inbox import Inbox
from ._record_key import KeyReader
from ._transaction import execute, literals

RECORDS_MAX = 2000  # A transaction takes this many records of a batch, or more from small batches.
BATCHES_MAX = 200
READING_S = 0.25  # A slow key function gets fewer records, because other workers are waiting.
# The transaction does not wait for the disk. If a crash undoes it, the batch is moved again.
_BEGIN = "SET LOCAL weft.is_moving = on; SELECT weft_begin_write(false);"


class Moves:
    def __init__(self, session: Session, stage: str, inbox: Inbox, read_key: KeyReader,
                 on_move: Callable[[], None]) -> None:
        self._session = session
        self._stage = stage
        self._inbox = inbox
        self._read_key = read_key
        self._on_move = on_move
        self._claims = Claims(session, stage, _BEGIN)
        self.has_left_progress = False

    def lock(self) -> tuple[Found, int]:
        """Begins a transaction. If it has taken a batch, `call` must follow."""
        self._session.require_queues()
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
        self.has_left_progress |= not is_finished
        execute(self._session.connection, "; ".join([*statements, "COMMIT"]))
        self._on_move()
        return Result.FINISHED if is_finished else Result.ADVANCED

    def _move(self, claim: Claim, statements: list[str], deadline: float) -> bool:
        """Appends the statements for one batch. Returns True if they consume all of it."""
        place, names = claim.place, []
        records = decode(claim.records[place.offset:claim.skip(place.offset, RECORDS_MAX)])[0]
        for record in records:
            names.append(self._name_of(claim.header, record))
            if time.monotonic() >= deadline:
                break
        end = claim.skip(place.offset, len(names))
        texts = ",".join(f'"{record.hex()}"' for record in records[:len(names)])
        statements += [
            f"SELECT weft_enqueue({literals(self._session.connection, self._stage, place.epoch)}, "
            f"'{claim.header.hex()}', '{{{','.join(names)}}}', '{{{texts}}}')",
            self._claims.consume(claim, end)]
        return claim.ends_at(end)

    def _name_of(self, header: bytes, record: bytes) -> str:
        """Returns an element of an SQL array. An error is reported when the record's turn comes."""
        try:
            return f'"{self._read_key(header, record).hex()}"'
        except Exception:
            return "NULL"
