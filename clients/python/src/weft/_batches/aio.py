"""Batches for asyncio."""

from __future__ import annotations

import asyncio
import inspect
import threading
from typing import AsyncIterator, Callable, Optional

from .._streams.blocking import deadline_of
from .._streams.looping import run
from .batch import Batch
from .batches import BaseBatches, BaseLoop, BatchReader


async def _result_of(function: Callable[[], object]) -> object:
    result = function()
    return await result if inspect.isawaitable(result) else result


class _Loop(BaseLoop["Batches"]):
    def __aiter__(self) -> _Loop:
        return self

    async def __anext__(self) -> Batch:
        return self._watch_body(await self._batches.__anext__())


class Batches(BaseBatches):
    """The asyncio version of [`weft.Batches`](#weftbatches). Only one task may iterate."""

    def __init__(self, reader: BatchReader, timeout: Optional[float]) -> None:
        super().__init__(reader, timeout)
        self._calls = 0  # The number of calls that have requested a batch or closed the sink.
        self._in_thread = threading.Lock()

    async def _run_in_thread(self, function: Callable[[], None], is_optional: bool) -> None:
        """Cancelling a call does not stop its thread. The function therefore waits for the thread
        of any earlier call, and an optional function is skipped if a later call has begun."""
        self._calls = call = self._calls + 1

        def perform() -> None:
            with self._in_thread:
                if call == self._calls or not is_optional:
                    function()

        await asyncio.get_running_loop().run_in_executor(None, perform)

    def __aiter__(self) -> AsyncIterator[Batch]:
        self._reader.is_new_loop = True
        return _Loop(self) if self._reader.read_after is None else self

    async def __anext__(self) -> Batch:
        reader = self._reader
        reader.begin_request()
        deadline = deadline_of(self.timeout)
        if reader.read_after is not None and reader.current:
            await run(reader.await_next(), deadline, reader.timeout_message)
            reader.confirm(await _result_of(reader.read_after))
        await self._run_in_thread(reader.finish, is_optional=True)
        while (batch := await run(reader.next(), deadline, reader.timeout_message)) is None:
            if reader.end is not None or reader.read_after is None:
                raise StopAsyncIteration
            reader.resume(await _result_of(reader.read_after))
        return batch

    async def close(self) -> None:
        """The asyncio version of [`weft.Batches.close`](#weftbatchesclose)."""
        self._prepare_close()
        await self._run_in_thread(self._reader.close, is_optional=False)

    async def __aenter__(self) -> Batches:
        return self

    async def __aexit__(self, kind: object, error: Optional[BaseException],
                        traceback: object) -> None:
        self._reader.note_exit(error)
        await self.close()
