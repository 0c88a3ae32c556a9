"""The source and the producer for asyncio."""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import time
from types import TracebackType
from typing import Any, AsyncIterable, AsyncIterator, Iterable, Optional, Union

from .._protocol import Record
from .._streams.blocking import deadline_of
from .._streams.connection import Steps
from .._streams.looping import (
    AioSendTimeoutError,
    AioTimeoutError,
    run,
    setter_for_threads,
    wait_for_event,
)
from .base import BaseSource
from .producer import Call, SenderPerProcess
from .steps import ENDED, FAILED, SourceSteps


def _until_closed(steps: SourceSteps) -> Steps[None]:
    while steps.link is not None and not steps.link.is_closed:
        steps.advance(is_quiet=True)
        if steps.has(ENDED | FAILED):
            return
        yield steps.link


async def _read(steps: SourceSteps) -> None:
    """Handles marks and failures while the program does something else."""
    try:
        await run(_until_closed(steps), math.inf, str)
    except Exception as error:  # It comes from a signal handler.
        steps.interrupt(error)
        steps.advance(is_quiet=True)


class Producer:
    """The asyncio version of [`weft.Producer`](#weftproducer). It can be created before an event
    loop runs, and the tasks of any number of loops may share it."""

    def __init__(self, stage: str, *, path: Union[str, os.PathLike[str], None] = None,
                 timeout: float = 30.0) -> None:
        self.timeout = timeout
        self._sender = SenderPerProcess(self, stage, path)

    async def send(self, record: Record, key: Optional[Record] = None,
                   timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Producer.send`](#weftproducersend). The record of a
        cancelled call may still be committed."""
        done = asyncio.Event()
        sender, call = self._sender.get(), Call(record, key, setter_for_threads(done))
        deadline = deadline_of(self.timeout if timeout is None else timeout)
        try:
            sender.submit(call)
            await wait_for_event(done, deadline - time.monotonic())
            sender.conclude(call, AioSendTimeoutError)
        finally:
            sender.withdraw(call)

    async def close(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Producer.close`](#weftproducerclose)."""
        self._sender.close()
        await asyncio.to_thread(self._sender.get().join,
                                self.timeout if timeout is None else timeout, AioTimeoutError)


class Source(BaseSource):
    """The asyncio version of [`weft.Source`](#weftsource). Tasks may share a source."""

    def _open(self, timeout: Optional[float]) -> None:
        self._attach_timeout = timeout
        self._reading: Optional[asyncio.Task[None]] = None

    @property
    def acknowledged(self) -> int:
        """The asyncio version of [`weft.Source.acknowledged`](#weftsource)."""
        return self._steps.native.acknowledged

    async def _do(self, steps: Steps[None], deadline: float) -> None:
        await run(steps, deadline, self._steps.timeout_message)

    async def _attach(self, deadline: float = math.inf) -> None:
        if self._reading is None:
            await self._do(self._steps.begin(), min(deadline, deadline_of(self._attach_timeout)))
        if self._reading is None:
            self._reading = asyncio.create_task(_read(self._steps))

    async def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.send`](#weftsourcesend)."""
        steps = self._steps
        if not steps.native.send(record, steps.key):
            await self._prepare(self._deadline(timeout))
            steps.add(record, steps.key)

    async def send_many(self, records: Union[Iterable[Record], AsyncIterable[Record]],
                        timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.send_many`](#weftsourcesend_many). It also accepts
        an asynchronous iterable."""
        deadline = self._deadline(timeout)
        if isinstance(records, AsyncIterable):
            await self._send_each(records.__aiter__(), deadline)
            return
        with contextlib.closing(self._unfinished.send(records)) as pauses:
            for _ in pauses:
                await self._prepare(deadline)

    async def _send_each(self, iterator: AsyncIterator[Record], deadline: float) -> None:
        self._unfinished.check_iterator(iterator)
        steps = self._steps
        record: Any = None  # The record that has been taken and not yet accepted.
        try:
            # Wait for room only before taking a record, so that a timeout cannot lose it.
            await self._prepare(deadline)
            async for record in iterator:
                if not steps.native.send(record, steps.key):
                    steps.add(record, steps.key)
                    record = None
                    await self._prepare(deadline)
                record = None
        except BaseException as error:
            if record is not None:
                self._unfinished.remember_iterator(iterator, error)
            raise

    async def _prepare(self, deadline: float) -> None:
        await self._attach(deadline)
        await asyncio.sleep(0)  # A task that never has to wait still lets the others run.
        await self._do(self._steps.prepare(), deadline)

    async def flush(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.flush`](#weftsourceflush)."""
        deadline = self._deadline(timeout)
        await self._attach(deadline)
        await self._do(self._steps.flush(), deadline)

    async def wait_for_commit(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.wait_for_commit`](#weftsourcewait_for_commit). It
        needs no thread."""
        deadline, count = self._deadline(timeout), self._steps.native.sent
        await self._attach(deadline)
        await asyncio.sleep(0)  # Let the records of other tasks share the frame.
        self._steps.check_process()
        changed = asyncio.Event()

        def notify() -> None:
            if self._steps.native.acknowledged >= count or self._steps.has(FAILED):
                changed.set()

        # Only the reading task waits for the link, or each frame would wake every waiting task.
        try:
            self._steps.commit_waiters.add(notify)
            while not self._steps.is_committed(count):
                self._steps.advance(is_quiet=True)
                if self._steps.is_committed(count):
                    return
                left = deadline - time.monotonic()
                if left <= 0:
                    raise AioTimeoutError(self._steps.commit_timeout_message(count))
                if self._reading is None or self._reading.done():  # Its event loop has ended.
                    self._reading = asyncio.create_task(_read(self._steps))
                changed.clear()
                await wait_for_event(changed, left)
        finally:
            self._steps.commit_waiters.discard(notify)

    async def close(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.close`](#weftsourceclose)."""
        if self._reading is None and self._steps.link is not None:
            self._steps.abort()  # An earlier attempt to attach was abandoned.
        else:
            deadline = self._deadline(timeout)
            await self._attach(deadline)
            await self._do(self._steps.finish(), deadline)

    async def __aenter__(self) -> Source:
        try:
            await self._attach()
        except BaseException:
            self._steps.abort()
            raise
        return self

    async def __aexit__(self, kind: Optional[type[BaseException]],
                        error: Optional[BaseException],
                        trace: Optional[TracebackType]) -> None:
        try:
            if error is None:
                await self.close()
        except BaseException as raised:
            error = raised
            raise
        finally:
            self._steps.abort(error)

    def _may_have_reader(self) -> bool:
        return self._reading is not None
