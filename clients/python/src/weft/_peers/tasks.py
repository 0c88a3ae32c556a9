"""The asyncio engine that runs on the C library's tasks (clients/python/native/task_posix.c).

Each asyncio task gets a task of the library. A pending call awaits a future, which is resolved when
the library lists that task as woken. The event loop stops watching the handle if no call waits.

Most calls end without waiting, so two things are tied to the passes of the event loop instead.
First, the records that are sent during a pass are written together when the next pass begins.
Second, a task that has made calls for TURN_S without a pause lets the other tasks run before its
next call has any effect."""

from __future__ import annotations

import asyncio
import builtins
import itertools
import math
import weakref
from asyncio import current_task, get_running_loop
from collections import deque
from threading import get_ident
from time import monotonic
from typing import Any, Callable, Iterable, Optional, TypeVar

from .. import _native
from .._base.buffers import view_of
from .._peer_messages import Barrier, Message
from .._protocol import WeftError
from .._streams.blocking import deadline_of
from .._streams.link import is_accepting
from .._streams.looping import await_restart, wait_for_event
from .._streams.steps import PAUSE_S
from .handle import BUSY, CLOSED, RECORD_BYTES, ExtensionHandle
from .siblings import Sibling, owner_for_task

TURN_S = 0.002

# The timeout of an asyncio call, and whether the call is *hasty*. A call that was given no timeout
# of its own may be ended by asyncio.wait_for() at any moment, so it acts as if that were near.
Limit = tuple[Optional[float], bool]

_Result = TypeVar("_Result")


class _Caller:
    """What the handle keeps for one asyncio task. It must not keep that task alive."""

    __slots__ = "address", "id", "last_pass", "reference", "task", "turn_ends_at"

    address: int  # The id() of the asyncio task.
    id: int  # Unlike the address, this is never reused.
    last_pass: int  # The pass of the event loop in which the task has made its latest call.
    reference: weakref.ref[Any]
    task: _native.Task
    turn_ends_at: float


def _resolve(waiter: asyncio.Future[None]) -> None:
    if not waiter.done():
        waiter.set_result(None)


def _halfway_at(limit: Limit) -> float:
    timeout, is_hasty = limit
    return 0 if is_hasty else deadline_of(timeout and timeout / 2)


