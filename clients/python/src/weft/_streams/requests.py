"""Requests to the node, as steps that both the blocking client and the asyncio client can run."""

from __future__ import annotations

import collections
import itertools
import json
import operator
import os
import time
from typing import Any, Iterator, Optional, Union

from .. import _native
from .._base.arguments import check_text, to_bytes
from .._protocol import NoNodeError, WeftError
from .connection import Connection, Steps, error_of
from .processes import BoundToProcess, left_to_parent

STILL_STOPPING = "timed out: the local node is stopping, and no new one has started yet"
_AT_ONCE = 1024  # The most changes that are decoded before the program gets the first.

# With ensure_ascii off, an unpaired surrogate fails instead of being altered by the node.
_encode = json.JSONEncoder(ensure_ascii=False).encode
# For each socket at which a stopping node was found, how long the program would wait for a new one.
_restart_waits: dict[str, float] = {}


class _Requests(Connection[_native.Node]):
    """Makes one request at a time. Its descriptor can change whenever it does not wait."""

    def __init__(self, path: str) -> None:
        super().__init__(_native.Node(os.fsencode(path), error_of))
        self.path = path

    def to_await(self) -> _Requests:
        self._descriptor = self.native.poll()[0]
        return self


# The process keeps only one idle connection, so that it needs no cleaning up.
_idle: collections.deque[_Requests] = collections.deque(maxlen=1)


def socket_path(given: Union[str, os.PathLike[str], None] = None) -> str:
    """Returns the path of the node's socket. The default is the same as for the `weft` command."""
    return os.fspath(given) if given else _native.Node(b"", error_of).path()


def is_accepting(path: str) -> bool:
    """Raises the usual errors if no node answers. Returns False if it is too busy to accept."""
    return _native.Node(os.fsencode(path), error_of).begin('{"cmd":"health"}', False)


def owner_fields(stage: str, key: Union[bytes, str]) -> dict[str, Any]:
    """Returns the fields of the request "owner". It takes a hash, because a key may be binary."""
    return {"stage": check_text(stage), "hash": str(_native.hash_key(to_bytes(key, "a key")))}


def _take_idle(path: str) -> Optional[_Requests]:
    left_to_parent.detect_fork()
    try:
        idle = _idle.pop()
    except IndexError:
        return None
    return idle if idle.path == path and not idle.is_closed else None


def call(path: str, command: str, fields: dict[str, Any]) -> Steps[Any]:
    """Sends a request, and returns the answer."""
    request = _encode({"cmd": command, **fields})
    requests = _take_idle(path) or _Requests(path)
    try:
        while not requests.native.begin(request, False):
            yield None
        while (answer := requests.native.answer()) is None:
            yield requests.to_await()
    except BaseException:
        requests.close()
        raise
    if os.path.isabs(path):  # A relative path could later refer to another node.
        _idle.append(requests)
    return answer if command == "metrics" else json.loads(answer)


def _is_stopping(path: str) -> Steps[bool]:
    health = yield from call(path, "health", {})
    return health.get("state") in ("draining", "left")


def wait_for_node(path: str, wait_s: float) -> Steps[None]:
    """Waits for a node that is starting. A node that is stopping still answers requests, so it is
    only noted for `wait_for_restart`."""
    until = time.monotonic() + wait_s
    while True:
        try:
            if (yield from _is_stopping(path)) and wait_s > 0:
                _restart_waits[path] = wait_s
            return
        except NoNodeError as error:
            if os.path.isfile(path):  # No node can listen there.
                raise NoNodeError(f"{error}; to run that node in this process, pass the file to "
                                  "weft.start()") from None
            if time.monotonic() >= until:
                raise
        yield None


def wait_for_restart(path: str) -> Steps[None]:
    """Precedes the opening of a stage, which a stopping node would refuse. If `wait_for_node` has
    found such a node, this waits until it has exited, and then for its successor."""
    until = time.monotonic() + _restart_waits.get(path, 0)
    while (wait_s := _restart_waits.get(path)) is not None:
        try:
            if not (yield from _is_stopping(path)):
                break
            until = time.monotonic() + wait_s
        except NoNodeError:
            if time.monotonic() >= until:
                break
        yield None
    _restart_waits.pop(path, None)


class Changes(BoundToProcess):
    """A request that has many answers, such as a watch."""

    def __init__(self, path: str, command: str, fields: dict[str, Any]) -> None:
        self.rest: Iterator[dict[str, Any]] = iter(())  # The answers that have not been returned.
        self._request = _encode({"cmd": command, **fields})
        self._reason = ""  # Why the request was closed, or "" if it was not.
        self._failure: Optional[WeftError] = None
        self._requests = _Requests(path)
        # Send the request at once, so that no later change is missed.
        self._is_sent = self._requests.native.begin(self._request, True)

    def fill(self) -> Steps[None]:
        """Waits until `rest` has answers."""
        while operator.length_hint(self.rest) == 0:
            left_to_parent.detect_fork()
            if self._requests.is_closed:
                raise WeftError(self._reason or "this request belongs to another process")
            if self._failure is not None:
                raise self._failure
            self._is_sent = self._is_sent or self._requests.native.begin(self._request, True)
            if not self._is_sent:
                yield None
            elif not self._receive():
                yield self._requests.to_await()

    def _receive(self) -> bool:
        """Returns False if nothing has arrived yet."""
        answers: list[dict[str, Any]] = []
        try:
            try:
                for answer in itertools.islice(iter(self._requests.native.answer, None), _AT_ONCE):
                    answers.append(json.loads(answer))
            except WeftError as error:
                self._failure = error  # The answers that precede it come first.
            if not answers and self._failure is None:
                return False
            self.rest = iter(answers)
            self._requests.wake()
        except BaseException as error:
            self.interrupt(error)
            raise
        return True

    def interrupt(self, error: BaseException) -> None:
        """Ends the request, because the exception may have discarded an answer."""
        self.rest = iter(())
        self.close(f"this request was interrupted by {type(error).__name__} while it received a "
                   "change; make the request again")

    def close(self, reason: str = "this request is closed") -> None:
        self._reason = self._reason or reason
        self._requests.close()
