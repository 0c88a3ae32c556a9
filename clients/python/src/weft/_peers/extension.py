"""The engine that runs on the C library (clients/python/native). This module turns the library's
results into the exceptions of the pure engine, and decides how a handle ends."""

from __future__ import annotations

import atexit
import builtins
import functools
import os
import threading
import time
import weakref
from typing import NamedTuple, Optional

from .. import _native
from .._base.buffers import view_of
from .._base.threads import uncaught_exception
from .._peer_messages import (
    AbsentPeerError,
    Barrier,
    EndOfMessagesError,
    LostMessagesError,
    Message,
    NodeStoppingError,
    PausedSendersError,
    PeerError,
    loss_error,
    name_nodes,
    warn_unflushed,
)
from .._protocol import SendTimeoutError, StreamError, WeftError
from .._protocol.wire import RECORD_BYTES
from .._streams.blocking import deadline_of
from .._streams.link import BoundToProcess, is_accepting, left_to_parent
from .._streams.steps import PAUSE_S
from .protocol import PeerCore, process_number
from .siblings import Sibling, Visit, owner_for_thread
from .steps import BUSY, CLOSED, INHERITED, check_has_epoll

# The values of the C library's enums: its results, and its kinds of messages and of calls.
_END, _AGAIN, _ABSENT, _INVALID, _NODE_DOWN, _LOSS = 1, 2, -1, -2, -3, -4
_UNUSABLE = {-10: CLOSED, -11: INHERITED}
_MESSAGE_KINDS = None, "record", "barrier", "lost", "reset", "joined", "left"
_CALL_KINDS = "list", "send", "flush", "receive"

_EVERY_LOSS = (1 << 64) - 1  # A thread that has sent nothing need not hear of any earlier loss.
_REFUSALS = {_ABSENT: AbsentPeerError, _NODE_DOWN: NodeStoppingError}
_Results = list[tuple[int, int, bytes]]


class _Status(NamedTuple):
    is_usable: bool = False
    is_leaving: bool = False
    is_node_stopping: bool = False
    failure: bytes = b""
    records: int = 0


def _reasons(results: _Results, have_failed: bool) -> dict[int, str]:
    return {node: reason.decode(errors="replace") for node, result, reason in results
            if (result < 0 if have_failed else result > 0)}


def _explain_sends(code: int, text: str, results: _Results) -> Exception:
    failed, late = _reasons(results, True), _reasons(results, False)
    reason = next(iter((failed or late).values()))
    if code == _INVALID:
        return ValueError(reason)
    reason = f"nothing was sent to {name_nodes([*failed, *late])}: {reason}"
    advice = text.partition("nothing was sent")[0]  # It explains a deadlock that the call avoids.
    error = (_REFUSALS.get(code, PeerError)(reason, failed) if failed
             else SendTimeoutError(f"timed out: {advice}{reason}"))
    vars(error).update(failed=failed, timed_out=list(late))
    return error


def _explain(path: str, handle: _native.Handle, code: int, reason: bytes,
             results: Optional[_Results]) -> Exception:
    text = reason.decode(errors="replace")
    if code in _UNUSABLE:
        return WeftError(_UNUSABLE[code])
    if code == _LOSS:
        return loss_error(_reasons(results, True)) if results else loss_error({}, text)
    if code == _AGAIN and results is None:
        return TimeoutError(f"timed out: {text}")
    if code == _END:
        return EndOfMessagesError(text)
    status = _Status(*handle.status())
    if results is None:
        if code != _INVALID or status.failure:
            return StreamError(text, status.records)
        return PausedSendersError(text, {}) if status.is_leaving else WeftError(text)
    if status.failure:
        return StreamError(status.failure.decode(errors="replace"), status.records)
    if code == _NODE_DOWN and not status.is_node_stopping:
        is_accepting(path)
    return _explain_sends(code, text, results)


