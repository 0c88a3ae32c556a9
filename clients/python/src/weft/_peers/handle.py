"""The engine that runs on the C library (clients/python/native). This module turns the library's
results into exceptions, and decides how a handle ends. aio_extension.py builds on both."""

from __future__ import annotations

import atexit
import builtins
import functools
import os
import re
import select
import time
import weakref
from typing import Any, NamedTuple, Optional

from .. import _native
from .._base.arguments import check_text
from .._base.buffers import view_of
from .._base.threads import uncaught_exception
from .._peer_messages import (
    AbsentPeerError,
    Barrier,
    EndOfMessagesError,
    Message,
    NodeStoppingError,
    PausedSendersError,
    PeerError,
    loss_error,
    name_nodes,
    warn_unflushed,
)
from .._protocol import SendTimeoutError, StreamError, WeftError
from .._streams.blocking import deadline_of
from .._streams.link import BoundToProcess, is_accepting, left_to_parent
from .._streams.steps import PAUSE_S
from .siblings import Sibling, Visit, owner_for_thread

RECORD_BYTES = 16 << 20  # The size of the longest record.
BUSY = "the local node is not accepting connections"
CLOSED = "the handle is closed"
INHERITED = "this handle belongs to the process that opened it; open it after the fork"

_PROCESS_SALT = int.from_bytes(os.urandom(8), "little")
_UNUSABLE = {_native.CLOSED: CLOSED, _native.INHERITED: INHERITED}
_REFUSALS = {_native.ABSENT: AbsentPeerError, _native.NODE_DOWN: NodeStoppingError}
_Results = list[tuple[int, int, bytes]]


def check_options(stage: str, align: bool, watch: bool, pace: bool) -> int:
    """Checks the name of the stage, and returns the options as flags."""
    if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", check_text(stage)) or stage == "laminar":
        raise ValueError(f"the stage is {stage!r}, but its name must have 1 to 64 characters "
                         "from A-Z a-z 0-9 . _ - and must not be laminar")
    return _native.ALIGN * bool(align) | _native.WATCH * bool(watch) | _native.PACE * bool(pace)


class Status(NamedTuple):
    is_usable: bool = False
    is_leaving: bool = False
    is_node_stopping: bool = False
    failure: bytes = b""
    records: int = 0
    id: int = 0


def _reasons(results: _Results, have_failed: bool) -> dict[int, str]:
    return {node: reason.decode(errors="replace") for node, result, reason in results
            if (result < 0 if have_failed else result > 0)}


def _explain_sends(code: int, advice: str, results: _Results) -> Exception:
    failed, late = _reasons(results, True), _reasons(results, False)
    reason = next(iter((failed or late).values()))
    if code == _native.INVALID:
        return ValueError(reason)
    reason = f"nothing was sent to {name_nodes([*failed, *late])}: {reason}"
    error = (_REFUSALS.get(code, PeerError)(reason, failed) if failed
             else SendTimeoutError(f"timed out: {advice}{reason}"))
    vars(error).update(failed=failed, timed_out=list(late))
    return error


def _explain(path: str, handle: _native.Handle, code: int, reason: bytes,
             results: Optional[_Results], advice: str) -> Exception:
    text = reason.decode(errors="replace")
    if code in _UNUSABLE:
        return WeftError(_UNUSABLE[code])
    if code == _native.LOSS:
        return loss_error(_reasons(results, True)) if results else loss_error({}, text)
    if code == _native.AGAIN and results is None:
        return TimeoutError(f"timed out: {text}")
    if code == _native.END:
        return EndOfMessagesError(text)
    status = Status(*handle.status())
    if results is None:
        if code != _native.INVALID or status.failure:
            return StreamError(text, status.records)
        return PausedSendersError(text, {}) if status.is_leaving else WeftError(text)
    if status.failure:
        return StreamError(status.failure.decode(errors="replace"), status.records)
    if code == _native.NODE_DOWN and not status.is_node_stopping:
        is_accepting(path)
    return _explain_sends(code, advice, results)


class _ThreadSibling(Sibling):
    """An entry in the registry of handles, with the methods that the extension calls."""

    def note_reader(self) -> None:
        self.owner, self.is_read = owner_for_thread(), True

    def visit_during(self, kind: str, halfway_s: float) -> float:
        """Returns the seconds until the next visit."""
        now, owner = time.monotonic(), owner_for_thread()
        return self.visit_others(owner, kind, now + halfway_s, now) - now


