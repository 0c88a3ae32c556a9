"""The blocking sink, and what it shares with the sink for asyncio. The steps that may wait are
generators, which _streams/blocking.py or looping.py runs."""

from __future__ import annotations

import errno
import operator
import os
from typing import Callable, Iterable, Iterator, Optional

from .. import _native
from .._base.arguments import check_text
from .._base.threads import Lock, Locked
from .._protocol import LeftOutError, Mark, Outcome, StreamError, WeftError
from .._streams.blocking import deadline_of, run
from .._streams.connection import Connection, Steps, error_of, report_event
from .._streams.processes import BoundToProcess, left_to_parent
from .._streams.requests import wait_for_restart

_NO_EPOCH = 2**64 - 1


class SinkSteps:
    def __init__(self, path: str, stage: str, sources: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], *, workers: int = 1,
                 is_committing: bool = False, on_header: Optional[Callable[[str], None]] = None,
                 since: Optional[int] = None) -> None:
        if isinstance(sources, Iterable):
            raise TypeError(f"sources is {sources!r}, but this sink needs their number; only "
                            "batches() accepts a list of names")
        if not (0 < len(check_text(stage).encode()) < 256 and 0 <= operator.index(sources) < 2**32
                and 0 <= int(workers) < 2**32):
            raise ValueError("invalid stage name, or invalid number of sources or workers")
        if is_committing:
            since = _NO_EPOCH if since is None else int(since)  # Answers contain it as a str.
            if not 0 <= since <= _NO_EPOCH:
                raise ValueError(f"since is {since}, and must be an epoch")
        self._path = path
        self._arguments = stage, sources, int(workers), since
        self._on_mark, self._on_outcome, self._on_header = on_mark, on_outcome, on_header
        self.connection: Optional[Connection[_native.Sink]] = None
        self._failure: Optional[tuple[type[StreamError], str]] = None
        self._has_ended = False
        self.lost: list[str] = []
        self.records: Iterable[bytes] = ()  # The records that can be taken without `fill`.

    def _status(self) -> tuple[str, int, bool]:
        if self.connection is None:
            return "the node has not answered yet", 0, False
        return self.connection.native.status()

    def describe_timeout(self) -> str:
        return f"timed out: {self._status()[0]}"

    def check(self) -> None:
        left_to_parent.detect_fork()
        if self.connection is not None and self.connection.is_inherited:
            raise WeftError("this sink belongs to the process that opened it; open another one "
                            "after the fork")
        if self._failure is not None:
            kind, text = self._failure
            raise kind(text, self._status()[1])

    def note_reentry(self) -> None:
        if self.connection is not None:
            self.connection.was_reentered = True

    def open(self) -> Steps[Connection[_native.Sink]]:
        if self.connection is None:
            yield from wait_for_restart(self._path)
        while self.connection is None:
            self.check()
            native = _native.Sink(os.fsencode(self._path), *self._arguments)
            if native.poll()[0] >= 0:
                self.records, self.connection = native, Connection(native)
            elif (result := native.fill(self._on_event)) == -errno.EAGAIN:
                yield None
            else:
                raise error_of(-(result or 0), native.status()[0])
        return self.connection

    def fill(self) -> Steps[Optional[_native.Sink]]:
        """Waits until the sink has records, and returns it, or None at the end of the input."""
        connection = self.connection or (yield from self.open())
        while True:
            self.check()
            if self._has_ended:
                return None
            result = self._receive(connection.native)
            if result == _native.AGAIN:
                yield connection
                continue
            if connection.waiters:
                connection.wake()  # The input that other tasks wait for has been read.
            if result == _native.OK:
                return connection.native
            self._has_ended = result == _native.END
            self.close(self._status()[0])

    def _receive(self, native: _native.Sink) -> int:
        try:
            result = native.fill(self._on_event)
        except BaseException as error:
            if native.status()[2]:
                self.interrupt(error)
            raise
        if result is None:
            raise WeftError("a callback of a sink must not read from that sink, and neither must a "
                            "signal handler that has interrupted it")
        return result

    def _on_event(self, kind: int, checkpoint: int, epoch: int, records: int, text: bytes) -> None:
        report_event(self._on_mark, self._on_outcome, kind, checkpoint, epoch, records, text)
        if kind == _native.HEADER and self._on_header is not None:
            self._on_header(text.decode(errors="surrogateescape"))
        elif kind == _native.SOURCE_LOST:
            self.lost.append(text.decode(errors="replace"))
        elif kind == _native.LEFT_OUT:
            self._failure = self._failure or (LeftOutError, text.decode(errors="replace"))

    def interrupt(self, error: BaseException) -> None:
        """Fails the sink, because the exception may have discarded an event or a record."""
        self.close(f"the sink was interrupted by {type(error).__name__} while it ran a callback or "
                   "delivered a record; open a new sink")

    def close(self, reason: str = "the sink is closed") -> None:
        """Acknowledges the records that the program has processed, and ends all waits."""
        if not self._has_ended:
            self._failure = self._failure or (StreamError, reason)
        if self.connection is not None:
            self.connection.native.stop()
            self.connection.close()


class BaseSink(BoundToProcess):
    def __init__(self, steps: SinkSteps, timeout: Optional[float]) -> None:
        self.timeout = timeout
        self._steps = steps

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be incomplete."""
        return self._steps.lost

    @property
    def sender(self) -> Optional[int]:
        """The id of the node that sent the latest record, or None on an exactly-once stage. It is
        reliable only if a single thread or task reads the sink."""
        return self._steps.connection and self._steps.connection.native.sender or None


class Sink(BaseSink, _native.SinkIterator):
    """An iterator over the records that a sink receives. If several loops or threads share it, each
    record goes to only one of them. Requesting more records acknowledges the earlier ones.

    If a source fails, the loop raises `StreamError` at the end of the input. With `sources=0`, the
    input never ends, so check `lost`.
    """

    def __init__(self, steps: SinkSteps, timeout: Optional[float]) -> None:
        super().__init__(steps, timeout)
        self._lock = Lock(steps.note_reentry)
        run(steps.open(), deadline_of(timeout), steps.describe_timeout)

    def _fill(self) -> Optional[_native.Sink]:
        steps, deadline = self._steps, deadline_of(self.timeout)
        steps.check()  # In a forked child, no thread would release the lock.
        try:
            return self._lock.call(lambda fill: run(fill(), deadline, steps.describe_timeout),
                                   steps.fill, deadline)
        except Locked:
            raise TimeoutError("timed out: another thread is reading the sink") from None

    def batches(self) -> Iterator[list[bytes]]:
        """Yields lists of records as they arrive. It is unrelated to `node.batches()`."""
        return iter(self._next_list, None)

    def close(self) -> None:
        """Closes the sink, as the end of a `with` block does. Closing does not acknowledge the
        record or list that you read last. A read in progress raises `StreamError`."""
        self._steps.close()

    def __enter__(self) -> Sink:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
