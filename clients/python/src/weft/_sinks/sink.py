"""The blocking sink."""

from __future__ import annotations

from typing import (
    Callable,
    Iterator,
    Optional,
)

from .._base.threads import Abandoned, Locked
from .._protocol import Mark, Outcome
from .._protocol.streams import SinkStream
from .._streams import steps as _steps
from .._streams.blocking import deadline_of
from .._streams.locked import LockedStream


class Sink(LockedStream):
    """An iterator over the records that a sink receives. If several loops or threads share it, each
    record goes to only one of them. Requesting more records acknowledges the earlier ones.

    If a source fails, the loop raises `StreamError` at the end of the input. With `sources=0`, the
    input never ends, so check `lost`.
    """

    def __init__(self, path: str, stage: str, sources: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], timeout: Optional[float], *,
                 workers: int = 1, is_committing: bool = False,
                 on_header: Optional[Callable[[str], None]] = None,
                 since: Optional[int] = None) -> None:
        stream = SinkStream(stage, sources, on_mark, on_outcome, on_header, workers=workers,
                            is_committing=is_committing, since=since)
        self.timeout = timeout
        self._steps = _steps.SinkSteps(path, stream)
        super().__init__(self._steps)
        self._do(self._steps.open, deadline_of(timeout))

    @property
    def lost(self) -> list[str]:
        """One message for each source that has failed, and whose records may be incomplete."""
        return self._steps.stream.lost

    @property
    def sender(self) -> Optional[int]:
        """The id of the node that sent the latest record, or None on an exactly-once stage. It is
        reliable only if a single thread or task reads the sink."""
        return self._steps.stream.sender

    def _next_batch(self) -> list[bytes]:
        while self._do(self._steps.fill, deadline_of(self.timeout)):
            try:
                # There are no records if the sink was closed, or another thread has taken them.
                if records := self._steps.take_rest():
                    return records
            except BaseException as error:
                self._lock.call(self._steps.interrupt, error)
                raise
        return []

    def batches(self) -> Iterator[list[bytes]]:
        """Yields lists of records as they arrive. It is unrelated to `node.batches()`."""
        return iter(self._next_batch, [])

    def __iter__(self) -> Sink:
        return self

    def __next__(self) -> bytes:
        while True:
            try:
                for record in self._steps.rest:
                    return record
            except BaseException as error:
                self._lock.call(self._steps.interrupt, error)
                raise
            if not self._do(self._steps.fill, deadline_of(self.timeout)):
                raise StopIteration

    def close(self) -> None:
        """Closes the sink, as the end of a `with` block does. Closing does not acknowledge the
        record or list that you read last. A read in progress raises `StreamError`."""
        try:
            self._lock.call(_steps.SinkSteps.close, self._steps, deadline=0)
        except (Locked, Abandoned):
            self._steps.shut()  # The waiting thread has already acknowledged the records.

    def __enter__(self) -> Sink:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
