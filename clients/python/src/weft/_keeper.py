"""Starts and stops a node inside this process. native/keeper_posix.h describes the two sockets."""

from __future__ import annotations

import contextlib
import errno
import fcntl
import logging
import os
import select
import socket
import time
from typing import Iterator, Mapping, Optional, Union

from . import _native
from ._base.threads import start_daemon
from ._protocol import WeftError
from ._streams.connection import Connection, Steps

_PACKET_BYTES = 16 << 10
_LEVELS = logging.DEBUG, logging.INFO, logging.WARNING, logging.ERROR
# A stop waits this long for its last messages to be logged. There is a limit because a signal
# handler may call it while its thread holds a lock of `logging`.
_LOG_WAIT_S = 1.0

_NO_NODE = ("this installation of Weft's library has only the client, and cannot start a node; "
            "install a prebuilt wheel or python3-weft, or run `pip install .` in the root of "
            "Weft's source tree instead of clients/python")
_NO_RESOURCES = "cannot start a node, because the process may have no more threads or open files"
_INHERITED = "this node belongs to the process that started it"
_STOPPED = "the program has stopped the node"


def _text_of(value: object) -> str:
    """Returns the value of a setting as an INI file would have it."""
    if value is None:
        return ""
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, (list, tuple)):
        return ",".join(map(_text_of, value))
    if isinstance(value, (bytes, os.PathLike)):
        return os.fsdecode(value)
    return str(value)


def _assignments(what: str, values: Mapping[str, object]) -> Iterator[bytes]:
    if not isinstance(values, Mapping):
        raise TypeError(f"{what} must be a mapping, not {type(values).__name__}")
    for name, value in dict(values).items():
        text = f"{name}={_text_of(value)}"
        if "\0" in text:
            raise ValueError(f"{name!r} in {what} contains a null character")
        yield os.fsencode(text)


def _open_socket_pair() -> tuple[int, int]:
    """The descriptors never take the numbers of closed standard streams."""
    first, second = socket.socketpair(type=socket.SOCK_SEQPACKET)
    with first, second, contextlib.ExitStack() as undo:
        near = fcntl.fcntl(first, fcntl.F_DUPFD_CLOEXEC, 3)
        undo.callback(os.close, near)
        far = fcntl.fcntl(second, fcntl.F_DUPFD_CLOEXEC, 3)
        undo.pop_all()
    os.set_blocking(far, True)  # gevent, or a default timeout, makes new sockets non-blocking.
    return near, far


class _Log:
    """Passes the node's log to `logging`, on a thread of its own."""

    def __init__(self, descriptor: int) -> None:
        self.has_ended = False
        packets = socket.socket(fileno=descriptor)
        packets.settimeout(None)
        try:
            start_daemon(self._pass_on, packets)
        except RuntimeError:
            packets.close()
            raise

    def _pass_on(self, packets: socket.socket) -> None:
        logger = logging.getLogger("weft")
        try:
            with packets:
                while packet := packets.recv(_PACKET_BYTES):
                    level, _, text = packet.decode(errors="replace").partition(" ")
                    logger.log(_LEVELS[int(level)], "%s", text)
        finally:
            self.has_ended = True


class _Control(socket.socket):
    def poll(self) -> tuple[int, int]:
        return self.fileno(), select.POLLIN

    def __del__(self) -> None:
        """The node must keep running when the program drops it, so that `weft.start().peers(...)`
        works as `weft.connect().peers(...)` does."""
        self.detach()


class Keeper:
    """Python's side of a node's keeper. Its attributes are set once the node has started."""

    id: int
    gossip_address: str
    shuffle_address: str
    path: str

    def start(self, file: Union[str, os.PathLike[str], None],
              settings: Optional[Mapping[str, object]], key: Union[bytes, str, None],
              environment: Optional[Mapping[str, str]]) -> Steps[Keeper]:
        """A start that is abandoned stops its node."""
        if not hasattr(_native, "start_node"):
            raise WeftError(_NO_NODE)
        if isinstance(file, Mapping):
            raise TypeError("the first argument is an INI file; pass a mapping as settings=")
        if environment is None:
            environment = os.environ
        self._launch(() if file is None else (os.fsencode(file),),
                     () if key is None else (os.fsencode(key),),
                     tuple(_assignments("settings", {} if settings is None else settings)),
                     tuple(_assignments("environment", environment)))
        try:
            kind, _, text = (yield from self._receive()).partition(" ")
            if kind != "0":
                raise ValueError(text) if kind == str(errno.EINVAL) else WeftError(text)
            node, self.gossip_address, self.shuffle_address, self.path = text.split(" ", 3)
            self.id = int(node)
        except BaseException:
            self.ask_to_stop_now()
            self._link.close()
            raise
        return self

    def _launch(self, file: tuple[bytes, ...], key: tuple[bytes, ...], settings: tuple[bytes, ...],
                environment: tuple[bytes, ...]) -> None:
        self._pid = os.getpid()
        with contextlib.ExitStack() as far_ends, contextlib.ExitStack() as undo:
            try:
                control, far_control = _open_socket_pair()
                far_ends.callback(os.close, far_control)
                self._link = Connection(_Control(fileno=control))
                undo.callback(self._link.close)
                self._link.native.setblocking(False)
                log, far_log = _open_socket_pair()
                far_ends.callback(os.close, far_log)
                self._log = _Log(log)
            except (OSError, RuntimeError) as error:
                raise WeftError(f"cannot start a node: {error}") from None
            if not _native.start_node(file, key, settings, environment, far_control, far_log):
                raise WeftError(_NO_RESOURCES)
            undo.pop_all()

    def _send(self, request: bytes) -> None:
        with contextlib.suppress(OSError):  # Another thread has already stopped the node.
            self._link.native.send(request, socket.MSG_NOSIGNAL)

    def _receive(self) -> Steps[str]:
        """Returns the next packet, or "" once the node has been stopped."""
        while not self._link.is_closed:
            try:
                return os.fsdecode(self._link.native.recv(_PACKET_BYTES))
            except BlockingIOError:
                yield self._link
            except OSError:  # The keeper has left a request unread, or the socket was just closed.
                break
        return ""

    def find_stop_reason(self) -> Steps[Optional[str]]:
        if self._pid != os.getpid():
            raise WeftError(_INHERITED)
        self._send(b"?")
        kind, _, text = (yield from self._receive()).partition(" ")
        return None if kind == "0" else text or _STOPPED

    def ask_to_stop_now(self) -> None:
        """Begins a stop that does not wait for open handles."""
        if self._pid == os.getpid():
            with contextlib.suppress(OSError):
                self._link.native.shutdown(socket.SHUT_WR)

    def stop(self) -> Steps[None]:
        if self._pid != os.getpid():
            return
        self._send(b"stop")
        while (yield from self._receive()):
            pass
        self._link.close()
        until = time.monotonic() + _LOG_WAIT_S
        while not self._log.has_ended and time.monotonic() < until:
            yield None
