"""The sink for asyncio."""

from __future__ import annotations

import asyncio
from typing import AsyncIterator

from .. import _native
from .._streams.blocking import deadline_of
from .._streams.looping import run
from .sink import BaseSink


class Sink(BaseSink):
    """The asyncio version of [`weft.Sink`](#weftsink). Tasks may share a sink."""

    async def _fill(self) -> _native.Sink:
        await asyncio.sleep(0)  # Let other tasks run, even if records are waiting.
        steps = self._steps
        filled = await run(steps.fill(), deadline_of(self.timeout), steps.describe_timeout)
        if filled is None:
            raise StopAsyncIteration
        return filled

    def batches(self) -> AsyncIterator[list[bytes]]:
        """The asyncio version of [`weft.Sink.batches`](#weftsinkbatches)."""
        return _RecordLists(self)

    def __aiter__(self) -> Sink:
        return self

    async def __anext__(self) -> bytes:
        while True:
            try:
                for record in self._steps.records:
                    return record
            except BaseException as error:
                self._steps.interrupt(error)
                raise
            await self._fill()

    async def close(self) -> None:
        """The asyncio version of [`weft.Sink.close`](#weftsinkclose)."""
        self._steps.close()

    async def __aenter__(self) -> Sink:
        await run(self._steps.open(), deadline_of(self.timeout), self._steps.describe_timeout)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._steps.close()


class _RecordLists(AsyncIterator[list[bytes]]):
    """Iterates over lists of records. Unlike an asynchronous generator, this class remains usable
    after a timeout."""

    def __init__(self, sink: Sink) -> None:
        self._sink = sink

    async def __anext__(self) -> list[bytes]:
        while True:
            filled = await self._sink._fill()
            try:
                if records := filled.take_list():
                    return records
            except BaseException as error:
                self._sink._steps.interrupt(error)
                raise