class _ThreadSibling(Sibling):
    """An entry in the registry of handles, with the methods that the extension calls."""

    def note_reader(self) -> None:
        self.owner, self.is_read = owner_for_thread(), True

    def visit_during(self, kind: int, halfway_s: float) -> float:
        """Returns the seconds until the next visit."""
        now, owner = time.monotonic(), owner_for_thread()
        return self.visit_others(owner, _CALL_KINDS[kind], now + halfway_s, now) - now


class _Losses(threading.local):
    """The number of losses that had been reported when this thread began to send."""

    known = _EVERY_LOSS

    def note_sender(self, reported: int) -> None:
        self.known = min(self.known, reported)


class ExtensionEngine(BoundToProcess):
    def __init__(self, peers: object, path: str, core: PeerCore, open_timeout: float) -> None:
        """`peers` is the object that the program holds. `core` supplies the stage and options."""
        check_has_epoll()
        deadline, inbox = deadline_of(open_timeout), core.inbox
        while not is_accepting(path):
            if time.monotonic() >= deadline:
                raise TimeoutError(f"timed out: {BUSY}")
            time.sleep(PAUSE_S)
        self.is_closed, self._stage = False, core.stage
        self._sibling, self._losses = _ThreadSibling(core.stage, self._visit), _Losses()
        try:
            self.messages = self._handle = _native.Handle(
                os.fsencode(path), core.stage,
                bool(inbox.aligns) | bool(inbox.watches) << 1 | bool(inbox.paces) << 2,
                process_number(), Message, Barrier, _MESSAGE_KINDS,
                functools.partial(_explain, path), self._sibling.note_reader,
                self._sibling.visit_during, self._losses.note_sender)
            self.append = self._handle.append
            left_to_parent.add(self)
            weakref.finalize(peers, self._drop).atexit = False
            atexit.register(self._finish_at_exit)
            self._note_call()
            self.id = self._handle.list(0, deadline - time.monotonic())[0]
        except BaseException:
            self.close()
            raise

    def _note_call(self) -> None:
        if not self._sibling.is_read:
            self._sibling.note_call(owner_for_thread())

    def _visit(self, visit: Visit) -> None:
        if hasattr(self, "_handle"):  # Another thread may still be opening it.
            self._handle.visit(visit.may_lend, visit.may_forward,
                               visit.halfway_at - time.monotonic())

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
        try:
            self._handle.flush(timeout, self._losses.known)
        except LostMessagesError:
            self._losses.known = _EVERY_LOSS
            raise
        self._losses.known = _EVERY_LOSS

    def resume(self, node: int) -> None:
        self._handle.resume(node)

    def leave(self) -> None:
        self._handle.leave()

    # --- the end of the handle ---

    def prepare_last_flush(self) -> bool:
        self._losses.known = _EVERY_LOSS
        return _Status(*self._handle.status()).is_usable

    def abort(self, error: BaseException) -> None:
        if isinstance(error, SystemExit) and not error.code:
            self._warn_if_unflushed()
        else:
            status = _Status(*self._handle.status())
            is_stopping = status.is_leaving or status.is_node_stopping
            self.close(isinstance(error, Exception) and not is_stopping, is_aborted=True)

    def close(self, has_crashed: bool = False, is_aborted: bool = False) -> None:
        self.is_closed = True
        if hasattr(self, "_handle"):
            self._handle.close(has_crashed, is_aborted)
        self._sibling.remove()
        atexit.unregister(self._finish_at_exit)

    def leave_to_parent(self) -> None:
        self._sibling.remove()
        self._handle.close()

    def _warn_if_unflushed(self) -> None:
        warn_unflushed(self._stage, [*{node: None for node, _, _ in self._handle.unflushed()}])

    def _drop(self) -> None:
        has_crashed = any(result == _AGAIN for _, result, _ in self._handle.unflushed())
        try:
            self._warn_if_unflushed()
        finally:
            self.close(has_crashed)

    def _finish_at_exit(self) -> None:
        """Sends a final report when the process exits. The handle stays open, because other threads
        and exit handlers may still use it."""
        self._handle.prepare_exit(uncaught_exception() is not None)
        self._warn_if_unflushed()
