"""What the blocking and the asyncio `Peers` share: how the C library's results become exceptions,
and how a handle ends."""

from __future__ import annotations

import atexit
import errno
import functools
import os
import re
import select
import warnings
import weakref
from typing import Callable, NamedTuple, Optional

from .. import _native
from .._base.arguments import check_text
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
)
from .._protocol import SendTimeoutError, StreamError, WeftError
from .._streams.processes import BoundToProcess, left_to_parent
from .._streams.requests import is_accepting

RECORD_BYTES = 16 << 20  # The size of the longest record.
BUSY = "timed out: the local node is not accepting connections"
CLOSED = "the handle is closed"
INHERITED = "this handle belongs to the process that opened it; open it after the fork"

_REFUSALS = {errno.ENOENT: AbsentPeerError, errno.ESHUTDOWN: NodeStoppingError}


class Status(NamedTuple):
    is_usable: bool = False
    is_leaving: bool = False
    is_node_stopping: bool = False
    failure: Optional[bytes] = None
    records: int = 0
    id: int = 0


def _explain(path: str, pid: int, handle: _native.Peers, result: int, kind: int, text: str,
             peers: list[tuple[int, int, bytes]]) -> Exception:
    failed = {node: reason.decode(errors="replace") for node, code, reason in peers
              if code == _native.ERROR}
    if kind == errno.EIO:
        return LostMessagesError(text, failed)
    if result == _native.AGAIN and not peers:
        return TimeoutError(f"timed out: {text}")
    if result == _native.END:
        return EndOfMessagesError("this peer has left")
    status = Status(*handle.status())
    if kind == errno.EINVAL and not status.is_usable:
        return WeftError(CLOSED if pid == os.getpid() else INHERITED)
    if not peers:
        if kind != errno.EINVAL or status.failure:
            return StreamError(text, status.records)
        return PausedSendersError(text, {}) if status.is_leaving else WeftError(text)
    if status.failure:
        return StreamError(status.failure.decode(errors="replace"), status.records)
    if kind == errno.EINVAL:
        return ValueError(text)
    if kind == errno.ESHUTDOWN and not status.is_node_stopping:
        is_accepting(path)  # This raises NoNodeError if the node has gone.
    error = (_REFUSALS.get(kind, PeerError)(text, failed) if failed
             else SendTimeoutError(f"timed out: {text}"))
    vars(error).update(failed=failed, timed_out=[node for node, *_ in peers if node not in failed])
    return error


def options_of(align: bool, watch: bool, pace: bool, send_only: bool) -> int:
    return (_native.ALIGN * bool(align) | _native.WATCH * bool(watch) | _native.PACE * bool(pace)
            | _native.SEND_ONLY * bool(send_only))


class Handle(BoundToProcess):
    native: _native.Peers  # This exists only once the handle is being connected.

    def __init__(self, path: str, stage: str, options: int, copy: bool) -> None:
        if not re.fullmatch(r"[A-Za-z0-9._-]{1,64}", check_text(stage)) or stage == "laminar":
            raise ValueError(f"the stage is {stage!r}, but its name must have 1 to 64 characters "
                             "from A-Z a-z 0-9 . _ - and must not be laminar")
        if not hasattr(select, "epoll"):
            raise WeftError("peers need select.epoll(), which gevent and eventlet remove; use "
                            "threads or asyncio instead")
        self._path, self._stage = path, stage
        self._options = options
        self._kept = None if copy else _native.Kept
        self._pid = 0  # The process that has connected the handle.
        self.is_closed = False

    def connect(self, peers: object, wake: Optional[Callable[[int], None]] = None) -> None:
        """Opens the handle without waiting. `peers` is the object that the program holds."""
        self.native = _native.Peers(os.fsencode(self._path), self._stage, self._options, self._kept,
                                    Message, Barrier,
                                    functools.partial(_explain, self._path, os.getpid()), wake)
        self._pid = os.getpid()
        left_to_parent.add(self)
        weakref.finalize(peers, self._drop).atexit = False
        atexit.register(self._finish_at_exit)

    def status(self) -> Status:
        return Status(*self.native.status()) if self._pid else Status()

    def _check_process(self) -> None:
        if self._pid != os.getpid():
            raise WeftError(INHERITED)

    def resume(self, node: int) -> None:
        if self._pid:
            self._check_process()
            self.native.resume(node)

    def leave(self) -> None:
        self._check_process()
        self.native.leave()

    def abort(self, error: BaseException) -> None:
        """Ends a `with` block that has raised an exception."""
        if isinstance(error, SystemExit) and not error.code:
            self._warn_if_unflushed()
            return
        status = self.status()
        is_stopping = status.is_leaving or status.is_node_stopping
        has_crashed = isinstance(error, Exception) and not is_stopping
        # Cancelling a task or closing a generator is often the normal way to end its handle.
        is_unfinished = isinstance(error, (KeyboardInterrupt, SystemExit)) and not is_stopping
        self.close(_native.ENDING_ABORT | _native.ENDING_CRASH * has_crashed
                   | _native.ENDING_UNFINISHED * is_unfinished)

    def abandon(self) -> None:
        if self._pid:
            self.native.abandon()
        self.close()

    def close(self, ending: int = 0) -> None:
        self.is_closed = True
        if self._pid:
            self.native.close(ending)
        atexit.unregister(self._finish_at_exit)

    def leave_to_parent(self) -> None:
        self.native.close()

    def _warn_if_unflushed(self) -> None:
        if nodes := {str(node): None for node, _, _ in self.native.unflushed()}:
            # Python hides a ResourceWarning by default.
            warnings.warn(f"a peer of stage {self._stage} ended without a flush, so its last "
                          f"messages to node{'s' * (len(nodes) > 1)} {', '.join(nodes)} may have "
                          "been dropped; call flush() first", RuntimeWarning, stacklevel=1)

    def _drop(self) -> None:
        has_crashed = any(result == _native.AGAIN for _, result, _ in self.native.unflushed())
        try:
            self._warn_if_unflushed()
        finally:
            self.close(_native.ENDING_CRASH * has_crashed)

    def _finish_at_exit(self) -> None:
        """Sends a final report when the process exits. The handle stays open, because other threads
        and exit handlers may still use it."""
        self.native.prepare_exit(_native.ENDING_CRASH * (uncaught_exception() is not None))
        self._warn_if_unflushed()
