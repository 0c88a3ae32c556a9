"""The asyncio engine that is written in Python. It runs the steps of steps.py in tasks."""

from __future__ import annotations

import asyncio
import builtins
import itertools
import threading
import time
import weakref
from typing import Iterable

from .._peer_messages import Barrier, Message, encode_barrier, encode_record
from .._streams.looping import (
    AioSendTimeoutError,
    AioTimeoutError,
    await_restart,
    setter_for_threads,
    wait_for_event,
)
from .engine import Limit
from .protocol import PeerCore
from .siblings import owner_for_task
from .steps import PeerSteps
from .waits import Call, Caller, Kind, Waits


class AioPureEngine:
    def __init__(self, peers: object, path: str, core: PeerCore) -> None:
        """`peers` is the object that the program holds."""
        self._path = path
        self._steps = PeerSteps(peers, path, core)
        self._sleeping: set[asyncio.Event] = set()
        self._callers: weakref.WeakKeyDictionary[object, Caller] = weakref.WeakKeyDictionary()
        self.resume, self.leave = self._steps.resume, self._steps.leave
        self.abort, self.close = self._steps.abort, self._steps.close

    def _caller(self) -> Caller:
        task = asyncio.current_task()
        return self._callers.get(task) or self._callers.setdefault(
            task, Caller(owner_for_task(task)))

    def _call(self, kind: Kind, limit: Limit) -> Call:
        timeout, is_hasty = limit
        call = Call(kind, self._caller(), timeout)
        if is_hasty:
            call.hurry_at = call.halfway_at = 0
        return call

    async def _run(self, call: Call, waits: Waits) -> None:
        loop, steps, changed = asyncio.get_running_loop(), self._steps, asyncio.Event()
        thread, set_from_thread = threading.get_ident(), setter_for_threads(changed)
        call.wake = lambda: changed.set() if threading.get_ident() == thread else set_from_thread()
        call.waits = waits
        call.timeout_error = AioSendTimeoutError if call.kind == "send" else AioTimeoutError
        try:
            if call.kind != "receive":
                steps.begin(call)
                await asyncio.sleep(0)  # Let other tasks run after each frame.
            if not self.id:
                await await_restart(self._path, call.deadline)
            while (seconds := steps.step(call)) is not None:
                if not self._sleeping:
                    loop.add_reader(steps.descriptor, steps.serve)
                self._sleeping.add(changed)
                await wait_for_event(changed, seconds)
                changed.clear()
        except BaseException:
            steps.cancel(call)
            raise
        finally:
            if self._sleeping == {changed} and not steps.is_inherited:
                loop.remove_reader(steps.descriptor)
            self._sleeping.discard(changed)

    @property
    def id(self) -> int:
        return self._steps.core.id

    @property
    def is_closed(self) -> bool:
        return self._steps.is_closed

    async def attach(self, limit: Limit) -> None:
        await self._run(self._call("list", limit), self._steps.open())

    async def list(self, wait: int, limit: Limit) -> builtins.list[int]:
        found: builtins.list[int] = []
        await self._run(self._call("list", limit), self._steps.await_peers(wait, found))
        return found

    def append(self, node: object, record: object, /) -> bool:
        return self._steps.append(self._caller(), node, record)

    async def send(self, node: int, record: object, limit: Limit) -> None:
        body = encode_record(record)
        if not self.append(node, body):
            call = self._call("send", limit)
            await self._run(call, self._steps.send(call, [node], body))

    async def fan_out(self, nodes: builtins.list[int], barrier: Barrier, limit: Limit) -> None:
        call, body = self._call("send", limit), encode_barrier(*barrier)
        await self._run(call, self._steps.send(call, nodes, body, is_barrier=True))

    async def flush(self, limit: Limit) -> None:
        call = self._call("flush", limit)
        await self._run(call, self._steps.flush(call))

    async def _fill(self, limit: Limit) -> None:
        await asyncio.sleep(0)  # Let other tasks run after each turn of a sender.
        if not self._steps.fill(self._caller()):
            await self._run(self._call("receive", limit), self._steps.receive())

    async def recv(self, limit: Limit) -> Message:
        if time.monotonic() >= self._steps.fresh_until:
            await self._fill(limit)
        while True:
            for message in self._steps.inbox.rest:
                return message
            await self._fill(limit)

    def drain(self) -> Iterable[Message]:
        count = self._steps.drain(self._caller())
        return itertools.islice(self._steps.inbox.rest, count)

    def prepare_last_flush(self) -> bool:
        self._callers.clear()
        return not (self._steps.is_closed or self._steps.is_inherited)
