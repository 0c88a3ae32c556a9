"""The source and the producer for asyncio."""

from __future__ import annotations

import asyncio
import math
import os
import time
from types import TracebackType
from typing import (
    Any,
    AsyncIterable,
    Callable,
    Iterable,
    Optional,
    Sequence,
    Union,
)

from .._protocol import KeyOf, Mark, Outcome, Record, WeftError
from .._protocol.streams import SourceStream
from .._streams import steps as _steps
from .._streams.blocking import deadline_of
from .._streams.link import BoundToProcess
from .._streams.looping import (
    AioSendTimeoutError,
    AioTimeoutError,
    run,
    setter_for_threads,
    wait_for_event,
)
from .._streams.steps import Steps
from .producer import Call, SenderPerProcess
from .unclosed import Unclosed
from .unfinished import Unfinished


async def _read(steps: _steps.SourceSteps) -> None:
    """Handles marks and failures while the program does something else."""
    try:
        await run(steps.read(), math.inf, str)
    except Exception as error:  # It comes from a signal handler.
        steps.stream.interrupt(error)
        steps.close()
    finally:
        steps.wake_commit_waiters()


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


class Source(BoundToProcess):
    """The asyncio version of [`weft.Source`](#weftsource). Tasks may share a source."""

    def __init__(self, path: str, stage: str, key: Optional[KeyOf], sinks: int,
                 on_mark: Optional[Callable[[Mark], None]],
                 on_outcome: Optional[Callable[[Outcome], None]], name: Optional[str],
                 to: Union[int, str, None], timeout: Optional[float]) -> None:
        stream = SourceStream(stage, key, sinks, on_mark, on_outcome, name, to)
        self.timeout: Optional[float] = None
        self._attach_timeout = timeout
        self._stream = stream
        self._steps = _steps.SourceSteps(path, stream)
        self._unclosed = Unclosed(self._steps)
        self._unfinished = Unfinished()
        self._reading: Optional[asyncio.Task[None]] = None
        self._is_flushing = False

    def _check_attached(self, attribute: str) -> None:
        if self._reading is None:
            raise WeftError(f"`{attribute}` is not known before the source is attached: use "
                            "`async with`")

    @property
    def committed(self) -> int:
        """The asyncio version of [`weft.Source.committed`](#weftsource). Use it inside
        `async with`."""
        self._check_attached("committed")
        return self._stream.committed

    @property
    def position(self) -> Optional[bytes]:
        """The asyncio version of [`weft.Source.position`](#weftsource). Use it inside
        `async with`."""
        self._check_attached("position")
        return self._stream.position

    @property
    def skip(self) -> int:
        """The asyncio version of [`weft.Source.skip`](#weftsource). Use it inside
        `async with`."""
        self._check_attached("skip")
        return self._stream.skip

    @property
    def sent(self) -> int:
        """The asyncio version of [`weft.Source.sent`](#weftsource)."""
        return self._stream.count

    @property
    def acknowledged(self) -> int:
        """The asyncio version of [`weft.Source.acknowledged`](#weftsource)."""
        return self._stream.acknowledged()

    def _timeout_message(self) -> str:
        return f"timed out: {self._steps.waits_for}"

    def _deadline(self, timeout: Optional[float]) -> float:
        return deadline_of(self.timeout if timeout is None else timeout)

    async def _do(self, steps: Optional[Steps[None]], deadline: float) -> None:
        if steps is not None:
            await run(steps, deadline, self._timeout_message)

    async def _attach(self, deadline: float = math.inf) -> None:
        if self._reading is None:
            await self._do(self._steps.begin(), min(deadline, deadline_of(self._attach_timeout)))
        if self._reading is None:
            self._reading = asyncio.create_task(_read(self._steps))

    async def send(self, record: Record, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.send`](#weftsourcesend)."""
        await self._prepare(self._deadline(timeout))
        self._add(record)

    async def send_many(self, records: Union[Iterable[Record], AsyncIterable[Record]],
                        timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.send_many`](#weftsourcesend_many). It also accepts
        an asynchronous iterable."""
        if isinstance(records, (list, tuple)):
            await self._send_list(records, self._deadline(timeout))
        else:
            await self._send_each(records, self._deadline(timeout))

    async def _send_list(self, records: Sequence[Record], deadline: float) -> None:
        counts: list[int] = []  # The sum is the number of accepted records.
        try:
            self._unfinished.resume_list(records, counts)
            for part in _steps.split_records(records, sum(counts)):
                await self._prepare(deadline)
                self._add_many(part, counts)
        except BaseException:
            self._unfinished.remember_list(records, sum(counts))
            raise

    async def _send_each(self, records: Union[Iterable[Record], AsyncIterable[Record]],
                         deadline: float) -> None:
        iterator: Any = records.__aiter__() if isinstance(records, AsyncIterable) else iter(records)
        self._unfinished.check_iterator(iterator)
        record: Any = None  # The record that has been taken and not yet accepted.
        try:
            # Wait for room before taking a record, so that a timeout cannot lose it.
            await self._prepare(deadline)
            if isinstance(records, AsyncIterable):
                async for record in iterator:
                    self._add(record)
                    record = None
                    await self._prepare(deadline)
            else:
                for record in iterator:
                    self._add(record)
                    record = None
                    await self._prepare(deadline)
        except BaseException as error:
            if record is not None:
                self._unfinished.remember_iterator(iterator, error)
            raise

    def set_position(self, position: bytes) -> None:
        """The asyncio version of [`weft.Source.set_position`](#weftsourceset_position). It is not a
        coroutine."""
        self._steps.check()
        if self._stream.set_position(position) and not self._is_flushing:
            self._flush_soon()

    async def _prepare(self, deadline: float) -> None:
        if not self._stream.is_collecting:
            await self._attach(deadline)
            await asyncio.sleep(0)  # Let other tasks run after each frame.
            await self._do(self._steps.prepare(), deadline)

    def _add(self, record: Record) -> None:
        if not self._is_flushing:
            self._flush_soon()
        self._stream.add(record)
        if self._stream.output:
            self._steps.send_frames()

    def _add_many(self, records: Sequence[Record], counts: list[int]) -> None:
        if not self._is_flushing:
            self._flush_soon()
        self._stream.add_many(records, counts)
        if self._stream.output:
            self._steps.send_frames()

    def _flush_soon(self) -> None:
        asyncio.get_running_loop().call_later(_steps.LINGER_S, self._flush_now)
        self._is_flushing = True

    def _flush_now(self) -> None:
        self._is_flushing = False
        self._steps.flush_now()

    async def flush(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.flush`](#weftsourceflush)."""
        deadline = self._deadline(timeout)
        await self._attach(deadline)
        await self._do(self._steps.flush(), deadline)

    async def wait_for_commit(self, timeout: Optional[float] = None) -> None:
        """The asyncio version of [`weft.Source.wait_for_commit`](#weftsourcewait_for_commit). It
        needs no thread."""
        deadline, count = self._deadline(timeout), self._stream.count
        await self._attach(deadline)
        await asyncio.sleep(0)  # Let the records of other tasks share the frame.
        changed = asyncio.Event()

        def notify() -> None:
            if self._stream.acknowledged() >= count or not self._steps.link:
                changed.set()

        # Only the reading task waits for the link, or each frame would wake every waiting task.
        try:
            self._steps.commit_waiters.add(notify)
            while not self._steps.is_committed(count):
                if self._stream.sent < count:
                    self._steps.flush_now()
                self._steps.receive_now()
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
        if self._reading is None and self._steps.is_open:
            self._steps.close()  # An earlier attempt to attach was abandoned.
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

    def __del__(self) -> None:
        if hasattr(self, "_unclosed"):  # __init__ may have been interrupted.
            self._unclosed.drop()
            self._steps.close()  # Otherwise the reading task would keep running.
