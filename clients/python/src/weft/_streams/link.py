"""Finds the node, and connects to it."""

from __future__ import annotations

import errno
import functools
import mmap
import os
import socket
import stat
from typing import Any, Callable, Optional, Union

from .._base.atomic import append_next, at_once, sending_steps
from .._protocol import NoNodeError, WeftError
from .processes import BoundToProcess as BoundToProcess  # noqa: PLC0414
from .processes import left_to_parent as left_to_parent  # noqa: PLC0414
from .requests import is_accepting as is_accepting  # noqa: PLC0414
from .requests import socket_path as socket_path  # noqa: PLC0414

_READ_BYTES = 256 * 1024
_SHORT_READ_BYTES = 120 * 1024
_MADV_WIPEONFORK = 18
# The errors of a process that has no room for another socket, and what each says about the cause.
_SHORTAGES = {
    errno.EMFILE: ", because this process has reached its limit of open files; close some, or "
                  "raise the limit with `ulimit -n`",
    **{code: f": {os.strerror(code)}" for code in (errno.ENFILE, errno.ENOMEM, errno.ENOBUFS)}}
# The errors of a connection that has ended. Any other OSError is passed on, because it may come
# from a signal handler, such as one that raises TimeoutError.
_ENDED = (errno.EPIPE, errno.ECONNRESET, errno.ENOTCONN, errno.EBADF)


def _tmp_directory() -> str:
    return f"/tmp/weft-{os.geteuid()}"


def _check_directory(path: str) -> None:
    """Rejects a directory in /tmp in which another user could impersonate the node."""
    directory = os.path.dirname(path)
    if directory != _tmp_directory() or not os.path.lexists(directory):
        return
    found = os.lstat(directory)
    if (not stat.S_ISDIR(found.st_mode) or found.st_uid != os.geteuid()
            or stat.S_IMODE(found.st_mode) & ~stat.S_IXGRP != 0o700):
        raise WeftError(f"{directory} must belong to this user and have mode 0700, or another "
                        "user could impersonate the node; remove the directory, or set "
                        "node.socket")


# --- connections ---

def _identify(descriptor: int) -> Optional[tuple[int, int]]:
    """Returns the device and inode of an open file, or None if the descriptor is closed."""
    try:
        found = os.fstat(descriptor)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return None
    return found.st_dev, found.st_ino