class AioExtensionEngine(ExtensionHandle):
    def __init__(self, peers: object, path: str, stage: str, options: int) -> None:
        """`peers` is the object that the program holds."""
        super().__init__(path, stage, options)
        self._peers = weakref.ref(peers)
        self._id = 0
        self._descriptor = -1  # It is -1 until the handle is connected.
        self._openers: deque[asyncio.Event] = deque()  # The calls that wait for the connection.
        self._is_open = False  # The handle is connected, and all those calls have continued.
        self._callers: dict[int, _Caller] = {}  # By their addresses.
        self._ids = itertools.count(1)
        self._latest: Optional[_Caller] = None  # The caller of the latest call in this pass.
        self._reading: Optional[_native.Task] = None  # It has made the latest receive call.
        self._pass = 1
        self._loop_in_pass: Optional[asyncio.AbstractEventLoop] = None  # It will call `_end_pass`.
        self._woken: builtins.list[int] = []
        # By the ids of their callers. None means that the caller was woken before it could wait.
        self._waiters: dict[int, Optional[asyncio.Future[None]]] = {}
        self._watching: dict[asyncio.AbstractEventLoop, int] = {}  # The thread of each such loop.

    # --- opening and closing ---

    def _try_connect(self) -> bool:
        """Returns False if the node is not accepting connections at the moment."""
        if self.is_closed:
            raise WeftError(CLOSED)
        if self._descriptor < 0 and is_accepting(self._path):
            self._sibling = Sibling(self._stage, self._visit)
            self._connect(self._peers(), None, None)
            self._descriptor = self._handle.serve(self._woken)
            for opener in self._openers:
                opener.set()
        return self._descriptor >= 0

    async def _open(self, limit: Limit) -> Limit:
        """Connects, and returns what remains of the limit. Only the first call polls the node, and
        all continue in the order in which they began. A call that will fail yields first, so that a
        task which keeps retrying it lets the others run."""
        if self.is_closed:
            await asyncio.sleep(0)
        (timeout, is_hasty), turn = limit, asyncio.Event()
        deadline = deadline_of(timeout)
        self._openers.append(turn)
        try:
            if len(self._openers) > 1:
                await wait_for_event(turn, 0 if self._descriptor >= 0 else deadline - monotonic())
            await await_restart(self._path, deadline)
            while not self._try_connect():
                if monotonic() >= deadline:
                    raise TimeoutError(f"timed out: {BUSY}")
                await asyncio.sleep(PAUSE_S)
        except Exception:
            await asyncio.sleep(0)
            raise
        finally:
            self._openers.remove(turn)
            self._is_open = self._descriptor >= 0 and not (self._openers or self.is_closed)
            if self._openers:
                self._openers[0].set()
        return None if timeout is None else deadline - monotonic(), is_hasty

    @property
    def id(self) -> int:
        self._id = self._id or self._status().id
        return self._id

    async def attach(self, limit: Limit) -> None:
        if self.is_closed or not self.id:
            await self.list(0, limit)

    def leave(self) -> None:
        self._handle.leave()

    def prepare_last_flush(self) -> bool:
        self._callers.clear()
        self._latest = None
        return self._status().is_usable

    def close(self, has_crashed: bool = False, is_aborted: bool = False) -> None:
        self._id, self._is_open = self.id, False
        while self._watching:
            self._watching.popitem()[0].remove_reader(self._descriptor)
        super().close(has_crashed, is_aborted)
        self._woken += self._waiters
        self._wake()

    def leave_to_parent(self) -> None:
        # The parent's event loop shares its epoll set with this process, which must not change it.
        self._watching.clear()
        self._waiters.clear()
        super().leave_to_parent()

    # --- tasks and their turns ---

    def _caller(self) -> _Caller:
        task = current_task()
        caller = self._latest
        if caller is not None and caller.address == id(task):
            return caller
        caller = self._latest = self._callers.get(id(task)) or self._add_caller(task)
        if caller.last_pass != self._pass:
            caller.last_pass, caller.turn_ends_at = self._pass, monotonic() + TURN_S
        self._await_end_of_pass()
        return caller

    def _begin_turn(self, caller: _Caller) -> None:
        """Follows a pause of the caller. Unlike `_caller`, it does not await the end of the pass,
        which would cost a receiving task another pass for each message."""
        self._latest, caller.turn_ends_at = caller, monotonic() + TURN_S

    def _await_end_of_pass(self) -> None:
        if (loop := get_running_loop()) is not self._loop_in_pass:
            loop.call_soon(self._end_pass)
            self._loop_in_pass = loop

    def _add_caller(self, task: object) -> _Caller:
        caller, callers, address = _Caller(), self._callers, id(task)

        def forget(_: object) -> None:
            if ended := callers.pop(address, None):
                ended.address = 0

        caller.address, caller.id, caller.last_pass = address, next(self._ids), 0
        caller.task = _native.Task(self._handle, caller.id, self._woken)
        caller.reference = weakref.ref(task, forget)
        callers[address] = caller
        return caller

    def _end_pass(self) -> None:
        self._latest = self._loop_in_pass = None
        self._pass += 1
        self._handle.push()

    async def _let_others_run(self, caller: _Caller) -> None:
        await asyncio.sleep(0)
        self._begin_turn(caller)

    # --- waiting ---

    def _serve(self) -> None:
        self._handle.serve(self._woken)
        self._wake()
        self._stop_watching_if_idle()

    def _stop_watching_if_idle(self) -> None:
        if self._watching and not self._waiters:
            for loop, thread in [*self._watching.items()]:
                if thread == get_ident() or loop.is_closed():
                    self._watching.pop(loop, None)
                    loop.remove_reader(self._descriptor)

    def _wake(self) -> None:
        woken, self._woken[:] = self._woken[:], []
        for caller_id in woken:
            waiter = self._waiters.setdefault(caller_id, None)
            if waiter is None or (loop := waiter.get_loop()).is_closed():
                continue
            if self._watching.get(loop) == get_ident():
                _resolve(waiter)
            else:
                loop.call_soon_threadsafe(_resolve, waiter)

    async def _sleep(self, caller: _Caller, kind: str, halfway_at: float) -> None:
        """Waits until the caller should repeat its pending call."""
        loop, timer = get_running_loop(), None
        waiter = loop.create_future()
        try:
            if self._waiters.setdefault(caller.id, waiter) is None or self.is_closed:
                return
            if loop not in self._watching:
                loop.add_reader(self._descriptor, self._serve)
            self._watching[loop] = get_ident()
            if self._woken:
                self._wake()
            if self._sibling.has_others():
                now, owner = monotonic(), owner_for_task(caller.reference())
                visit_at = self._sibling.visit_others(owner, kind, halfway_at, now)
                if visit_at < math.inf:
                    timer = loop.call_later(visit_at - now, _resolve, waiter)
            await waiter
        finally:
            self._waiters.pop(caller.id, None)
            if timer is not None:
                timer.cancel()
        self._begin_turn(caller)

    def _cancel(self, caller: _Caller) -> None:
        caller.task.cancel()
        self._waiters.pop(caller.id, None)
        self._stop_watching_if_idle()

    async def _run(self, caller: _Caller, kind: str, limit: Limit,
                   call: Callable[..., Optional[_Result]], *arguments: object) -> _Result:
        """Repeats a call of the caller's task until it ends."""
        halfway_at = _halfway_at(limit)
        if not self._sibling.is_read:
            self._sibling.note_call(owner_for_task(caller.reference()))
        try:
            if monotonic() >= caller.turn_ends_at:
                if kind == "send":
                    call(*arguments, True)  # Later sends must not overtake this one meanwhile.
                await self._let_others_run(caller)
            while (result := call(*arguments)) is None:
                await self._sleep(caller, kind, halfway_at)
                if self._reading is not None and self._sibling.owner.has_ended():
                    self._reading.end_receiving()
            return result
        except BaseException:
            self._cancel(caller)
            raise
        finally:
            if self._woken:
                self._wake()

    # --- calls ---

    async def list(self, wait: int, limit: Limit) -> builtins.list[int]:
        if not self._is_open:
            limit = await self._open(limit)
        caller = self._caller()
        self._id, nodes = await self._run(caller, "list", limit, caller.task.list, wait, limit[0])
        return nodes

    def append(self, node: object, record: object, /) -> bool:
        if not self._is_open:
            return False
        caller = self._caller()
        return monotonic() < caller.turn_ends_at and caller.task.append(node, record)

    async def send(self, node: int, record: object, limit: Limit) -> None:
        if type(record) is not bytes or len(record) > RECORD_BYTES:
            with view_of(record, "the record", RECORD_BYTES) as view:
                if self._send_at_once(node, view, limit):
                    return
                record = bytes(view)  # The program may change its buffer while the call waits.
        if not self._is_open:
            limit = await self._open(limit)
        caller = self._caller()
        if await self._run(caller, "send", limit, caller.task.send, node, record, *limit):
            self._await_end_of_pass()

    def _send_at_once(self, node: int, view: memoryview, limit: Limit) -> bool:
        if not self._is_open or monotonic() >= (caller := self._caller()).turn_ends_at:
            return False
        try:
            if needs_push := caller.task.send(node, view, *limit):
                self._await_end_of_pass()
            return needs_push is not None
        finally:
            caller.task.cancel()
            self._wake()

    async def fan_out(self, nodes: builtins.list[int], barrier: Barrier, limit: Limit) -> None:
        if not self._is_open:
            limit = await self._open(limit)
        caller = self._caller()
        await self._run(caller, "send", limit, caller.task.fan_out, tuple(nodes), barrier, *limit)

    async def flush(self, limit: Limit) -> None:
        if self._descriptor < 0 and not (self._openers or self.is_closed):
            await asyncio.sleep(0)
            return  # Nothing has been sent, so there is no reason to connect.
        if not self._is_open:
            limit = await self._open(limit)
        caller = self._caller()
        await self._run(caller, "flush", limit, caller.task.flush, limit[0])

    def _reader(self) -> _Caller:
        caller = self._caller()
        if caller.task is not self._reading:
            self._sibling.owner, self._sibling.is_read = owner_for_task(caller.reference()), True
            self._reading = caller.task
        return caller

    async def recv(self, limit: Limit) -> Message:
        if not self._is_open:
            limit = await self._open(limit)
        caller = self._reader()
        if monotonic() >= caller.turn_ends_at:
            await self._let_others_run(caller)
        if (message := caller.task[limit[0]]) is not None:
            return message
        halfway_at = _halfway_at(limit)
        try:
            while message is None:
                await self._sleep(caller, "receive", halfway_at)
                message = caller.task[limit[0]]
        except BaseException:
            self._cancel(caller)
            raise
        return message

    def drain(self) -> Iterable[Message]:
        return self._reader().task if self._try_connect() else ()

    def resume(self, node: int) -> None:
        if self._descriptor >= 0:
            self._handle.resume(node)
