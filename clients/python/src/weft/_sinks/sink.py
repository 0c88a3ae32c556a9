"""The blocking sink."""

from __future__ import annotations

from typing import Iterator, Optional

from .. import _native
from .._base.threads import Lock, Locked
from .._streams.blocking import deadline_of, run
from .steps import BaseSink, SinkSteps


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
