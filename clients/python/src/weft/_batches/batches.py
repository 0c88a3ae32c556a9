"""The blocking iterator over the batches of a stage."""

from __future__ import annotations

from typing import Optional

from .._streams.blocking import deadline_of, run
from .batch import Batch
from .reader import BaseBatches


class Batches(BaseBatches):
    """An iterator that yields each [`Batch`](#weftbatch) of a stage.

    **Requesting the next batch deletes the previous batch**, so your transaction must be
    [durable](sinks.md#batches) by then. The batch is kept unless your function `after` returns its
    number. A new loop then receives that batch again, so you can retry a failed transaction, and
    the same loop raises `WeftError`.

    A background thread stores arriving batches and reconnects if the node restarts, so your
    transaction can take as long as it needs. If that thread fails, the loop yields the stored
    batches, and then raises `StreamError`. If a source fails, the loop continues, and raises
    `StreamError` at the end of the input. With `sources=0`, the input never ends, so check `lost`.

    The command `weft stages` shows your main thread's uncaught exception. It also shows any
    `Exception` that escapes from a `with node.batches(...)` block while you process a batch.
    """

    def __iter__(self) -> Batches:
        self._reader.is_new_loop = True
        return self

    def __next__(self) -> Batch:
        reader = self._reader
        reader.check()
        deadline = deadline_of(self.timeout)
        if reader.read_after is not None and reader.current:
            reader.confirm(reader.read_after())
        while (batch := run(reader.next(), deadline, reader.timeout_message)) is None:
            if reader.has_ended or reader.read_after is None:
                raise StopIteration
            reader.resume(reader.read_after())
        return batch

    def close(self) -> None:
        """Closes the sink without deleting the latest batch, so you can retry that batch."""
        self._prepare_close()
        self._reader.close()

    def __enter__(self) -> Batches:
        return self

    def __exit__(self, kind: object, error: Optional[BaseException], traceback: object) -> None:
        self._reader.note_exit(error)
        self.close()
