"""Remembers the calls of `send_many` that an exception has ended, so that the program can repeat
them without a duplicate or a gap."""

from __future__ import annotations

import contextlib
from collections import deque
from functools import partial
from typing import NamedTuple, Optional, Sequence

from .._base.atomic import at_once
from .._protocol import Record, WeftError

LISTS_MAX = 1024  # A source forgets its oldest unfinished list when it has more than this many.


def _fingerprint(records: Sequence[Record]) -> int:
    """Returns a hash of the records, which spares the source from keeping them."""
    return hash(tuple([bytes(record) if isinstance(record, (bytearray, memoryview)) else
                       record if isinstance(record, (bytes, str)) else None for record in records]))


class _List(NamedTuple):
    length: int
    accepted: int  # The number of records at its beginning that the source has accepted.
    whole: int  # The fingerprint of the list.
    rest: int  # The fingerprint of the records that were not accepted.


class Unfinished:
    """The unfinished calls of one source. Its threads and tasks may each have their own."""

    def __init__(self) -> None:
        self._lists: deque[_List] = deque(maxlen=LISTS_MAX)
        self._iterator: Optional[object] = None

    def remember_list(self, records: Sequence[Record], accepted: int) -> None:
        if accepted > 0:
            self._lists.append(_List(len(records), accepted, _fingerprint(records),
                                     _fingerprint(records[accepted:])))

    def resume_list(self, records: Sequence[Record], counts: list[int]) -> None:
        """If the records equal an unfinished list, appends the number of its accepted records to
        `counts`. A program may instead pass only the rest of that list, which also finishes it."""
        fingerprint = None
        for known in list(self._lists):
            if len(records) not in (known.length, known.length - known.accepted):
                continue
            fingerprint = fingerprint or _fingerprint(records)
            if fingerprint in (known.whole, known.rest):
                accepted = known.accepted if fingerprint == known.whole else 0
                with contextlib.suppress(ValueError):  # Another thread has resumed this list.
                    at_once(partial(self._lists.remove, known), partial(counts.append, accepted))
                    return

    def remember_iterator(self, iterator: object, error: BaseException) -> None:
        """Notes that the iterator has yielded a record, which the source may not have accepted. An
        error about the record itself already tells the program that it was not."""
        if isinstance(error, TimeoutError) or not isinstance(error, Exception):
            self._iterator = iterator

    def check_iterator(self, iterator: object) -> None:
        if iterator is self._iterator:
            self._iterator = None
            raise WeftError("send_many() was interrupted, and may have taken a record from this "
                            "iterator without sending it; `source.sent` is the number of records "
                            "that were accepted")
