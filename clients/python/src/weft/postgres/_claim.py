"""Locks the next batch for one transaction, reads what is left of it, and records the progress.

Part 0 of a batch is its lock, and holds its progress."""

from __future__ import annotations

import enum
import math
from typing import NamedTuple, Optional

from .._native import skip_records
from ._database import Session, fetch_all
from ._transaction import begin, literals


class Found(enum.Enum):
    """The answers of weft_claim, which explains them."""

    TAKEN = "taken"
    EMPTY = "empty"
    UNRESOLVED = "unresolved"
    LOCKED = "locked"
    STOPPED = "stopped"


class Place(NamedTuple):
    """The position of a record."""

    epoch: int
    cut: str
    attachment: int
    parts: int
    part: int = 0
    offset: int = 0


class Claim(NamedTuple):
    """A locked batch, and the whole part that contains its next record."""

    place: Place
    header: bytes
    records: bytes

    def skip(self, offset: int, limit: int, size: float = math.inf) -> int:
        """Returns the offset after `limit` further records, or after the record that reaches
        `size` bytes, whichever comes first."""
        return skip_records(self.records, offset, limit, int(min(len(self.records), size)))[0]

    def ends_at(self, offset: int) -> bool:
        """Returns True if the batch has no record after this offset."""
        return offset == len(self.records) and self.place.part + 1 == self.place.parts


class Claims:
    def __init__(self, session: Session, stage: str, first: str = "") -> None:
        """Each transaction begins with the statements `first`."""
        self._first = first
        self._session = session
        self._stage = stage
        self._place = Place(0, "", 0, 0)
        self._small: Optional[Claim] = None  # A small part arrives together with the lock.
        self.unfinished: Optional[Claim] = None  # This copy spares later calls the reading.
        self.transaction = ""
        self.server_pid = 0

    def lock(self, attachment: int, is_exclusive: bool, patience_ms: int) -> tuple[Found, int]:
        """Begins a transaction. Returns what it has found, and the oldest epoch."""
        if self.unfinished is not None:
            attachment = self.unfinished.place.attachment
        (row,) = begin(self._session.connection, "weft_claim", self._stage, attachment,
                       is_exclusive, patience_ms, first=self._first)
        state, *batch, self.transaction, part, offset, header, records, self.server_pid = row
        self._place = Place._make((*batch, part, offset))
        self._small = None if records is None else Claim(self._place, header, records)
        if Found(state) is Found.EMPTY:
            self.unfinished = None
        return Found(state), self._place.epoch

    def read(self) -> Claim:
        place, copy = self._place, self._small or self.unfinished
        if copy is None or copy.place._replace(offset=place.offset) != place:
            copy = Claim(place, *self._session.fetch(
                "SELECT header, records FROM weft_batches WHERE (stage, epoch, cut, attachment, "
                f"part) = ({self._key(place)}, {place.part})", is_binary=True))
        self.unfinished = copy._replace(place=place)
        return self.unfinished

    def following(self, first: Claim, count: int, size: int = 1 << 20) -> list[Claim]:
        """Locks and returns small batches that may be processed directly after `first`."""
        rows = fetch_all(
            self._session.connection,
            f"SELECT * FROM weft_claim_further(%s, %s, %s, %b, %s, {size})",
            (self._stage, first.place.epoch, first.place.attachment, first.header, count), True)
        return [Claim(Place(epoch, cut, attachment, 1), first.header, records)
                for epoch, cut, attachment, records in rows]

    def consume(self, claim: Claim, end: int) -> str:
        """Returns the statement that consumes the claim's records up to the offset `end`."""
        place = claim.place
        part, offset = (place.part, end) if end < len(claim.records) else (place.part + 1, 0)
        return f"SELECT weft_consume({self._key(place)}, {place.parts}, {part}, {offset})"

    def _key(self, place: Place) -> str:
        return literals(self._session.connection, self._stage, *place[:3])