class Link:
    """A non-blocking connection to the node, and its queue of unsent output.

    `waiters` holds a wake-up function for each thread or task that is waiting for the socket. The
    socket is closed only after the last waiter has left, because its descriptor could otherwise be
    reused for another file during a wait."""

    is_closed = False
    is_inherited = False
    is_send_closed = False  # The node has closed its receiving end.
    # A signal handler has used the link, and may have done what the interrupted call waits for.
    was_reentered = False
    _identity: Optional[tuple[int, int]] = None  # Set once the link has been kept idle.

    def __init__(self, connected: socket.socket, output: bytearray) -> None:
        self.output = output
        self.waiters: set[Callable[[], None]] = set()
        self._pid = os.getpid()
        self._socket = connected
        self._sending = sending_steps(connected.send, output, socket.MSG_NOSIGNAL)
        self._receiving = iter(functools.partial(connected.recv, _READ_BYTES), b"")
        self._messages: list[Any] = []  # A result of recvmsg that has not been handed on.
        left_to_parent.add(self)

    def fileno(self) -> int:
        return self._socket.fileno()

    @property
    def can_send(self) -> bool:
        return bool(self.output) and not self.is_send_closed

    def send(self) -> None:
        """Sends what the socket accepts now."""
        while self.output and not self.is_send_closed:
            try:
                next(self._sending)
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno not in _ENDED:
                    raise
                # The node's explanation may still be waiting to be read.
                self.is_send_closed = True

    def enlarge_send_buffer(self) -> None:
        """Lets each write transfer more data, as far as net.core.wmem_max permits."""
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 512 * 1024)

    def send_parts(self, parts: list[Union[bytes, memoryview]]) -> list[Union[bytes, memoryview]]:
        """Sends parts without copying them. Queues the first part that the socket does not accept
        completely, and returns the later ones. The link is unusable after an exception."""
        sent = 0
        try:
            if not self.output:
                sent = self._socket.sendmsg(parts, (), socket.MSG_NOSIGNAL)
        except OSError as error:
            if error.errno not in (errno.EAGAIN, *_ENDED):
                raise
        for index, part in enumerate(parts):
            if sent < len(part):
                self.output += part[sent:]
                return parts[index + 1:]
            sent -= len(part)
        return []

    def receive_at(self, space: memoryview) -> Optional[int]:
        """Works like `receive`, but stores the bytes in `space`, and returns their number."""
        try:
            return self._socket.recv_into(space)
        except BlockingIOError:
            return None
        except OSError as error:
            if error.errno not in _ENDED:
                raise
            return 0

    def limit_reads(self) -> None:
        """Suits short input, because malloc maps new pages for each buffer of the usual size."""
        self._receiving = iter(functools.partial(self._socket.recv, _SHORT_READ_BYTES), b"")

    def _receive_message(self, received: bytearray, descriptors: list[int]) -> bool:
        if not self._messages:
            self._messages.extend(map(self._socket.recvmsg, [_READ_BYTES], [socket.CMSG_LEN(4)],
                                      [socket.MSG_CMSG_CLOEXEC]))
        data, control, _, _ = self._messages[0]
        passed = memoryview(b"".join([item for _, _, item in control])).cast("i")
        at_once(functools.partial(received.extend, data), functools.partial(self._messages.clear),
                functools.partial(descriptors.extend, passed))
        return bool(data)

    def receive_into(self, received: bytearray,
                     descriptors: Optional[list[int]] = None) -> Optional[bool]:
        """Appends what has arrived to `received`, in one step. Returns None if nothing has arrived
        yet, and False at the end of the connection. A descriptor that the node passes is appended
        to `descriptors`, or else discarded."""
        try:
            if descriptors is None:
                is_open = append_next(received, self._receiving)
            else:
                is_open = self._receive_message(received, descriptors)
        except BlockingIOError:
            return None
        except OSError as error:
            if error.errno not in _ENDED:
                raise
            is_open = False
        self.wake()
        return is_open

    def receive(self) -> Optional[bytes]:
        """Returns the received bytes, None if nothing has arrived yet, or b"" at the end of the
        connection. This saves the copy that `receive_into` makes, but an exception from a signal
        handler can lose the bytes."""
        try:
            data = self._socket.recv(_READ_BYTES)
        except BlockingIOError:
            return None
        except OSError as error:
            if error.errno not in _ENDED:
                raise
            data = b""
        self.wake()
        return data

    def wake(self) -> None:
        for waiter in list(self.waiters):
            waiter()

    def stop_waiting(self, waiter: Callable[[], None]) -> None:
        self.waiters.discard(waiter)
        if self.is_closed and not self.waiters:
            self._socket.close()

    def note_identity(self) -> None:
        self._identity = self._identity or _identify(self.fileno())

    def check_identity(self) -> None:
        """The program does not know of an idle link, and may close all descriptors, as a daemon
        does. The link then gives up its number, which may belong to another file by now."""
        if self._identity is not None and self._identity != _identify(self.fileno()):
            self.is_closed = True
            self._socket.detach()

    def close(self) -> None:
        """Closes the connection. A second call completes a call that was interrupted."""
        if self._pid != os.getpid():
            self.leave_to_parent()
            return
        self.check_identity()
        self.is_closed = True
        try:
            self._socket.shutdown(socket.SHUT_RDWR)  # This also affects copies in other processes.
        except OSError as error:
            if error.errno not in _ENDED:
                raise
        self.wake()
        if not self.waiters:
            self._socket.close()

    def leave_to_parent(self) -> None:
        self.is_closed = self.is_inherited = True
        self.check_identity()
        self._socket.close()

    def __del__(self) -> None:
        if not self.is_closed and hasattr(self, "_socket"):  # __init__ may have been interrupted.
            self.close()


def fork_flag() -> Union[mmap.mmap, bytes]:
    """Returns memory whose first byte is 0 in a forked child. Reading it needs no system call. If
    the kernel cannot provide that, the byte is always 0."""
    try:
        flag = mmap.mmap(-1, 1, mmap.MAP_PRIVATE)
        flag.madvise(_MADV_WIPEONFORK)
    except OSError:
        return b"\0"
    flag[0] = 1
    return flag


def connect(path: str, output: bytearray) -> Optional[Link]:
    """Connects to the node. Returns None if its queue of new connections is full."""
    _check_directory(path)
    try:
        connected = socket.socket(socket.AF_UNIX)
        try:
            connected.setblocking(False)
            connected.connect(path)
        except BaseException:
            connected.close()
            raise
    except BlockingIOError:
        return None
    except TimeoutError:
        raise  # A socket that does not block has no timeout, so a signal handler has raised this.
    except PermissionError as error:
        raise WeftError(f"permission denied for the node at {path}; run this as the node's user, "
                         "as a member of its node.socket_group, or as root") from error
    except OSError as error:
        if error.errno in _SHORTAGES:
            raise NoNodeError(f"cannot open a socket{_SHORTAGES[error.errno]}") from error
        raise NoNodeError(f"no node answers at {path}: {error.strerror or error}; start a local "
                          "cluster with `weft dev`, or a single node with `weft run`") from error
    return Link(connected, output)


def is_shortage(error: NoNodeError) -> bool:
    """True if `connect` has failed for lack of descriptors or memory, and not through the node."""
    return getattr(error.__cause__, "errno", None) in _SHORTAGES
