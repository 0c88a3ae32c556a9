"""The calls of `send_many`. Those that an exception has ended are remembered, so that the program
can repeat them without a duplicate or a gap."""

from __future__ import annotations

import contextlib
from collections import deque
from functools import partial
from typing import Any, Generator, Iterable, Iterator, NamedTuple, Optional, Sequence

from .._protocol import Record, WeftError
from .steps import SourceSteps

Pauses = Generator[None, None, None]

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

    def __init__(self, steps: SourceSteps) -> None:
        self._steps = steps
        self._lists: deque[_List] = deque(maxlen=LISTS_MAX)
        self._iterator: Optional[object] = None

    def send(self, records: Iterable[Record]) -> Pauses:
        """Adds the records, and yields whenever the caller must wait for room. The caller must
        close the generator."""
        if isinstance(records, (list, tuple)):
            return self._send_list(records)
        return self._send_each(iter(records))

    def _send_list(self, records: Sequence[Record]) -> Pauses:
        steps, accepted = self._steps, [0]
        try:
            self._resume_list(records, accepted)
            while accepted[0] < len(records):
                if not steps.native.has_room():
                    yield
                if not steps.native.send_slice(records, steps.key, accepted[0], accepted):
                    steps.refuse()
        except BaseException:
            if accepted[0] > 0:
                self._lists.append(_List(len(records), accepted[0], _fingerprint(records),
                                         _fingerprint(records[accepted[0]:])))
            raise

    def _resume_list(self, records: Sequence[Record], accepted: list[int]) -> None:
        """If the records equal an unfinished list, stores the number of its accepted records in
        `accepted`. A program may instead pass only the rest of that list, which also finishes
        it."""
        fingerprint = None
        for known in list(self._lists):
            if len(records) not in (known.length, known.length - known.accepted):
                continue
            fingerprint = fingerprint or _fingerprint(records)
            if fingerprint in (known.whole, known.rest):
                count = known.accepted if fingerprint == known.whole else 0
                changes = partial(self._lists.remove, known), partial(accepted.insert, 0, count)
                with contextlib.suppress(ValueError):  # Another thread has resumed this list.
                    # `map` runs no bytecode, so no signal handler runs between the two changes.
                    list(map(partial.__call__, changes))
                    return

    def _send_each(self, iterator: Iterator[Record]) -> Pauses:
        self.check_iterator(iterator)
        # Wait for room only before taking a record, so that a timeout cannot lose it.
        if not self._steps.native.has_room():
            yield
        send, key = self._steps.native.send, self._steps.key
        record: Any = None  # The record that has been taken and not yet accepted.
        try:
            for record in iterator:
                if not send(record, key):
                    self._steps.add(record, key)
                    record = None
                    yield
                record = None
        except BaseException as error:
            if record is not None:
                self.remember_iterator(iterator, error)
            raise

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
