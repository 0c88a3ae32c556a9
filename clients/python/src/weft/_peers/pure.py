"""The engine that is written in Python. It runs the steps of steps.py on blocking threads."""

from __future__ import annotations

import builtins
import itertools
import select
import threading
from time import monotonic
from typing import Iterator, Optional

from .._base.threads import PollWakeup, Wakeup
from .._peer_messages import Barrier, Message, encode_barrier, view_record
from .._protocol.wire import FRAME_BYTES
from .._streams.blocking import deadline_of
from .protocol import PeerCore
from .siblings import owner_for_thread
from .steps import PeerSteps
from .waits import Call, Caller, Kind, Waits

# How long a receive waits on the single-threaded fast path, `await_briefly`. Other threads cannot
# end that wait, so this limits the delay if a second thread starts using the handle.
BRIEF_S = 0.05


class _Thread(threading.local):
    def __init__(self, threads: set[int]) -> None:
        self.caller = Caller(owner_for_thread())
        threads.add(threading.get_ident())


class _Sleeper(PollWakeup):
    """Lets one call sleep until a descriptor is readable, or until another thread wakes it."""

    def __init__(self, descriptor: int) -> None:
        super().__init__()
        self._queued_poll = select.poll()
        self._queued_poll.register(self, select.POLLIN)
        self._poll = select.poll()
        self._poll.register(descriptor, select.POLLIN)
        self._poll.register(self, select.POLLIN)

    def sleep(self, seconds: float, is_queued: bool) -> None:
        self.wait(self._queued_poll if is_queued else self._poll, min(seconds, Wakeup.SLEEP_MAX_S))


class PureEngine:
    def __init__(self, peers: object, path: str, core: PeerCore, open_timeout: float) -> None:
        """`peers` is the object that the program holds."""
        self._steps = PeerSteps(peers, path, core)
        self._threads: set[int] = set()  # The threads that have used the handle.
        self._thread = _Thread(self._threads)
        self._sleepers: builtins.list[_Sleeper] = []  # Idle sleepers, kept for reuse.
        try:
            self._run(self._call("list", open_timeout), self._steps.open())
        except BaseException:
            self.close()
            raise

    def _call(self, kind: Kind, timeout: Optional[float]) -> Call:
        return Call(kind, self._thread.caller, timeout)

    def _run(self, call: Call, waits: Waits) -> None:
        try:
            sleeper = self._sleepers.pop()
        except IndexError:
            sleeper = _Sleeper(self._steps.descriptor)
        call.waits, call.wake = waits, sleeper.notify
        try:
            while (seconds := self._steps.step(call)) is not None:
                sleeper.sleep(seconds, call.is_queued)
        except BaseException:
            self._steps.cancel(call)
            raise
        finally:
            self._sleepers.append(sleeper)

    @property
    def id(self) -> int:
        return self._steps.core.id

    @property
    def is_closed(self) -> bool:
        return self._steps.is_closed

    @property
    def messages(self) -> PureEngine:
        return self

    def list(self, wait: int, timeout: Optional[float]) -> builtins.list[int]:
        found: builtins.list[int] = []
        self._run(self._call("list", timeout), self._steps.await_peers(wait, found))
        return found

    def append(self, node: object, record: object, /) -> bool:
        return self._steps.append(self._thread.caller, node, record)

    def send(self, node: int, record: object, timeout: Optional[float]) -> None:
        steps, caller, body = self._steps, self._thread.caller, view_record(record)
        try:
            if body is not record and len(body) < FRAME_BYTES // 2:
                if steps.append(caller, node, bytes(body)):
                    return
            if not steps.send_at_once(caller, node, body):
                call = self._call("send", timeout)
                self._run(call, steps.send(call, [node], body))
        finally:
            if isinstance(body, memoryview):
                # If a traceback kept the view alive, the program could not resize its buffer.
                body.release()

    def fan_out(self, nodes: builtins.list[int], barrier: Barrier,
                timeout: Optional[float]) -> None:
        call = self._call("send", timeout)
        self._run(call, self._steps.send(call, nodes, encode_barrier(*barrier), is_barrier=True))

    def _fill(self, timeout: Optional[float]) -> None:
        caller = self._thread.caller
        if self._steps.fill(caller):
            return
        deadline = deadline_of(timeout)
        until = min(deadline, monotonic() + BRIEF_S)
        if len(self._threads) > 1 or not self._steps.await_briefly(caller, until, deadline):
            call = self._call("receive", timeout)
            call.deadline = deadline
            self._run(call, self._steps.receive())

    def __getitem__(self, timeout: Optional[float], /) -> Message:
        if monotonic() >= self._steps.fresh_until:
            self._fill(timeout)
        while True:
            for message in self._steps.inbox.rest:
                return message
            self._fill(timeout)

    def __iter__(self) -> Iterator[Message]:
        count = self._steps.drain(self._thread.caller)
        return itertools.islice(self._steps.inbox.rest, count)

    def resume(self, node: int) -> None:
        self._threads.add(threading.get_ident())
        self._steps.resume(node)

    def leave(self) -> None:
        self._steps.leave()

    def flush(self, timeout: Optional[float]) -> None:
        call = self._call("flush", timeout)
        self._run(call, self._steps.flush(call))

    def prepare_last_flush(self) -> bool:
        self._thread.caller.known_losses = None
        return not (self._steps.is_closed or self._steps.is_inherited)

    def abort(self, error: BaseException) -> None:
        self._steps.abort(error)

    def close(self) -> None:
        self._steps.close()
