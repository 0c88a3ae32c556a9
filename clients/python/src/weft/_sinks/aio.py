"""The sink for asyncio."""

from __future__ import annotations

import asyncio
from typing import (
    AsyncIterator,
    Callable,
    Optional,
    TypeVar,
)

from .._protocol import Mark, Outcome
from .._protocol.streams import SinkStream
from .._streams import steps as _steps
from .._streams.blocking import deadline_of
from .._streams.link import BoundToProcess
from .._streams.looping import (
    run,
)
from .._streams.steps import Steps

_Result = TypeVar("_Result")


class Sink(BoundToProcess):
    """The asyncio version of [`weft.Sink`](#weftsink). Tasks may share a sink."""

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

    @property
    def lost(self) -> list[str]:
        """The asyncio version of [`weft.Sink.lost`](#weftsink)."""
        return self._steps.stream.lost

    @property
    def sender(self) -> Optional[int]:
        """The asyncio version of [`weft.Sink.sender`](#weftsink)."""
        return self._steps.stream.sender

    async def _do(self, steps: Steps[_Result]) -> _Result:
        return await run(steps, deadline_of(self.timeout),
                          lambda: f"timed out: {self._steps.waits_for}")

    async def _fill(self) -> bool:
        await asyncio.sleep(0)  # Let other tasks run, even if records are waiting.
        return await self._do(self._steps.fill())

    def batches(self) -> AsyncIterator[list[bytes]]:
        """The asyncio version of [`weft.Sink.batches`](#weftsinkbatches)."""
        return _RecordLists(self)

    def __aiter__(self) -> Sink:
        return self

    async def __anext__(self) -> bytes:
        while True:
            try:
                for record in self._steps.rest:
                    return record
            except BaseException as error:
                self._steps.interrupt(error)
                raise
            if not await self._fill():
                raise StopAsyncIteration

    async def close(self) -> None:
        """The asyncio version of [`weft.Sink.close`](#weftsinkclose)."""
        self._steps.close()

    async def __aenter__(self) -> Sink:
        await self._do(self._steps.open())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._steps.close()


class _RecordLists(AsyncIterator[list[bytes]]):
    """Iterates over lists of records. Unlike an asynchronous generator, this class remains usable
    after a timeout."""

    def __init__(self, sink: Sink) -> None:
        self._sink = sink

    async def __anext__(self) -> list[bytes]:
        steps = self._sink._steps
        if not await self._sink._fill():
            raise StopAsyncIteration
        try:
            return steps.take_rest()
        except BaseException as error:
            steps.interrupt(error)
            raise