class ExtensionHandle(BoundToProcess):
    """The life cycle of a handle, which is the same for threads and for tasks."""

    # These exist only once the handle is being connected.
    _handle: _native.Handle
    _sibling: Sibling

    def __init__(self, path: str, stage: str, options: int) -> None:
        if not hasattr(select, "epoll"):
            raise WeftError("peers need select.epoll(), which gevent and eventlet remove; use "
                            "threads or asyncio instead")
        self._path, self._stage, self._options, self.is_closed = path, stage, options, False

    @property
    def is_connected(self) -> bool:
        return hasattr(self, "_handle")

    def _connect(self, peers: object, *thread_methods: Any) -> None:
        """Opens the handle without waiting. `peers` is the object that the program holds."""
        self._handle = _native.Handle(
            os.fsencode(self._path), self._stage, self._options, _PROCESS_SALT ^ os.getpid(),
            Message, Barrier, functools.partial(_explain, self._path), *thread_methods)
        left_to_parent.add(self)
        weakref.finalize(peers, self._drop).atexit = False
        atexit.register(self._finish_at_exit)

    def _status(self) -> Status:
        return Status(*self._handle.status()) if self.is_connected else Status()

    def _visit(self, visit: Visit) -> None:
        if self.is_connected:  # Another thread may still be opening the handle.
            self._handle.visit(visit.may_lend, visit.may_forward,
                               visit.halfway_at - time.monotonic())

    def abort(self, error: BaseException) -> None:
        if isinstance(error, SystemExit) and not error.code:
            self._warn_if_unflushed()
        else:
            status = self._status()
            is_stopping = status.is_leaving or status.is_node_stopping
            self.close(isinstance(error, Exception) and not is_stopping, is_aborted=True)

    def close(self, has_crashed: bool = False, is_aborted: bool = False) -> None:
        self.is_closed = True
        if self.is_connected:
            self._handle.close(has_crashed, is_aborted)
        if hasattr(self, "_sibling"):
            self._sibling.remove()
        atexit.unregister(self._finish_at_exit)

    def leave_to_parent(self) -> None:
        self._sibling.remove()
        self._handle.close()

    def _warn_if_unflushed(self) -> None:
        warn_unflushed(self._stage, [*{node: None for node, _, _ in self._handle.unflushed()}])

    def _drop(self) -> None:
        has_crashed = any(result == _native.AGAIN for _, result, _ in self._handle.unflushed())
        try:
            self._warn_if_unflushed()
        finally:
            self.close(has_crashed)

    def _finish_at_exit(self) -> None:
        """Sends a final report when the process exits. The handle stays open, because other threads
        and exit handlers may still use it."""
        self._handle.prepare_exit(uncaught_exception() is not None)
        self._warn_if_unflushed()


class ExtensionEngine(ExtensionHandle):
    """The engine of the blocking `Peers`."""

    def __init__(self, peers: object, path: str, stage: str, options: int,
                 open_timeout: float) -> None:
        super().__init__(path, stage, options)
        deadline = deadline_of(open_timeout)
        while not is_accepting(path):
            if time.monotonic() >= deadline:
                raise TimeoutError(f"timed out: {BUSY}")
            time.sleep(PAUSE_S)
        self._sibling = sibling = _ThreadSibling(stage, self._visit)
        try:
            self._connect(peers, sibling.note_reader, sibling.visit_during)
            self.messages, self.append = self._handle, self._handle.append
            self._note_call()
            self.id = self._handle.list(0, deadline - time.monotonic())[0]
        except BaseException:
            self.close()
            raise

    def _note_call(self) -> None:
        if not self._sibling.is_read:
            self._sibling.note_call(owner_for_thread())

    def list(self, wait: int, timeout: Optional[float]) -> builtins.list[int]:
        self._note_call()
        return self._handle.list(wait, timeout)[1]

    def send(self, node: int, record: object, timeout: Optional[float]) -> None:
        self._note_call()
        if (type(record) is bytes or type(record) is bytearray) and len(record) <= RECORD_BYTES:
            self._handle.send(node, record, timeout)
            return
        with view_of(record, "the record", RECORD_BYTES) as body:
            self._handle.send(node, body, timeout)

    def fan_out(self, nodes: builtins.list[int], barrier: Barrier,
                timeout: Optional[float]) -> None:
        self._note_call()
        self._handle.fan_out(tuple(nodes), barrier, timeout)

    def flush(self, timeout: Optional[float]) -> None:
        self._note_call()
        self._handle.flush(timeout)

    def resume(self, node: int) -> None:
        self._handle.resume(node)

    def leave(self) -> None:
        self._handle.leave()

    def prepare_last_flush(self) -> bool:
        self._handle.forget_sends()
        return self._status().is_usable
